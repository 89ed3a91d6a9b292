// Package tcpowner finds out which user owns a TCP socket of this machine.
package tcpowner

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Sizes and offsets in sock_diag(7) messages. Each starts with a struct nlmsghdr, which is followed by
// a struct inet_diag_req_v2 in the request and by a struct inet_diag_msg in the response.
//
// Source: linux/netlink.h, linux/inet_diag.h.
const (
	headerBytes   = 16
	requestBytes  = headerBytes + 56
	idOffset      = headerBytes + 8  // request: inet_diag_sockid (ports, addresses, interface, cookie)
	stateOffset   = headerBytes + 1  // response: idiag_state
	uidOffset     = headerBytes + 64 // response: idiag_uid
	inodeOffset   = headerBytes + 68 // response: idiag_inode
	responseBytes = headerBytes + 72

	stateListen = 10 // TCP_LISTEN: the socket is a listener, not a connection
)

// Lookup asks the kernel, over netlink, for the owner and inode of the TCP socket with the
// given local and remote addresses. ok is false if this machine has no such socket or its process
// has closed it.
func Lookup(local, remote netip.AddrPort) (uid int, inode uint32, ok bool) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, 0, false
	}
	defer unix.Close(fd)
	request := make([]byte, requestBytes)
	binary.NativeEndian.PutUint32(request, requestBytes)                           // nlmsg_len
	binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)           // nlmsg_type
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST)                 // nlmsg_flags
	request[headerBytes], request[headerBytes+1] = unix.AF_INET6, unix.IPPROTO_TCP // sdiag_family, sdiag_protocol
	from, to := local.Addr().Unmap(), remote.Addr().Unmap()
	if from.Is4() {
		request[headerBytes] = unix.AF_INET
	}
	binary.NativeEndian.PutUint32(request[headerBytes+4:], ^uint32(0)) // any state
	binary.BigEndian.PutUint16(request[idOffset:], local.Port())       // idiag_sport
	binary.BigEndian.PutUint16(request[idOffset+2:], remote.Port())    // idiag_dport
	copy(request[idOffset+4:idOffset+20], from.AsSlice())              // idiag_src
	copy(request[idOffset+20:idOffset+36], to.AsSlice())               // idiag_dst
	binary.NativeEndian.PutUint64(request[idOffset+40:], ^uint64(0))   // no cookie
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return 0, 0, false
	}
	response := make([]byte, 4096)
	n, _, err := unix.Recvfrom(fd, response, 0) // does not block: the kernel replied during Sendto
	// If there is no such connection, the kernel returns either an error, which has another
	// nlmsg_type, or a socket that listens on the local address.
	if err != nil || n < responseBytes || binary.NativeEndian.Uint16(response[4:]) != unix.SOCK_DIAG_BY_FAMILY ||
		response[stateOffset] == stateListen {
		return 0, 0, false
	}
	inode = binary.NativeEndian.Uint32(response[inodeOffset:])
	return int(binary.NativeEndian.Uint32(response[uidOffset:])), inode, inode != 0 // a closed socket has no inode
}

package socket

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Clients returns a function that names the user at the other end of a TCP connection. That function returns ""
// unless the client is another process on this machine, outside of any task, and runs as a trusted user. The
// trusted users are root, the user of this process, and the user with the given ID (negative for none).
//
// `mezzo local` uses it, so that browsers and frameworks of the user who started it need no login.
func Clients(owner int) func(net.Conn) string {
	trusted := []int{0, os.Geteuid()}
	if owner >= 0 {
		trusted = append(trusted, owner)
	}
	return func(c net.Conn) string {
		uid, inode, ok := peerSocket(c)
		if !ok || !slices.Contains(trusted, uid) {
			return ""
		}
		// Never trust this process itself, because `mezzo local` runs its agents in it, and they
		// fetch any URL that a task names.
		if hasSocketOpen(os.Getpid(), inode) {
			return ""
		}
		// Exclude tasks. A task has its own PID namespace, even if it uses the machine's network and runs as root.
		if pid, ok := findProcess(inode); !ok || !samePIDNamespace(pid) {
			return ""
		}
		return userName(uid)
	}
}

// maxEnvironBytes limits how much of a process's environment is read.
const maxEnvironBytes = 4 << 20

// PeerEnv returns the value of an environment variable of the process at the other end of a TCP
// connection, as the process was started with it. It returns "" if the process is on another machine.
//
// An agent uses it to find the token of an executor that does not send its token.
func PeerEnv(c net.Conn, name string) string {
	uid, inode, ok := peerSocket(c)
	if !ok {
		return ""
	}
	pid, ok := findProcess(inode)
	// The process must run as the socket's owner. Otherwise a tenant could pass its socket to another
	// tenant's process, and be credited with that process's token.
	if !ok || !runsAs(pid, uid) {
		return ""
	}
	f, err := os.Open(fmt.Sprintf("/proc/%d/environ", pid))
	if err != nil {
		return ""
	}
	defer f.Close()
	environ, err := io.ReadAll(io.LimitReader(f, maxEnvironBytes))
	if err != nil {
		return ""
	}
	for v := range strings.SplitSeq(string(environ), "\x00") {
		if value, found := strings.CutPrefix(v, name+"="); found {
			return value
		}
	}
	return ""
}

// runsAs reports whether uid is one of the user IDs of a process.
func runsAs(pid, uid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if the process has exited
	_, rest, _ := strings.Cut(string(status), "\nUid:")
	line, _, _ := strings.Cut(rest, "\n")
	return slices.Contains(strings.Fields(line), strconv.Itoa(uid))
}

// peerSocket returns the owner and the inode of the socket at the other end of a connection.
func peerSocket(c net.Conn) (uid int, inode uint32, ok bool) {
	client, err1 := netip.ParseAddrPort(c.RemoteAddr().String())
	server, err2 := netip.ParseAddrPort(c.LocalAddr().String())
	if err1 != nil || err2 != nil {
		return 0, 0, false
	}
	return lookupSocket(client, server) // the client's address is local to the client's socket
}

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

// lookupSocket asks the kernel, over netlink, for the owner and inode of the TCP socket with the
// given local and remote addresses. ok is false if this machine has no such socket or its process
// has closed it.
func lookupSocket(local, remote netip.AddrPort) (uid int, inode uint32, ok bool) {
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

// scanMu serializes scans of /proc, so that clients can't keep more than one CPU busy.
var scanMu sync.Mutex

// findProcess scans /proc for a process that has the socket with this inode open.
func findProcess(inode uint32) (pid int, ok bool) {
	scanMu.Lock()
	defer scanMu.Unlock()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return 0, false
	}
	var processes []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			processes = append(processes, pid)
		}
	}
	slices.Sort(processes)
	for _, pid := range slices.Backward(processes) { // highest PID first: clients usually started recently
		if hasSocketOpen(pid, inode) {
			return pid, true
		}
	}
	return 0, false
}

// hasSocketOpen reports whether a process has a socket open.
func hasSocketOpen(pid int, inode uint32) bool {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	want := fmt.Sprintf("socket:[%d]", inode)
	files, _ := os.ReadDir(dir) // empty if the process has exited or belongs to another user
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		to, err := os.Readlink(dir + f.Name())
		return err == nil && to == want
	})
}

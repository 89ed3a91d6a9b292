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
// trusted users are root, the user of this process, and the user ID owner unless it is negative.
//
// `mezzo local` uses it, so that browsers and frameworks of the user who started it need no login.
func Clients(owner int) func(net.Conn) string {
	trusted := []int{0, os.Geteuid()}
	if owner >= 0 {
		trusted = append(trusted, owner)
	}
	return func(c net.Conn) string {
		uid, inode, ok := clientOf(c)
		if !ok || !slices.Contains(trusted, uid) {
			return ""
		}
		if holds(os.Getpid(), inode) { // the agents in this process fetch any URL that a task names
			return ""
		}
		// A task is in another PID namespace, also if it uses the machine's network and runs as root.
		if pid, ok := holder(inode); !ok || !sameProcesses(pid) {
			return ""
		}
		return nameOf(uid)
	}
}

// maxEnvironBytes bounds what is read of a process's environment.
const maxEnvironBytes = 4 << 20

// Variable returns the value of an environment variable of the process at the other end of a TCP
// connection, as the process was started with it. It returns "" if the process is on another machine.
//
// An agent uses it to find the token of an executor that does not send its token.
func Variable(c net.Conn, name string) string {
	uid, inode, ok := clientOf(c)
	if !ok {
		return ""
	}
	pid, ok := holder(inode)
	if !ok || !runsAs(pid, uid) { // another tenant may have passed its socket to this process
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
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if the process has ended
	_, rest, _ := strings.Cut(string(status), "\nUid:")
	line, _, _ := strings.Cut(rest, "\n")
	return slices.Contains(strings.Fields(line), strconv.Itoa(uid))
}

// clientOf returns the owner and the inode of the socket at the other end of a connection.
func clientOf(c net.Conn) (uid int, inode uint32, ok bool) {
	client, err1 := netip.ParseAddrPort(c.RemoteAddr().String())
	server, err2 := netip.ParseAddrPort(c.LocalAddr().String())
	if err1 != nil || err2 != nil {
		return 0, 0, false
	}
	return ownerOf(client, server)
}

// Sizes and offsets in the kernel's messages about a socket.
//
// Source: linux/netlink.h, linux/inet_diag.h.
const (
	headerBytes  = 16
	requestBytes = headerBytes + 56
	idAt         = headerBytes + 8 // ports, addresses, interface and cookie, in a request
	stateAt      = headerBytes + 1
	uidAt        = headerBytes + 64
	inodeAt      = headerBytes + 68
	answerBytes  = headerBytes + 72

	stateListen = 10 // the socket is a listener, not a connection
)

// ownerOf returns the user that opened the TCP socket with the address local and the peer remote, and
// the socket's inode; false if this machine has no such socket, or its process closed it.
func ownerOf(local, remote netip.AddrPort) (uid int, inode uint32, ok bool) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, 0, false
	}
	defer unix.Close(fd)
	request := make([]byte, requestBytes)
	binary.NativeEndian.PutUint32(request, requestBytes)
	binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST)
	request[headerBytes], request[headerBytes+1] = unix.AF_INET6, unix.IPPROTO_TCP
	from, to := local.Addr().Unmap(), remote.Addr().Unmap()
	if from.Is4() {
		request[headerBytes] = unix.AF_INET
	}
	binary.NativeEndian.PutUint32(request[headerBytes+4:], ^uint32(0)) // any state
	binary.BigEndian.PutUint16(request[idAt:], local.Port())
	binary.BigEndian.PutUint16(request[idAt+2:], remote.Port())
	copy(request[idAt+4:idAt+20], from.AsSlice())
	copy(request[idAt+20:idAt+36], to.AsSlice())
	binary.NativeEndian.PutUint64(request[idAt+40:], ^uint64(0)) // no cookie
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return 0, 0, false
	}
	answer := make([]byte, 4096)
	n, _, err := unix.Recvfrom(fd, answer, 0) // the kernel has answered already
	if err != nil || n < answerBytes || binary.NativeEndian.Uint16(answer[4:]) != unix.SOCK_DIAG_BY_FAMILY || answer[stateAt] == stateListen {
		return 0, 0, false
	}
	inode = binary.NativeEndian.Uint32(answer[inodeAt:])
	return int(binary.NativeEndian.Uint32(answer[uidAt:])), inode, inode != 0
}

// searching is held while all processes are searched, so that clients can't keep more than one CPU busy.
var searching sync.Mutex

// holder returns the process that has a socket open.
func holder(inode uint32) (pid int, ok bool) {
	searching.Lock()
	defer searching.Unlock()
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
	for _, pid := range slices.Backward(processes) { // clients are mostly younger than servers
		if holds(pid, inode) {
			return pid, true
		}
	}
	return 0, false
}

// holds reports whether a process has a socket open.
func holds(pid int, inode uint32) bool {
	dir, want := fmt.Sprintf("/proc/%d/fd/", pid), fmt.Sprintf("socket:[%d]", inode)
	files, _ := os.ReadDir(dir) // none if it has ended, or belongs to another user
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		to, err := os.Readlink(dir + f.Name())
		return err == nil && to == want
	})
}

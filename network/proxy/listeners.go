package proxy

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"mezzo/api/mezzo/sites"
)

// Ports lists the TCP ports of the proxy.
var Ports = [2]uint16{sites.HTTPPort, sites.HTTPSPort}

// listeners has a socket for each of Ports. The agent keeps copies, so that visitors wait instead of being refused while it replaces
// a process. They are not os.Files, because Go would then wake the agent for each visitor.
type listeners [2]int

// maxUnsentBytes bounds what the kernel buffers for a slow visitor, besides the data that is in flight.
const maxUnsentBytes = 128 << 10

// bindPorts binds both ports on all addresses, or neither. Until listen, another program can still take them.
func bindPorts() (*listeners, error) {
	l := &listeners{-1, -1}
	for i, port := range Ports {
		var err error
		if l[i], err = bindPort(int(port)); err != nil {
			l.close()
			return nil, portError(port, err)
		}
	}
	return l, nil
}

func bindPort(port int) (fd int, err error) {
	const kind = unix.SOCK_STREAM | unix.SOCK_CLOEXEC | unix.SOCK_NONBLOCK
	var address unix.Sockaddr = &unix.SockaddrInet6{Port: port}
	if fd, err = unix.Socket(unix.AF_INET6, kind, 0); err == nil {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0)
	} else if errors.Is(err, unix.EAFNOSUPPORT) { // the kernel has no IPv6
		address = &unix.SockaddrInet4{Port: port}
		fd, err = unix.Socket(unix.AF_INET, kind, 0)
	}
	if err != nil {
		return fd, os.NewSyscallError("socket", err)
	}
	// Accepted connections inherit the options of TCP.
	return fd, errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(stallTimeout.Milliseconds())),
		unix.Bind(fd, address))
}

// listen makes the sockets accept connections, also after suspend. It changes nothing for a socket that listens already.
func (l *listeners) listen() error {
	for i, fd := range l {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) // if it fails, so does the next call
		if err := unix.Listen(fd, 1<<16-1); err != nil {                  // net.core.somaxconn lowers the backlog
			return portError(Ports[i], err)
		}
	}
	return nil
}

func portError(port uint16, err error) error {
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("another program on this machine uses port %d: stop the program that `ss -lntp sport = :%d` shows, %s",
			port, port, conflictFix)
	}
	return fmt.Errorf("open port %d: %w", port, err)
}

const conflictFix = "and the proxy starts automatically; or start this agent with --https=false, and point the names to other agents"

// takeListeners returns copies of a process's listening sockets, or nil if the process has closed them. If the process has
// stepped aside, they listen again.
func takeListeners(c *child) *listeners {
	l := &listeners{-1, -1}
	for i, port := range Ports {
		l[i], _ = unix.PidfdGetfd(c.pidfd, plainFD+i, 0) // -1 after an error
		if portOf(l[i]) != int(port) {
			l.close()
			return nil
		}
	}
	if l.listen() != nil { // it fails for a visitor's connection that has got the number of a closed socket
		l.close()
		return nil
	}
	return l
}

func portOf(fd int) int {
	switch address, _ := unix.Getsockname(fd); address := address.(type) {
	case *unix.SockaddrInet4:
		return address.Port
	case *unix.SockaddrInet6:
		return address.Port
	}
	return 0
}

// close accepts a nil l.
func (l *listeners) close() {
	if l != nil {
		_, _ = unix.Close(l[0]), unix.Close(l[1]) // either may be -1
	}
}

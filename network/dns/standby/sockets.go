package standby

import (
	"errors"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Sockets are the descriptors of a name server's bound sockets. They are not os.Files, because Go would then wake a
// standby at rest for each query.
type Sockets struct{ UDP, TCP int }

// Open returns copies of the sockets for a dns.Server.
func (s Sockets) Open() (net.PacketConn, net.Listener, error) {
	udp, err := wrap(s.UDP, net.FilePacketConn)
	if err != nil {
		return nil, nil, err
	}
	tcp, err := wrap(s.TCP, net.FileListener)
	if err != nil {
		return nil, nil, errors.Join(err, udp.Close())
	}
	return udp, tcp, nil
}

// Close closes the descriptors, but not their copies.
func (s Sockets) Close() error { return errors.Join(unix.Close(s.UDP), unix.Close(s.TCP)) }

func wrap[T any](fd int, as func(*os.File) (T, error)) (none T, err error) {
	file, err := duplicate(fd)
	if err != nil {
		return none, err
	}
	defer file.Close()
	return as(file)
}

func duplicate(fd int) (*os.File, error) {
	copied, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("dup", err)
	}
	return os.NewFile(uintptr(copied), "dns"), nil
}

// isNameServer reports whether a descriptor is a socket of a kind, on an address, that only root can have made.
func isNameServer(fd, kind int, ip netip.Addr) bool {
	name, _ := unix.Getsockname(fd)
	bound, ok := name.(*unix.SockaddrInet4)
	actual, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
	transparent, _ := unix.GetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT)
	return ok && netip.AddrFrom4(bound.Addr) == ip && actual == kind && transparent == 1
}

package masterlink

import (
	"errors"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/access/channel"
	"mezzo/internal/liveness"
)

// conn is a standby connection.
type conn struct {
	standby *channel.Standby
	tcp     *tcpConn // the connection below standby
}

func (c *conn) usable() bool { return c.tcp.isQuiet() && c.standby.Valid() }

// tcpConn is a TCP connection that may have been idle for long.
type tcpConn struct {
	*net.TCPConn
	onTrial atomic.Bool // the agent uses the connection, and the master has sent nothing yet
}

// isQuiet reports whether the connection is open and has nothing to read. A master writes to a standby connection
// only to close it.
func (c *tcpConn) isQuiet() (quiet bool) {
	c.control(func(fd int) {
		_, _, err := unix.Recvfrom(fd, make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		quiet = errors.Is(err, unix.EAGAIN)
	})
	return quiet
}

// beginTrial makes the connection fail if the master's kernel does not acknowledge the agent's first bytes in time.
// A firewall may have forgotten the connection, and TCP's keepalive needs minutes to notice that. A busy master
// passes the trial, because its kernel answers for it.
func (c *tcpConn) beginTrial() {
	c.setUserTimeout(liveness.Suspect)
	c.onTrial.Store(true)
}

// Read implements net.Conn. The master's first bytes end the trial, so that the connection survives short outages.
func (c *tcpConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if n > 0 && c.onTrial.CompareAndSwap(true, false) {
		c.setUserTimeout(0)
	}
	return n, err
}

// setUserTimeout limits how long sent data may stay unacknowledged. 0 is the kernel's default.
func (c *tcpConn) setUserTimeout(d time.Duration) {
	c.control(func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
}

// control calls f with the socket, unless the connection is closed.
func (c *tcpConn) control(f func(fd int)) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

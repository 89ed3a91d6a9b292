package liveness

import (
	"context"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"
)

// probeInterval is how long a connection may be quiet before the peer is probed.
const probeInterval = 15 * time.Second

// keepAlive makes the kernel close a quiet connection 150 seconds after the peer's host has vanished.
// It is the last resort, and slow on purpose: losing its connection can cost a framework its tasks, so
// the protocols' own timeouts must come first.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: probeInterval, Interval: probeInterval, Count: 9}

// DialFunc opens a connection. It fits http.Transport.DialContext.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dial connects within ConnectTimeout, and turns on TCP keepalive. The connection survives short
// outages and peers that read slowly. network may also be "unix".
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	d := net.Dialer{Timeout: ConnectTimeout, KeepAliveConfig: keepAlive}
	return redial(d.DialContext)(ctx, network, addr)
}

// redial returns a function that calls dial, and again after each Suspect until one call has ended.
// TCP doubles its wait between attempts to connect, so by itself it would notice the end of an outage
// up to 8 seconds late.
func redial(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var (
			first sync.Once // sets conn and err, and closes done
			conn  net.Conn
			err   error
		)
		done := make(chan struct{})
		for {
			go func() {
				c, dialErr := dial(ctx, network, addr)
				first.Do(func() {
					conn, err = c, dialErr
					close(done)
				})
				if c != nil && c != conn {
					_ = c.Close()
				}
			}()
			select {
			case <-done:
				return conn, err
			case <-time.After(Suspect):
			}
		}
	}
}

// DialStrict returns a function like Dial whose connections fail once the peer's host has
// acknowledged nothing for about the time limit, whether or not data is being sent.
//
// Linux also applies the limit to a healthy peer that doesn't read while its buffer is full. So use
// DialStrict only if the caller sends little, and if reconnecting does no harm.
func DialStrict(limit time.Duration) DialFunc {
	interval := max(time.Second, limit/4)
	d := net.Dialer{
		Timeout:         ConnectTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: interval, Interval: interval, Count: 3},
		Control: func(network, _ string, c syscall.RawConn) error {
			if !strings.HasPrefix(network, "tcp") {
				return nil
			}
			return c.Control(func(fd uintptr) { setUserTimeout(fd, limit) })
		},
	}
	return redial(d.DialContext)
}

// Listen opens a TCP port whose connections have the keepalive of Dial. Servers bound their writes
// with deadlines (package deadline), which can tell a slow reader from a dead one.
func Listen(ctx context.Context, addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive}
	return lc.Listen(ctx, "tcp", addr)
}

// ListenEarly is like Listen, but also accepts an IP address that the machine does not have yet.
func ListenEarly(ctx context.Context, addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive, Control: func(_, _ string, c syscall.RawConn) error { return c.Control(setFreeBind) }}
	return lc.Listen(ctx, "tcp", addr)
}

// LookupHost returns the IP addresses of a host, within ConnectTimeout.
func LookupHost(ctx context.Context, host string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	return net.DefaultResolver.LookupHost(ctx, host)
}

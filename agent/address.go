package agent

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"time"

	"mezzo/agent/advertise"
	"mezzo/agent/core"
	"mezzo/internal/liveness"
)

// addressInterval is the least time between two checks that the machine still has the agent's address.
const addressInterval = 5 * time.Second

var errNewAddress = errors.New("the agent has a new IP address")

// NewAddress returns the address of an agent with these settings. masters lists "host:port", and may be empty.
func (c *Config) NewAddress(masters []string) *advertise.Address {
	return advertise.New(advertise.Config{
		Bound: specificIP(c.IP), Given: specificIP(c.AdvertiseIP), Masters: masters, File: filepath.Join(c.WorkDir, "meta", "address.json"),
	}, advertise.Host)
}

// BoundIP returns the only address on which the agent listens, or the zero value if it listens on all.
func (c *Config) BoundIP() netip.Addr { return specificIP(c.IP) }

// specificIP returns the zero value for an empty text and for a wildcard.
func specificIP(text string) netip.Addr {
	if ip, _ := netip.ParseAddr(text); !ip.IsUnspecified() {
		return ip.Unmap()
	}
	return netip.Addr{}
}

// followAddress gives the core the current address, for the next Hello.
func (l *loop) followAddress() {
	old, port, _ := net.SplitHostPort(l.address)
	ip := l.advertised.IP()
	if ip == old {
		return
	}
	l.log.Info("the machine has a new IP address", "old", old, "new", ip)
	l.address = net.JoinHostPort(ip, port)
	l.step(core.AddressChanged{Address: l.address, IP: ip})
}

// reconnectIfMoved ends the stream if the address has changed, because masters learn it only from a Hello.
func (l *loop) reconnectIfMoved() {
	if old, _, _ := net.SplitHostPort(l.address); l.master.stream != nil && l.advertised.IP() != old {
		l.master.stream.fail(errNewAddress)
	}
}

// addressWatch returns a function for one worker, which returns the configured address that the machine lacks, or the zero value.
func (l *loop) addressWatch() func() netip.Addr {
	var checked time.Time
	address := l.advertised
	return func() netip.Addr {
		if time.Since(checked) >= addressInterval {
			checked = time.Now()
			address.Check()
		}
		return address.Missing()
	}
}

// listenForExecutors returns the address at which custom executors reach the agent. It also returns a
// listener for that address, unless the agent's own listener, which is bound to main, covers it.
//
// An executor reads the address from its environment, which can't be changed. So the address is on
// loopback, and it stays inUse, the one that running executors have, if that is not empty.
func listenForExecutors(ctx context.Context, main *net.TCPAddr, inUse string) (endpoint string, l net.Listener, err error) {
	usual := hostPort("127.0.0.1", main.Port)
	if main.IP.IsLoopback() {
		usual = main.String()
	}
	for _, endpoint := range []string{cmp.Or(inUse, usual), usual, "127.0.0.1:0"} {
		if endpoint == usual && (main.IP.IsLoopback() || main.IP.IsUnspecified()) {
			return endpoint, nil, nil
		}
		if l, err = liveness.Listen(ctx, endpoint); err == nil {
			return l.Addr().String(), l, nil
		}
	}
	return "", nil, err
}

func hostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

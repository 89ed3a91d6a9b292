package masterlink

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// This file keeps a connection from an agent to each master that does not lead, ready for a failover.
//
// A TLS handshake costs a master about as much as the registration of an agent, and after a failover all agents
// need one at once. So each agent does its handshakes beforehand, at a random time while the cluster is calm.
// Package channel has the protocol. A standby connection only saves time: without one, the agent dials as usual.

// maxSkippedRounds caps the backoff after failed handshakes, which cost the master CPU time.
const maxSkippedRounds = 16

// StandbyPool holds one agent's standby connections. A nil *StandbyPool has none. It is safe for concurrent use.
type StandbyPool struct {
	identity func() *authority.Identity
	keepers  sync.WaitGroup // the goroutines that run keep

	mu       sync.Mutex
	random   func() float64   // returns a number in [0, 1)
	wanted   []string         // the addresses of the masters that don't lead
	interval time.Duration    // the shortest time between two rounds of keep
	stream   <-chan struct{}  // closed when the agent's stream ends, and the goroutine that keeps its connections too
	conns    map[string]*conn // by the address in wanted
}

// NewStandbyPool returns an empty StandbyPool for the agent with this identity. It returns nil if identity is nil, because the
// connections of an open cluster are cheap. random returns numbers in [0, 1); the StandbyPool never calls it concurrently.
func NewStandbyPool(identity func() *authority.Identity, random func() float64) *StandbyPool {
	if identity == nil {
		return nil
	}
	return &StandbyPool{identity: identity, random: random, conns: map[string]*conn{}}
}

// Want sets the masters to which the StandbyPool should have connections. It opens and repairs these in the background
// until ctx ends, which must be the context of the agent's stream to the leader. The connections outlive ctx.
//
// Each round begins after a random time between one and two intervals. With the interval of heartbeats, which grows
// with the cluster, a master gets at most 500 handshakes per second, and none while a new leader is busiest.
func (p *StandbyPool) Want(ctx context.Context, masters []string, interval time.Duration) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wanted = masters
	p.interval = interval
	if p.stream != ctx.Done() && len(masters)+len(p.conns) > 0 {
		p.stream = ctx.Done()
		p.keepers.Go(func() { p.keep(ctx, interval) })
	}
}

// keep opens the missing connections in rounds, until ctx ends.
func (p *StandbyPool) keep(ctx context.Context, interval time.Duration) {
	type backoff struct{ rounds, until int }
	failed := map[string]backoff{}
	for round := 0; pause.For(ctx, p.jitter(interval)) == nil; round++ {
		var missing []string
		missing, interval = p.prune()
		for _, addr := range missing {
			if round < failed[addr].until {
				continue
			}
			if reached, err := p.open(ctx, addr); err == nil {
				delete(failed, addr)
			} else if reached {
				rounds := min(2*failed[addr].rounds+1, maxSkippedRounds)
				failed[addr] = backoff{rounds, round + 1 + rounds}
			}
		}
	}
}

// jitter returns a random time between one and two intervals.
func (p *StandbyPool) jitter(interval time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return interval + time.Duration(p.random()*float64(interval))
}

// prune closes the connections that are dead, invalid or no longer wanted. It returns the masters that lack one.
func (p *StandbyPool) prune() (missing []string, interval time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, c := range p.conns {
		if !slices.Contains(p.wanted, addr) || !c.usable() {
			_ = c.tcp.Close()
			delete(p.conns, addr)
		}
	}
	return slices.DeleteFunc(slices.Clone(p.wanted), func(addr string) bool { return p.conns[addr] != nil }), p.interval
}

// open adds a connection to the master at addr. reached reports whether the master accepted the TCP connection.
func (p *StandbyPool) open(ctx context.Context, addr string) (reached bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, liveness.CallTimeout)
	defer cancel()
	raw, err := liveness.Dial(ctx, "tcp", addr)
	if err != nil {
		return false, err
	}
	c := &conn{tcp: &tcpConn{TCPConn: raw.(*net.TCPConn)}}
	if c.standby, err = channel.OpenStandby(ctx, c.tcp, p.identity); err != nil {
		return true, errors.Join(err, raw.Close())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if old := p.conns[addr]; old != nil { // the goroutine of an earlier stream has just opened it
		_ = old.tcp.Close()
	}
	p.conns[addr] = c
	return true, nil
}

// Dial returns the standby connection to the master at addr, a *channel.Standby, and removes it from the StandbyPool. If
// there is none, it returns a new TCP connection. It fits grpc.WithContextDialer.
func (p *StandbyPool) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if c := p.take(ctx, addr); c != nil {
		if c.usable() {
			c.tcp.beginTrial()
			return c.standby, nil
		}
		_ = c.tcp.Close()
	}
	return liveness.Dial(ctx, "tcp", addr)
}

// take removes and returns the connection to the master at addr, or nil. The agent may know that master by
// another name than the leader does, so take also compares IP addresses.
func (p *StandbyPool) take(ctx context.Context, addr string) *conn {
	if p.Len() == 0 {
		return nil
	}
	if c := p.takeAny([]string{addr}); c != nil {
		return c
	}
	host, port, _ := net.SplitHostPort(addr)
	addrs, _ := liveness.LookupHost(ctx, host) // liveness.Dial reports the error
	for i, ip := range addrs {
		addrs[i] = net.JoinHostPort(ip, port)
	}
	return p.takeAny(addrs)
}

func (p *StandbyPool) takeAny(addrs []string) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, c := range p.conns {
		if slices.Contains(addrs, addr) || slices.Contains(addrs, c.tcp.RemoteAddr().String()) {
			delete(p.conns, addr)
			return c
		}
	}
	return nil
}

// Len returns the number of connections. Those that have died since the last round still count.
func (p *StandbyPool) Len() int {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

// Close closes all connections. The contexts that were passed to Want must have ended.
func (p *StandbyPool) Close() {
	if p == nil {
		return
	}
	p.keepers.Wait()
	p.mu.Lock()
	p.wanted = nil
	p.mu.Unlock()
	p.prune()
}

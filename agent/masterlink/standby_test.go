package masterlink_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/agent/masterlink"
	"mezzo/internal/testenv"
)

// master is a server that echoes what agents send. It counts its handshakes.
type master struct {
	addr       string
	standbys   *channel.Standbys // nil: it agrees to no standby connection
	handshakes atomic.Int32
	stop       func() // closes the port and all connections
}

func startMaster(t *testing.T, addr string, identity func() *authority.Identity, keepsStandbys bool) *master {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	m := &master{addr: l.Addr().String()}
	cfg := channel.Secure(identity, nil, nil)
	if keepsStandbys {
		m.standbys = channel.NewStandbys(identity)
		cfg.Standbys = m.standbys
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	serve := func(raw net.Conn) {
		defer raw.Close()
		defer context.AfterFunc(ctx, func() { raw.Close() })()
		c, err := channel.Accept(ctx, raw, cfg)
		m.handshakes.Add(1)
		if err == nil && (!c.IsStandby() || m.standbys.Wait(ctx, c) == nil) {
			io.Copy(c, c)
		}
	}
	running.Go(func() {
		for raw, err := l.Accept(); err == nil; raw, err = l.Accept() {
			running.Go(func() { serve(raw) })
		}
	})
	m.stop = func() { cancel(); l.Close(); running.Wait() }
	t.Cleanup(m.stop)
	return m
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newIdentity(ca *authority.Authority, kind authority.Kind) func() *authority.Identity {
	key, request, err := authority.NewKey()
	if err != nil {
		panic(err)
	}
	certificate := must(ca.Sign(authority.Machine{Kind: kind, ID: string(kind)}, authority.Request{PublicKey: request}, time.Now()))
	i := must(authority.NewIdentity(append(certificate, ca.Root()...), key, must(ca.Trust())))
	return func() *authority.Identity { return i }
}

// TestPool follows one agent through restarts of a master, a failover and that master's removal.
func TestPool(t *testing.T) {
	ca := must(authority.New())
	asMaster, asAgent := newIdentity(ca, authority.Master), newIdentity(ca, authority.Agent)
	pool := masterlink.NewStandbyPool(asAgent, func() float64 { return 0.5 })
	defer pool.Close()
	// follow tells the pool of these masters, until the returned function ends the agent's stream.
	follow := func(masters ...string) (end func()) {
		ctx, cancel := context.WithCancel(t.Context())
		pool.Want(ctx, masters, time.Millisecond)
		return cancel
	}
	// call sends a word to the master at addr, and reports whether that used a standby connection.
	call := func(addr string) (isStandby bool) {
		t.Helper()
		c := must(pool.Dial(t.Context(), addr))
		defer c.Close()
		if _, isStandby = c.(*channel.Standby); !isStandby {
			c = tls.Client(c, authority.Client(asAgent, authority.Master))
		}
		echo := make([]byte, must(c.Write([]byte("hello"))))
		if _, err := io.ReadFull(c, echo); err != nil || string(echo) != "hello" {
			t.Errorf("%s answered %q, %v", addr, echo, err)
		}
		return isStandby
	}

	m := startMaster(t, testenv.FreeAddr(), asMaster, false)
	end := follow(m.addr)
	defer func() { end() }()
	testenv.Until(t, "the agent has asked the master twice", func() bool { return m.handshakes.Load() >= 2 })
	if call(m.addr) {
		t.Error("the agent kept a standby connection to a master that did not agree")
	}

	restart := func() {
		m.stop()
		m = startMaster(t, m.addr, asMaster, true)
	}
	awaitStandby := func() {
		t.Helper()
		testenv.Until(t, "both have the connection", func() bool { return m.standbys.Count() == 1 && pool.Len() == 1 })
	}
	restart()
	awaitStandby()
	restart() // the agent must notice that this ends its connection
	awaitStandby()

	end() // the leader has died
	if !call(strings.Replace(m.addr, "127.0.0.1", "localhost", 1)) {
		t.Error("the agent did not use its standby connection for another name of the master")
	}
	if call(m.addr) {
		t.Error("the agent used its standby connection twice")
	}

	end = follow(m.addr)
	awaitStandby()
	end()
	restart()
	if call(m.addr) {
		t.Error("the agent used a standby connection that the master had closed")
	}

	end = follow(m.addr)
	awaitStandby()
	end()
	end = follow()
	testenv.Until(t, "the connection to the removed master is closed", func() bool { return m.standbys.Count() == 0 })
}

package channel_test

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// pair is a master and an agent of one cluster, whose identities a test can replace.
type pair struct {
	ca            *authority.Authority
	master, agent atomic.Pointer[authority.Identity]
	cfg           channel.Config // the master's
}

// newPair returns a pair whose certificates were signed at the given times.
func newPair(masterSigned, agentSigned time.Time) *pair {
	p := &pair{ca: must(authority.New())}
	p.master.Store(p.sign(authority.Master, masterSigned))
	p.agent.Store(p.sign(authority.Agent, agentSigned))
	p.cfg = channel.Secure(p.master.Load, nil, nil)
	p.cfg.Standbys = channel.NewStandbys(p.master.Load)
	return p
}

// sign returns an identity whose machine ID is its kind.
func (p *pair) sign(kind authority.Kind, at time.Time) *authority.Identity {
	key, request, err := authority.NewKey()
	if err != nil {
		panic(err)
	}
	certificate := must(p.ca.Sign(authority.Machine{Kind: kind, ID: string(kind)}, authority.Request{PublicKey: request}, at))
	return must(authority.NewIdentity(append(certificate, p.ca.Root()...), key, must(p.ca.Trust())))
}

// adopt gives both machines the Trust of ca.
func (p *pair) adopt(ca *authority.Authority) {
	p.ca = ca
	p.master.Store(must(p.master.Load().WithTrust(must(ca.Trust()))))
	p.agent.Store(must(p.agent.Load().WithTrust(must(ca.Trust()))))
}

// accept returns a connection to the master. served receives nil if the master would serve it as a standby.
func (p *pair) accept(ctx context.Context) (client net.Conn, served <-chan error) {
	client, server := net.Pipe()
	result := make(chan error, 1)
	go func() {
		c, err := channel.Accept(ctx, server, p.cfg)
		if err == nil {
			err = p.cfg.Standbys.Wait(ctx, c)
		}
		server.Close()
		result <- err
	}()
	return client, result
}

// TestStandbyChecksAgain changes something between the handshake of a standby connection and its first byte.
// Each end must then refuse the connection exactly if it would refuse a new one.
func TestStandbyChecksAgain(t *testing.T) {
	rotate := func(steps int) func(*pair) {
		return func(p *pair) {
			p.adopt(must(p.ca.Rotate(time.Now(), 0, true)))
			for range steps {
				p.adopt(p.ca.Advance(time.Now()))
			}
		}
	}
	revoke := func(id string) func(*pair) { return func(p *pair) { p.adopt(must(p.ca.Revoke(id, time.Now()))) } }
	for _, tt := range []struct {
		name                    string
		masterAge, agentAge     time.Duration
		change                  func(*pair)
		agentUses, masterServes bool
	}{
		{"a day passes", 0, 0, func(*pair) { skipTime(24 * time.Hour) }, true, true},
		{"another machine is revoked", 0, 0, revoke("other"), true, true},
		{"the agent is revoked", 0, 0, revoke("agent"), true, false},
		{"the master is revoked", 0, 0, revoke("master"), false, false},
		{"the agent expires", 0, time.Hour, func(p *pair) { skipTime(time.Until(p.agent.Load().Expires())) }, true, false},
		{"the master expires", time.Hour, 0, func(p *pair) { skipTime(time.Until(p.master.Load().Expires())) }, false, true},
		{"the agent renews its certificate", 0, time.Hour, func(p *pair) { p.agent.Store(p.sign(authority.Agent, time.Now())) }, false, true},
		{"a new root is introduced", 0, 0, rotate(1), true, true},
		{"the old root is dropped", 0, 0, rotate(2), false, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPair(time.Now().Add(-tt.masterAge), time.Now().Add(-tt.agentAge))
				raw, served := p.accept(t.Context())
				c := must(channel.OpenStandby(t.Context(), raw, p.agent.Load))
				synctest.Wait()
				tt.change(p)
				synctest.Wait()
				if c.Valid() != tt.agentUses {
					t.Errorf("the agent would use the connection: %v", c.Valid())
				}
				c.Write([]byte("P")) // a hostile agent ignores Valid
				synctest.Wait()      // a pipe refuses new deadlines once its other end is closed
				raw.Close()
				if err := <-served; (err == nil) != tt.masterServes {
					t.Errorf("the master's result: %v", err)
				}
			})
		})
	}
}

// TestStandbyLimits checks that only agents can make a master hold a silent connection, and only one each.
func TestStandbyLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(time.Now(), time.Now())
		stranger := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"mezzo-standby"}}
		raw, served := p.accept(t.Context())
		tls.Client(raw, stranger).HandshakeContext(t.Context())
		raw, servedMaster := p.accept(t.Context())
		channel.OpenStandby(t.Context(), raw, p.master.Load)
		synctest.Wait()
		if len(served) == 0 || len(servedMaster) == 0 || <-served == nil || <-servedMaster == nil {
			t.Error("the master holds a standby connection of a client that is no agent")
		}

		ctx, stopMaster := context.WithCancel(t.Context())
		var results []<-chan error
		for range 2 {
			raw, served := p.accept(ctx)
			must(channel.OpenStandby(ctx, raw, p.agent.Load))
			results = append(results, served)
			skipTime(time.Minute)
		}
		if len(results[0]) != 1 || len(results[1]) != 0 || p.cfg.Standbys.Count() != 1 {
			t.Errorf("the master holds %d connections of one agent; want only the second", p.cfg.Standbys.Count())
		}
		stopMaster()
		if err := <-results[1]; err == nil || p.cfg.Standbys.Count() != 0 {
			t.Errorf("after the master's end: %v, with %d connections", err, p.cfg.Standbys.Count())
		}
	})
}

// skipTime advances the fake clock of a synctest bubble. It takes no real time.
func skipTime(d time.Duration) { <-time.After(d) }

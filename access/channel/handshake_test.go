package channel_test

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/enroll"
	"mezzo/internal/lanes"
	"mezzo/internal/preface"
)

// TestHandshakesTakeTurns checks that a master can complete its handshake while agents are queued
// for a slot, and that a client that stalls in mid-handshake does not hold a slot.
func TestHandshakesTakeTurns(t *testing.T) {
	m, err := enroll.Bootstrap(enroll.Config{Dir: t.TempDir()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		cfg := channel.Config{TLS: authority.Server(m.Identity), Handshakes: lanes.New(1)}
		accepted := make(chan struct{}, 3)
		connect := func(protocols []string, verify func(tls.ConnectionState) error) {
			client, server := net.Pipe()
			go func() {
				_ = tls.Client(client, &tls.Config{InsecureSkipVerify: true, NextProtos: protocols, VerifyConnection: verify}).
					HandshakeContext(t.Context())
			}()
			go func() {
				if _, err := channel.Accept(t.Context(), server, cfg); err == nil {
					accepted <- struct{}{}
				}
			}()
			synctest.Wait()
		}
		// Occupy the agents' only slot. Then connect an agent, and a client that stalls.
		release, _ := cfg.Handshakes.Enter(t.Context(), "agents")
		connect(preface.AgentProtocols(), nil)
		connect(nil, func(tls.ConnectionState) error { <-t.Context().Done(); return t.Context().Err() })
		if len(accepted) != 0 {
			t.Fatal("an agent did not wait for its turn")
		}
		if connect(preface.ClusterProtocols(), nil); len(accepted) != 1 {
			t.Fatal("the master's handshake was blocked")
		}
		release()
		if synctest.Wait(); len(accepted) != 2 {
			t.Fatal("the agent did not get its turn")
		}
	})
}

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

// TestHandshakesTakeTurns: while agents wait for their turn, a master gets through. A client that stops in the middle
// of its handshake delays nobody.
func TestHandshakesTakeTurns(t *testing.T) {
	m, err := enroll.Found(enroll.Config{Dir: t.TempDir()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		cfg := channel.Config{TLS: authority.Server(m.Identity), Handshakes: lanes.New(1)}
		accepted := make(chan struct{}, 3)
		connect := func(protocols []string, verify func(tls.ConnectionState) error) {
			near, far := net.Pipe()
			go func() {
				_ = tls.Client(near, &tls.Config{InsecureSkipVerify: true, NextProtos: protocols, VerifyConnection: verify}).HandshakeContext(t.Context())
			}()
			go func() {
				if _, err := channel.Accept(t.Context(), far, cfg); err == nil {
					accepted <- struct{}{}
				}
			}()
			synctest.Wait()
		}
		leave, _ := cfg.Handshakes.Enter(t.Context(), "agents")
		connect(preface.AgentProtocols(), nil)
		connect(nil, func(tls.ConnectionState) error { <-t.Context().Done(); return t.Context().Err() })
		if len(accepted) != 0 {
			t.Fatal("an agent did not wait for its turn")
		}
		if connect(preface.ClusterProtocols(), nil); len(accepted) != 1 {
			t.Fatal("a master has to wait")
		}
		leave()
		if synctest.Wait(); len(accepted) != 2 {
			t.Fatal("the agent did not get its turn")
		}
	})
}

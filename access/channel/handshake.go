package channel

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	"mezzo/access/authority"
	"mezzo/internal/lanes"
	"mezzo/internal/preface"
)

// handshake begins TLS on a connection, and finds out who the client is.
//
// A connection uses either the cluster's authority or the site's, never both. So a certificate of the site
// can't pass for one of a machine, whatever its subject says.
func handshake(ctx context.Context, c *begun, cfg Config) (*Conn, error) {
	ofSite := false
	defer c.endTurn()
	s := tls.Server(c, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (chosen *tls.Config, err error) {
		if err := c.awaitTurn(ctx, cfg.Handshakes, hello); err != nil {
			return nil, err
		}
		ofSite = cfg.Site != nil && !preface.WantsCluster(hello.SupportedProtos)
		switch {
		case ofSite:
			chosen = cfg.Site()
		case cfg.TLS.GetConfigForClient == nil:
			chosen = cfg.TLS.Clone()
		default:
			if chosen, err = cfg.TLS.GetConfigForClient(hello); err != nil {
				return nil, err
			}
		}
		chosen.SessionTicketsDisabled = true // each connection has its certificate checked
		return chosen, nil
	}})
	if err := s.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake with %s: %w", c.RemoteAddr(), err)
	}
	accepted := &Conn{s, cfg.address(c.Conn)}
	accepted.addr.Encrypted = true
	state := s.ConnectionState()
	if ofSite && len(state.VerifiedChains) > 0 {
		accepted.addr.SiteCertificate = state.VerifiedChains[0][0]
	} else if machine, ok := authority.Peer(state); ok {
		accepted.addr.Machine, accepted.addr.Certificate = machine, state.VerifiedChains[0][0]
		if cfg.Revoked != nil {
			accepted.Conn = &watched{s, machine, cfg.Revoked}
		}
	}
	return accepted, nil
}

// awaitTurn waits until the server may compute its answer to a client's hello.
//
// After a failover, ten thousand agents send a hello within a second. If all their handshakes competed for the
// processors, the goroutine that renews the leader's lease would wait for seconds. So handshakes take turns. A
// turn ends before the answer is written, so a slow or hostile client can't prolong it.
func (b *begun) awaitTurn(ctx context.Context, turns *lanes.Lanes, hello *tls.ClientHelloInfo) (err error) {
	if turns == nil {
		return nil
	}
	lane := "others"
	if preface.IsAgent(hello.SupportedProtos) {
		lane = "agents"
	}
	if b.leave, err = turns.Enter(ctx, lane); err != nil {
		return err
	}
	return b.SetDeadline(time.Now().Add(handshakeTimeout)) // the wait was not the client's fault
}

// endTurn lets the next handshake go on, if this connection has the turn.
func (b *begun) endTurn() {
	if b.leave != nil {
		b.leave()
		b.leave = nil
	}
}

// Write implements net.Conn.
func (b *begun) Write(p []byte) (int, error) {
	b.endTurn()
	return b.Conn.Write(p)
}

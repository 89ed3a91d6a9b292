package channel

import (
	"context"
	"crypto/tls"
	"fmt"

	"mezzo/access/authority"
	"mezzo/internal/preface"
)

// handshake begins TLS on a connection, and finds out who the client is.
//
// A connection uses either the cluster's authority or the site's, never both. So a certificate of the site
// can't pass for one of a machine, whatever its subject says.
func handshake(ctx context.Context, c *begun, cfg Config) (*Conn, error) {
	ofSite := false
	s := tls.Server(c, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (chosen *tls.Config, err error) {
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

package channel

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
)

// A standby connection is one from an agent to a master that does not lead. It has completed its TLS handshake
// and then stays silent. After a failover the agent uses it like a new connection, so the new leader is spared
// thousands of handshakes.
//
// Days may pass between the handshake and the first byte. So both ends check again at that point that they
// would still accept each other's certificate.

// standbyProtocol is the name in ALPN with which an agent asks for a standby connection. A master agrees by
// selecting it.
const standbyProtocol = "mezzo-standby"

// verdict records on which grounds a handshake accepted the peer's certificate.
type verdict struct {
	peer    authority.Machine
	roots   string    // Trust.Roots before the handshake
	expires time.Time // the earliest expiry in the peer's chain
}

func newVerdict(peer authority.Machine, roots string, chain []*x509.Certificate) verdict {
	v := verdict{peer: peer, roots: roots, expires: chain[0].NotAfter}
	for _, c := range chain {
		if c.NotAfter.Before(v.expires) {
			v.expires = c.NotAfter
		}
	}
	return v
}

// holds reports whether the certificate has neither expired nor been revoked, and no root has been dropped since.
func (v verdict) holds(i *authority.Identity) bool {
	return time.Now().Before(v.expires) && !i.Revoked(v.peer) && strings.Contains(i.Trust().Roots, v.roots)
}

// Standby is an agent's end of a standby connection. If a dialer returns one, Credentials skip their handshake.
type Standby struct {
	net.Conn
	identity   func() *authority.Identity
	master     verdict
	ownExpires time.Time // of the certificate that the agent presented
}

// OpenStandby performs the handshake of a standby connection on raw. The caller must close raw after an error.
//
// Errors: errs.Unsupported if the master does not agree.
func OpenStandby(ctx context.Context, raw net.Conn, identity func() *authority.Identity) (*Standby, error) {
	before := identity()
	cfg := authority.Client(identity, authority.Master)
	cfg.NextProtos = append(cfg.NextProtos, standbyProtocol)
	conn := tls.Client(raw, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake with %s: %w", raw.RemoteAddr(), err)
	}
	state := conn.ConnectionState()
	if state.NegotiatedProtocol != standbyProtocol {
		return nil, fmt.Errorf("%s keeps no standby connections: %w", raw.RemoteAddr(), errs.Unsupported)
	}
	master := machineOf(state)
	return &Standby{
		Conn:     &revocableConn{Conn: conn, machine: master, revoked: func(m authority.Machine) bool { return identity().Revoked(m) }},
		identity: identity, master: newVerdict(master, before.Trust().Roots, state.PeerCertificates), ownExpires: before.Expires(),
	}, nil
}

// Valid reports whether the agent would still accept the master's certificate, and has not renewed its own.
// The agent must use the connection only if so.
func (s *Standby) Valid() bool {
	i := s.identity()
	return s.master.holds(i) && i.Expires().Equal(s.ownExpires)
}

// Standbys holds a master's ends of standby connections: at most one for each agent. It is safe for concurrent use.
type Standbys struct {
	identity func() *authority.Identity

	mu      sync.Mutex
	byAgent map[string]*Conn // by machine ID
}

// NewStandbys returns an empty Standbys, for Config.Standbys.
func NewStandbys(identity func() *authority.Identity) *Standbys {
	return &Standbys{identity: identity, byAgent: map[string]*Conn{}}
}

// Count returns the number of agents that have a standby connection. s may be nil.
func (s *Standbys) Count() int {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byAgent)
}

// IsStandby reports whether c is a standby connection. The server must then call Standbys.Wait before it reads.
func (c *Conn) IsStandby() bool { return c.standby != nil }

var errStale = errors.New("the certificate of a standby connection is no longer accepted")

// Wait blocks until the agent begins to use the standby connection c. It closes c and returns an error if the
// agent's certificate is no longer valid, if the agent opens another standby connection, or if ctx ends.
func (s *Standbys) Wait(ctx context.Context, c *Conn) error {
	id := c.standby.peer.ID
	s.mu.Lock()
	replaced := s.byAgent[id]
	_ = c.SetReadDeadline(c.standby.expires)
	s.byAgent[id] = c
	if replaced != nil {
		replaced.interrupt()
	}
	s.mu.Unlock()

	stop := context.AfterFunc(ctx, c.interrupt)
	first := make([]byte, 1)
	_, err := io.ReadFull(c, first)
	stopped := stop()

	s.mu.Lock()
	if s.byAgent[id] == c {
		delete(s.byAgent, id)
	}
	s.mu.Unlock()
	switch {
	case !stopped:
		err = ctx.Err()
	case err == nil && !c.standby.holds(s.identity()):
		err = errStale
	}
	if err != nil {
		_ = c.Close()
		return err
	}
	c.Conn = &peekedConn{Conn: c.Conn, first: first}
	return c.SetReadDeadline(time.Time{})
}

// interrupt makes a blocked Read return.
func (c *Conn) interrupt() { _ = c.SetReadDeadline(time.Unix(1, 0)) }

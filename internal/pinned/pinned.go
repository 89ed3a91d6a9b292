// Package pinned provides HTTP transports that accept only one particular server of a certificate authority.
//
// All agents of a cluster have valid certificates, and a stolen agent can take another agent's IP address. So a caller that sends a
// token or a key names the machine that it expects, and the transport checks that during the TLS handshake, before it sends anything.
package pinned

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"sync"

	"mezzo/internal/liveness"
	"mezzo/internal/recent"
)

// Transports has one transport for each recently used machine, so that no connection serves two machines. It is safe for
// concurrent use.
type Transports struct {
	base   *http.Transport
	hasTLS bool

	mu        sync.Mutex
	byMachine *recent.Map[string, *http.Transport]
}

// New returns Transports that are copies of base, whose TLSClientConfig must verify the server's certificate chain. That
// configuration is nil in a cluster without certificates. The copies connect with liveness.DialTLS, whatever dialer base has.
// Idle connections stay open to at most maxMachines machines.
func New(base *http.Transport, maxMachines int) *Transports {
	return &Transports{base: base, hasTLS: base.TLSClientConfig != nil, byMachine: recent.NewMap[string, *http.Transport](maxMachines)}
}

// To returns a transport that accepts only a server whose certificate has the machine ID as its common name. With an empty ID, the
// transport accepts no server. In a cluster without certificates, To returns the base transport.
func (p *Transports) To(machine string) *http.Transport {
	if !p.hasTLS {
		return p.base
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t, known := p.byMachine.Get(machine)
	if known {
		return t
	}
	t = p.base.Clone()
	liveness.KeepProtocols(t)
	verifyBase := t.TLSClientConfig.VerifyConnection
	t.TLSClientConfig.VerifyConnection = func(s tls.ConnectionState) error {
		if verifyBase != nil {
			if err := verifyBase(s); err != nil {
				return err
			}
		}
		if found := s.PeerCertificates[0].Subject.CommonName; machine == "" || found != machine {
			return fmt.Errorf("machine %.100q answers there instead of %q; check which machine has that IP address", found, machine)
		}
		return nil
	}
	if evicted := p.byMachine.Put(machine, t); evicted != nil {
		evicted.Value.CloseIdleConnections()
	}
	return t
}

// CloseIdleConnections closes the idle connections of all transports, including the base transport.
func (p *Transports) CloseIdleConnections() {
	p.base.CloseIdleConnections()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.byMachine.All() {
		t.CloseIdleConnections()
	}
}

package login

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/internal/errs"
	"mezzo/internal/preface"
)

// Transport is the http.RoundTripper of the mezzo commands. Callers use plain http:// URLs.
// Transport adds the user's credentials for the cluster, and switches to TLS if the cluster has
// certificates. If there is no login for the cluster, it sends requests unchanged.
type Transport struct {
	Base  *http.Transport
	Store Store
	Now   func() time.Time
	// Local returns the socket of the server at an address, "host:port", if that server runs on this
	// machine and trusts this user; otherwise "". If Local is nil, there are no such sockets.
	Local func(ctx context.Context, address string) string
	// Master verifies that the server of a TLS connection is a master. Agents have certificates
	// from the same authority, so without this check a compromised agent could pose as a master and
	// obtain the user's token. If Master is nil, the check is skipped.
	Master func(tls.ConnectionState) error

	// loggingIn is true for a transport created by Once. Such a transport accepts the master's
	// default certificate, which may come from the organization's own CA. Other transports use ALPN
	// to request the certificate from the cluster's CA.
	loggingIn    bool
	certificates []tls.Certificate // client certificates for the login, if loggingIn is true

	mu      sync.Mutex
	logins  []Login
	loaded  bool     // Store has been read
	cluster *session // login for the cluster that this process talks to; nil until one is used
}

// session is the login that a Transport is using, together with its connections and cached agent
// tokens.
type session struct {
	Login
	secure *tlsTransports // nil: plain HTTP
	local  *sockets       // set if a server on this machine trusts this user, who needs no login

	lastMaster  atomic.Pointer[string] // address of the master that answered last; nil: none has
	agentTokens sync.Map               // host → agentToken
}

// tlsTransports has the TLS transports for a cluster's agents and masters.
type tlsTransports struct{ agents, masters *http.Transport }

// toMaster is the context key that ToMaster sets.
type toMaster struct{}

// ToMaster returns a context that marks requests as meant for a master. Over TLS, Transport then verifies the
// server with Transport.Master.
func ToMaster(ctx context.Context) context.Context { return context.WithValue(ctx, toMaster{}, true) }

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	s, err := t.session(r.Context(), r.URL.Host)
	if err != nil {
		return nil, err
	}
	if s == nil {
		return t.Base.RoundTrip(r)
	}
	listed := slices.Contains(s.Masters, r.URL.Host)
	// r.Response is set after a redirect. Only masters redirect, and only to the leader
	// (sendToAgent drops redirects from agents).
	master := listed || r.Response != nil || r.Context().Value(toMaster{}) != nil || r.URL.Path == "/api/v1/scheduler"
	r = r.Clone(r.Context())
	if s.secure != nil && !master {
		return s.sendToAgent(r, t.Now())
	}
	switch {
	case r.Header.Get("Authorization") != "":
	case s.Token != "" && s.secure != nil:
		r.Header.Set("Authorization", "Bearer "+s.Token)
	case s.Secret != "" && listed:
		r.SetBasicAuth(s.Principal, s.Secret)
	}
	if s.secure == nil && !s.hasSocket(r) {
		return t.Base.RoundTrip(r)
	}
	resp, err := s.toMaster(r)
	if err == nil {
		s.lastMaster.Store(&r.URL.Host)
	}
	return resp, err
}

// hasSocket reports whether the server of r runs on this machine, and trusts this user.
func (s *session) hasSocket(r *http.Request) bool {
	return s.local != nil && s.local.path(r.Context(), r.URL.Host) != ""
}

// toMaster sends a request through a socket, or by TLS to a server that proves to be a master.
func (s *session) toMaster(r *http.Request) (*http.Response, error) {
	if s.hasSocket(r) {
		return s.local.transport.RoundTrip(r)
	}
	r.URL.Scheme = "https"
	return s.secure.masters.RoundTrip(r)
}

// session returns the session to use for host, or nil if there is no login for it. It prefers a
// stored login, then a local socket, then the login that `mezzo local` created.
//
// A process talks to only one cluster, so the first session is reused for all later hosts. With TLS,
// those hosts must have a certificate from the cluster's CA. Without TLS, only the masters that the
// login lists get the secret.
func (t *Transport) session(ctx context.Context, host string) (*session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.loaded {
		var err error
		if t.logins, err = t.Store.All(); err != nil {
			return nil, err
		}
		t.loaded = true
	}
	if s := t.cluster; s != nil {
		if s.local != nil && s.Token != "" && t.Now().After(s.Expires.Add(-renewBefore)) {
			if next := t.localSession(ctx, s.Masters[0]); next != nil {
				t.cluster = next
			}
		}
		return t.cluster, nil
	}
	i := slices.IndexFunc(t.logins, func(l Login) bool { return slices.Contains(l.Masters, host) })
	expired := i >= 0 && t.logins[i].Token != "" && t.Now().After(t.logins[i].Expires)
	if i < 0 || expired {
		if t.cluster = t.localSession(ctx, host); t.cluster != nil {
			return t.cluster, nil
		}
	}
	if expired {
		return nil, fmt.Errorf("your login as %s has expired: run mezzo login again: %w", t.logins[i].Principal, errs.Invalid)
	}
	if i < 0 {
		own, ok := t.Store.own(host, t.Now())
		if !ok {
			return nil, nil
		}
		i, t.logins = len(t.logins), append(t.logins, own)
	}
	s := &session{Login: t.logins[i]}
	if s.Authority != "" {
		var ok bool
		if s.secure, ok = t.newTLSTransports(s.Authority); !ok {
			return nil, fmt.Errorf("%s has a damaged certificate; log in again: %w", t.Store.Path, errs.Corrupt)
		}
	}
	t.cluster = s
	return s, nil
}

// newTLSTransports returns transports that accept servers whose certificate was signed by authority, a certificate in PEM.
// It returns false if authority can't be parsed.
func (t *Transport) newTLSTransports(authority string) (*tlsTransports, bool) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(authority)) {
		return nil, false
	}
	s := &tlsTransports{t.Base.Clone(), t.Base.Clone()}
	s.agents.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12, Certificates: t.certificates}
	if !t.loggingIn {
		s.agents.TLSClientConfig.NextProtos = preface.ClusterProtocols()
	}
	s.masters.TLSClientConfig = s.agents.TLSClientConfig.Clone()
	s.masters.TLSClientConfig.VerifyConnection = t.Master
	return s, true
}

// Once returns a transport for the requests that log a user in. It authenticates with l or with the client
// certificates, and ignores stored logins. For master, see Transport.Master.
func Once(l Login, master func(tls.ConnectionState) error, certificates ...tls.Certificate) http.RoundTripper {
	return &Transport{
		Base: http.DefaultTransport.(*http.Transport).Clone(), Now: time.Now, Master: master,
		loggingIn: true, certificates: certificates, logins: []Login{l}, loaded: true,
	}
}

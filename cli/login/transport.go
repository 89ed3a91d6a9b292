package login

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/internal/preface"
)

// Transport is the http.RoundTripper of the mezzo commands. Callers use plain http:// URLs.
// Transport adds the user's credentials for the cluster, and switches to TLS if the cluster has
// certificates. If there is no login for the cluster, it sends requests unchanged.
type Transport struct {
	Base  *http.Transport  // sends plain requests, and is the template for TLS and sockets
	Store Store            // the user's logins
	Now   func() time.Time // returns the current time
	// Local returns the Unix socket of the server at an address, "host:port", if that server runs on this
	// machine and trusts this user; otherwise "". If Local is nil, there are no such sockets.
	Local func(ctx context.Context, address string) string
	// VerifyMaster verifies that the server of a TLS connection is a master. Agents have certificates
	// from the same authority, so without this check a compromised agent could pose as a master and
	// obtain the user's token. If VerifyMaster is nil, the check is skipped.
	VerifyMaster func(tls.ConnectionState) error

	// loggingIn is true for a transport created by NewLoginTransport. Such a transport accepts the
	// master's default certificate, which may come from the organization's own CA. Other transports
	// use ALPN to request the certificate from the cluster's CA.
	loggingIn    bool
	certificates []tls.Certificate // client certificates for the login, if loggingIn is true

	// finding is locked for reading while a request looks for a session. That may take long, because it
	// calls a local master, which may be frozen.
	finding sync.RWMutex

	mu     sync.Mutex // guards logins and loaded
	logins []Login    // the contents of Store
	loaded bool       // Store has been read

	cluster atomic.Pointer[session] // login for the cluster that this process talks to; nil until one is used
}

// session is the login that a Transport is using, together with its connections and cached agent
// tokens.
type session struct {
	Login
	secure *tlsTransports // nil: plain HTTP
	local  *sockets       // set if a server on this machine trusts this user, who needs no login

	lastMaster  atomic.Pointer[string] // address of the master that answered last; nil: none has
	agentTokens sync.Map               // agent address → agentToken, which is valid only on that agent
}

// tlsTransports has the TLS transports for a cluster's agents and masters.
type tlsTransports struct{ agents, masters *http.Transport }

// toMaster is the context key that ToMaster sets.
type toMaster struct{}

// ToMaster returns a context that marks requests as meant for a master. Over TLS, Transport then verifies the
// server with Transport.VerifyMaster.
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
	r = r.Clone(r.Context()) // a RoundTripper must not modify the caller's request
	if s.secure != nil && !s.isForMaster(r) {
		// An agent could be compromised, so it gets a token that is valid only there, not the user's own.
		return s.sendToAgent(r, t.Now())
	}
	s.addCredentials(r)
	if s.secure == nil && !s.hasSocket(r) {
		return t.Base.RoundTrip(r)
	}
	resp, err := s.sendToMaster(r)
	if err == nil {
		s.lastMaster.Store(&r.URL.Host)
	}
	return resp, err
}

// CloseIdleConnections makes the next requests use new connections. http.Client calls it.
func (t *Transport) CloseIdleConnections() {
	t.Base.CloseIdleConnections()
	if s := t.cluster.Load(); s != nil && s.secure != nil {
		s.secure.masters.CloseIdleConnections()
		s.secure.agents.CloseIdleConnections()
	}
}

// isForMaster reports whether r is meant for a master rather than an agent.
func (s *session) isForMaster(r *http.Request) bool {
	// Only masters redirect, and only to the leader (sendToAgent drops redirects from agents).
	redirected := r.Response != nil
	marked := r.Context().Value(toMaster{}) != nil
	return slices.Contains(s.Masters, r.URL.Host) || redirected || marked || r.URL.Path == "/api/v1/scheduler"
}

// addCredentials adds the user's own credentials to r, unless r has some. A token is used only in a
// cluster with TLS, and a secret only for the masters that the login lists.
func (s *session) addCredentials(r *http.Request) {
	switch {
	case r.Header.Get("Authorization") != "":
	case s.Token != "" && s.secure != nil:
		r.Header.Set("Authorization", "Bearer "+s.Token)
	case s.Secret != "" && slices.Contains(s.Masters, r.URL.Host):
		r.SetBasicAuth(s.Principal, s.Secret)
	}
}

// hasSocket reports whether the server of r runs on this machine, and trusts this user.
func (s *session) hasSocket(r *http.Request) bool {
	return s.local != nil && s.local.path(r.Context(), r.URL.Host) != ""
}

// sendToMaster sends a request through a socket, or by TLS to a server that proves to be a master.
func (s *session) sendToMaster(r *http.Request) (*http.Response, error) {
	if s.hasSocket(r) {
		return s.local.transport.RoundTrip(r)
	}
	r.URL.Scheme = "https"
	return s.secure.masters.RoundTrip(r)
}

// session returns the session to use for host, or nil if there is no login for it.
//
// A process talks to only one cluster, so the first session is reused for all later hosts. With TLS,
// those hosts must have a certificate from the cluster's CA. Without TLS, only the masters that the
// login lists get the secret.
func (t *Transport) session(ctx context.Context, host string) (*session, error) {
	if s := t.cluster.Load(); s != nil {
		if s.needsRenewal(t.Now()) {
			// A local session's only master is the address of the server behind the socket.
			t.cluster.CompareAndSwap(s, cmp.Or(t.localSession(ctx, s.Masters[0]), s))
		}
		return t.cluster.Load(), nil
	}
	t.finding.RLock()
	s, err := t.findSession(ctx, host)
	t.cluster.CompareAndSwap(nil, s)
	t.finding.RUnlock()
	if s == nil {
		// Masters are probed in parallel, and the request to another one may be about to find the login.
		t.finding.Lock()
		defer t.finding.Unlock()
	}
	return t.cluster.Load(), err
}

// needsRenewal reports whether s got its token through a local socket, and the token expires soon.
func (s *session) needsRenewal(now time.Time) bool {
	return s.local != nil && s.Token != "" && now.After(s.Expires.Add(-renewBefore))
}

// findSession returns a new session for host, or nil if there is no login for it. It prefers a stored
// login, then a local socket, then the login that `mezzo local` created.
func (t *Transport) findSession(ctx context.Context, host string) (*session, error) {
	stored, err := t.storedLogin(host)
	if err != nil {
		return nil, err
	}
	// Only tokens expire. A login with a secret stays valid.
	if stored != nil && (stored.Token == "" || !t.Now().After(stored.Expires)) {
		return t.newSession(*stored)
	}
	if s := t.localSession(ctx, host); s != nil {
		return s, nil
	}
	if stored != nil {
		return nil, fmt.Errorf("your login as %s has expired: run mezzo login again: %w", stored.Principal, errs.Invalid)
	}
	if l, ok := t.Store.localLogin(host, t.Now()); ok {
		return t.newSession(l)
	}
	return nil, nil
}

// storedLogin returns the login that lists host as a master, or nil.
func (t *Transport) storedLogin(host string) (*Login, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.loaded {
		var err error
		if t.logins, err = t.Store.All(); err != nil {
			return nil, err
		}
		t.loaded = true
	}
	if i := slices.IndexFunc(t.logins, func(l Login) bool { return slices.Contains(l.Masters, host) }); i >= 0 {
		return &t.logins[i], nil
	}
	return nil, nil
}

// newSession returns a session for l, with TLS if l has an authority.
func (t *Transport) newSession(l Login) (*session, error) {
	s := &session{Login: l}
	if s.Authority != "" {
		var ok bool
		if s.secure, ok = t.newTLSTransports(s.Authority); !ok {
			return nil, fmt.Errorf("%s has a damaged certificate; log in again: %w", t.Store.Path, errs.Corrupt)
		}
	}
	return s, nil
}

// newTLSTransports returns transports that trust only the given CA certificate, in PEM. It returns
// false if the certificate can't be parsed.
func (t *Transport) newTLSTransports(authority string) (*tlsTransports, bool) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(authority)) {
		return nil, false
	}
	s := &tlsTransports{agents: t.Base.Clone(), masters: t.Base.Clone()}
	s.agents.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12, Certificates: t.certificates}
	if !t.loggingIn {
		s.agents.TLSClientConfig.NextProtos = preface.ClusterProtocols()
	}
	s.masters.TLSClientConfig = s.agents.TLSClientConfig.Clone()
	s.masters.TLSClientConfig.VerifyConnection = t.VerifyMaster
	return s, true
}

// NewLoginTransport returns a transport for the requests that log a user in. It authenticates with l or with the client
// certificates, and ignores stored logins. For verifyMaster, see Transport.VerifyMaster.
func NewLoginTransport(l Login, verifyMaster func(tls.ConnectionState) error, certificates ...tls.Certificate) http.RoundTripper {
	return &Transport{
		Base: liveness.ExternalTransport(nil), Now: time.Now, VerifyMaster: verifyMaster,
		loggingIn: true, certificates: certificates, logins: []Login{l}, loaded: true,
	}
}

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

// Transport sends requests with the stored login of their cluster, and by TLS if the cluster
// has certificates. Requests to clusters without a login go out as they are.
type Transport struct {
	Base  *http.Transport
	Store Store
	Now   func() time.Time
	// Local returns the socket of the server at an address, "host:port", if that server runs on this
	// machine and trusts this user; otherwise "". If Local is nil, there are no such sockets.
	Local func(ctx context.Context, address string) string
	// Master checks that the server of a TLS connection is a master. Agents have certificates of the
	// same authority, and one that was taken over must not get what is meant for a master. If Master is
	// nil, there is no such check.
	Master func(tls.ConnectionState) error

	// first is true for the requests with which a user logs in. They accept the certificate that the master
	// shows to everybody, which may be of the site's own authority. Later requests ask for that of the cluster.
	first        bool
	certificates []tls.Certificate // client certificates for the login, if first is true

	mu      sync.Mutex
	logins  []Login
	read    bool     // Store has been read
	cluster *session // login for the cluster that this process talks to; nil until one is used
}

// session is a login in use.
type session struct {
	Login
	secure *secured // nil: plain HTTP
	local  *sockets // set if a server on this machine trusts this user, who needs no login

	answered atomic.Pointer[string] // address of the master that answered last; nil: none has
	agents   sync.Map               // host → agentToken
}

// secured has the TLS transports for a cluster's agents and masters.
type secured struct{ agents, masters *http.Transport }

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
	named := slices.Contains(s.Masters, r.URL.Host)
	// Only masters redirect, and only to the one that leads.
	master := named || r.Response != nil || r.Context().Value(toMaster{}) != nil || r.URL.Path == "/api/v1/scheduler"
	r = r.Clone(r.Context())
	if s.secure != nil && !master {
		return s.toAgent(r, t.Now())
	}
	switch {
	case r.Header.Get("Authorization") != "":
	case s.Token != "" && s.secure != nil:
		r.Header.Set("Authorization", "Bearer "+s.Token)
	case s.Secret != "" && named:
		r.SetBasicAuth(s.Principal, s.Secret)
	}
	if s.secure == nil && !s.hasSocket(r) {
		return t.Base.RoundTrip(r)
	}
	resp, err := s.toMaster(r)
	if err == nil {
		s.answered.Store(&r.URL.Host)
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

// session returns the session to use for host, or nil if there is no login for it. A process talks to only one
// cluster, so the first session is reused for all later hosts. With TLS, those hosts must have a certificate of
// the cluster. Without TLS, only the masters that the login lists get the secret.
func (t *Transport) session(ctx context.Context, host string) (*session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.read {
		var err error
		if t.logins, err = t.Store.All(); err != nil {
			return nil, err
		}
		t.read = true
	}
	if s := t.cluster; s != nil {
		if s.local != nil && s.Token != "" && t.Now().After(s.Expires.Add(-renewBefore)) {
			if next := t.trusted(ctx, s.Masters[0]); next != nil {
				t.cluster = next
			}
		}
		return t.cluster, nil
	}
	i := slices.IndexFunc(t.logins, func(l Login) bool { return slices.Contains(l.Masters, host) })
	expired := i >= 0 && t.logins[i].Token != "" && t.Now().After(t.logins[i].Expires)
	if i < 0 || expired {
		if t.cluster = t.trusted(ctx, host); t.cluster != nil {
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
		if s.secure, ok = t.trusting(s.Authority); !ok {
			return nil, fmt.Errorf("%s has a damaged certificate; log in again: %w", t.Store.Path, errs.Corrupt)
		}
	}
	t.cluster = s
	return s, nil
}

// trusting returns transports that accept servers whose certificate was signed by authority, a certificate in PEM.
// It returns false if authority can't be parsed.
func (t *Transport) trusting(authority string) (*secured, bool) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(authority)) {
		return nil, false
	}
	s := &secured{t.Base.Clone(), t.Base.Clone()}
	s.agents.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12, Certificates: t.certificates}
	if !t.first {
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
		first: true, certificates: certificates, logins: []Login{l}, read: true,
	}
}

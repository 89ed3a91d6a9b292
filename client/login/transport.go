package login

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/internal/liveness"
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

	certificates []tls.Certificate // client certificates; only NewLoginTransport sets them

	// Select sets these before the first request.
	target   Target
	selected *Login // the stored login that target refers to; nil if there is none, or it is not known yet

	load     sync.Once // sets contexts and loadErr
	contexts *Contexts // the content of Store
	loadErr  error     // why Store can't be read

	// finding is locked for reading while a request looks for a session. That may take long, because it
	// calls a local master, which may be frozen.
	finding   sync.RWMutex
	strangers sync.Map // has the addresses of masters for which there is no stored login

	cluster   atomic.Pointer[session]   // login for the cluster that this process talks to; nil until one is used
	refreshed atomic.Pointer[time.Time] // when the leader last described the cluster; nil: never
}

// toMaster is the context key that ToMaster sets.
type toMaster struct{}

// ToMaster returns a context that marks requests as meant for a master. Over TLS, Transport then verifies the
// server with Transport.VerifyMaster.
func ToMaster(ctx context.Context) context.Context { return context.WithValue(ctx, toMaster{}, true) }

// withoutCredentials is the context key that marks the requests of Transport.Anonymous.
type withoutCredentials struct{}

// Anonymous returns a transport that reaches and verifies the masters as t does, but adds no credentials.
func (t *Transport) Anonymous() http.RoundTripper { return anonymous{t} }

type anonymous struct{ t *Transport }

func (a anonymous) RoundTrip(r *http.Request) (*http.Response, error) {
	return a.t.RoundTrip(r.WithContext(context.WithValue(ToMaster(r.Context()), withoutCredentials{}, true)))
}

// Select sets the cluster of all later requests. Call it before the first one.
//
// Errors: errs.NotFound for an unknown context; those of Store.Load.
func (t *Transport) Select(target Target) error {
	all, err := t.stored()
	if err != nil {
		return err
	}
	t.target = target
	t.selected, err = all.Resolve(target)
	return err
}

// stored returns the content of the Store. It reads the file only once.
func (t *Transport) stored() (*Contexts, error) {
	t.load.Do(func() { t.contexts, t.loadErr = t.Store.Load() })
	return t.contexts, t.loadErr
}

// login returns the stored login that is in use, or nil.
func (t *Transport) login() *Login {
	if s := t.cluster.Load(); s != nil && s.Name != "" {
		return &s.Login
	}
	return t.selected
}

// InUse returns the login that earlier requests used. The result is empty if they were sent without a login.
func (t *Transport) InUse() Login {
	if s := t.cluster.Load(); s != nil {
		return s.Login
	}
	return Login{}
}

// Context returns the name of the stored login that is in use, or "".
func (t *Transport) Context() string {
	if l := t.login(); l != nil {
		return l.Name
	}
	return ""
}

// IsLocal reports whether the cluster is that of LocalContext.
func (t *Transport) IsLocal() bool {
	return t.login() == nil && !t.target.Elsewhere && slices.Equal(t.Masters(), []string{DefaultMaster})
}

// Team returns the team that the context in use remembers, or "".
func (t *Transport) Team() string {
	if l := t.login(); l != nil {
		return l.Team
	}
	if all, err := t.stored(); err == nil && t.IsLocal() {
		return all.LocalTeam
	}
	return ""
}

// Masters returns the addresses of the selected cluster's masters. The list follows changes of the cluster.
func (t *Transport) Masters() []string { return t.target.Addresses(t.login()) }

// Required returns the error for a request that a master has refused for lack of a valid login. why is the
// master's explanation.
func (t *Transport) Required(why string) *RequiredError {
	if l := t.login(); l != nil {
		return t.required(l, fmt.Sprintf("the cluster no longer accepts your credentials for %s (%s)", l.Principal, withoutHint(why)))
	}
	if t.IsLocal() { // the master is on this machine, where root needs no login
		return t.required(nil, "without sudo, you have to log in to this cluster")
	}
	return t.required(nil, "you have to log in to this cluster")
}

// withoutHint removes the advice to log in again from a master's refusal. Only the client knows the exact command.
//
//mezzo:readstext only to shorten it for display
func withoutHint(refusal string) string {
	why, _, _ := strings.Cut(refusal, "; log in again")
	return why
}

// required returns a RequiredError with the command that renews l, or that adds a login if l is nil.
func (t *Transport) required(l *Login, why string) *RequiredError {
	e := &RequiredError{Why: why, Command: "mezzo login"}
	all, _ := t.stored()
	switch {
	case l == nil && t.target.Elsewhere:
		e.Command += " --master=HOST:PORT"
	case l == nil:
		e.Command += " --master=" + strings.Join(t.target.Addresses(nil), ",")
	case all == nil || l.Name != all.Current || t.target.Context != "": // --context may have overridden MEZZO_CONTEXT
		e.Command += " --context=" + l.Name
	}
	if l != nil && l.KeepsSecret() {
		e.Command += " --keep-secret"
	}
	return e
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	s, err := t.session(r)
	if err != nil {
		return nil, err
	}
	if t.target.TLS && (s == nil || s.secure == nil && !s.hasSocket(r)) {
		return nil, t.required(nil, "you have no context with a certificate authority for https://"+r.URL.Host)
	}
	if s == nil {
		return t.Base.RoundTrip(r)
	}
	r = r.Clone(r.Context()) // a RoundTripper must not modify the caller's request
	if s.secure != nil && !s.isForMaster(r) {
		// An agent could be compromised, so it gets a token that is valid only there, not the user's own.
		return s.sendToAgent(r, t.Now())
	}
	if r.Context().Value(withoutCredentials{}) == nil {
		s.addCredentials(r)
	}
	if s.secure == nil && !s.hasSocket(r) {
		return t.Base.RoundTrip(r)
	}
	resp, err := t.sendToMaster(s, r)
	if isUntrusted(err) && s.Name != "" {
		const why = "the CA of the context %s did not sign the certificate of %s; it may have been rotated, " +
			"or the address belongs to another cluster"
		return nil, t.required(&s.Login, fmt.Sprintf(why, s.Name, r.URL.Host))
	}
	return resp, err
}

// sendToMaster refreshes s if that is due, and sends r.
func (t *Transport) sendToMaster(s *session, r *http.Request) (*http.Response, error) {
	s, err := t.refresh(r.Context(), s, r.URL.Host)
	if err != nil {
		return nil, err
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
	t.cluster.Load().closeIdleConnections()
}

// session returns the session to use for r, or nil if there is no login for its server.
//
// A process talks to only one cluster, so the first session is reused for all later hosts. With TLS,
// those hosts must have a certificate from the cluster's CA. Without TLS, only the masters that the
// login lists get the secret.
func (t *Transport) session(r *http.Request) (*session, error) {
	if s := t.cluster.Load(); s != nil {
		if s.needsRenewal(t.Now()) {
			// A local session's only master is the address of the server behind the socket.
			t.cluster.CompareAndSwap(s, cmp.Or(t.localSession(r.Context(), s.Masters[0]), s))
		}
		return t.cluster.Load(), nil
	}
	stored, storedErr := t.storedLogin(r)
	t.finding.RLock()
	s, err := t.findSession(r.Context(), r.URL.Host, stored)
	t.cluster.CompareAndSwap(nil, s)
	t.finding.RUnlock()
	if s == nil {
		// Masters are probed in parallel, and the request to another one may be about to find the login.
		t.finding.Lock()
		defer t.finding.Unlock()
	}
	if s := t.cluster.Load(); s != nil {
		return s, nil
	}
	return nil, cmp.Or(err, storedErr)
}

// storedLogin returns the stored login for the server of r, or nil. If no login lists the address of
// a master, its certificate decides.
func (t *Transport) storedLogin(r *http.Request) (*Login, error) {
	if t.selected != nil {
		return t.selected, nil
	}
	all, err := t.stored()
	if err != nil {
		return nil, err
	}
	if l := all.Listing(r.URL.Host); l != nil {
		return l, nil
	}
	if _, stranger := t.strangers.Load(r.URL.Host); stranger || !isMarkedForMaster(r) {
		return nil, nil
	}
	l, _, err := all.Recognize(r.Context(), r.URL.Host, t.VerifyMaster)
	if l == nil && err == nil {
		t.strangers.Store(r.URL.Host, true)
	}
	return l, err
}

// findSession returns a new session for host, or nil if there is no login for it. It prefers the stored
// login, which may be nil, then a local socket, then the login that `mezzo local` created.
func (t *Transport) findSession(ctx context.Context, host string, stored *Login) (*session, error) {
	if stored != nil && stored.Valid(t.Now()) {
		return t.newSession(*stored)
	}
	if s := t.localSession(ctx, host); s != nil {
		return s, nil
	}
	if l, ok := t.Store.localLogin(host, t.Now()); ok {
		return t.newSession(l)
	}
	switch {
	case stored == nil:
		return nil, nil
	case stored.Token != "": // The cluster decides whether it has expired, because this machine's clock may be wrong.
		return t.newSession(*stored)
	case stored.Authority == "":
		return nil, nil // a cluster without certificates may allow some calls without a login
	}
	return nil, t.required(stored, "you have logged out of "+stored.Name)
}

// NewLoginTransport returns a transport for the requests that log a user in. It authenticates with l or with the client
// certificates, and ignores stored logins. For verifyMaster, see Transport.VerifyMaster.
//
// Errors: errs.Invalid if l.Authority is set but has no certificate.
func NewLoginTransport(l Login, verifyMaster func(tls.ConnectionState) error, certificates ...tls.Certificate) (*Transport, error) {
	t := &Transport{Base: liveness.Transport(nil), Now: time.Now, VerifyMaster: verifyMaster, certificates: certificates}
	l.Name = ""
	s, err := t.newSession(l)
	if err != nil {
		return nil, fmt.Errorf("want the cluster's CA certificate, in PEM: %w", errs.Invalid)
	}
	t.cluster.Store(s)
	return t, nil
}

// Describe asks the master at address about its cluster. t must come from NewLoginTransport. Describe
// returns nil if the cluster has no certificates, or the master sends no description.
func (t *Transport) Describe(ctx context.Context, address string) (*discovery.Cluster, error) {
	s := t.cluster.Load()
	if s.secure == nil {
		return nil, nil
	}
	return describe(ctx, s.secure.masters, address)
}

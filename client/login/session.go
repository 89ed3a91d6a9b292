package login

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/wire/preface"
	"mezzo/internal/liveness"
	"mezzo/internal/pinned"
)

// session is the login that a Transport is using, together with its connections and cached agent
// tokens. If the login changes, the Transport replaces the session.
type session struct {
	Login                 // its Name is empty unless it comes from the Store
	secure *tlsTransports // nil: plain HTTP
	local  *sockets       // set if a server on this machine trusts this user, who needs no login

	lastMaster  atomic.Pointer[string] // address of the master that answered last; nil: none has
	agentTokens sync.Map               // agentTarget → agentToken, which is valid only on that agent
}

// tlsTransports has the TLS transports for a cluster's agents and masters.
type tlsTransports struct {
	agents, masters *http.Transport
	machines        *pinned.Transports // like agents, for requests with a token
}

// newSession returns a session for l, with TLS if l has an authority.
func (t *Transport) newSession(l Login) (*session, error) {
	s := &session{Login: l}
	if s.Authority != "" {
		var ok bool
		if s.secure, ok = t.newTLSTransports(&l); !ok {
			return nil, fmt.Errorf("the cluster's CA certificate is damaged: run `%s --ca-cert=FILE`: %w", l.RenewCommand(), errs.Corrupt)
		}
	}
	return s, nil
}

// newTLSTransports returns transports that trust only l.Authority. It returns false if that has no certificate.
func (t *Transport) newTLSTransports(l *Login) (*tlsTransports, bool) {
	trusted := trustOf(l, t.VerifyMaster)
	if len(trusted.all) == 0 {
		return nil, false
	}
	s := &tlsTransports{agents: t.Base.Clone(), masters: t.Base.Clone()}
	s.agents.TLSClientConfig = &tls.Config{
		RootCAs: trusted.poolWith(trusted.all), MinVersion: tls.VersionTLS12, NextProtos: preface.ClusterProtocols(),
	}
	liveness.KeepProtocols(s.agents)
	s.machines = pinned.New(s.agents, 64)
	s.masters.DialTLSContext = trusted.dialer(t.certificates)
	return s, true
}

func (s *session) closeIdleConnections() {
	if s != nil && s.secure != nil {
		s.secure.masters.CloseIdleConnections()
		s.secure.machines.CloseIdleConnections()
	}
}

// isForMaster reports whether r is meant for a master rather than an agent.
func (s *session) isForMaster(r *http.Request) bool {
	return slices.Contains(s.Masters, r.URL.Host) || isMarkedForMaster(r)
}

// isMarkedForMaster reports whether r is meant for a master, whatever its address is.
func isMarkedForMaster(r *http.Request) bool {
	// Only masters redirect, and only to the leader (sendToAgent drops redirects from agents).
	redirected := r.Response != nil
	marked := r.Context().Value(toMaster{}) != nil
	return redirected || marked || r.URL.Path == "/api/v1/scheduler"
}

// addCredentials adds the user's own credentials to r, unless r has some. A token is used only in a
// cluster with TLS, and without TLS a secret only for the masters that the login lists.
func (s *session) addCredentials(r *http.Request) {
	switch {
	case r.Header.Get("Authorization") != "":
	case s.Token != "" && s.secure != nil:
		r.Header.Set("Authorization", "Bearer "+s.Token)
	case s.Secret != "" && (s.secure != nil || slices.Contains(s.Masters, r.URL.Host)):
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

// needsRenewal reports whether s got its token through a local socket, and the token expires soon.
func (s *session) needsRenewal(now time.Time) bool {
	return s.local != nil && s.Token != "" && now.After(s.Expires.Add(-renewBefore))
}

// refreshInterval is how often a command that keeps running asks the leader for the list of masters.
const refreshInterval = time.Minute

// refresh asks the master at address about its cluster, unless the leader has answered recently. If that master leads,
// refresh updates the login in the Store and returns a session for it. Otherwise it returns s. The next request
// reuses the connection, so a refresh costs one round trip.
func (t *Transport) refresh(ctx context.Context, s *session, address string) (*session, error) {
	last := t.refreshed.Load()
	if s.Name == "" || s.secure == nil || last != nil && t.Now().Sub(*last) < refreshInterval {
		return s, nil
	}
	c, err := describe(ctx, s.secure.masters, address)
	if err != nil || c == nil || !c.Leads { // a follower may be cut off, or have been removed
		return s, err
	}
	t.refreshed.Store(new(t.Now()))
	l := s.Login
	l.Learn(address, c)
	if l.Authority == s.Authority && slices.Equal(l.Masters, s.Masters) && maps.Equal(l.Aliases, s.Aliases) {
		return s, nil
	}
	t.save(s, address, c)
	next, err := t.newSession(l)
	if err == nil && t.cluster.CompareAndSwap(s, next) {
		s.closeIdleConnections()
	}
	return next, err
}

// save applies c, which the leader at address sent, to the stored login of s. It ignores failures, such as a read-only
// home directory: the next command learns the same again.
func (t *Transport) save(s *session, address string, c *discovery.Cluster) {
	if !t.Store.isOwn() {
		return
	}
	_ = t.Store.Update(func(all *Contexts) error {
		l := all.Find(s.Name)
		if l == nil || l.Token != s.Token || l.Secret != s.Secret { // the user has logged in or out meanwhile, maybe at another cluster
			return errs.Conflict
		}
		l.Learn(address, c)
		return nil
	})
}

package httpapi

import (
	"net/http"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/intake"
	"mezzo/api/web"
)

// wantsForwarding reports whether a follower forwards r to the leader, instead of redirecting it.
func wantsForwarding(r *http.Request) bool {
	return r.Header.Get(web.KeyHeader) != "" || r.Header.Get("Sec-Fetch-Site") != ""
}

// forward passes a request on to the leader. This master first checks the request's origin and its login, because only
// it knows its own names and the client's address. The leader then decides what the caller may do. The request counts against
// the limits of both masters.
func (s *Server) forward(w http.ResponseWriter, r *http.Request, leader string) {
	if r = s.deps.Guard.Enter(w, r, access.Path{Area: access.Public}); r == nil {
		return
	}
	// A certificate, or a trusted user, identifies the caller only on its own connection.
	if c := guard.Caller(r.Context()); c.Owner() != "" && r.Header.Get("Authorization") == "" && s.deps.Registrar != nil {
		c, err := s.logins.withPrincipal(r.Context(), c)
		text := ""
		if err == nil {
			text, err = s.logins.sign(c, "", time.Now().Add(agentTokenLifetime))
		}
		if err != nil {
			fail(w, err)
			return
		}
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+text)
	}
	toLeader := func(w http.ResponseWriter, r *http.Request) { s.toLeader.Serve(w, r, leader) }
	s.limiter.charge(Route{Public: true, Bounded: true, Handler: http.HandlerFunc(toLeader)}, intake.StreamBytes)(w, r)
}

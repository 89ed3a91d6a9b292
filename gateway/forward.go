package gateway

import (
	"net/http"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/access/token"
	"mezzo/api/mezzo/web"
	"mezzo/gateway/relay"
	"mezzo/master/httpapi"
)

// forwarder passes a follower's requests on to the leader.
type forwarder struct {
	guard  *guard.Guard
	logins *logins                                 // signs tokens
	charge func(http.HandlerFunc) http.HandlerFunc // see httpapi.GatewayDeps.Charge
	leader *relay.Leader
}

// Forward implements httpapi.Gateway. It always forwards the requests of browsers, which may not reach the leader.
func (h *forwarder) Forward(w http.ResponseWriter, r *http.Request, leader string, wanted bool) bool {
	fromBrowser := r.Header.Get(web.KeyHeader) != "" || r.Header.Get("Sec-Fetch-Site") != ""
	forwards := fromBrowser || wanted && !relay.IsForwarded(r)
	if forwards {
		h.serve(w, r, leader)
	}
	return forwards
}

// serve passes a request on to the leader. This master first checks the request's origin and its login, because only
// it knows its own names and the client's address. The leader then decides what the caller may do. The request counts against
// the limits of both masters.
func (h *forwarder) serve(w http.ResponseWriter, r *http.Request, leader string) {
	if r = h.guard.Enter(w, r, access.Path{Area: access.Public}); r == nil {
		return
	}
	// A certificate, or a trusted user, identifies the caller only on its own connection.
	if c := guard.Caller(r.Context()); c.Owner() != "" && r.Header.Get("Authorization") == "" && h.logins.registrar != nil {
		c, err := h.logins.withPrincipal(r.Context(), c)
		text := ""
		if err == nil {
			text, err = h.logins.sign(c, "", time.Now().Add(agentTokenLifetime))
		}
		if err != nil {
			httpapi.Fail(w, err)
			return
		}
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+text)
	}
	r = r.Clone(r.Context())
	r.Header.Set(token.SourceHeader, h.logins.vouch(r, r.Header.Get("Authorization")))
	h.charge(func(w http.ResponseWriter, r *http.Request) { h.leader.Serve(w, r, leader) })(w, r)
}

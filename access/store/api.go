package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/guard"
	"mezzo/access/password"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/httpserve"
	"mezzo/internal/recent"
)

// API serves a master's paths for logins and rules: those of package accounts, and those for other
// machines. The guard must have checked each request against access.MasterPaths.
type API struct {
	store *Store // nil if the master runs without certificates
	guard *guard.Guard
	// clusterRange returns the addresses that the cluster network uses, or nil if they are unknown.
	clusterRange func(context.Context) []netip.Prefix

	mu      sync.Mutex                         // guards changes
	changes *recent.Map[string, *rate.Limiter] // limits how often each principal changes its own secret, or logs out
}

// NewAPI returns the API of a master. k is nil if the master runs without certificates; only WhoAmI
// and Test work then.
func NewAPI(st *Store, g *guard.Guard, clusterRange func(context.Context) []netip.Prefix) *API {
	const principals = 10_000
	return &API{
		store: st, guard: g, clusterRange: clusterRange,
		changes: recent.NewMap[string, *rate.Limiter](principals),
	}
}

// respond writes err, or else answer as JSON.
func respond(w http.ResponseWriter, answer any, err error) {
	if err != nil {
		httpserve.Fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store") // it may hold a new secret
	_ = json.NewEncoder(w).Encode(answer)       // the client is gone
}

// maxClientBytes limits the body of a client's request.
const maxClientBytes = 64 << 10

// decode reads the JSON body of a request. If that fails, it writes the response and returns false.
func decode(w http.ResponseWriter, r *http.Request, maxBytes int64, into any) bool {
	if json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBytes)).Decode(into) != nil {
		httpserve.Refuse(w, http.StatusBadRequest, "expecting a JSON object of at most %d bytes", maxBytes)
		return false
	}
	return true
}

// decodeCall is decode for the request of a user. It also checks the bounds of the fields.
func decodeCall(w http.ResponseWriter, r *http.Request, into any) bool {
	if !decode(w, r, maxClientBytes, into) {
		return false
	}
	err := bounds.CheckValue(into)
	if err != nil {
		httpserve.Fail(w, err)
	}
	return err == nil
}

// hasStore reports whether the master has a Store. If not, it writes the response.
func (a *API) hasStore(w http.ResponseWriter) bool {
	if a.store == nil {
		httpserve.Explain(w, errs.Unsupported)
		httpserve.Refuse(w, http.StatusBadRequest, "this master runs without certificates, and has only its files --credentials "+
			"and --acls: edit those, or secure the cluster as docs/operation/securing.md says")
	}
	return a.store != nil
}

var manageAccess = access.Need{Action: access.ManageAccess}

func (a *API) manages(r *http.Request) bool {
	return a.guard.Policy().Allows(guard.Caller(r.Context()), manageAccess)
}

// WhoAmI serves GET /whoami.
func (a *API) WhoAmI(w http.ResponseWriter, r *http.Request) {
	c := guard.Caller(r.Context())
	me := accounts.Identity{Principal: c.Principal, LocalUser: c.User, Access: string(c.Level), Manages: a.manages(r)}
	if c.Local {
		me.LocalUser = c.Principal
	}
	me.UnixUser = a.guard.Policy().UnixUser(c)
	me.Teams = a.guard.Policy().TeamsOf(c)
	owner, err := a.guard.Owner(r)
	me.Team = teams.Of(owner)
	if err != nil {
		me.NoTeam, me.NoTeamReason = errs.Text(err), string(failure.Of(err))
	}
	respond(w, me, nil)
}

// peer returns the ID of the machine that sent r. If it is not of the given kind, peer writes the
// response and returns "".
func (a *API) peer(w http.ResponseWriter, r *http.Request, kind authority.Kind) string {
	m := channel.From(r.Context()).Machine
	if m.Kind != kind {
		a.guard.Forbid(w, r, "only a machine that joined this cluster as %s may do this", kind)
		return ""
	}
	return m.ID
}

// ImportFiles serves POST /access/files on the leader.
func (a *API) ImportFiles(w http.ResponseWriter, r *http.Request) {
	var report filesReport
	master := a.peer(w, r, authority.Master)
	if master == "" || !a.hasStore(w) || !decode(w, r, maxPeerBytes, &report) {
		return
	}
	err := a.store.importFiles(r.Context(), master, &report, a.store.change)
	respond(w, filesAnswer{Sealed: a.store.latest.Load().sealed, Ignored: report.notes.Ignored}, err)
}

// CheckPassword serves POST /access/password on any master.
func (a *API) CheckPassword(w http.ResponseWriter, r *http.Request) {
	var q passwordQuestion
	agent := a.peer(w, r, authority.Agent)
	if agent == "" || !a.hasStore(w) || !decode(w, r, maxClientBytes, &q) {
		return
	}
	if a.store.state().Version < q.Version {
		respond(w, nil, fmt.Errorf("this master's accounts are older than the agent's: %w", errs.Unavailable))
		return
	}
	c, err := a.guard.CheckForAgent(r, agent, password.Question{Principal: q.Principal, Secret: string(q.Secret), From: q.From})
	answer := passwordAnswer{Right: err == nil, Level: c.Level, Generation: c.Generation}
	if errors.Is(err, errs.Unavailable) {
		respond(w, nil, err)
		return
	}
	if throttled := (guard.ThrottledError{}); errors.As(err, &throttled) {
		answer.WaitSeconds = throttled.Seconds
	}
	respond(w, answer, nil)
}

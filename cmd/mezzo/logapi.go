package main

// Closed masters serve the log's gRPC service only to each other. For people who are logged in, each master
// therefore carries out `mezzo admin replog status`, `add` and `rm` itself, behind paths of its HTTP API.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mezzo/reasons"
	"mezzo/cli"
	"mezzo/client"
	"mezzo/client/login"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/master/httpapi"
	"mezzo/replog/paxos"
)

const (
	logStatusPath  = "/log/status"  // GET returns a list of replicaStatus
	logMembersPath = "/log/members" // POST ?add=ADDR or ?remove=ADDR changes the voters
)

// logRoutes returns the paths for `mezzo admin replog` of a master. Followers serve them too, because the status is
// needed most while no master leads.
func logRoutes(e *ensemble.Ensemble, credentials []grpc.DialOption, d *master.Deps) []httpapi.Route {
	l := onlineLog{addrs: []string{e.Addr()}, credentials: credentials}
	audit := d.Audit
	if audit == nil {
		audit = d.Log.With("component", "audit")
	}
	status := func(w http.ResponseWriter, r *http.Request) {
		all, _ := l.status(r.Context()) // problems are in the rows
		w.Header().Set("Content-Type", "application/json")
		_ = printJSON(w, all) // the caller is gone
	}
	change := func(w http.ResponseWriter, r *http.Request) {
		add, remove := r.URL.Query().Get("add"), r.URL.Query().Get("remove")
		if r.Method != http.MethodPost || (add == "") == (remove == "") || len(add+remove) > paxos.MaxAddr {
			httpserve.Refuse(w, http.StatusBadRequest, "expecting POST with either ?add=HOST:PORT or ?remove=HOST:PORT")
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), changeTimeout)
		defer cancel()
		if err := l.changeMembership(ctx, add+remove, add != ""); err != nil {
			httpserve.Refuse(w, http.StatusConflict, "%s", errs.Text(err))
			return
		}
		audit.Info("masters changed", "caller", guard.Caller(r.Context()).String(), "from", r.RemoteAddr, "add", add, "remove", remove)
	}
	return []httpapi.Route{{
		Path: logStatusPath, OnFollowers: true, Handler: http.HandlerFunc(status),
		Access: access.Path{Area: access.Read, Need: access.Need{Action: access.ViewFlags}},
	}, {
		Path: logMembersPath, OnFollowers: true, Handler: http.HandlerFunc(change),
		Access: access.Path{Area: access.Write, Need: access.Need{Action: access.ManageAuthority}},
	}}
}

// changeTimeout limits a change of the voters. It is shorter than the time for which the caller waits.
const changeTimeout = liveness.CallTimeout * 2 / 3

// loginLog is a logSource that asks a master over HTTP, with the caller's login.
// If no master answers that, it tries gRPC.
type loginLog struct {
	onlineLog
	deps cli.Deps
}

// errNotServed means that a master did not answer, or lacks the path.
var errNotServed = fmt.Errorf("the master does not serve this: %w", errs.Unavailable)

// maxStatusBytes limits a master's answer.
const maxStatusBytes = 1 << 20

// ask sends a request to one master and returns the body of its answer.
//
// Errors: errNotServed; others if the master refuses.
func (l loginLog) ask(ctx context.Context, method, addr, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(login.ToMaster(ctx), liveness.CallTimeout)
	defer cancel()
	to := client.Daemon{Addr: addr, HTTP: l.deps.HTTP}
	body, _, err := to.Read(ctx, client.Request{Method: method, Path: path, MaxBytes: maxStatusBytes})
	if required, ok := errors.AsType[*login.RequiredError](err); ok { // such as an expired login
		return nil, required
	}
	switch e, refused := errors.AsType[*client.Error](err); {
	case err == nil:
		return body, nil
	case !refused || e.Status == http.StatusNotFound || e.Status == http.StatusServiceUnavailable:
		return nil, fmt.Errorf("%w: %w", err, errNotServed)
	case e.Status == http.StatusUnauthorized || e.Reason == reasons.TLSRequired:
		return nil, l.deps.Logins.Required(e.Message)
	case e.Status == http.StatusForbidden:
		return nil, fmt.Errorf("%s; log in as an admin, or run this as root on a master's machine", e.Message)
	}
	return nil, err
}

// statusAt returns the status of the log and the address of the first master that reported it. The address is
// empty if no master serves the status.
func (l loginLog) statusAt(ctx context.Context) (all []replicaStatus, addr string, err error) {
	type answer struct {
		addr string
		body []byte
	}
	var refusal atomic.Pointer[error]
	first, err := liveness.First(ctx, l.addrs, func(ctx context.Context, addr string) (answer, error) {
		body, err := l.ask(ctx, http.MethodGet, addr, logStatusPath)
		if err != nil && !errors.Is(err, errNotServed) {
			refusal.Store(&err)
		}
		return answer{addr, body}, err
	})
	switch {
	case err == nil:
		err = json.Unmarshal(first.body, &all)
		return all, first.addr, err
	case refusal.Load() != nil && l.credentials == nil: // a master's certificate may still work
		return nil, "", *refusal.Load()
	}
	return nil, "", nil
}

func (l loginLog) status(ctx context.Context) ([]replicaStatus, error) {
	all, addr, err := l.statusAt(ctx)
	if addr == "" && err == nil {
		return l.onlineLog.status(ctx)
	}
	return all, err
}

func (l loginLog) changeMembership(ctx context.Context, member string, add bool) error {
	all, addr, err := l.statusAt(ctx)
	if err != nil {
		return err
	}
	if addr == "" {
		return l.onlineLog.changeMembership(ctx, member, add)
	}
	// Prefer the leader. The master that answered may be the one to remove, and then lose its connections.
	if i := slices.IndexFunc(all, func(s replicaStatus) bool { return s.Role == "leads" }); i >= 0 && addr == member {
		addr = all[i].Addr
	}
	query := url.Values{"remove": {member}}
	if add {
		query = url.Values{"add": {member}}
	}
	_, err = l.ask(ctx, http.MethodPost, addr, logMembersPath+"?"+query.Encode())
	return err
}

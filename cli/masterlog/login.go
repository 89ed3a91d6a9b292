package masterlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/reasons"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
	"mezzo/client/login"
	"mezzo/internal/liveness"
)

// The paths behind which each master carries out `mezzo admin replog status`, `add` and `rm` for people who are logged in.
const (
	StatusPath  = "/log/status"  // GET returns a list of ReplicaStatus
	MembersPath = "/log/members" // POST ?add=ADDR or ?remove=ADDR changes the voters
)

// loginLog is a logSource that asks a master over HTTP, with the caller's login.
// If no master answers that, it tries gRPC.
type loginLog struct {
	Online
	deps cmdutil.Deps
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
		return nil, failure.Forbidden.Errorf("%s; log in as an admin, or run this as root on a master's machine", e.Message)
	}
	return nil, err
}

// statusAt returns the status of the log and the address of the first master that reported it. The address is
// empty if no master serves the status.
func (l loginLog) statusAt(ctx context.Context) (all []ReplicaStatus, addr string, err error) {
	type answer struct {
		addr string
		body []byte
	}
	var refusal atomic.Pointer[error]
	first, err := liveness.First(ctx, l.Addrs, func(ctx context.Context, addr string) (answer, error) {
		body, err := l.ask(ctx, http.MethodGet, addr, StatusPath)
		if err != nil && !errors.Is(err, errNotServed) {
			refusal.Store(&err)
		}
		return answer{addr, body}, err
	})
	switch {
	case err == nil:
		err = json.Unmarshal(first.body, &all)
		return all, first.addr, err
	case refusal.Load() != nil && l.Credentials == nil: // a master's certificate may still work
		return nil, "", *refusal.Load()
	}
	return nil, "", nil
}

func (l loginLog) Status(ctx context.Context) ([]ReplicaStatus, error) {
	all, addr, err := l.statusAt(ctx)
	if addr == "" && err == nil {
		return l.Online.Status(ctx)
	}
	return all, err
}

func (l loginLog) ChangeMembership(ctx context.Context, member string, add bool) error {
	all, addr, err := l.statusAt(ctx)
	if err != nil {
		return err
	}
	if addr == "" {
		return l.Online.ChangeMembership(ctx, member, add)
	}
	// Prefer the leader. The master that answered may be the one to remove, and then lose its connections.
	if i := slices.IndexFunc(all, func(s ReplicaStatus) bool { return s.Role == "leads" }); i >= 0 && addr == member {
		addr = all[i].Addr
	}
	query := url.Values{"remove": {member}}
	if add {
		query = url.Values{"add": {member}}
	}
	_, err = l.ask(ctx, http.MethodPost, addr, MembersPath+"?"+query.Encode())
	return err
}

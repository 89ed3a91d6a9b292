package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/backup"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness/backoff"
	"mezzo/master/history"
	"mezzo/master/registry"
	"mezzo/replog/state"
	"mezzo/uploads"
)

// Ensemble is the masters' replicated log.
type Ensemble interface {
	State() *state.State // this master's copy of the variables
	Term() *state.Term   // write access; nil unless this master leads
	Masters() []string   // the addresses of the voters
}

// Deps holds what the program provides to a Server.
type Deps struct {
	Log      *slog.Logger
	Release  string // the version of this program
	Ensemble Ensemble
	Uploads  *uploads.Store
	// Guard returns the master's guard. The Server calls it only while it serves a request.
	Guard func() *guard.Guard
	// Authority returns the current authority, and SealKey is its key. Both are nil without certificates.
	Authority func() *authority.Authority
	SealKey   *authority.SealKey
	// Accounts is nil without certificates, because the masters then read the accounts from their files.
	Accounts Accounts
	// Review compares the services with the running cluster, with the permissions of a caller. It saves what the end of the
	// pause needs if final, which gets the obstacles, returns true.
	Review func(ctx context.Context, c access.Caller, final func(obstacles []string) bool) (api.Review, error)
}

// Server serves api.Path and the paths below it. It is safe for concurrent use.
type Server struct {
	deps  Deps
	began atomic.Pointer[time.Time] // the start of the current term; nil unless this master leads
}

// NewServer returns a Server. The master must call Run in each term.
func NewServer(d Deps) *Server {
	d.Log = d.Log.With("component", "backup")
	return &Server{deps: d}
}

// Paused returns the restore after which the cluster with these variables is paused, or nil.
func Paused(s *state.State) *api.Restore {
	v := s.Get(registry.RestoreName)
	if v.Version() == 0 {
		return nil
	}
	r := &api.Restore{Restored: time.Unix(0, 0)}
	_ = json.Unmarshal(v.Value(), r) // only the existence of the variable decides
	return r
}

// LastRestore returns when the pause after the cluster's last restore ended, or the zero time if there was no restore. During the
// pause, the result is the time of the restore.
func LastRestore(s *state.State) time.Time {
	t, _ := time.Parse(time.RFC3339Nano, string(s.Get(history.LastRestoreName).Value())) // zero without the variable
	return t
}

// Run ends a term that began during the pause, as soon as the pause is over.
//
// Errors: errs.Unavailable.
func (s *Server) Run(ctx context.Context, _ *v1.MasterInfo) error {
	v := s.deps.Ensemble.State().Get(registry.RestoreName)
	s.began.Store(new(time.Now())) // only now may a request delete the variable
	defer s.began.Store(nil)
	if v.Version() == 0 {
		<-ctx.Done()
		return nil
	}
	s.deps.Log.Warn("the cluster is paused, and services launch no task", "why", Paused(s.deps.Ensemble.State()).Cause(), "next", api.NextStep)
	if _, err := s.deps.Ensemble.State().Next(ctx, v.Name(), v.Version()); err != nil {
		return err
	}
	return fmt.Errorf("the pause after the restore is over, and a new term begins: %w", errs.Unavailable)
}

var errNotLeading = fmt.Errorf("this master does not lead; try again in a second: %w", errs.Unavailable)

// ServeHTTP serves a request that the master's guard has admitted.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := httpserve.Normalize(r.URL.Path, "/master")
	method, known := map[string]string{api.Path: http.MethodPost, api.ResumePath: http.MethodPost, api.StatusPath: http.MethodGet}[path]
	// A backup has the keys with which its holder can do everything.
	needs := []access.Need{{Action: access.ManageAuthority}, {Action: access.ManageAccess}}
	if path == api.StatusPath {
		needs = []access.Need{{Action: access.ViewFlags}}
	}
	// An open master treats even root as anonymous, and no anonymous caller has ManageAccess.
	isOpenRoot := guard.Caller(r.Context()) == access.Caller{} && guard.User(r) != ""
	if !isOpenRoot && !s.deps.Guard().Allow(w, r, needs...) {
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its expiry would cancel the request
	term, began := s.deps.Ensemble.Term(), s.began.Load()
	var err error
	switch {
	case !known:
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %.200s; /openapi.json lists the paths", path)
	case r.Method != method:
		w.Header().Set("Allow", method)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting %s, not %.20s", method, r.Method)
	case term == nil || began == nil:
		err = errNotLeading
	case path == api.Path:
		err = s.take(w, r, term)
	case path == api.ResumePath:
		err = s.resume(w, r, term, *began)
	default:
		restore := Paused(s.deps.Ensemble.State())
		err = httpserve.JSON(w, r, api.Status{Paused: restore != nil, Restore: restore})
	}
	if err != nil {
		w.Header().Set("Retry-After", "1") // each request is safe to repeat
		httpserve.Refuse(w, http.StatusServiceUnavailable, "%s", errs.Text(err))
	}
}

// resume reviews the cluster, and ends the pause unless something stands in the way. The term began at the given time.
func (s *Server) resume(w http.ResponseWriter, r *http.Request, term *state.Term, began time.Time) error {
	v, err := term.Fetch(r.Context(), registry.RestoreName)
	if err != nil {
		return err
	}
	query := r.URL.Query()
	dryRun := query.Get("dry_run") == "true"
	status := api.Status{Restore: Paused(s.deps.Ensemble.State()), Accounts: s.unconfirmed(r)}
	var confirmed []api.Account
	if query.Get("let_in") == "true" && !dryRun {
		confirmed = status.Accounts
	}
	if status.Restore == nil {
		if len(confirmed) > 0 {
			if err := s.letIn(r, confirmed); err != nil {
				return err
			}
			status.Accounts = nil
		}
		return httpserve.JSON(w, r, status)
	}
	stranded := lockedFrameworks(status.Accounts[len(confirmed):]) // force is about agents, and does not override these
	// The backup can't name the agents that joined after it, so the pause lasts until each agent has had a few attempts to
	// connect. That also holds with force, which is meant for agents that are gone: the others would lose their newer tasks.
	early := time.Since(began) < 3*backoff.Cluster.Max
	status.Paused = true
	review, err := s.deps.Review(r.Context(), guard.Caller(r.Context()), func(obstacles []string) bool {
		status.Paused = dryRun || early || len(stranded) > 0 || query.Get("force") != "true" && len(obstacles) > 0
		return !status.Paused
	})
	if err != nil {
		return err
	}
	if early {
		review.Obstacles = append(review.Obstacles, "the master has just begun to lead, and agents may still be connecting")
	}
	review.Obstacles = append(review.Obstacles, stranded...)
	status.Review = &review
	if !status.Paused {
		if err := s.letIn(r, confirmed); err != nil {
			return err
		}
		status.Accounts = s.unconfirmed(r)
		last := s.deps.Ensemble.State().Get(history.LastRestoreName).Mutate(history.LastRestore(time.Now()).Value)
		if _, _, err := term.Commit(r.Context(), state.Txn{Put: []state.Variable{last}, Delete: []state.Variable{v}}); err != nil {
			return err
		}
		s.deps.Guard().Audit(r, audit.Do("resume", "backup", "").With("obstacles", len(review.Obstacles)))
	}
	return httpserve.JSON(w, r, status)
}

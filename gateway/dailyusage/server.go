// Package dailyusage stores what each team has reserved and used on each day, beside the leading master.
//
// In each round, the leader asks every agent for its next batch of sums (collect.go). It adds the batch to the book (book.go), and
// stores the changed days in the log, together with the batch's number. An agent that does not answer leaves a gap. report.go
// selects what a caller may see.
//
// Package mezzo/api/mezzo/dailyusage has the API, and docs/design/observability.md#daily-usage gives the reasons.
package dailyusage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/dailyusage"
	"mezzo/internal/agentcall"
	"mezzo/internal/httpserve"
	"mezzo/internal/pause"
	"mezzo/master/core"
	"mezzo/replog/state"
)

// Ensemble is the masters' replicated log.
type Ensemble interface {
	State() *state.State // this master's copy of the variables
	Term() *state.Term   // write access; nil unless this master leads
}

// Master is the master beside which a Server runs.
type Master interface {
	Guard() *guard.Guard
	Snapshot() (*core.Snapshot, error)
}

// Deps holds what the program provides to a Server.
type Deps struct {
	Log      *slog.Logger
	Ensemble Ensemble
	Prefix   string            // begins the names of the variables; only masters may have access to them
	Agents   *agentcall.Client // calls agents
}

// Server collects the sums, and serves api.Path to callers that the master's guard has admitted.
type Server struct {
	deps   Deps
	master Master
	term   atomic.Pointer[term] // nil unless this master leads
}

// New returns a Server. Call Attach before the master runs. The master must call Run in each term.
func New(d Deps) *Server {
	d.Log = d.Log.With("component", "dailyusage")
	return &Server{deps: d}
}

// Attach connects s to its master.
func (s *Server) Attach(m Master) { s.master = m }

// Run collects the agents' sums until ctx ends. No failure ends the term: the agents keep their sums meanwhile.
func (s *Server) Run(ctx context.Context, _ *v1.MasterInfo) error {
	defer s.term.Store(nil)
	store := s.deps.Ensemble.Term()
	if store == nil {
		return fmt.Errorf("this master does not lead the log: %w", errs.Unavailable)
	}
	for {
		t := s.load(store)
		s.term.Store(t)
		if t.unreadable != nil { // a round would overwrite the variable
			s.deps.Log.Error("the leader collects no sums of usage; the agents keep theirs meanwhile", "err", t.unreadable)
			<-ctx.Done()
			return nil
		}
		running, stop := context.WithCancel(ctx)
		err := t.run(running)
		stop()
		s.term.Store(nil)
		if pause.For(ctx, minPause) != nil {
			return nil
		}
		s.deps.Log.Warn("can't store the sums of usage; retrying", "err", err)
	}
}

// load returns a term with the book that the log has.
func (s *Server) load(store state.Store) *term {
	t := &term{
		Server: s, store: store, wanted: make(chan struct{}, 1), saved: map[string]state.Variable{}, started: time.Now(),
		done: make(chan struct{}),
	}
	values := map[string][]byte{}
	for _, v := range s.deps.Ensemble.State().All(s.deps.Prefix) {
		name := strings.TrimPrefix(v.Name(), s.deps.Prefix)
		t.saved[name] = v
		values[name] = v.Value()
	}
	t.book, t.unreadable = loadBook(values)
	return t
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch path := httpserve.Normalize(r.URL.Path, "/master"); {
	case path != api.Path:
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %.200s; /openapi.json lists the paths", path)
	case r.Method != http.MethodGet:
		w.Header().Set("Allow", "GET")
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting GET, not %.20s", r.Method)
	default:
		if err := s.serve(w, r); err != nil {
			httpserve.Fail(w, err)
		}
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) error {
	params := r.URL.Query()
	q, err := parseDays(params, api.DayOf(time.Now()))
	if err != nil {
		return err
	}
	format := params.Get("format")
	if format != "" && format != "json" && format != "csv" {
		return fmt.Errorf("format %.40q: want json or csv: %w", format, errs.Invalid)
	}
	policy, caller, only := s.master.Guard().Policy(), guard.Caller(r.Context()), params.Get("for_team")
	sees := func(team string) bool {
		if team == api.OtherTeams {
			return policy.AllowsAllObjects(caller, access.ViewRoles)
		}
		return policy.Allows(caller, access.Need{Action: access.ViewRoles, Object: access.Object{Value: team}})
	}
	if only != "" && !sees(only) {
		return fmt.Errorf("%s may not see the usage of %.300q; `mezzo whoami` lists your teams: %w", caller, only, errs.Forbidden)
	}
	shown := map[string]bool{}
	q.shows = func(team string) bool {
		if _, decided := shown[team]; !decided {
			shown[team] = (only == "" || team == only) && sees(team)
		}
		return shown[team]
	}
	report, err := s.report(r.Context(), q)
	if errors.Is(err, errs.Unavailable) {
		w.Header().Set("Retry-After", "1")
	}
	if err != nil {
		return err
	}
	if format != "csv" {
		return httpserve.JSON(w, r, report)
	}
	var text bytes.Buffer
	if err := report.WriteCSV(&text); err != nil {
		return err
	}
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="usage-%s-to-%s.csv"`, q.from, q.to))
	httpserve.Respond(w, r, "text/csv; charset=utf-8", text.Bytes())
	return nil
}

// report returns what q selects, with the agents' latest sums if they arrive in time.
func (s *Server) report(ctx context.Context, q query) (*api.Report, error) {
	t := s.term.Load()
	if t == nil {
		return nil, fmt.Errorf("the leader has not loaded the sums of usage yet; try again: %w", errs.Unavailable)
	}
	if t.unreadable != nil {
		return nil, t.unreadable
	}
	t.refresh(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.asOf.IsZero() { // the gaps since the previous leader's last round are not known
		return nil, fmt.Errorf("the new leader is still asking the agents for their usage; try again: %w", errs.Unavailable)
	}
	report, err := t.book.report(q)
	if err == nil {
		report.AsOf = t.asOf.UTC()
	}
	return report, err
}

// parseDays returns a query for the days that the parameters select, without those that are not kept.
func parseDays(params url.Values, today api.Day) (q query, err error) {
	const defaultDays = 30
	q.to = today
	if text := params.Get("to"); text != "" {
		if q.to, err = api.ParseDay(text); err != nil {
			return q, err
		}
	}
	q.from = q.to - defaultDays + 1
	if text := params.Get("from"); text != "" {
		if q.from, err = api.ParseDay(text); err != nil {
			return q, err
		}
	}
	oldest := today - api.KeptDays
	if q.from > min(q.to, today) || q.to < oldest {
		return q, fmt.Errorf("the days from %s to %s are not among those that are kept, from %s to %s (UTC): %w",
			q.from, q.to, oldest, today, errs.Invalid)
	}
	q.from = max(q.from, oldest)
	q.to = min(q.to, today)
	return q, nil
}

// Package audit stores the audit trail in the replicated log, beside the leading master, and serves it.
//
//	handler ─▶ guard.Audit ─▶ trail.Outbox ─▶ Server.Store ─▶ book ─▶ the log
//	           on each master and agent       on the leader
//
// book.go keeps the trail within its limits, chunk.go has the stored format, and query.go searches it. Package mezzo/api/mezzo/audit
// has the API, and docs/design/security.md#the-audit-trail gives the reasons.
package audit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/backup"
	"mezzo/api/readable"
	"mezzo/internal/httpserve"
	"mezzo/internal/supervise"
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
	RequireCurrent(ctx context.Context, feature string) error
}

// Server stores and lists entries while its master leads. Set the exported fields before the master runs, which must call Run in
// each term.
type Server struct {
	Log      *slog.Logger
	Ensemble Ensemble
	Prefix   string // begins the names of the variables; only masters may have access to them
	Master   Master
	Restored func() *backup.Restore // returns the restore after which the cluster is paused, or nil
	OnLead   func()                 // is called once Store works in a new term

	term atomic.Pointer[term] // nil unless this master leads
}

// term is one period in which this master leads.
type term struct {
	log        *state.Term
	unreadable int         // counts the variables that the book has left out
	failed     chan error  // gets the first failure of the log, after which the book may differ from it
	isStale    atomic.Bool // set after that failure

	mu   sync.Mutex // guards book, and keeps its changes in order until the log has queued them
	book *book
}

var errNotLeading = fmt.Errorf("this master does not lead, or is still loading the audit trail; try again: %w", errs.Unavailable)

// Run serves one term.
func (s *Server) Run(ctx context.Context, _ *v1.MasterInfo) error {
	t := &term{log: s.Ensemble.Term(), book: newBook(pools), failed: make(chan error, 1)}
	if t.log == nil {
		return errNotLeading
	}
	for _, v := range s.Ensemble.State().All(s.Prefix) {
		if err := t.book.load(strings.TrimPrefix(v.Name(), s.Prefix), v.Value()); err != nil {
			s.Log.Error("a part of the audit trail is unreadable", "err", err)
			t.unreadable++
		}
	}
	s.term.Store(t)
	defer s.term.Store(nil)
	s.OnLead()
	if r := s.Restored(); r != nil {
		_ = s.Store(ctx, []api.Record{recordOfRestore(r)}) // t.failed gets a failure of the log
	}
	select {
	case <-ctx.Done():
		return nil
	case err := <-t.failed:
		return fmt.Errorf("store audit entries: %w", err)
	}
}

// recordOfRestore returns the entry that explains why the trail lacks the time before a restore. Each term of the pause stores the
// same entry, and readers drop the duplicates.
func recordOfRestore(r *backup.Restore) api.Record {
	const account = "(masters)"
	a := api.Do("restore", "backup", "").With("noticed_by", r.Witness)
	if !r.Taken.IsZero() {
		a = a.With("entries_lost_since", r.Taken.UTC().Format(time.RFC3339))
	}
	e := api.Entry{ID: fmt.Sprint("restore-", r.Restored.Unix()), Time: r.Restored.UTC(), Account: account, From: "local", Action: a}
	e.Outcome = api.OK
	return api.Record{Share: api.Share{Owner: account, Class: api.Changes}, Entry: e}
}

// Store returns once the log has the records of this master or of another machine.
//
// Errors: errs.Unavailable; those of the log and of ctx, after which the log may have the records.
func (s *Server) Store(ctx context.Context, records []api.Record) error {
	t := s.term.Load()
	if t == nil || t.isStale.Load() {
		return errNotLeading
	}
	done := make(chan error, 1)
	finish := func(err error) {
		if err != nil && !t.isStale.Swap(true) {
			t.failed <- err
		}
		done <- err
	}
	supervise.Locked(&t.mu, func() {
		var txn state.Txn
		for name, value := range t.book.add(records) {
			if v := state.New(s.Prefix + name); value == nil {
				txn.Delete = append(txn.Delete, v)
			} else {
				txn.Put = append(txn.Put, v.Mutate(value))
			}
		}
		// The book has changed, so a caller that leaves must not cancel the write.
		if err := t.log.Set(context.WithoutCancel(ctx), txn, finish); err != nil {
			finish(err)
		}
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// ServeReport serves api.ReportPath.
func (s *Server) ServeReport(w http.ResponseWriter, r *http.Request) {
	sender, g := channel.From(r.Context()).Machine, s.Master.Guard()
	// Without certificates, no machine can prove who it is. That is good enough only where anybody may change anything.
	if sender.Kind == "" && g.Requires(access.Write) {
		httpserve.Refuse(w, http.StatusForbidden, "only the machines of this cluster may report audit entries, with their certificates")
		return
	}
	var report api.Report
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, api.MaxReportBytes)).Decode(&report)
	if r.Method != http.MethodPost || err != nil || len(report.Records) == 0 || len(report.Records) > api.MaxReportRecords {
		httpserve.Refuse(w, http.StatusBadRequest, "expecting a POST with 1 to %d records", api.MaxReportRecords)
		return
	}
	for i := range report.Records {
		report.Records[i] = admit(report.Records[i], sender)
	}
	if err := s.Store(r.Context(), report.Records); err != nil {
		httpserve.Refuse(w, http.StatusServiceUnavailable, "%s", errs.Text(err))
	}
}

// admit returns a record of another machine as the leader stores it. Whoever has taken over an agent can invent entries, but they
// name that agent's certificate, and can't displace the changes and logins that masters have recorded.
func admit(r api.Record, sender authority.Machine) api.Record {
	const maxOwnerBytes, lastYear = 300, 9000
	r.Share.Owner = readable.Cut(r.Share.Owner, maxOwnerBytes)
	r.Entry.MachineID = sender.ID
	allowed := []api.Class{api.Frequent, api.Refusals, api.FailedLogins}
	if sender.Kind != authority.Agent {
		allowed = append(allowed, api.Changes, api.Jobs, api.Logins)
	}
	if !slices.Contains(allowed, r.Share.Class) {
		r.Share.Class = api.AgentCalls
	}
	r.Entry = r.Entry.Bounded()
	r.Entry.Time = r.Entry.Time.UTC()
	if year := r.Entry.Time.Year(); year < 1 || year > lastYear {
		r.Entry.Time = time.Time{}
	}
	return r
}

// ServeList serves api.Path to callers that the master's guard has admitted.
func (s *Server) ServeList(w http.ResponseWriter, r *http.Request) {
	if httpserve.Normalize(r.URL.Path, "/master") != api.Path {
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %.200s; /openapi.json lists the paths", r.URL.Path)
		return
	}
	if r.Method != http.MethodGet {
		w.Header().Set("Allow", "GET")
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting GET, not %.20s", r.Method)
		return
	}
	page, err := s.list(r)
	if err == nil {
		err = httpserve.JSON(w, r, page)
	}
	if errors.Is(err, errs.Unavailable) {
		w.Header().Set("Retry-After", "1")
	}
	if err != nil {
		httpserve.Fail(w, err)
	}
}

func (s *Server) list(r *http.Request) (page api.Page, err error) {
	q, err := parseQuery(r.URL.Query())
	if err != nil {
		return page, err
	}
	t := s.term.Load()
	if t == nil || t.isStale.Load() {
		return page, errNotLeading
	}
	var chunks []*chunk
	supervise.Locked(&t.mu, func() { chunks = t.book.all() })
	if page, err = q.search(chunks); err != nil {
		return page, err
	}
	page.Notes, err = s.notes(r.Context(), t)
	return page, err
}

// notes says which other entries the trail lacks.
func (s *Server) notes(ctx context.Context, t *term) (notes []string, err error) {
	if t.unreadable > 0 {
		notes = append(notes, fmt.Sprintf("%d parts of the trail are unreadable; the leader's log names them", t.unreadable))
	}
	if err := s.Master.RequireCurrent(ctx, "the complete audit trail"); err != nil {
		notes = append(notes, errs.Text(err))
	}
	snapshot, err := s.Master.Snapshot()
	if err != nil {
		return nil, err
	}
	var uncertified []string
	for _, a := range snapshot.Agents {
		if a.Machine == "" && s.Master.Guard().Requires(access.Write) {
			uncertified = append(uncertified, a.Info.GetHostname())
		}
	}
	if len(uncertified) > 0 {
		names := strings.Join(uncertified, ", ")
		notes = append(notes, fmt.Sprintf("agents without a certificate keep their entries in their own logs: %.300s", names))
	}
	return notes, nil
}

// RecordJoin is the value for enroll.Registrar.OnJoin.
func (s *Server) RecordJoin(r *http.Request, m authority.Machine, names []string, refusal error) {
	a := api.Do("join", "machine", "").With("as", m.Kind)
	if len(names) > 0 {
		a.Object = names[0]
	}
	g, joined := s.Master.Guard(), a.With("id", m.ID).With("names", names)
	switch {
	case refusal != nil:
		g.Intend(r, a)
		g.AuditRefusal(r, errs.Text(refusal))
	case s.term.Load() != nil:
		g.AuditLeaderless(r, api.OK, joined)
	default: // a quorum may need that machine, so it must not wait for a leader
		g.AuditEvent(api.Entry{Account: api.Anonymous, From: g.From(r), Action: joined, Outcome: api.OK})
	}
}

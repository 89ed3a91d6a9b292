// Package frameworkstate keeps one value for each framework's account in the masters' replicated log, so that a framework can resume
// after a crash without a database of its own.
//
// Package mezzo/api/mezzo/frameworkstate has the API, and docs/design/masters.md#the-state-of-frameworks gives the reasons.
package frameworkstate

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"
	"unicode/utf8"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/frameworkstate"
	"mezzo/internal/httpserve"
	"mezzo/replog/state"
)

const (
	// maxBodyBytes allows for the largest value, and for the rest of an api.State.
	maxBodyBytes = bounds.MiB + bounds.KiB
	// writeBytes is what a write counts besides its value.
	writeBytes = bounds.KiB
)

// Master is the master beside which a Server runs.
type Master interface {
	Guard() *guard.Guard
	Ledger() *ledger.Ledger
}

// Server serves api.Path to callers that the master's guard has admitted. Set all fields before the master runs.
type Server struct {
	Master Master
	Store  func() state.Store // returns nil unless this master leads
	Prefix string             // begins the names of the variables; only masters may have access to them
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	caller, store := guard.Caller(r.Context()), s.Store()
	switch {
	case httpserve.Normalize(r.URL.Path, "/master") != api.Path:
		httpserve.Refuse(w, http.StatusNotFound, "no such endpoint; /openapi.json lists the paths")
	case r.Method != http.MethodGet && r.Method != http.MethodPut:
		w.Header().Set("Allow", "GET, PUT")
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting GET or PUT, not %.20s", r.Method)
	case !mayStore(caller):
		s.Master.Guard().Forbid(w, r, "%s can't keep state in the masters' log: that needs an account with the access level framework", caller)
	case store == nil:
		w.Header().Set("Retry-After", "1")
		httpserve.Refuse(w, http.StatusServiceUnavailable, "this master does not lead; try again in a second")
	default:
		if err := s.serve(w, r, store, s.Prefix+caller.Owner()); err != nil {
			httpserve.Fail(w, err)
		}
	}
}

// mayStore reports whether c has a value in the log. Members and viewers have none, because single sign-on can admit any number of them.
func mayStore(c access.Caller) bool {
	return c.Owner() != "" && c.Level != access.Member && c.Level != access.Viewer
}

// serve answers a GET or a PUT of the named variable.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, store state.Store, name string) error {
	if r.Method == http.MethodGet {
		v, err := store.Fetch(r.Context(), name)
		if err == nil {
			respond(w, r, v)
		}
		return err
	}
	var next api.State
	decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	decoder.DisallowUnknownFields()
	// encoding/json accepts invalid UTF-8, which other clients could not read back.
	if decoder.Decode(&next) != nil || bounds.CheckValue(&next) != nil || next.Value == nil || !utf8.Valid(next.Value) {
		return fmt.Errorf(`expecting {"version": NUMBER, "value": JSON}, with a value of at most 1 MiB: %w`, errs.Invalid)
	}
	writes, account, now := s.Master.Ledger().Meter(ledger.LogWrites), guard.Account(r.Context()), time.Now()
	if wait := writes.Delay(now, account); wait > 0 {
		return fmt.Errorf("the account %s writes too fast: try again in %v, or ask an admin to raise %s@%[1]s in the masters' "+
			"--account_limits: %[4]w", account, wait.Truncate(time.Second)+time.Second, ledger.LogWrites, errs.Exhausted)
	}
	writes.Spend(now, account, int64(len(next.Value)+writeBytes))
	stored, ok, err := store.Store(r.Context(), state.Restore(name, next.Version, next.Value))
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("the stored state has the version %d, not %d; read it again: %w", stored.Version(), next.Version, errs.Conflict)
	}
	s.Master.Guard().AuditFrequent(r, audit.OK, audit.Do("put", "framework-state", guard.Caller(r.Context()).Owner()))
	respond(w, r, stored)
	return nil
}

// respond answers with the api.State of a variable. It copies the value as it is: encoding/json would escape some characters, and
// the client could then no longer store a large value that it has read.
func respond(w http.ResponseWriter, r *http.Request, v state.Variable) {
	value := v.Value()
	if v.Version() == 0 {
		value = []byte("null")
	}
	httpserve.Respond(w, r, "application/json", fmt.Appendf(nil, `{"version":%d,"value":%s}`, v.Version(), value))
}

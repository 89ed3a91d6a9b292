// Package machines removes a dead machine from the cluster. It serves the API of package api/mezzo/machines on the leader.
//
// A removal consists of three calls to the master's public API: for the votes, the certificates and the agents. The server makes
// them as its caller, so the master authorizes and audits each. It stores nothing: a repeated request finds the parts that are
// left. docs/design/failure-detection.md#removing-a-dead-machine gives the reasons.
package machines

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/machines"
	"mezzo/client/inprocess"
	"mezzo/internal/httpserve"
)

// Master is the master beside which a Server runs.
type Master interface {
	http.Handler
	Guard() *guard.Guard
}

// Server serves api.RemovalPath to callers that the master's guard has admitted.
type Server struct {
	Master Master           // must be set before the master runs
	Now    func() time.Time // returns the current time
}

// maxNameBytes limits the name of a machine. It has room for the longest host name with a port.
const maxNameBytes = 300

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := guard.Caller(r.Context())
	switch path := httpserve.Normalize(r.URL.Path, "/master"); {
	case path != api.RemovalPath:
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %.200s; /openapi.json lists the paths", path)
	case r.Method != http.MethodGet && r.Method != http.MethodPost:
		w.Header().Set("Allow", "GET, POST")
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting GET or POST, not %.20s", r.Method)
	case c.Level != "" && c.Level != access.Admin: // without a level, the rules for the single calls decide
		s.Master.Guard().Forbid(w, r, "only an admin may remove a machine, and %s has the access level %s", c.Owner(), c.Level)
	default:
		if err := s.serve(w, r, c); err != nil {
			httpserve.Fail(w, err)
		}
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request, c access.Caller) error {
	query := r.URL.Query()
	for name := range query { // a misspelled keep_master must not cost a master
		if name != "machine" && name != "keep_master" && name != "if_tag" && name != "lose_snapshots" && name != "lose_results" {
			return fmt.Errorf("unknown parameter %.100q; want machine, keep_master, lose_snapshots, lose_results or if_tag: %w", name, errs.Invalid)
		}
	}
	keepMaster, err := strconv.ParseBool(cmp.Or(query.Get("keep_master"), "false"))
	loseSnapshots, loseErr := strconv.ParseBool(cmp.Or(query.Get("lose_snapshots"), "false"))
	loseResults, resultsErr := strconv.ParseBool(cmp.Or(query.Get("lose_results"), "false"))
	ref := query.Get("machine")
	if cmp.Or(err, loseErr, resultsErr) != nil || ref == "" || len(ref) > maxNameBytes {
		return fmt.Errorf("want a machine of 1 to %d bytes, and true or false for keep_master, lose_snapshots and lose_results: %w",
			maxNameBytes, errs.Invalid)
	}
	m := remover{client: inprocess.Master{Handler: s.Master, Component: "machines"}.As(c), ref: ref, keepMaster: keepMaster}
	p, err := m.plan(r.Context(), s.Now())
	if errors.Is(err, errs.Unavailable) {
		w.Header().Set("Retry-After", "1") // nothing has changed
	}
	if err != nil {
		return err
	}
	if r.Method == http.MethodPost && !p.Removal.Removed {
		if err := p.checkReady(query.Get("if_tag")); err != nil {
			return err
		}
		if err := p.CheckSnapshots(); err != nil && !loseSnapshots {
			return fmt.Errorf("%w: %w", err, errs.Conflict)
		}
		if err := p.CheckResults(); err != nil && !loseResults {
			return fmt.Errorf("%w: %w", err, errs.Conflict)
		}
		s.Master.Guard().AuditLeaderless(r, audit.Allowed,
			audit.Do("remove", "machine", p.Removal.Machine).With("lose_snapshots", loseSnapshots).With("lose_results", loseResults))
		if err := m.remove(r.Context(), &p.Removal); err != nil {
			return err
		}
		p.Removal.Removed = true
	}
	return httpserve.JSON(w, r, p.Plan)
}

// checkReady returns an errs.Conflict unless the plan can be carried out now. tag is that of the plan that the caller has
// approved, or empty.
func (p *plan) checkReady(tag string) error {
	switch {
	case p.Refusal != "":
		return fmt.Errorf("%s: %w", p.Refusal, errs.Conflict)
	case tag != "" && tag != p.Tag:
		return fmt.Errorf("the state of %s has changed meanwhile, so nothing was removed; repeat the command: %w",
			p.Removal.Machine, errs.Conflict)
	case len(p.Awaited) > 0:
		return fmt.Errorf("%s is %s; wait until it returns, or until the leader marks it unreachable: %w",
			p.Awaited[0].Host, p.Awaited[0].State, errs.Conflict)
	}
	return nil
}

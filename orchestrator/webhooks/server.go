// Package webhooks reports a team's outages and failures to its chat, beside the leading master.
//
// Each team with a webhook has a goroutine (team.go). It asks for the team's alerts every few seconds, passes them to package core,
// stores that package's record in the log, and sends what is due (send.go). Other teams cost nothing.
//
// Package mezzo/api/mezzo/webhooks has the API (api.go), and docs/design/observability.md#outages-and-webhooks gives the reasons.
package webhooks

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/backup"
	api "mezzo/api/mezzo/webhooks"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/webhooks/core"
	"mezzo/replog/state"
)

// Ensemble is the masters' replicated log.
type Ensemble interface {
	State() *state.State // this master's copy of the variables
	Term() *state.Term   // write access; nil unless this master leads
	Masters() []string   // "host:port" of each
}

// Master is the master beside which a Server runs.
type Master interface {
	Guard() *guard.Guard
	Ledger() *ledger.Ledger
	ClusterAddresses() ([]netip.Prefix, error)
	IsAgentPort(to netip.AddrPort) (bool, error)
}

// Deps holds what the program provides to a Server.
type Deps struct {
	Log      *slog.Logger
	Ensemble Ensemble
	Prefix   string             // begins the names of the variables; only masters may have access to them
	SealKey  *authority.SealKey // encrypts the addresses; nil without certificates, and then there are no webhooks
	Cluster  string             // its name; may be empty
	// Pause returns the restore after which the cluster is paused, or nil.
	Pause func() *backup.Restore
	// Alerts returns all current alerts of a team, or an error if some are unknown. The one about one-off jobs covers those after the
	// alert with the Number oneOffs.
	Alerts func(ctx context.Context, team string, oneOffs uint64) ([]api.Alert, error)
}

// Server sends the messages of all teams, and serves api.Path to callers that the master's guard has admitted.
type Server struct {
	deps    Deps
	master  Master
	current atomic.Pointer[term] // nil unless this master leads
}

// New returns a Server. Call Attach before the master runs. The master must call Run in each term.
func New(d Deps) *Server {
	d.Log = d.Log.With("component", "webhooks")
	return &Server{deps: d}
}

// Attach connects s to its master.
func (s *Server) Attach(m Master) {
	s.master = m
	m.Guard().OnRelease(s.release)
}

// term is one term of leadership.
type term struct {
	*Server
	ctx   context.Context // ends with the term
	store state.Store

	mu    sync.Mutex
	teams map[string]*team // those that have a record, or have tried to add a webhook
}

// Run sends messages until ctx ends.
func (s *Server) Run(ctx context.Context, _ *v1.MasterInfo) error {
	store := s.deps.Ensemble.Term()
	if store == nil {
		return nil // the term has ended already
	}
	t := &term{Server: s, ctx: ctx, store: store, teams: map[string]*team{}}
	for _, v := range s.deps.Ensemble.State().All(s.deps.Prefix) {
		t.team(strings.TrimPrefix(v.Name(), s.deps.Prefix)).load(v.Value())
	}
	s.current.Store(t)
	<-ctx.Done()
	s.current.Store(nil)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, one := range t.teams {
		supervise.Locked(&one.mu, func() { one.chargeMemory(0) })
	}
	return nil
}

// team returns the team with a name. It adds one without webhooks if there is none.
func (t *term) team(name string) *team {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.teams[name] == nil {
		t.teams[name] = &team{term: t, name: name, tests: rate.NewLimiter(rate.Every(testSpacing), testBurst)}
	}
	return t.teams[name]
}

// find is like team, but returns nil if there is none.
func (t *term) find(name string) *team {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.teams[name]
}

var errNotLeading = fmt.Errorf("no master sends messages at this moment; try again in a second: %w", errs.Unavailable)

// release removes the webhooks of a team that is about to be removed, so that they get no news of a later team of that name.
func (s *Server) release(name string) error {
	t := s.current.Load()
	if t == nil {
		return errNotLeading
	}
	one := t.find(name)
	if one == nil {
		return nil
	}
	if err := one.dropUnreadable(); err != nil {
		return err
	}
	return one.change(func(c *core.Team) error {
		one.releases++
		for _, h := range c.All() {
			c.Remove(h.Name)
		}
		return nil
	})
}

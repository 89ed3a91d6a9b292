// Package pods serves the part of Kubernetes's API that Spark, Airflow and Dagster use: pods, config maps, claims and headless services.
//
//	client ──▶ HTTP API ──▶ namespace ──▶ history, in the log ──▶ watches
//	                            │  ▲
//	              submit, kill  ▼  │  the states of jobs
//	                          runner ──▶ the master's public API, in the same process
//
// A namespace is a team. A request only changes objects. The namespace's runner then gives each pod a one-off job, with the
// permissions of the pod's creator, and copies the job's state back. docs/design/jobs.md#kubernetes-pods has the reasons.
//
// This package is a shell: it does I/O and uses the clock. Packages object, history and translate are its cores.
package pods

import (
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/client"
	"mezzo/client/inprocess"
	"mezzo/internal/lanes"
	"mezzo/internal/seal"
	"mezzo/orchestrator/pods/object"
	"mezzo/replog/state"
)

// Ensemble is the masters' replicated log.
type Ensemble interface {
	State() *state.State // this master's copy of the variables
	Term() *state.Term   // write access; nil unless this master leads
}

// Deps holds what the program provides to a Server.
type Deps struct {
	Log      *slog.Logger
	Ensemble Ensemble
	Prefix   string // begins the names of all variables; only masters may have access to them
	// Authority returns the cluster's root certificates in PEM. It is nil without certificates.
	Authority func() (string, error)
	// Lag returns how long a team's scheduler has gone without checking for task updates. The field may be nil.
	Lag func(team string) time.Duration
	// SealKey encrypts the objects in the log. It is nil without certificates.
	SealKey seal.Key
}

// Master is the master beside which a Server runs.
type Master interface {
	http.Handler
	Guard() *guard.Guard
	Ledger() *ledger.Ledger
	IsCurrent() bool // as upgrade.Gate.IsCurrent
}

// Server serves the API while its master leads. Call Attach before anything else. All other methods are safe for concurrent use.
type Server struct {
	deps      Deps             // as passed to New
	master    inprocess.Master // the master's public API
	guard     *guard.Guard     // decides who may do what
	isCurrent func() bool      // see Master

	memory, streams *ledger.Shared // the teams' memory, and the accounts' open streams
	writes          *ledger.Meter  // the bytes that each team writes to the log
	watchTime       *ledger.Meter  // an estimate of the CPU time of each account's watches
	workTime        *ledger.Meter  // the time that each team's changes take, apart from saving them
	bodies          *lanes.Lanes   // limits the changes of each account whose bodies are in memory
	logs            *ledger.Shared // the requests for logs, each of which has buffers of a few MiB

	current atomic.Pointer[term] // nil unless this master leads, and has loaded the namespaces
}

// maxBodies is how many changes of one account are in progress at a time. Further ones wait.
const maxBodies = 8

// New returns a Server that does nothing until Run is called.
func New(d Deps) *Server {
	d.Log = d.Log.With("component", "pods")
	logs := ledger.Limit{What: "requests for the logs of pods", Each: 32, Total: 128, Fix: "end some, or use `mezzo logs`"}
	return &Server{deps: d, logs: ledger.NewShared(logs), bodies: lanes.New(maxBodies)}
}

// Attach connects s to its master, which must not be running yet.
func (s *Server) Attach(m Master) {
	s.master = inprocess.Master{Handler: m, Component: "pods"}
	s.guard, s.isCurrent = m.Guard(), m.IsCurrent
	l := m.Ledger()
	s.memory, s.streams, s.writes = l.Shared(ledger.ServiceMemory), l.Shared(ledger.Streams), l.Meter(ledger.LogWrites)
	s.watchTime = ledger.NewMeter(l.Settings().Limit(ledger.SchedulerTime))
	s.workTime = ledger.NewMeter(l.Settings().Limit(ledger.SchedulerTime))
	s.guard.OnRelease(s.release)
}

// Run runs the pods of all namespaces until ctx ends with the master's term. Their jobs keep running then.
func (s *Server) Run(ctx context.Context, leader *v1.MasterInfo) error {
	store := s.deps.Ensemble.Term()
	if store == nil {
		return nil // the term has ended already
	}
	t := startTerm(ctx, s, store, leader)
	s.current.Store(t)
	<-ctx.Done()
	s.current.Store(nil)
	t.wait()
	return nil
}

func errNotLeading() error {
	return object.Refuse(http.StatusServiceUnavailable, "no master runs the pods at this moment; try again in a second")
}

// release removes the objects of a team that is about to be removed, so that a later team of that name does not get them.
func (s *Server) release(team string) error {
	t := s.current.Load()
	if t == nil {
		return errStopped
	}
	return t.remove(team)
}

// jobs returns the API for one-off jobs, as a caller uses it.
func (s *Server) jobs(c access.Caller) *client.Services { return s.master.As(c).Services() }

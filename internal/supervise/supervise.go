// Package supervise keeps a panic in one part of a process from ending the whole process. The components beside the master start
// all their goroutines through it, which internal/lint checks.
//
// A context says which component a goroutine belongs to. Every panic is logged and counted as a Failure of that component. What
// else happens depends on where the panic is caught:
//
//	Go, Group.Go, AfterFunc   the component's context ends, and Run starts the component again after a back-off
//	Catch, Recover            the caller gets an error, and must reset whatever the function may have left half changed
//	Handler                   the request fails
//
// A panic must not leave a mutex locked. Release it with defer, or use Locked.
package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// Failure describes the failures of one component since the process has started.
type Failure struct {
	Component string
	Count     int
	Last      time.Time // when the latest one happened
	Cause     string    // of the latest one; it may quote any team's data
}

// Supervisor restarts components, and remembers their failures. It is safe for concurrent use.
type Supervisor struct {
	log *slog.Logger

	mu       sync.Mutex
	failures map[string]Failure // by component; also has those that have never failed
}

// New returns a Supervisor that logs each failure.
func New(log *slog.Logger) *Supervisor { return &Supervisor{log: log, failures: map[string]Failure{}} }

// Failures returns an entry for each known component, sorted by name. Its Count is 0 if the component has never failed.
func (s *Supervisor) Failures() []Failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.failures), func(a, b Failure) int { return cmp.Compare(a.Component, b.Component) })
}

// register lists a component before its first failure, so that a counter of failures begins at 0.
func (s *Supervisor) register(component string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.failures[component]
	f.Component = component
	s.failures[component] = f
}

func (s *Supervisor) record(component string, err error, attributes ...any) {
	s.log.Error("a component has failed", append([]any{"component", component, "err", err}, attributes...)...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures[component] = Failure{component, s.failures[component].Count + 1, time.Now(), fmt.Sprintf("%.300s", err)}
}

// scope is one run of a component, or the requests to one handler. Contexts carry it.
type scope struct {
	supervisor *Supervisor
	component  string

	// These fields are only set for a run.
	outer   context.Context         // the argument of Run
	end     context.CancelCauseFunc // ends the run's context
	commits sync.RWMutex            // each call of Commit holds it for reading
}

type scopeKey struct{}

// scopeOf returns nil if ctx belongs to no component, as in a unit test.
func scopeOf(ctx context.Context) *scope {
	sc, _ := ctx.Value(scopeKey{}).(*scope)
	return sc
}

// errRestart is the cause with which the context of a failed run ends.
var errRestart = fmt.Errorf("a part of the master restarts after an internal error; try again in a moment: %w", errs.Unavailable)

// restartBackoff spaces the runs of a component that keeps failing.
var restartBackoff = backoff.Policy{Min: time.Second, Max: 30 * time.Second}

// Run calls run, and calls it again after a back-off whenever it fails. It fails if it returns an error, or if it or one of its
// goroutines panics. run must return soon after its context has ended, and must build its state anew each time.
//
// Run returns nil when ctx has ended, or run has returned nil. An error of class errs.Unavailable is no failure, and Run returns it.
// If run returns nil at once, it must leave no goroutine behind.
func (s *Supervisor) Run(ctx context.Context, component string, run func(context.Context) error) error {
	s.register(component)
	for retry := liveness.NewRetry(restartBackoff); ; {
		began := time.Now()
		failed, err := s.runOnce(ctx, component, run)
		if !failed {
			return err
		}
		if time.Since(began) > restartBackoff.Max {
			retry.Reset()
		}
		if pause.For(ctx, retry.Next()) != nil {
			return nil
		}
	}
}

func (s *Supervisor) runOnce(outer context.Context, component string, run func(context.Context) error) (failed bool, err error) {
	sc := &scope{supervisor: s, component: component, outer: outer}
	ctx, end := context.WithCancelCause(context.WithValue(outer, scopeKey{}, sc))
	sc.end = end
	_ = contain(ctx, func() { err = run(ctx) }) // a panic ends ctx
	switch {
	case outer.Err() != nil:
		err = nil
	case ctx.Err() != nil:
		failed = true
	case err != nil && !errors.Is(err, errs.Unavailable):
		s.record(component, err)
		failed = true
	}
	end(errRestart)
	if failed {
		Locked(&sc.commits, func() {}) // waits for the commits that are under way
	}
	return failed, err
}

// Commit calls commit, which writes a transaction to the replicated log. A restart of the component does not interrupt the call, and
// waits for it. Otherwise the transaction could be applied after the next run has loaded its state.
func Commit[T, V any](ctx context.Context, commit func(context.Context, T) (V, bool, error), txn T) (newest V, ok bool, err error) {
	sc := scopeOf(ctx)
	if sc == nil || sc.end == nil {
		return commit(ctx, txn)
	}
	sc.commits.RLock()
	defer sc.commits.RUnlock()
	if ctx.Err() != nil {
		return newest, false, fmt.Errorf("commit: %w: %w", context.Cause(ctx), errs.Unavailable)
	}
	return commit(sc.outer, txn)
}

// Handler returns a handler that counts the panics of next as failures of a component. Such a panic ends only its request: otherwise
// one caller could keep the component from all others.
func (s *Supervisor) Handler(component string, next http.Handler) http.Handler {
	s.register(component)
	sc := &scope{supervisor: s, component: component}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := context.WithValue(r.Context(), scopeKey{}, sc)
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if err, _ := p.(error); !errors.Is(err, http.ErrAbortHandler) {
				_ = report(ctx, p) // The answer may have begun, so the client only sees that the connection breaks.
			}
			panic(http.ErrAbortHandler)
		}()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// report records a panic, and returns it as an error. Call it on the goroutine that panics.
func report(ctx context.Context, p any, attributes ...any) error {
	err := fmt.Errorf("internal error: %v", p)
	if sc := scopeOf(ctx); sc != nil {
		sc.supervisor.record(sc.component, err, append(attributes, "stack", string(debug.Stack()))...)
	} else {
		fmt.Fprintf(os.Stderr, "%v\n%s", err, debug.Stack()) // as the runtime would
	}
	return err
}

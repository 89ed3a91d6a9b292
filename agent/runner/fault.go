package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/masterlink/lease"
	"mezzo/api/errs"
	"mezzo/api/mezzo/reasons"
	"mezzo/containerizer"
	"mezzo/internal/pause"
)

// This file decides whose fault a failed launch is. The error can't show that the agent is sick: a broken runtime and a bad mount fail
// in the same call, and a tenant can choose much of the text. So the agent tests itself, with nothing of the tenant's. If it is healthy,
// the task is at fault only for the errors that isTasksOwn knows. See docs/design/jobs.md#blocked-launches.

// A Judge tests the agent after a launch has failed, or while one takes long. It returns what is wrong with the agent, or nil. failure
// is nil for a launch that has not ended. A Judge blocks, so only workers may call it.
type Judge func(ctx context.Context, failure error) error

// stallTime is how long no launch may have succeeded before a waiting launch has the agent tested. A hanging runtime returns no error.
const stallTime = 15 * time.Second

// Launched returns how many launches have succeeded. Any goroutine may call it.
func (r *Runner) Launched() uint64 { return r.launched.Load() }

// judgeOf returns the Judge for a launch that begins. The caller of the API for nested containers waits, and has no retries to lose.
func (r *Runner) judgeOf(o core.Owner) Judge {
	if r.cfg.Judge == nil || o.Nested {
		return func(context.Context, error) error { return nil }
	}
	return r.cfg.Judge()
}

// startWatched calls start, and sets l.err. If the launch stalls on an agent that fails its test, startWatched cancels it, and
// returns the Judge's reason. It never does so once the command may have begun.
func (r *Runner) startWatched(l *launch, judge Judge) (excuse error) {
	var giveUp context.CancelFunc
	l.ctx, giveUp = context.WithCancel(l.ctx)
	l.atEnd(giveUp)
	watching, stop := context.WithCancel(l.ctx)
	var found error // is written at most once, within decide
	var decide sync.Once
	settle := func() error {
		decide.Do(stop)
		return found
	}
	r.loop.Go(func() {
		defer stop()
		for seen := r.launched.Load(); pause.For(watching, stallTime) == nil; seen = r.launched.Load() {
			if seen != r.launched.Load() {
				continue
			}
			if err := judge(watching, nil); err != nil {
				decide.Do(func() {
					found = err
					giveUp()
				})
			}
		}
	})
	l.err = r.start(l, settle)
	if excuse = settle(); excuse != nil && l.err != nil {
		l.err = excuse
	}
	return excuse
}

// assignFault gives the error of a failed launch the code reasons.AgentFault if the agent is sick, and otherwise reasons.LaunchBlocked,
// unless the error is the task's own. excuse is what is known to be wrong with the agent, or nil. ctx ends if the task is killed.
//
//mezzo:readstext only to shorten a message
func (l *launch) assignFault(ctx context.Context, judge Judge, excuse error) {
	_, reachedCommand := errors.AsType[*containerizer.CommandError](l.err)
	if l.ownFault || reachedCommand || errors.Is(l.err, errs.Forbidden) {
		return
	}
	if errors.Is(l.err, lease.ErrRunOut) { // The masters were out of reach.
		l.err = reasons.With(reasons.LaunchBlocked, l.err)
		return
	}
	if excuse == nil && ctx.Err() == nil {
		if excuse = judge(ctx, l.err); excuse != nil {
			cause, _, _ := strings.Cut(errs.Text(l.err), "\n") // further lines are about the cleanup
			l.err = fmt.Errorf("%s; %w", cause, excuse)
		}
	}
	if excuse != nil {
		l.err = reasons.With(reasons.AgentFault, l.err)
	} else if reasons.Of(l.err) == "" && !isTasksOwn(l.err) {
		l.err = reasons.With(reasons.LaunchBlocked, l.err)
	}
}

// ownErrors are the errors of a launch that no wait cures. The agent's test container makes the same system calls as a task, so on a
// healthy agent the kernel refuses their arguments only because of the task's own paths and settings.
var ownErrors = []error{
	errs.Invalid, errs.NotFound, errs.Conflict, errs.Unsupported, errs.Corrupt,
	syscall.EINVAL, syscall.ENOTDIR, syscall.EISDIR, syscall.ELOOP, syscall.ENAMETOOLONG, syscall.E2BIG, syscall.EOPNOTSUPP,
	syscall.EACCES, syscall.EPERM, syscall.EROFS,
}

// isTasksOwn reports whether the error of a launch on a healthy agent is known to come from what the task asks for.
func isTasksOwn(err error) bool {
	if errors.Is(err, errs.Exhausted) || errors.Is(err, errs.Unavailable) || containerizer.IsDaemonState(err) {
		return false
	}
	return slices.ContainsFunc(ownErrors, func(own error) bool { return errors.Is(err, own) })
}

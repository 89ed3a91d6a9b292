package runner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/masterlink/lease"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer"
	"mezzo/internal/pause"
)

// launchRetryTimeout is how long a launch is retried while containerd is unavailable.
const launchRetryTimeout = 30 * time.Second

// launch is one container on its way through the hooks. Only its worker uses it.
type launch struct {
	core.Launch // the hooks complete Plan.Spec

	ctx      context.Context   // ends when the launch is killed; a hook may narrow it
	progress func(what string) // shows the user what the launch waits for
	attaches *atomic.Bool      // that of its Container
	slot     *launchSlot       // nil before the slotHook
	deferred []func()          // see atEnd

	// The outcome, which the functions of atEnd may complete.
	launched core.Launched
	err      error
	mayExist bool // the Runtime was asked to create the container
	ownFault bool // a hook knows that the launch itself has caused err
}

// atEnd calls f when the container has started or the launch has failed, before the core learns of that. The latest f runs first.
func (l *launch) atEnd(f func()) { l.deferred = append(l.deferred, f) }

// Launch starts a container in a worker, and reports Launched or LaunchFailed to the core.
func (r *Runner) Launch(e core.Launch) {
	id := e.Container
	ctx, abort := context.WithCancel(r.ctx)
	c := &Container{Owner: e.Owner, abort: abort}
	r.all[id] = c
	l := &launch{Launch: e, ctx: ctx, progress: func(what string) { r.ReportProgress(id, what) }, err: r.cfg.Refusal()}
	l.attaches = &c.attaches
	judge := r.judgeOf(e.Owner)
	r.loop.Go(func() {
		defer abort()
		excuse := l.err
		if l.err == nil {
			excuse = r.startWatched(l, judge)
		}
		for _, f := range slices.Backward(l.deferred) {
			f()
		}
		if l.err != nil {
			l.assignFault(ctx, judge, excuse)
			r.fail(l)
			return
		}
		r.launched.Add(1)
		r.loop.PostResult(func() {
			c.Running = true
			r.cfg.Step(l.launched)
			r.watch(id)
		})
	})
}

// start prepares the hooks, and starts the container. It calls commit just before the command begins, which may forbid that.
func (r *Runner) start(l *launch, commit func() error) error {
	l.Plan.Spec.Principal, l.Plan.Spec.Generation = l.Plan.Principal, r.cfg.Generation(l.Plan.Principal)
	for _, h := range r.hooks {
		if err := cmp.Or(h.prepare(l), l.ctx.Err()); err != nil {
			return err
		}
	}
	l.mayExist = true
	before := l.Plan.Spec.BeforeStart
	l.Plan.Spec.BeforeStart = func(ctx context.Context, pid uint32) error {
		if before != nil {
			if err := before(ctx, pid); err != nil {
				return err
			}
		}
		return commit()
	}
	started, err := r.launchWithRetry(l.ctx, l.Plan.Spec)
	if err != nil {
		return err
	}
	l.launched = core.Launched{
		Container: l.Container, PID: started.PID, User: started.User, Healthcheck: started.Healthcheck, ImageDigest: started.ImageDigest,
		Networks: r.cfg.Runtime.Network(l.Container).Infos(), ExclusiveCPUs: started.ExclusiveCPUs, Setup: started.Setup,
	}
	return nil
}

// launchWithRetry launches a container, and retries for launchRetryTimeout while containerd is
// unreachable, so that a restart of containerd does not fail the task. Launch is idempotent.
//
// If an earlier attempt has left the container with a shim that is stuck, the container can't be replaced. The launch then
// waits until the shim continues or is killed.
func (r *Runner) launchWithRetry(ctx context.Context, spec containerizer.Spec) (containerizer.Launched, error) {
	var deadline time.Time
	for {
		launched, err := r.cfg.Runtime.Launch(ctx, spec)
		if errors.Is(err, containerizer.ErrEnded) { // an earlier attempt started the container, which has already exited
			return launched, nil
		}
		if errors.Is(err, containerizer.ErrShimStuck) && pause.For(ctx, retryPause) == nil {
			deadline = time.Time{}
			continue
		}
		if deadline.IsZero() { // only now, because the first attempt may have pulled an image for minutes
			deadline = time.Now().Add(launchRetryTimeout)
		}
		if err == nil || !containerizer.IsDaemonUnavailable(err) || ctx.Err() != nil || time.Now().After(deadline) {
			return launched, err
		}
		r.cfg.Log.Warn("can't launch a container; retrying", "container_id", spec.ID, "err", err)
		r.ReportProgress(spec.ID, "Waiting: "+errs.Text(err))
		if pause.For(ctx, retryPause) != nil {
			return launched, err
		}
	}
}

// fail reports a failed launch, and cleans up after it.
func (r *Runner) fail(l *launch) {
	if r.ctx.Err() != nil {
		return // The next agent process continues the launch, and the container tells it whether the command has begun.
	}
	report := func() { r.launchFailed(l.Container, l.err) }
	if l.Owner.Nested {
		defer r.loop.PostResult(report) // The API's caller may use the ID again as soon as it has the report.
	} else {
		r.loop.PostResult(report) // The cleanup may wait long for containerd.
	}
	// The Runtime leaves a container behind only if containerd became unavailable or a shim is stuck. Its command has not begun.
	if l.mayExist && r.remove(r.ctx, l.Container) != nil {
		r.loop.Go(func() { r.retryRemoval(l.Container) })
	}
	r.undo(l.Container)
}

// launchFailed forgets a container, and reports LaunchFailed to the core.
func (r *Runner) launchFailed(id ids.ContainerID, err error) {
	delete(r.all, id)
	failed := core.LaunchFailed{Container: id, Err: err, Late: errors.Is(err, lease.ErrRunOut)}
	// If the command itself could not be run, report the exit code that a shell would.
	if command := (*containerizer.CommandError)(nil); errors.As(err, &command) {
		failed.ExitCode = &command.Code
		failed.ImageDigest = command.ImageDigest
	}
	r.cfg.Step(failed)
}

package runner

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/fetch"
	"mezzo/agent/inbox"
	"mezzo/agent/logforward"
	"mezzo/agent/masterlink/lease"
	"mezzo/agent/qos/meter"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/containerizer"
	"mezzo/containerizer/tasknet"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
	"mezzo/isolator"
)

// retryPause is the delay before a retry after a transient failure, such as a restart of containerd.
const retryPause = time.Second

// Runtime runs containers. *containerizer.Containerizer implements it.
type Runtime interface {
	// Launch creates and starts a container. It succeeds if the command may have begun, so an error proves that it has not.
	Launch(ctx context.Context, s containerizer.Spec) (containerizer.Launched, error)
	// WaitAndTell returns the end of a container once its output is written. It calls exited earlier, if it learns the exit code.
	WaitAndTell(ctx context.Context, id ids.ContainerID, exited func()) (containerizer.Termination, error)
	Signal(ctx context.Context, id ids.ContainerID, sig syscall.Signal) error
	// Update changes the limits of a container.
	Update(ctx context.Context, id ids.ContainerID, l isolator.Limits) error
	Destroy(ctx context.Context, id ids.ContainerID) error
	// User returns the user that a container was launched as.
	User(ctx context.Context, id ids.ContainerID) (string, error)
	// Network returns the network namespace of a container, or nil if it has joined none. It does no I/O.
	Network(id ids.ContainerID) *tasknet.Namespace
	// Recover is called at startup. It takes over the known containers that were started, and
	// returns all other existing containers as orphans, for the caller to destroy.
	Recover(ctx context.Context, known []ids.ContainerID) (taken, orphans []ids.ContainerID, err error)
}

// Config has what a Runner and its hooks need.
type Config struct {
	Inbox   *inbox.Inbox // of the agent's loop
	Log     *slog.Logger
	WorkDir string
	Runtime Runtime
	// Generation returns the images.Requester.Generation of a principal. Any goroutine may call it.
	Generation func(principal string) uint64

	// The Runner calls these on the loop's goroutine.
	Step    func(core.Event)                                             // passes an event to the core
	Refusal func() error                                                 // returns why a sick agent launches nothing, or nil
	Judge   func() Judge                                                 // is called when a launch begins; may be nil
	OnExit  func(ids.ContainerID, *Container, containerizer.Termination) // receives the end of a container, with its final usage

	// Only the hooks use these.
	Leases  *lease.Table
	Volumes *volume.Store
	Disk    Disk
	Fetcher *fetch.Fetcher
	Network Network
	Logs    *logforward.Forwarder // nil unless the agent has a collector
	Results Results               // may be nil
	// Mounters returns the containers that have a named volume, except those for which Container.MayHaveVolumes is false.
	Mounters func(ctx context.Context, o workdir.Owner, name string) ([]volume.Mounter, error)
}

// Runner launches, watches and removes the containers of an agent. Only the loop's goroutine may call its methods, unless their
// comments say otherwise.
type Runner struct {
	cfg   Config
	loop  *inbox.Inbox
	ctx   context.Context // ends when the agent stops
	hooks []hook
	all   map[ids.ContainerID]*Container // from Launch or Adopt until LaunchFailed or Destroyed

	removals removalQueue
	launched atomic.Uint64 // counts the launches that have succeeded
}

// Container is one container, from the decision to launch it until it is destroyed.
type Container struct {
	core.Owner      // also has the container's Limits; Nested is set for standalone containers too
	Running    bool // from Launched until Exited
	// LastSample belongs to the agent's usage meter. It is nil before the first sample, and is replaced, never changed.
	LastSample *isolator.Usage
	WorkingSet meter.WorkingSet // the usage meter adds each sample

	abort       context.CancelFunc // cancels the launch
	exited      bool               // its processes are known to have ended
	attaches    atomic.Bool        // see MayHaveVolumes
	resizing    sync.Mutex         // held by the worker that changes the limits
	resizeWaits bool               // a worker has started, but has not read the limits yet
}

// MayHaveVolumes is false until the container's launch has attached its volumes.
func (c *Container) MayHaveVolumes() bool { return c.attaches.Load() }

// Name returns a name for logs and messages: the task ID if there is one, or else the container ID.
func (c *Container) Name(id ids.ContainerID) string {
	if c.Task != "" {
		return string(c.Task)
	}
	return string(id)
}

// New returns a Runner without containers.
func New(cfg Config) *Runner {
	r := &Runner{cfg: cfg, loop: cfg.Inbox, ctx: cfg.Inbox.Context(), all: map[ids.ContainerID]*Container{}, removals: newRemovalQueue()}
	r.hooks = r.newHooks()
	return r
}

// Containers returns the Runner's own map of its containers. The caller must not change it.
func (r *Runner) Containers() map[ids.ContainerID]*Container { return r.all }

// tracks reports whether a container is among r.all. It is called from a worker.
func (r *Runner) tracks(ctx context.Context, id ids.ContainerID) (bool, error) {
	return inbox.Ask(ctx, r.loop, func() bool { return r.all[id] != nil })
}

// Gone reports whether a container is known to exist no longer, and not to be launched either. Call it from a worker.
func (r *Runner) Gone(ctx context.Context, id ids.ContainerID) bool {
	if tracked, err := r.tracks(ctx, id); tracked || err != nil {
		return false
	}
	_, err := r.cfg.Runtime.User(ctx, id)
	return errors.Is(err, errs.NotFound)
}

// report passes an event from a worker to the core.
func (r *Runner) report(ev core.Event) { r.loop.PostResult(func() { r.cfg.Step(ev) }) }

// ReportProgress passes a progress message about a launch to the core. The message is dropped if the
// inbox is full. Any goroutine may call it.
func (r *Runner) ReportProgress(id ids.ContainerID, what string) {
	r.loop.TryPost(func() { r.cfg.Step(core.Progressed{Container: id, What: what}) })
}

// Recover returns those of the known containers that exist, and all others as orphans. Call it before the loop runs. It tries again
// while containerd is down, and the agent restarts a private containerd meanwhile.
func (r *Runner) Recover(ctx context.Context, known []ids.ContainerID) (adopted, orphans []ids.ContainerID, err error) {
	for _, h := range only[recoverHook](r.hooks) {
		h.recover(known)
	}
	for retry := liveness.NewRetry(backoff.Cluster); ; {
		adopted, orphans, err = r.cfg.Runtime.Recover(ctx, known)
		if !errors.Is(err, errs.Unavailable) {
			return adopted, orphans, err
		}
		r.cfg.Log.Warn("containerd does not answer; the agent starts when it does", "err", err)
		if pause.For(ctx, retry.Next()) != nil {
			return nil, nil, err
		}
	}
}

// Adopt starts to track a container that the previous agent process launched.
func (r *Runner) Adopt(e core.Adopt) {
	c := &Container{Owner: e.Owner, abort: func() {}, Running: true}
	c.attaches.Store(true)
	r.all[e.Container] = c
	for _, h := range only[adoptHook](r.hooks) {
		h.adopt(e)
	}
	r.watch(e.Container)
}

// watch starts the workers that follow a running container, and report Exited to the core.
func (r *Runner) watch(id ids.ContainerID) {
	for _, h := range only[watchHook](r.hooks) {
		r.loop.Go(func() { h.watch(r.ctx, id) })
	}
	r.loop.Go(func() {
		t, err := r.waitWithRetry(id)
		shimDied := t.Unknown
		if errors.Is(err, errs.NotFound) { // somebody has removed the container from containerd
			t = containerizer.Termination{Unknown: true}
		} else if err != nil {
			return // the agent is shutting down
		}
		exited := core.Exited{Container: id, ShimDied: shimDied, LacksFiles: t.LacksFiles, Exit: task.Exited{
			Code: t.Code, Unknown: t.Unknown, Limitation: t.Limitation, Hint: t.Hint, CPUWaits: CPUWaits(t.Usage),
		}}
		if !t.Unknown {
			exited.At = t.At
		}
		if !t.Usage.At.IsZero() {
			exited.Used = &labels.Totals{CPU: t.Usage.CPU}
		}
		for _, h := range slices.Backward(only[exitHook](r.hooks)) {
			h.exited(r.ctx, &exited)
		}
		if r.ctx.Err() != nil {
			return // A hook may have been interrupted, so the next process reports the exit.
		}
		r.loop.PostResult(func() {
			if c := r.all[id]; c != nil {
				c.Running, c.exited = false, !t.Unknown
				if exited.Used != nil {
					exited.Used.PeakMemBytes = c.WorkingSet.Peak(t.Usage)
				}
				r.cfg.OnExit(id, c, t)
			}
			r.cfg.Step(exited)
		})
	})
}

// CPUWaits returns how long a container has waited in all for CPUs that others had, or 0 if the kernel doesn't measure that. It
// leaves out the time in which the container's own limit throttled it, and in which its threads waited for each other. The result
// can be negative, because the kernel adds up the throttled time of all CPUs.
func CPUWaits(u isolator.Usage) time.Duration {
	if u.CPUPressure == nil {
		return 0
	}
	return u.CPUPressure.FullTotal - u.Throttled
}

// waitWithRetry blocks until a container exits, and retries if containerd restarts in the meantime.
// It returns an error only if the agent is shutting down, or errs.NotFound if the container is gone.
func (r *Runner) waitWithRetry(id ids.ContainerID) (containerizer.Termination, error) {
	for {
		t, err := r.cfg.Runtime.WaitAndTell(r.ctx, id, func() { r.report(core.ProcessEnded{Container: id}) })
		switch {
		case err == nil:
			return t, nil
		case r.ctx.Err() != nil:
			return t, r.ctx.Err()
		case errors.Is(err, errs.NotFound):
			return containerizer.Termination{}, err
		}
		r.cfg.Log.Warn("can't wait for a container; retrying", "container_id", id, "err", err)
		if err := pause.For(r.ctx, retryPause); err != nil {
			return t, err
		}
	}
}

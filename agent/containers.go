package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/fetch"
	"mezzo/agent/inbox"
	"mezzo/agent/masterlink/lease"
	"mezzo/agent/sandbox"
	"mezzo/agent/volume/anonymous"
	"mezzo/agent/volume/copies"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/api/network/reach"
	"mezzo/api/network/request"
	"mezzo/containerizer"
	"mezzo/containerizer/tasknet"
	"mezzo/internal/lanes"
	"mezzo/internal/pause"
	"mezzo/internal/tenantfs"
	"mezzo/isolator"
)

const (
	// maxLaunches limits the concurrent launches of one principal. Image pulls have their own limit
	// in package images.
	maxLaunches = 32
	// maxOpenLaunches also counts those that gave up their slot. Each holds connections and files.
	maxOpenLaunches = 4 * maxLaunches
	// launchRetryTimeout is how long a launch is retried while containerd is unavailable.
	launchRetryTimeout = 30 * time.Second
	// retryPause is the delay before a retry after a transient failure, such as a restart of
	// containerd.
	retryPause = time.Second
)

// containers is the part of the loop that launches, watches and removes containers for the core.
// Every call to the containerizer (daemon) runs in a worker, which posts the outcome to the inbox.
// Only the loop's goroutine may access s.all or call step and onExit.
type containers struct {
	*inbox.Inbox
	daemon  Containers   // the containerizer
	log     *slog.Logger // the agent's logger
	workDir string       // contains the sandboxes and volumes
	// minFree is the fraction of the disk, from 0 to 1, that new named volumes must leave free.
	minFree   float64
	fetcher   *fetch.Fetcher
	disk      *diskWatch
	volumes   *volumes
	leases    *leases
	anonymous *anonymous.Keeper // has the anonymous volumes of replicas
	gate      copies.Gate       // holds launches back while a step has one of their volumes
	inside    *insideListener   // has a socket for each custom executor with a network of its own

	clusterRange func() netip.Prefix                      // see Deps
	reach        func(role, principal string) reach.Rules // returns the current rules of a tenant

	announce func(context.Context, []request.Port) error       // waits until other agents know a new address
	refusal  func() error                                      // returns why a sick agent launches nothing, or nil
	step     func(core.Event)                                  // passes an event to the core
	onExit   func(ids.ContainerID, *container, isolator.Usage) // receives a container's final usage
	slots    *lanes.Lanes                                      // per-principal semaphore, so one tenant can't delay another's launches
	all      map[ids.ContainerID]*container                    // from Launch or Adopt until LaunchFailed or Destroyed
	// open is like slots, but a launch keeps its place in it while it waits for a download or a network.
	open *lanes.Lanes
}

// container is one container, from the decision to launch it until it is destroyed.
type container struct {
	core.Owner                    // also has the container's Limits; Nested is set for standalone containers too
	abort      context.CancelFunc // cancels the launch
	running    bool               // from Launched until Exited
	lastSample *isolator.Usage    // the newest sample; nil before the first. It is replaced, never changed.

	resizing    sync.Mutex // held by the worker that changes the limits
	resizeWaits bool       // a worker has started, but has not read the limits yet
	// throttleMilli is the lowered limit in milli-CPUs while the container is throttled to protect others; 0
	// while its normal limits apply.
	throttleMilli int64
}

// launch starts a container in a worker, and reports Launched or LaunchFailed to the core.
func (s *containers) launch(e core.Launch) {
	ctx, abort := context.WithCancel(s.Context())
	c := &container{Owner: e.Owner, abort: abort}
	s.all[e.Container] = c
	if err := cmp.Or(s.refusal(), s.leases.begin(&e)); err != nil {
		abort()
		s.Go(func() { s.PostResult(func() { s.launchFailed(e.Container, err) }) })
		return
	}
	s.Go(func() {
		defer abort()
		launched, err := s.start(ctx, e)
		// Clean up a nested container before reporting the failure, because the API caller may then
		// reuse its ID at once. Other containers are cleaned up after the report.
		if err != nil && e.Owner.Nested {
			s.cleanUpFailedLaunch(e.Container)
		}
		volumes := s.anonymous.Volumes(e.Container)
		s.PostResult(func() {
			if err != nil {
				s.launchFailed(e.Container, err)
				return
			}
			c.running = true
			s.step(core.Launched{
				Container: e.Container, PID: launched.PID, User: launched.User, Healthcheck: launched.Healthcheck,
				Networks: s.daemon.Network(e.Container).Infos(), ImageDigest: launched.ImageDigest, Volumes: volumes,
			})
			s.watchExit(e.Container)
		})
		if err != nil && !e.Owner.Nested {
			s.cleanUpFailedLaunch(e.Container)
			if e.Plan.AnonymousPrefix != "" && s.isGone(s.Context(), e.Container) { // Otherwise the Keeper does that later.
				s.anonymous.Finish(s.Context(), e.Container)
			}
		}
	})
}

// launchFailed forgets a container, and reports LaunchFailed to the core.
func (s *containers) launchFailed(id ids.ContainerID, err error) {
	delete(s.all, id)
	s.leases.End(id)
	failed := core.LaunchFailed{Container: id, Err: err, Late: errors.Is(err, lease.ErrRunOut)}
	// If the command itself could not be run, report the exit code that a shell would.
	if command := (*containerizer.CommandError)(nil); errors.As(err, &command) {
		failed.ExitCode = &command.Code
		failed.ImageDigest = command.ImageDigest
	}
	s.step(failed)
}

// start creates the sandbox and the volumes, and launches the container. It is called from a worker.
func (s *containers) start(ctx context.Context, e core.Launch) (containerizer.Launched, error) {
	if err := fetch.CheckGrant(e.Plan.Spec.Terms.Grant, e.Plan.URIs, e.Plan.Spec.Image != ""); err != nil {
		return containerizer.Launched{}, err
	}
	if err := s.awaitGone(ctx, e); err != nil {
		return containerizer.Launched{}, err
	}
	for _, v := range e.Plan.Volumes {
		if err := s.volumes.await(ctx, v.Host, func(what string) { s.reportProgress(e.Container, what) }); err != nil {
			return containerizer.Launched{}, err
		}
	}
	leave, err := s.open.Enter(ctx, e.Plan.Principal)
	if err != nil {
		return containerizer.Launched{}, err
	}
	defer leave()
	slot := &launchSlot{slots: s.slots, principal: e.Plan.Principal}
	if err := slot.take(ctx); err != nil {
		return containerizer.Launched{}, err
	}
	defer slot.yield()
	p := e.Plan
	p.Spec.Principal, p.Spec.WhileWaiting = p.Principal, slot.whileWaiting
	p.Spec.Reach = s.reach(p.Role, p.Principal)
	dirs := p.Dirs
	if len(p.URIs) > 0 { // a volume's source may turn out to be a fetched file, so its directory has to wait
		dirs = slices.DeleteFunc(slices.Clone(dirs), func(d string) bool { return d != workdir.Tmp })
	}
	if err := s.makeSandbox(e, dirs); err != nil {
		return containerizer.Launched{}, err
	}
	for _, v := range p.Volumes {
		if err := sandbox.PrepareVolume(v.Host, v.Shared); err != nil {
			return containerizer.Launched{}, err
		}
	}
	passed := &passage{gate: &s.gate}
	defer passed.leave()
	if err := passed.enter(ctx, gateKeys(e)...); err != nil {
		return containerizer.Launched{}, err
	}
	for _, name := range p.NamedVolumes {
		if err := s.ensureNamed(&p, name); err != nil {
			return containerizer.Launched{}, err
		}
	}
	if p.AnonymousPrefix != "" {
		p.Spec.VolumeManager = keptVolumes{s, e, slot, passed}
	}
	ctx, done, err := s.disk.admit(ctx, e)
	if err != nil {
		return containerizer.Launched{}, err
	}
	defer done()
	if len(p.URIs) > 0 {
		p.Spec.PopulateMemBytes = fetch.MemoryFor(p.URIs)
		// The containerizer calls this function during the launch, once it knows the container's user.
		p.Spec.PopulateSandbox = func(ctx context.Context, user containerizer.SandboxUser) error {
			if err := s.fetchURIs(ctx, p, user, slot.yield); err != nil {
				return err
			}
			if err := slot.take(ctx); err != nil {
				return err
			}
			return sandbox.AddDirs(p.Spec.Sandbox, p.Dirs)
		}
	}
	p.Spec.NetworkReady = func(ctx context.Context, ns *tasknet.Namespace) error { return s.networkReady(ctx, e, ns) }
	launched, err := s.launchWithRetry(ctx, p.Spec)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errs.Exhausted) {
		// What the launch has written would keep the disk full until the next collection.
		return launched, errors.Join(cause, tenantfs.Empty(context.WithoutCancel(ctx), p.Spec.Sandbox))
	}
	return launched, err
}

const orphanProgress = "Waiting until a task of a removed framework has stopped using the volume"

// awaitGone blocks until the containers in e.After are gone. It is called from a worker.
func (s *containers) awaitGone(ctx context.Context, e core.Launch) error {
	for _, id := range e.After {
		for {
			exists, err := inbox.Ask(ctx, s.Inbox, func() bool { return s.all[id] != nil })
			if err != nil {
				return err
			}
			if !exists {
				break
			}
			s.reportProgress(e.Container, orphanProgress)
			if err := pause.For(ctx, retryPause/4); err != nil {
				return err
			}
		}
	}
	return nil
}

// networkReady is called from a worker when a container has joined a network, before its command starts.
func (s *containers) networkReady(ctx context.Context, e core.Launch, ns *tasknet.Namespace) error {
	if ns.Cluster != nil && !e.Owner.Nested {
		var ports []request.Port
		if spec := e.Plan.Spec.Network; spec != nil {
			ports = spec.Request.Ports
		}
		if err := s.announce(ctx, ports); err != nil {
			return err
		}
	}
	if e.Plan.ServeInside {
		return s.inside.open(e.Container, ns.Path())
	}
	return nil
}

// makeSandbox creates a container's sandbox: at e.Dir for a nested or standalone container, and
// otherwise at the standard path for the IDs in e.Run.
func (s *containers) makeSandbox(e core.Launch, subdirs []string) error {
	if e.Dir != "" {
		return sandbox.MakeAt(s.workDir, e.Dir, subdirs, e.Run, e.Plan.ParentDirs)
	}
	_, err := sandbox.Make(s.workDir, e.Run, subdirs, e.Plan.ParentDirs)
	if err == nil {
		sandbox.NotePrincipal(s.workDir, e.Run, e.Plan.Principal)
	}
	return err
}

// launchWithRetry launches a container, and retries for launchRetryTimeout while containerd is
// unreachable, so that a restart of containerd does not fail the task. Launch is idempotent.
func (s *containers) launchWithRetry(ctx context.Context, spec containerizer.Spec) (containerizer.Launched, error) {
	var deadline time.Time
	for {
		launched, err := s.daemon.Launch(ctx, spec)
		if errors.Is(err, containerizer.ErrEnded) { // an earlier attempt started the container, which has already exited
			return launched, nil
		}
		if deadline.IsZero() { // only now, because the first attempt may have pulled an image for minutes
			deadline = time.Now().Add(launchRetryTimeout)
		}
		if err == nil || !containerizer.IsDaemonUnavailable(err) || ctx.Err() != nil || time.Now().After(deadline) {
			return launched, err
		}
		s.log.Warn("can't launch a container; retrying", "container_id", spec.ID, "err", err)
		s.reportProgress(spec.ID, "Waiting: "+errs.Text(err))
		if pause.For(ctx, retryPause) != nil {
			return launched, err
		}
	}
}

// reportProgress passes a progress message about a launch to the core. The message is dropped if the
// inbox is full.
func (s *containers) reportProgress(id ids.ContainerID, what string) {
	s.TryPost(func() { s.step(core.Progressed{Container: id, What: what}) })
}

// adopt starts to track a container that the previous agent process launched.
func (s *containers) adopt(e core.Adopt) {
	c := &container{Owner: e.Owner, abort: func() {}, running: true}
	s.all[e.Container] = c
	if ns := s.daemon.Network(e.Container); ns != nil && c.Executor != "" {
		if err := s.inside.open(e.Container, ns.Path()); err != nil {
			s.log.Warn("an executor can't reconnect", "container_id", e.Container, "err", err)
		}
	}
	if c.Limits.Revocable && !c.Nested { // undo any throttling by the previous agent process
		s.applyLimits(e.Container, c)
	}
	s.watchExit(e.Container)
}

// watchExit starts a worker that waits for a container to exit and then reports Exited to the core.
func (s *containers) watchExit(id ids.ContainerID) {
	s.Go(func() { s.watchVolumes(id) })
	s.Go(func() {
		t, err := s.waitWithRetry(id)
		if err != nil {
			return // the agent is shutting down
		}
		volumes := s.anonymous.Finish(s.Context(), id)
		if volumes == nil && s.Context().Err() != nil {
			return // the next process looks at them
		}
		s.PostResult(func() {
			if c := s.all[id]; c != nil {
				c.running = false
				if !c.Nested { // the usage of nested and standalone containers is not reported
					s.onExit(id, c, t.Usage)
				}
			}
			s.step(core.Exited{Container: id, Volumes: volumes, Exit: task.Exited{
				Code: t.Code, Unknown: t.Unknown, Unstarted: t.Unstarted, Limitation: t.Limitation, Hint: t.Hint,
				LeaseEnd: s.leases.Explain(id),
			}})
		})
	})
}

// waitWithRetry blocks until a container exits, and retries if containerd restarts in the meantime.
// It returns an error only if the agent is shutting down.
func (s *containers) waitWithRetry(id ids.ContainerID) (containerizer.Termination, error) {
	for {
		t, err := s.daemon.Wait(s.Context(), id)
		switch {
		case err == nil:
			return t, nil
		case s.Context().Err() != nil:
			return t, s.Context().Err()
		case errors.Is(err, errs.NotFound):
			return containerizer.Termination{Unknown: true}, nil
		}
		s.log.Warn("can't wait for a container; retrying", "container_id", id, "err", err)
		if err := pause.For(s.Context(), retryPause); err != nil {
			return t, err
		}
	}
}

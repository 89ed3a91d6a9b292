package agent

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/fetch"
	"mezzo/agent/sandbox"
	"mezzo/agent/task"
	"mezzo/api/ids"
	"mezzo/containerizer"
	"mezzo/internal/errs"
	"mezzo/internal/lanes"
	"mezzo/internal/pause"
	"mezzo/isolator"
)

const (
	// maxLaunches is how many launches of one principal may be under way at once. Package images limits pulls.
	maxLaunches = 32
	// launchPatience is how long a launch waits for a containerd that is away.
	launchPatience = 30 * time.Second
	// retryPause is the time between two attempts of something that failed for a reason that
	// may pass, such as a restart of containerd.
	retryPause = time.Second
)

// containers launches, watches and removes containers, as the core asks.
type containers struct {
	*inbox
	daemon  Containers
	log     *slog.Logger
	workDir string
	// minFree is the share of the disk, from 0 to 1, that new named volumes must leave free.
	minFree float64
	fetcher *fetch.Fetcher
	disk    *diskMeter

	step  func(core.Event)                                  // reports what happened to the core
	ended func(ids.ContainerID, *container, isolator.Usage) // receives a container's final usage
	slots *lanes.Lanes                                      // launches under way, by principal: slow ones must not delay others
	all   map[ids.ContainerID]*container                    // from Launch or Adopt until LaunchFailed or Destroyed
}

// container is one container, from the decision to launch it until it is destroyed.
type container struct {
	core.Owner
	abort   context.CancelFunc // ends the launch
	running bool               // from Launched until Exited
	newest  *isolator.Usage    // the newest sample; nil before the first. It is replaced, never changed.

	resizing sync.Mutex // held by the worker that changes the limits
	// throttleMilli is the lowered CPU limit, in 1/1000, while the container is throttled to protect others; 0
	// while its normal limits apply.
	throttleMilli int64
}

// launch starts a container.
func (s *containers) launch(e core.Launch) {
	ctx, abort := context.WithCancel(s.ctx)
	c := &container{Owner: e.Owner, abort: abort}
	s.all[e.Container] = c
	s.workers.Go(func() {
		defer abort()
		launched, err := s.start(ctx, e)
		if err != nil && e.Owner.Nested { // before a caller can launch another one of the same name
			s.clean(e.Container)
		}
		s.result(func() {
			if err != nil {
				delete(s.all, e.Container)
				failed := core.LaunchFailed{Container: e.Container, Err: err}
				if command := (*containerizer.CommandError)(nil); errors.As(err, &command) {
					failed.ExitCode = &command.Code
				}
				s.step(failed)
				return
			}
			c.running = true
			s.step(core.Launched{Container: e.Container, PID: launched.PID})
			s.wait(e.Container)
		})
		if err != nil && !e.Owner.Nested {
			s.clean(e.Container)
		}
	})
}

// start makes the sandbox, the volumes and the container, in a worker.
func (s *containers) start(ctx context.Context, e core.Launch) (containerizer.Launched, error) {
	leave, err := s.slots.Enter(ctx, e.Plan.Principal)
	if err != nil {
		return containerizer.Launched{}, err
	}
	defer leave()
	p := e.Plan
	if err := s.makeSandbox(e); err != nil {
		return containerizer.Launched{}, err
	}
	for _, v := range p.Volumes {
		if err := sandbox.EnsureVolume(v.Host, v.Shared); err != nil {
			return containerizer.Launched{}, err
		}
	}
	for _, name := range p.Named {
		if err := sandbox.EnsureNamed(s.workDir, p.NamedDir, name, s.minFree); err != nil {
			return containerizer.Launched{}, err
		}
	}
	s.disk.limit(p.Spec.Sandbox, e.DiskBytes)
	if len(p.URIs) > 0 {
		p.Spec.Fill = func(ctx context.Context, uid, gid uint32) error { return s.fill(ctx, p, uid, gid) }
	}
	return s.launchWithPatience(ctx, p.Spec)
}

func (s *containers) makeSandbox(e core.Launch) error {
	if e.Dir != "" {
		return sandbox.MakeAt(s.workDir, e.Dir, e.Plan.Dirs, e.Run, e.Plan.ParentDirs)
	}
	_, err := sandbox.Make(s.workDir, e.Run, e.Plan.Dirs, e.Plan.ParentDirs)
	return err
}

// launchWithPatience tries again for a while if containerd can't be reached, so that no task
// fails because containerd restarts. A launch may be repeated.
func (s *containers) launchWithPatience(ctx context.Context, spec containerizer.Spec) (containerizer.Launched, error) {
	deadline := time.Now().Add(launchPatience)
	for {
		launched, err := s.daemon.Launch(ctx, spec)
		if errors.Is(err, containerizer.ErrEnded) { // an earlier attempt started it
			return launched, nil
		}
		if err == nil || !containerizer.DaemonAway(err) || ctx.Err() != nil || time.Now().After(deadline) {
			return launched, err
		}
		s.log.Warn("can't launch a container; retrying", "container_id", spec.ID, "err", err)
		s.progressed(spec.ID, "Waiting: "+errs.Text(err))
		if pause.For(ctx, retryPause) != nil {
			return launched, err
		}
	}
}

// progressed reports how far a launch has come, unless there is more urgent work.
func (s *containers) progressed(id ids.ContainerID, what string) {
	s.offer(func() { s.step(core.Progressed{Container: id, What: what}) })
}

// adopt waits for the end of a container that an earlier agent launched.
func (s *containers) adopt(e core.Adopt) {
	c := &container{Owner: e.Owner, abort: func() {}, running: true}
	s.all[e.Container] = c
	if c.Limits.Revocable && !c.Nested { // the earlier agent may have throttled it
		s.applyLimits(e.Container, c)
	}
	s.wait(e.Container)
}

// wait reports the exit of a container, once.
func (s *containers) wait(id ids.ContainerID) {
	s.workers.Go(func() {
		t, err := s.await(id)
		if err != nil {
			return // the agent ends
		}
		s.result(func() {
			if c := s.all[id]; c != nil {
				if c.running = false; !c.Nested {
					s.ended(id, c, t.Usage)
				}
			}
			s.step(core.Exited{Container: id, Exit: task.Exited{
				Code: t.Code, Unknown: t.Unknown, Unstarted: t.Unstarted, Limitation: t.Limitation,
			}})
		})
	})
}

// await waits for the end of a container, also while containerd restarts. An error means that
// the agent ends.
func (s *containers) await(id ids.ContainerID) (containerizer.Termination, error) {
	for {
		t, err := s.daemon.Wait(s.ctx, id)
		switch {
		case err == nil:
			return t, nil
		case s.ctx.Err() != nil:
			return t, s.ctx.Err()
		case errors.Is(err, errs.NotFound):
			return containerizer.Termination{Unknown: true}, nil
		}
		s.log.Warn("can't wait for a container; retrying", "container_id", id, "err", err)
		if err := pause.For(s.ctx, retryPause); err != nil {
			return t, err
		}
	}
}

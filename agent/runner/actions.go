package runner

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/inbox"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/internal/pause"
	"mezzo/isolator"
)

const (
	signalTimeout  = 10 * time.Second // also applies to an update of limits
	destroyTimeout = 30 * time.Second // for each attempt
	DestroyTries   = 3                // attempts before a failure is reported
	// maxRemoveBackoff caps the exponential backoff of retryRemoval.
	maxRemoveBackoff = 10 * time.Minute
)

// Act aborts the launch of a container, signals it or destroys it, as requested by the core. It runs
// on the loop's goroutine, so the calls to containerd are left to worker goroutines.
func (r *Runner) Act(e core.Act) {
	switch e.Do {
	case task.AbortLaunch:
		if c := r.all[e.Container]; c != nil { // nil if the launch failed or the container is destroyed
			c.abort()
		}
	case task.SendTERM:
		r.Signal(e.Container, syscall.SIGTERM)
	case task.SendKILL:
		r.Signal(e.Container, syscall.SIGKILL)
	case task.Destroy:
		r.destroy(e.Container)
	}
}

// Signal sends a signal in a worker, and retries while containerd is unavailable. The outcome is not
// reported to the core, which either sees the container exit or requests another signal.
func (r *Runner) Signal(id ids.ContainerID, sig syscall.Signal) {
	r.loop.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, signalTimeout)
		defer cancel()
		for {
			err := r.cfg.Runtime.Signal(ctx, id, sig)
			if err == nil || errors.Is(err, errs.NotFound) {
				return
			}
			r.cfg.Log.Warn("can't signal a container", "container_id", id, "signal", sig, "err", err)
			if !errors.Is(err, errs.Unavailable) || pause.For(ctx, retryPause) != nil {
				return
			}
		}
	})
}

// SignalAndAnswer sends the signal that an API caller requested, and then calls the function answer
// with the outcome, on the loop's goroutine.
func (r *Runner) SignalAndAnswer(e core.Signal, answer func(core.Answer)) {
	r.loop.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, signalTimeout)
		defer cancel()
		err := r.cfg.Runtime.Signal(ctx, e.Container, syscall.Signal(e.Signal))
		if errors.Is(err, errs.NotFound) {
			err = nil // the container has ended meanwhile
		}
		r.loop.PostResult(func() { answer(core.Answer{Call: e.Call, Err: err}) })
	})
}

// Resize changes the limits of a container, and reports Resized to the core.
func (r *Runner) Resize(e core.Resize) {
	if c := r.all[e.Container]; c != nil { // nil if the container has ended
		c.Limits = e.Limits
		if c.Executor != "" && c.resizeWaits { // the waiting worker applies these limits; the core needs no report for an executor
			return
		}
		c.resizeWaits = true
		r.loop.Go(func() {
			err := r.writeLimits(e.Container, c)
			r.report(core.Resized{Container: e.Container, Limits: e.Limits, Err: err})
		})
	}
}

// writeLimits updates a container's limits, and must be called from a worker. Workers for the same container may run in
// any order, so each reads the target only after it acquires c.resizing. That way the last update
// always applies the newest limits.
func (r *Runner) writeLimits(id ids.ContainerID, c *Container) error {
	c.resizing.Lock()
	defer c.resizing.Unlock()
	limits, err := inbox.Ask(r.ctx, r.loop, func() isolator.Limits { // the loop's goroutine owns c
		c.resizeWaits = false
		return c.Limits
	})
	if err != nil {
		return err // the agent is shutting down
	}
	ctx, cancel := context.WithTimeout(r.ctx, signalTimeout)
	defer cancel()
	err = r.cfg.Runtime.Update(ctx, id, limits)
	if err != nil && !errors.Is(err, errs.NotFound) {
		r.cfg.Log.Warn("can't change a container's limits", "container_id", id, "err", err)
	}
	return err
}

// destroy removes a container and undoes its hooks in a worker, and reports the outcome to the core. After a failure, the
// worker keeps retrying in the background. A container that may still run does not wait for a turn, because its removal kills it.
func (r *Runner) destroy(id ids.ContainerID) {
	enter := func() (leave func(), err error) { return func() {}, nil }
	if c := r.all[id]; c != nil && c.exited {
		lane := laneOf(c.Principal, c.Limits)
		enter = func() (leave func(), err error) { return r.removals.enter(r.ctx, lane) }
	}
	r.loop.Go(func() {
		leave, err := enter()
		if err != nil {
			return // The agent is stopping, and its next process removes the container.
		}
		err = r.remove(r.ctx, id)
		r.undo(id)
		leave()
		r.loop.PostResult(func() {
			delete(r.all, id)
			r.cfg.Step(core.Destroyed{Container: id, Err: err})
		})
		if err != nil {
			r.retryRemoval(id)
		}
	})
}

// remove makes up to DestroyTries attempts to destroy a container. A container that does not exist
// counts as removed.
func (r *Runner) remove(ctx context.Context, id ids.ContainerID) (err error) {
	for try := range DestroyTries {
		if try > 0 {
			if err := pause.For(ctx, retryPause); err != nil {
				return fmt.Errorf("destroy container %s: %w", id, err)
			}
		}
		attemptCtx, cancel := context.WithTimeout(ctx, destroyTimeout)
		err = r.cfg.Runtime.Destroy(attemptCtx, id)
		cancel()
		if err == nil || errors.Is(err, errs.NotFound) {
			return nil
		}
	}
	return err
}

// retryRemoval keeps trying to destroy a container, with exponential backoff. It blocks until the
// container is gone or the agent shuts down.
func (r *Runner) retryRemoval(id ids.ContainerID) {
	for wait := retryPause; pause.For(r.ctx, wait) == nil; wait = min(2*wait, maxRemoveBackoff) {
		if inUse, _ := r.tracks(r.ctx, id); inUse { // The core launches an orphan again if its command has never begun.
			continue
		}
		if err := r.remove(r.ctx, id); err != nil {
			r.cfg.Log.Warn("can't remove a container; retrying", "container_id", id, "err", err)
			continue
		}
		r.cfg.Log.Info("removed a container after earlier attempts failed", "container_id", id)
		return
	}
}

// RemoveOrphans removes containers that have no owner. If one can't be removed, the agent starts anyway
// and tries again later.
func (r *Runner) RemoveOrphans(ctx context.Context, orphans []ids.ContainerID) error {
	var g errgroup.Group
	g.SetLimit(MaxLaunches) // removals use the same concurrency limit as launches
	for _, id := range orphans {
		g.Go(func() error {
			if err := r.remove(ctx, id); err != nil {
				r.cfg.Log.Warn("can't destroy a container without a task", "container_id", id, "err", err)
				r.loop.Go(func() { r.retryRemoval(id) })
				return ctx.Err() // nil unless startup was canceled
			}
			r.cfg.Log.Info("destroyed a container without a task", "container_id", id)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("recover containers: %w", err)
	}
	return nil
}

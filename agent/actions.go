package agent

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
	"mezzo/api/ids"
	"mezzo/internal/pause"
	"mezzo/isolator"
)

const (
	signalTimeout  = 10 * time.Second // also applies to an update of limits
	destroyTimeout = 30 * time.Second // for each attempt
	destroyTries   = 3                // attempts before a failure is reported
	// maxRemoveBackoff caps the exponential backoff of retryRemoval.
	maxRemoveBackoff = 10 * time.Minute
)

// act aborts the launch of a container, signals it or destroys it, as requested by the core. It runs
// on the loop's goroutine, so the calls to containerd are left to worker goroutines.
func (s *containers) act(e core.Act) {
	switch e.Do {
	case task.AbortLaunch:
		if c := s.all[e.Container]; c != nil { // nil if the launch failed or the container is destroyed
			c.abort()
		}
	case task.SendTERM:
		s.signal(e.Container, syscall.SIGTERM)
	case task.SendKILL:
		s.signal(e.Container, syscall.SIGKILL)
	case task.Destroy:
		s.destroy(e.Container)
	}
}

// signal sends a signal in a worker, and retries while containerd is unavailable. The outcome is not
// reported to the core, which either sees the container exit or requests another signal.
func (s *containers) signal(id ids.ContainerID, sig syscall.Signal) {
	s.Go(func() {
		ctx, cancel := context.WithTimeout(s.Context(), signalTimeout)
		defer cancel()
		for {
			err := s.daemon.Signal(ctx, id, sig)
			if err == nil || errors.Is(err, errs.NotFound) {
				return
			}
			s.log.Warn("can't signal a container", "container_id", id, "signal", sig, "err", err)
			if !errors.Is(err, errs.Unavailable) || pause.For(ctx, retryPause) != nil {
				return
			}
		}
	})
}

// signalAndAnswer sends the signal that an API caller requested, and then calls the function answer
// with the outcome, on the loop's goroutine.
func (s *containers) signalAndAnswer(e core.Signal, answer func(core.Answer)) {
	s.Go(func() {
		ctx, cancel := context.WithTimeout(s.Context(), signalTimeout)
		defer cancel()
		err := s.daemon.Signal(ctx, e.Container, syscall.Signal(e.Signal))
		if errors.Is(err, errs.NotFound) {
			err = nil // the container has ended meanwhile
		}
		s.PostResult(func() { answer(core.Answer{Call: e.Call, Err: err}) })
	})
}

// resize changes the limits of a container, and reports Resized to the core.
func (s *containers) resize(e core.Resize) {
	if c := s.all[e.Container]; c != nil { // nil if the container has ended
		c.Limits = e.Limits
		if c.Executor != "" && c.resizeWaits { // the waiting worker applies these limits; the core needs no report for an executor
			return
		}
		c.resizeWaits = true
		s.Go(func() {
			err := s.writeLimits(e.Container, c)
			s.PostResult(func() { s.step(core.Resized{Container: e.Container, Limits: e.Limits, Err: err}) })
		})
	}
}

// targetLimits returns the limits that the container should have now, including any CPU throttling.
func (c *container) targetLimits() isolator.Limits {
	l := c.Limits
	if c.throttleMilli > 0 {
		l.CPULimitMilli = c.throttleMilli
		l.CPURequestMilli = min(l.CPURequestMilli, c.throttleMilli)
	}
	return l
}

// applyLimits updates a container's limits in a worker.
func (s *containers) applyLimits(id ids.ContainerID, c *container) {
	s.Go(func() { _ = s.writeLimits(id, c) }) // it logs the error
}

// writeLimits updates a container's limits, and must be called from a worker. Workers for the same container may run in
// any order, so each reads the target only after it acquires c.resizing. That way the last update
// always applies the newest limits.
func (s *containers) writeLimits(id ids.ContainerID, c *container) error {
	c.resizing.Lock()
	defer c.resizing.Unlock()
	limits, err := inbox.Ask(s.Context(), s.Inbox, func() isolator.Limits { // the loop's goroutine owns c
		c.resizeWaits = false
		return c.targetLimits()
	})
	if err != nil {
		return err // the agent is shutting down
	}
	ctx, cancel := context.WithTimeout(s.Context(), signalTimeout)
	defer cancel()
	err = s.daemon.Update(ctx, id, limits)
	if err != nil && !errors.Is(err, errs.NotFound) {
		s.log.Warn("can't change a container's limits", "container_id", id, "err", err)
	}
	return err
}

// destroy removes a container in a worker and reports the outcome to the core. After a failure, the
// worker keeps retrying in the background.
func (s *containers) destroy(id ids.ContainerID) {
	s.Go(func() {
		err := s.remove(s.Context(), id)
		s.PostResult(func() {
			delete(s.all, id)
			s.leases.End(id)
			s.step(core.Destroyed{Container: id, Err: err})
		})
		if err != nil {
			s.retryRemoval(id)
		}
	})
}

// cleanUpFailedLaunch removes anything that a failed launch left behind, which only happens if
// containerd became unavailable during the launch. It blocks, so it must be called from a worker.
func (s *containers) cleanUpFailedLaunch(id ids.ContainerID) {
	if s.remove(s.Context(), id) != nil {
		s.Go(func() { s.retryRemoval(id) })
	}
}

// remove makes up to destroyTries attempts to destroy a container. A container that does not exist
// counts as removed.
func (s *containers) remove(ctx context.Context, id ids.ContainerID) (err error) {
	defer s.inside.close(id)
	for try := range destroyTries {
		if try > 0 {
			if err := pause.For(ctx, retryPause); err != nil {
				return fmt.Errorf("destroy container %s: %w", id, err)
			}
		}
		attemptCtx, cancel := context.WithTimeout(ctx, destroyTimeout)
		err = s.daemon.Destroy(attemptCtx, id)
		cancel()
		if err == nil || errors.Is(err, errs.NotFound) {
			return nil
		}
	}
	return err
}

// retryRemoval keeps trying to destroy a container, with exponential backoff. It blocks until the
// container is gone or the agent shuts down.
func (s *containers) retryRemoval(id ids.ContainerID) {
	for wait := retryPause; pause.For(s.Context(), wait) == nil; wait = min(2*wait, maxRemoveBackoff) {
		if err := s.remove(s.Context(), id); err != nil {
			s.log.Warn("can't remove a container; retrying", "container_id", id, "err", err)
			continue
		}
		s.log.Info("removed a container after earlier attempts failed", "container_id", id)
		return
	}
}

// removeOrphans removes containers that have no owner. If one can't be removed, the agent starts anyway
// and tries again later.
func (s *containers) removeOrphans(ctx context.Context, orphans []ids.ContainerID) error {
	var g errgroup.Group
	g.SetLimit(maxLaunches) // removals use the same concurrency limit as launches
	for _, id := range orphans {
		g.Go(func() error {
			if err := s.remove(ctx, id); err != nil {
				s.log.Warn("can't destroy a container without a task", "container_id", id, "err", err)
				s.Go(func() { s.retryRemoval(id) })
				return ctx.Err() // nil unless startup was canceled
			}
			s.log.Info("destroyed a container without a task", "container_id", id)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("recover containers: %w", err)
	}
	return nil
}

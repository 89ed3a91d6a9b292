package agent

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/agent/core"
	"mezzo/agent/task"
	"mezzo/api/ids"
	"mezzo/internal/errs"
	"mezzo/internal/pause"
	"mezzo/isolator"
)

const (
	signalTimeout  = 10 * time.Second
	destroyTimeout = 30 * time.Second
	destroyTries   = 3
	// maxRemovePause is the longest time between two rounds of attempts to remove a container.
	maxRemovePause = 10 * time.Minute
)

// act does to a container what the core asks for.
func (s *containers) act(e core.Act) {
	switch e.Do {
	case task.AbortLaunch:
		if c := s.all[e.Container]; c != nil { // else the launch is over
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

// signal sends a signal, and tries again while containerd is away. Nothing reports the outcome:
// the container exits, or the core asks again.
func (s *containers) signal(id ids.ContainerID, sig syscall.Signal) {
	s.workers.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, signalTimeout)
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

// signalFor sends the signal that a caller asked for, and answers the call.
func (s *containers) signalFor(e core.Signal, answer func(core.Answer)) {
	s.workers.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, signalTimeout)
		defer cancel()
		err := s.daemon.Signal(ctx, e.Container, syscall.Signal(e.Signal))
		if errors.Is(err, errs.NotFound) {
			err = nil // the container has ended meanwhile
		}
		s.result(func() { answer(core.Answer{Call: e.Call, Err: err}) })
	})
}

// resize changes the limits of a container.
func (s *containers) resize(e core.Resize) {
	if c := s.all[e.Container]; c != nil { // else it has ended
		c.Limits = e.Limits
		s.applyLimits(e.Container, c)
	}
}

// wanted returns the current target for a container's limits.
func (c *container) wanted() isolator.Limits {
	l := c.Limits
	if c.throttleMilli > 0 {
		l.CPULimitMilli = c.throttleMilli
		l.CPURequestMilli = min(l.CPURequestMilli, c.throttleMilli)
	}
	return l
}

// applyLimits updates a container's limits, in a worker. Each worker reads the target only when its turn
// comes, so the newest limits win in the end.
func (s *containers) applyLimits(id ids.ContainerID, c *container) {
	s.workers.Go(func() {
		c.resizing.Lock()
		defer c.resizing.Unlock()
		limits, err := ask(s.ctx, s.inbox, c.wanted)
		if err != nil {
			return // the agent ends
		}
		ctx, cancel := context.WithTimeout(s.ctx, signalTimeout)
		defer cancel()
		err = s.daemon.Update(ctx, id, limits)
		if err != nil && !errors.Is(err, errs.NotFound) {
			s.log.Warn("can't change a container's limits", "container_id", id, "err", err)
		}
	})
}

// destroy removes what is left of a container.
func (s *containers) destroy(id ids.ContainerID) {
	s.workers.Go(func() {
		err := s.remove(s.ctx, id)
		s.result(func() {
			delete(s.all, id)
			s.step(core.Destroyed{Container: id, Err: err})
		})
		if err != nil {
			s.removeLater(id)
		}
	})
}

// clean removes the remains of a failed launch. There are some only if containerd went away during the
// launch.
func (s *containers) clean(id ids.ContainerID) {
	if s.remove(s.ctx, id) != nil {
		s.workers.Go(func() { s.removeLater(id) })
	}
}

// remove destroys a container, in a few attempts.
func (s *containers) remove(ctx context.Context, id ids.ContainerID) (err error) {
	for try := range destroyTries {
		if try > 0 {
			if err := pause.For(ctx, retryPause); err != nil {
				return fmt.Errorf("destroy container %s: %w", id, err)
			}
		}
		once, cancel := context.WithTimeout(ctx, destroyTimeout)
		err = s.daemon.Destroy(once, id)
		cancel()
		if err == nil || errors.Is(err, errs.NotFound) {
			return nil
		}
	}
	return err
}

// removeLater tries to remove a container again, less and less often, until it is gone or the
// agent ends.
func (s *containers) removeLater(id ids.ContainerID) {
	for wait := retryPause; pause.For(s.ctx, wait) == nil; wait = min(2*wait, maxRemovePause) {
		if err := s.remove(s.ctx, id); err != nil {
			s.log.Warn("can't remove a container; retrying", "container_id", id, "err", err)
			continue
		}
		s.log.Info("removed a container that an earlier agent process left", "container_id", id)
		return
	}
}

// removeOrphans removes containers that have no owner. If one can't be removed, the agent starts anyway
// and tries again later.
func (s *containers) removeOrphans(ctx context.Context, orphans []ids.ContainerID) error {
	var g errgroup.Group
	g.SetLimit(maxLaunches)
	for _, id := range orphans {
		g.Go(func() error {
			if err := s.remove(ctx, id); err != nil {
				s.log.Warn("can't destroy a container without a task", "container_id", id, "err", err)
				s.workers.Go(func() { s.removeLater(id) })
				return ctx.Err()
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

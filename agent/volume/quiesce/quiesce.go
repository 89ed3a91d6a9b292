// Package quiesce freezes containers for a bounded time, whatever happens to the agent meanwhile.
//
// The kernel's freezer has no timer. So before the agent freezes anything, it starts a second process, the watchdog. That
// process thaws the containers as soon as the agent has died, or shortly after the limit if the agent hangs. If the watchdog
// dies too, the agent's next start thaws them (see package disk).
//
// Neither process thaws a container that is also frozen for another reason; see package freezer.
package quiesce

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/pause"
	"mezzo/internal/reexec"
	"mezzo/isolator/freezer"
)

// ErrTooLong means that the containers were thawed at the limit.
var ErrTooLong = errors.New("the pause has reached its limit")

// Config describes a Pause. No other Pause may have one of its cgroups.
type Config struct {
	Cgroups []freezer.Cgroup
	Limit   time.Duration
	// Place moves the watchdog to a cgroup in which it outlives the agent. It may be nil.
	Place func(pid int) error
	// Expired is called after the containers were thawed at the limit.
	Expired func()
}

// Pause is one pause of some containers.
type Pause struct {
	limit    time.Duration
	watchdog *reexec.Process
	timer    *time.Timer

	mu     sync.Mutex
	began  time.Time
	paused []freezer.Cgroup
	ended  bool
	took   time.Duration // set by the first End, like err
	err    error
}

// Begin freezes the containers, and returns when all their processes have stopped. The caller must then call End.
//
// Errors: ErrTooLong; errs.Unsupported if the machine has no freezer. Nothing is frozen after an error.
func Begin(ctx context.Context, cfg Config) (*Pause, error) {
	for _, c := range cfg.Cgroups {
		if !c.CanFreeze() && len(c.Processes()) > 0 {
			return nil, fmt.Errorf("this agent can't freeze tasks, which needs cgroups v2; "+
				"stop the service for its snapshot, or boot the machine with cgroups v2: %w", errs.Unsupported)
		}
	}
	t, err := startWatchdog(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("start the process that thaws tasks after a crash: %w", err)
	}
	s := &Pause{limit: cfg.Limit, watchdog: t}
	err = s.freeze(cfg)
	for err == nil && !s.stopped() {
		err = pause.For(ctx, time.Millisecond)
	}
	if err != nil || s.hasEnded() {
		_, endErr := s.End()
		return nil, errors.Join(err, endErr)
	}
	return s, nil
}

func (s *Pause) freeze(cfg Config) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Now()
	s.timer = time.AfterFunc(cfg.Limit, func() {
		if _, err := s.End(); errors.Is(err, ErrTooLong) {
			cfg.Expired()
		}
	})
	for _, c := range cfg.Cgroups {
		if err := c.Pause(); err == nil {
			s.paused = append(s.paused, c)
		} else if !errors.Is(err, fs.ErrNotExist) { // otherwise its container has ended
			return fmt.Errorf("freeze a task: %w", err)
		}
	}
	return nil
}

// stopped reports whether there is nothing left to wait for.
func (s *Pause) stopped() bool {
	return s.hasEnded() || !slices.ContainsFunc(s.paused, func(c freezer.Cgroup) bool { return !c.Stopped() })
}

func (s *Pause) hasEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// End thaws the containers, and returns how long they were frozen. After an error, they may have run meanwhile. Further calls
// return the same.
//
// Errors: ErrTooLong; errs.Conflict if a container was killed or thawed.
func (s *Pause) End() (time.Duration, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return s.took, s.err
	}
	s.ended = true
	s.timer.Stop()
	intact := !slices.ContainsFunc(s.paused, func(c freezer.Cgroup) bool { return !c.Frozen() })
	thawed := resumeAll(s.paused)
	s.took = time.Since(s.began)
	if thawed { // otherwise the watchdog tries that itself
		s.watchdog.Kill()
	}
	s.watchdog.Stop(startTimeout)
	switch {
	case s.took >= s.limit:
		s.err = ErrTooLong
	case !intact:
		s.err = fmt.Errorf("a task was killed or thawed during the pause; try again: %w", errs.Conflict)
	}
	return s.took, s.err
}

// resumeAll reports whether it has ended the pause of all cgroups that still exist.
func resumeAll(all []freezer.Cgroup) (ok bool) {
	ok = true
	for _, c := range all {
		if err := c.Resume(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			ok = false
		}
	}
	return ok
}

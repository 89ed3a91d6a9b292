package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"mezzo/election"
	"mezzo/internal/errs"
	"mezzo/internal/flags"
)

// phase is the state of a driver's subscription.
type phase int

const (
	away        phase = iota // no SUBSCRIBE is under way
	subscribing              // a master may have received a SUBSCRIBE; SUBSCRIBED did not arrive
	subscribed               // SUBSCRIBED arrived, and its stream has not ended
	over                     // the client has ended and never subscribes again
)

// subscription tracks the phase of a client, so that a driver that ends knows whether there is
// a framework to tear down.
type subscription struct {
	mu      sync.Mutex
	phase   phase
	leaving bool          // the driver ends: a framework that no master knows must not subscribe
	changed chan struct{} // closed at the next change of phase
}

func newSubscription() *subscription { return &subscription{changed: make(chan struct{})} }

// now returns the phase, and a channel that is closed when it changes.
func (s *subscription) now() (phase, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.phase, s.changed
}

// set changes the phase and returns the one before.
func (s *subscription) set(to phase) (before phase) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.setLocked(to)
}

func (s *subscription) setLocked(to phase) (before phase) {
	before, s.phase = s.phase, to
	close(s.changed)
	s.changed = make(chan struct{})
	return before
}

// leave marks the driver as ending.
func (s *subscription) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaving = true
}

// errLeaving ends a client whose driver was stopped before its first SUBSCRIBE.
var errLeaving = errors.New("the driver was stopped")

// watched returns a detector for the client, which looks for a master right before each
// SUBSCRIBE. known reports whether the framework has an ID.
func (s *subscription) watched(d election.Detector, known func() bool) election.Detector {
	return &watchedDetector{d, s, known}
}

type watchedDetector struct {
	election.Detector
	s     *subscription
	known func() bool
}

func (w *watchedDetector) Detect(ctx context.Context, previous string) (string, error) {
	addr, err := w.Detector.Detect(ctx, previous)
	if err != nil {
		return "", err
	}
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	if w.s.leaving && !w.known() {
		return "", errLeaving
	}
	w.s.setLocked(subscribing)
	return addr, nil
}

const (
	// backoffVariable is the setting of Mesos's drivers for the pause before they
	// subscribe again: the first one, which doubles up to maxBackoff.
	backoffVariable = "MESOS_REGISTRATION_BACKOFF_FACTOR"
	maxBackoff      = time.Minute
)

// backoff returns the pauses that the environment asks for; zeros if it asks for none.
func backoff() (first, longest time.Duration, err error) {
	text := os.Getenv(backoffVariable)
	if text == "" {
		return 0, 0, nil
	}
	first, err = flags.ParseDuration(text)
	if err == nil && first <= 0 {
		err = fmt.Errorf("want more than 0: %w", errs.Invalid)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("%s=%s: %w", backoffVariable, text, err)
	}
	return first, max(first, maxBackoff), nil
}

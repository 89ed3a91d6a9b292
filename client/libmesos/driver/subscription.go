package driver

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/flags"
)

// phase is the state of a driver's subscription.
type phase int

const (
	disconnected phase = iota // no SUBSCRIBE is under way
	subscribing               // a master may have received a SUBSCRIBE; SUBSCRIBED has not arrived yet
	subscribed                // SUBSCRIBED arrived, and its stream has not ended
	finished                  // the client has ended and never subscribes again
)

// subscription tracks how far the driver's scheduler.Client has got in subscribing. A stopping
// driver needs this to know whether a master may have registered the framework, which it must then
// tear down.
type subscription struct {
	mu       sync.Mutex
	phase    phase
	stopping bool          // the driver is stopping, so a framework without an ID must not subscribe
	changed  chan struct{} // closed at the next change of phase
}

func newSubscription() *subscription { return &subscription{changed: make(chan struct{})} }

// current returns the phase, and a channel that is closed when it changes.
func (s *subscription) current() (phase, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.phase, s.changed
}

// set changes the phase and returns the previous one.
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

// markStopping records that the driver is stopping.
func (s *subscription) markStopping() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
}

// errStopped ends a client whose driver was stopped before its first SUBSCRIBE.
var errStopped = errors.New("the driver was stopped")

// begin enters the subscribing phase before each SUBSCRIBE. If the driver is stopping and the
// framework has no ID, it fails instead, because subscribing would register a new framework. A
// framework with an ID may go on, since it must be subscribed to send TEARDOWN.
func (s *subscription) begin(hasID bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping && !hasID {
		return errStopped
	}
	s.setLocked(subscribing)
	return nil
}

// backoffVariable is Mesos's environment variable for the initial backoff before resubscribing.
const backoffVariable = "MESOS_REGISTRATION_BACKOFF_FACTOR"

// backoffFromEnv returns the initial backoff. If backoffVariable is not set, it returns
// zero, which selects the client's default.
func backoffFromEnv() (first time.Duration, err error) {
	text := os.Getenv(backoffVariable)
	if text == "" {
		return 0, nil
	}
	first, err = flags.ParseDuration(text)
	if err == nil && first <= 0 {
		err = fmt.Errorf("must be positive: %w", errs.Invalid)
	}
	if err != nil {
		return 0, fmt.Errorf("%s=%s: %w", backoffVariable, text, err)
	}
	return first, nil
}

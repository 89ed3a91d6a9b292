package agent

import (
	"context"
	"sync"
	"time"

	"mezzo/internal/lanes"
)

// yieldAfter is how long a launch keeps its slot while it waits for something outside the machine.
const yieldAfter = time.Second

// launchSlot is the place of one launch among the maxLaunches of its principal. Any goroutine may call yield.
type launchSlot struct {
	slots     *lanes.Lanes
	principal string

	mu      sync.Mutex
	release func() // nil while the launch has no slot
}

// take waits for a slot, unless the launch has one.
func (s *launchSlot) take(ctx context.Context) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.release == nil {
		s.release, err = s.slots.Enter(ctx, s.principal)
	}
	return err
}

// yield lets the next launch have the slot.
func (s *launchSlot) yield() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.release != nil {
		s.release()
		s.release = nil
	}
}

// whileWaiting implements containerizer.Spec.WhileWaiting. If wait takes long, the launch has no slot meanwhile.
func (s *launchSlot) whileWaiting(ctx context.Context, wait func() error) error {
	yielded := make(chan struct{})
	timer := time.AfterFunc(yieldAfter, func() {
		s.yield()
		close(yielded)
	})
	err := wait()
	if !timer.Stop() {
		<-yielded
	}
	if err != nil {
		return err
	}
	return s.take(ctx)
}

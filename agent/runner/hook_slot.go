package runner

import (
	"context"
	"sync"
	"time"

	"mezzo/internal/lanes"
)

const (
	// MaxLaunches limits the concurrent launches of one principal. Image pulls have their own limit in package images.
	MaxLaunches = 32
	// MaxOpenLaunches also counts those that gave up their slot. Each holds connections and files.
	MaxOpenLaunches = 4 * MaxLaunches
	// yieldAfter is how long a launch keeps its slot while it waits for something outside the machine.
	yieldAfter = time.Second
)

// slotHook limits the launches of each principal, so that one tenant can't delay those of another. A principal's borrowers
// have slots of their own, so that no owner waits for them.
type slotHook struct {
	active *lanes.Lanes
	open   *lanes.Lanes // a launch keeps its place here while it waits for a download or a network
}

func (h slotHook) prepare(l *launch) error {
	lane := l.Plan.Principal
	if l.Plan.Spec.Limits.Revocable {
		lane += "\x00borrowers"
	}
	leave, err := h.open.Enter(l.ctx, lane)
	if err != nil {
		return err
	}
	l.atEnd(leave)
	l.slot = &launchSlot{slots: h.active, lane: lane}
	l.atEnd(l.slot.yield)
	l.Plan.Spec.WhileWaiting = l.slot.whileWaiting
	return l.slot.take(l.ctx)
}

// launchSlot is the place of one launch among the MaxLaunches of its lane. Any goroutine may call yield.
type launchSlot struct {
	slots *lanes.Lanes
	lane  string

	mu      sync.Mutex
	release func() // nil while the launch has no slot
}

// take waits for a slot, unless the launch has one.
func (s *launchSlot) take(ctx context.Context) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.release == nil {
		s.release, err = s.slots.Enter(ctx, s.lane)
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

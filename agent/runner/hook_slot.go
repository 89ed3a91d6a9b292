package runner

import (
	"context"
	"sync"
	"time"

	"mezzo/internal/lanes"
	"mezzo/isolator"
)

const (
	// MaxLaunches limits the concurrent launches of one principal. Image pulls have their own limit in package images.
	MaxLaunches = 32
	// MaxOpenLaunches also counts those that gave up their slot. Each holds connections and files.
	MaxOpenLaunches = 4 * MaxLaunches
	// yieldAfter is how long a launch keeps its slot while it waits for something outside the machine.
	yieldAfter = time.Second
)

// laneOf returns the lane in which a container waits for its launch and its removal. Each principal has one, so that one tenant can't
// delay another. Its borrowers have a second one, so that no owner waits for them.
func laneOf(principal string, l isolator.Limits) string {
	if l.Revocable {
		return principal + "\x00borrowers"
	}
	return principal
}

// slotHook limits the launches of each lane.
type slotHook struct {
	active   *lanes.Lanes
	open     *lanes.Lanes // a launch keeps its place here while it waits for a download or a network
	removals removalQueue
}

func (h slotHook) prepare(l *launch) error {
	lane := laneOf(l.Plan.Principal, l.Plan.Spec.Limits)
	if err := h.removals.await(l.ctx, lane); err != nil {
		return err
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

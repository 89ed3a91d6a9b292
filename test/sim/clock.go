package sim

import (
	"time"

	"mezzo/internal/minheap"
)

// epoch is when every story begins.
var epoch = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// clock is the simulated time, and the queue of everything that will happen. Times are durations since epoch.
type clock struct {
	elapsed time.Duration
	now     time.Time // epoch plus elapsed
	queued  uint64    // how many events there have been
	events  minheap.Heap[pendingEvent]
}

// pendingEvent is a function that runs at a time. Events of the same time run in the order in which they were queued.
type pendingEvent struct {
	at     time.Duration
	number uint64
	owner  *process // nil if no fault can hold it up
	run    func()
}

func newClock() *clock {
	return &clock{now: epoch, events: minheap.New(func(a, b *pendingEvent) bool { return a.at < b.at || a.at == b.at && a.number < b.number })}
}

// after calls run when d has passed, whatever happens to the machines.
func (c *clock) after(d time.Duration, run func()) { c.queue(nil, d, run) }

func (c *clock) queue(owner *process, d time.Duration, run func()) {
	c.queued++
	c.events.Push(pendingEvent{c.elapsed + max(d, 0), c.queued, owner, run})
}

// advance runs the next event, unless that comes after the time limit. It then moves to the limit, and returns false.
func (c *clock) advance(limit time.Duration) bool {
	if next := c.events.Min(); next == nil || next.at > limit {
		c.elapsed, c.now = limit, epoch.Add(limit)
		return false
	}
	e := c.events.Pop()
	c.elapsed, c.now = e.at, epoch.Add(e.at)
	switch p := e.owner; {
	case p == nil:
		e.run()
	case p.dead:
	case p.frozen:
		p.backlog = append(p.backlog, e)
	default:
		e.run()
	}
	return true
}

// process is one run of a program. Its events vanish when it dies, and wait while it is frozen.
type process struct {
	*freezer
	clock *clock
	dead  bool
}

// freezer holds the events of a frozen process, and of its parts.
type freezer struct {
	frozen  bool
	backlog []pendingEvent
}

func newProcess(c *clock) *process { return &process{freezer: &freezer{}, clock: c} }

// part returns a process that freezes with p, but can end before it.
func (p *process) part() *process { return &process{freezer: p.freezer, clock: p.clock} }

func (p *process) after(d time.Duration, run func()) { p.clock.queue(p, d, run) }

// every calls run at intervals.
func (p *process) every(d time.Duration, run func()) {
	var next func()
	next = func() {
		p.after(d, next)
		run()
	}
	p.after(d, next)
}

func (p *process) setFrozen(frozen bool) {
	p.frozen = frozen
	if !frozen {
		for _, e := range p.backlog {
			p.clock.queue(e.owner, 0, e.run)
		}
		p.backlog = nil
	}
}

// alarm is a timer that can be set again and again. Postponing it costs no event.
type alarm struct {
	owner  *process
	ring   func()
	due    time.Time // zero: never
	queued time.Time // when its next event comes; zero if it has none
}

// timerSlack is the least time that an alarm takes, so that the clock moves even if a core always wants a Tick.
const timerSlack = 100 * time.Microsecond

// set replaces the time at which the alarm rings. Zero means never.
func (a *alarm) set(due time.Time) {
	a.due = due
	if due.IsZero() || !a.queued.IsZero() && !a.queued.After(due) {
		return
	}
	c := a.owner.clock
	a.queued = due
	a.owner.after(max(due.Sub(c.now), timerSlack), func() {
		if !a.queued.Equal(due) {
			return
		}
		a.queued = time.Time{}
		if a.due.IsZero() || c.now.Before(a.due) {
			a.set(a.due)
			return
		}
		a.due = time.Time{}
		a.ring()
	})
}

// follow sets the alarm to the result of a core's NextWake, for which the zero time means "at once".
func (a *alarm) follow(due time.Time, ok bool) {
	switch now := a.owner.clock.now; {
	case !ok:
		a.set(time.Time{})
	case due.Before(now):
		a.set(now)
	default:
		a.set(due)
	}
}

func (a *alarm) setAfter(d time.Duration) { a.set(a.owner.clock.now.Add(d)) }

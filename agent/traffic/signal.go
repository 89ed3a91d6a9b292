package traffic

import (
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/network/view"
)

// Target is what a signal ends: a container with all its tasks, or one task of a custom executor.
type Target struct {
	Container ids.ContainerID
	Task      string // empty for the whole container
}

func (target Target) includes(e *entry) bool {
	return e.Container == target.Container && (target.Task == "" || !e.Owner.Executor && e.Owner.ID == target.Task)
}

// held is a signal that waits.
type held[T any] struct {
	target Target
	since  time.Time
	signal T
}

func (t *Tracker[T]) covers(target Target) bool {
	return slices.ContainsFunc(t.in(target.Container), target.includes)
}

// due returns when a signal may be sent, as far as is known now.
func (t *Tracker[T]) due(h held[T]) time.Time {
	if delay, ok := t.delays[h.target]; ok {
		return h.since.Add(delay)
	}
	due, latest := h.since, h.since.Add(Patience+Drain)
	for _, e := range t.in(h.target.Container) {
		switch {
		case !h.target.includes(e) || !e.Backend:
		case e.Serves() || e.servesUntil.After(latest): // the next Sync will withdraw it
			return latest
		case e.servesUntil.After(due):
			due = e.servesUntil
		}
	}
	return due
}

// Hold keeps a signal until Release returns it, and reports whether it did. If not, the caller sends the signal now.
func (t *Tracker[T]) Hold(now time.Time, target Target, signal T) bool {
	h := held[T]{target, now, signal}
	if !t.due(h).After(now) && !slices.ContainsFunc(t.held, func(other held[T]) bool { return other.target == target }) {
		return false
	}
	t.held = append(t.held, h)
	return true
}

// Release returns the signals that may be sent now, in order.
func (t *Tracker[T]) Release(now time.Time) (signals []T) {
	var waiting []held[T]
	for _, h := range t.held {
		if t.due(h).After(now) {
			waiting = append(waiting, h)
			continue
		}
		signals = append(signals, h.signal)
		t.fixDelay(h.target, now.Sub(h.since))
	}
	t.held = waiting
	return signals
}

// fixDelay sets the delay of all signals to a target, unless it has one.
func (t *Tracker[T]) fixDelay(target Target, delay time.Duration) {
	if _, ok := t.delays[target]; ok || !t.covers(target) {
		return
	}
	if t.delays == nil {
		t.delays = map[Target]time.Duration{}
	}
	t.delays[target] = delay
}

// SkipDrain lets the first signal to a target go without a further wait. If that signal is held, the next Release returns it, and
// later signals are delayed only for as long as it has waited.
func (t *Tracker[T]) SkipDrain(now time.Time, target Target) {
	since := now
	if i := slices.IndexFunc(t.held, func(h held[T]) bool { return h.target == target }); i >= 0 {
		since = t.held[i].since
	}
	t.fixDelay(target, now.Sub(since))
}

// TargetOf returns the target of the signals that kill a task. It returns false if the task has no endpoint.
func (t *Tracker[T]) TargetOf(task view.Owner) (Target, bool) {
	own := t.entries[task]
	if own == nil {
		return Target{}, false
	}
	target := Target{Container: own.Container}
	if slices.ContainsFunc(t.in(own.Container), func(e *entry) bool { return e.Owner.Executor }) {
		target.Task = task.ID
	}
	return target, true
}

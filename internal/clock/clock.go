// Package clock keeps a wall clock that steps from doing lasting harm. It has three rules:
//
//   - Waits use the monotonic clock, which never steps. A time from time.Now has a monotonic reading. A time that was stored has
//     lost it, and gets a new one from Resume or ResumeDeadline when it is loaded.
//   - A stored time is never trusted to lie further in the future than it could. Resume and ResumeDeadline replace it with now.
//   - Nothing is deleted for its age until the clock has run for SettleTime since its last large step. A Watch knows that.
//     The time that a step forward has skipped is no age.
//
// The package reads no clock. Package system has the Watch of the running process. See docs/design/machines.md#clocks.
//
//mezzo:pure package
package clock

import (
	"cmp"
	"time"
)

const (
	// LargeStep is the smallest step that delays deletion by age.
	LargeStep = time.Minute
	// SettleTime is how long a clock must run after a large step before its ages are trusted.
	SettleTime = 24 * time.Hour
	// NoteInterval is how often a daemon stores a Note.
	NoteInterval = 5 * time.Minute
	// maxGap is the age from which a Note counts as a large step. Nobody can tell such an outage from a clock that is ahead.
	maxGap = 3 * NoteInterval
	// leastAfterGap is how long a clock must run after a gap that does not begin SettleTime again. NTP corrects it in that time.
	leastAfterGap = time.Hour
)

// StepBetween returns how far the wall clock has stepped between two results of time.Now. It returns 0 for less than a second, and
// if one of the times has no monotonic reading.
func StepBetween(earlier, later time.Time) time.Duration {
	return (later.Round(0).Sub(earlier.Round(0)) - later.Sub(earlier)).Truncate(time.Second)
}

// Monotonic returns the instant t with a monotonic reading that agrees with the one of now, so that later steps don't change
// comparisons with it. It returns t itself if t is zero or has a reading, or if now has none.
func Monotonic(now, t time.Time) time.Time {
	if t.IsZero() || hasMonotonic(t) || !hasMonotonic(now) {
		return t
	}
	return now.Add(t.Sub(now))
}

func hasMonotonic(t time.Time) bool { return t != t.Round(0) } // Equal would ignore the reading

// Resume prepares the stored times of past events for the waits that count from them. It reports whether one lay in the future, and
// has become now.
func Resume(now time.Time, events ...*time.Time) (replaced bool) {
	for _, t := range events {
		replaced = ResumeDeadline(now, t, 0) || replaced
	}
	return replaced
}

// ResumeDeadline prepares the stored end of a wait that lasts at most for longest. It reports whether the end was further away, and
// has become now.
func ResumeDeadline(now time.Time, end *time.Time, longest time.Duration) (replaced bool) {
	if end.After(now.Add(longest)) {
		*end = now
		return true
	}
	*end = Monotonic(now, *end)
	return false
}

// Watch notices the steps of a wall clock. The zero value has seen none. A copy goes on by itself, so a core can start with the Watch
// of its process, and pass it the times that the core gets anyway.
type Watch struct {
	offset  time.Time // the first time that it saw after the last step of any size
	since   time.Time // the clock has run without a large step since then, as far as the Watch knows
	stepped bool      // since is the time of a large step, and not just the beginning of the observation
	left    time.Time // the wall time that the clock left with its last large step; zero if unknown
}

// Observe passes the result of time.Now to the Watch. It reports whether the clock has stepped since the previous call.
func (w *Watch) Observe(now time.Time) (stepped bool) {
	if w.offset.IsZero() {
		w.offset, w.since = now, now
	}
	step := StepBetween(w.offset, now)
	if step != 0 {
		w.offset = now
	}
	if step.Abs() >= LargeStep {
		w.since, w.stepped, w.left = now, true, now.Round(0).Add(-step)
	}
	return step != 0
}

// Left returns what the clock showed before its last large step, or zero if that is unknown or the clock has settled since.
func (w *Watch) Left(now time.Time) time.Time {
	if w.Settled(now) {
		return time.Time{}
	}
	return w.left
}

// Steady returns the wall time from which the Watch has seen no step of any size.
func (w *Watch) Steady() time.Time { return w.offset.Round(0) }

// Settled reports whether things may be deleted for their age. Observe must have seen now.
func (w *Watch) Settled(now time.Time) bool { return !w.stepped || now.Sub(w.since) >= SettleTime }

// Proven is like Settled, but is also false while the Watch knows less than SettleTime of the past, as it does before Continue.
func (w *Watch) Proven(now time.Time) bool { return now.Sub(w.since) >= SettleTime }

// Date returns the time from which the age of something counts that dates from the time at. If at lies far in the future, the clock
// was ahead then, and the age counts from its correction.
func (w *Watch) Date(now, at time.Time) time.Time {
	if at.After(now.Add(SettleTime)) {
		return cmp.Or(w.since, now)
	}
	return at
}

// Shifted returns the stored time at as today's clock would have shown it. If the last large step went forward, at may come from the
// clock that was behind, so the result is later by the skipped time, but not after the step. An older time from a correct clock is
// shifted too, which only makes a wait longer.
func (w *Watch) Shifted(at time.Time) time.Time {
	if skipped := w.skipped(); !hasMonotonic(at) && at.Before(w.since) {
		return at.Add(min(skipped, w.since.Sub(at)))
	}
	return at
}

// Cutoff returns the time before which stored times are older than age, without the time that the clock has skipped.
func (w *Watch) Cutoff(now time.Time, age time.Duration) time.Time {
	if cutoff := now.Add(-age); cutoff.After(w.since) {
		return cutoff
	}
	return now.Add(-age).Add(-w.skipped())
}

// skipped returns how far the last large step went forward, or 0.
func (w *Watch) skipped() time.Duration {
	if w.left.IsZero() {
		return 0
	}
	return max(0, w.since.Sub(w.left))
}

// Expiry returns when to delete something that dates from the time at, and is kept for the duration keep. The result lies after now
// until the clock has settled.
func (w *Watch) Expiry(now, at time.Time, keep time.Duration) time.Time {
	due := w.Date(now, w.Shifted(at)).Add(keep)
	if !due.After(now) && !w.Settled(now) {
		return w.since.Add(SettleTime)
	}
	return Monotonic(now, due)
}

// Expired reports whether now has reached the result of Expiry.
func (w *Watch) Expired(now, at time.Time, keep time.Duration) bool {
	return !w.Expiry(now, at, keep).After(now)
}

// Note is what a Watch passes on to the next process, or to the next leader, which may have another clock. It is stored as JSON.
type Note struct {
	At      time.Time     `json:"at"`                // by the wall clock of the writer
	Ran     time.Duration `json:"ran"`               // how long that clock had run without a large step, in nanoseconds
	Stepped bool          `json:"stepped,omitempty"` // Ran began with a large step
	Left    time.Time     `json:"left,omitzero"`     // what the clock showed before that step
}

// Note returns the Note for the time now, which Observe must have seen.
func (w *Watch) Note(now time.Time) Note {
	return Note{At: now.UTC(), Ran: now.Sub(w.since), Stepped: w.stepped, Left: w.left.UTC()}
}

// Held returns the Note as it stands after its reader has held it for d by the monotonic clock. The reader has seen that time pass, so
// it is no gap.
func (n Note) Held(d time.Duration) Note {
	n.At, n.Ran = n.At.Add(d), n.Ran+d
	return n
}

// Continue takes over from the Watch that has written a Note. If the Note is from the future, or is old, that counts as a large step.
// But a gap of less than a day only interrupts a wait that is under way, or a machine that is off each night would never delete
// anything. Observe must have seen now.
func (w *Watch) Continue(now time.Time, n Note) {
	isWaiting := n.Stepped && n.Ran < SettleTime
	switch gap := now.Sub(n.At); {
	case gap > -LargeStep && gap < maxGap:
	case gap > 0 && gap < SettleTime && isWaiting:
		n.Ran = min(n.Ran, SettleTime-leastAfterGap)
	default:
		n.Ran, n.Stepped, n.Left = 0, true, n.At
	}
	if since := now.Add(-n.Ran); !w.stepped || n.Stepped && since.After(w.since) {
		w.since, w.stepped, w.left = since, n.Stepped, n.Left
	}
}

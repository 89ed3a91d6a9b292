package revocable

import "time"

// This file decides when the master gets a new amount. Each message can rescind offers and starts an allocation cycle, so
// the amount follows the low points of the estimate: it falls promptly, and rises only to what has been idle for a whole
// Config.Interval. Only free capacity, which is no estimate, is reported as soon as a task has left it.

const (
	// Changes of up to one part in stepParts of the capacity are not reported.
	stepParts = 64
	// fallPause is the shortest time between two decreases that no task's status depends on.
	fallPause = time.Second
)

// reports is what an Estimator remembers about its messages to the master.
type reports struct {
	known  bool      // the current master has received sent
	sent   Amount    // the newest amount that was reported
	fellAt time.Time // when Report last lowered the amount
	freed  bool      // a task has ended or shrunk, or the capacity has changed, since the last Report
	since  time.Time // the start of the current interval
	lowest Amount    // the lowest amount in the current interval
}

// Reported returns the newest amount that Report or Correct has returned.
func (e *Estimator) Reported() Amount { return e.reports.sent }

// Reconnect makes the next Report return an amount, because a new master knows none.
func (e *Estimator) Reconnect() { e.reports.known = false }

// Report returns the agent's revocable resources, and whether the agent must send them to the master now.
func (e *Estimator) Report(now time.Time) (Amount, bool) {
	r, amount := &e.reports, e.amount()
	if !r.known {
		*r = reports{known: true, sent: amount, since: now, lowest: amount}
		return r.sent, true
	}
	before := r.sent
	r.lowest = r.lowest.AtMost(amount)
	if e.overstated() && now.Sub(r.fellAt).Abs() >= fallPause {
		r.sent, r.fellAt = r.sent.AtMost(amount), now
	}
	intervalOver := now.Sub(r.since).Abs() >= e.cfg.Interval
	if r.freed || intervalOver {
		r.sent, r.freed = r.sent.AtLeast(e.free().Plus(e.borrowed)), false
	}
	if intervalOver {
		if r.lowest.exceeds(r.sent.Plus(e.step())) {
			r.sent = r.sent.AtLeast(r.lowest).AtMost(amount)
		}
		r.since, r.lowest = now, amount
	}
	return r.sent, r.sent != before
}

// Correct is like Report, but only lowers the amount, and does so without delay. Call it before sending the status of a borrower
// that has ended or did not fit. That status frees the borrower's whole size in the master, which would offer it again at once.
func (e *Estimator) Correct() (Amount, bool) {
	r := &e.reports
	if !r.known || !e.overstated() {
		return r.sent, false
	}
	r.sent = r.sent.AtMost(e.amount())
	r.lowest = r.lowest.AtMost(e.amount())
	return r.sent, true
}

// overstated reports whether the master's amount is more than a step too high.
func (e *Estimator) overstated() bool { return e.reports.sent.exceeds(e.amount().Plus(e.step())) }

func (e *Estimator) step() Amount {
	if e.cfg.StatedSizesOnly {
		return Amount{}
	}
	return e.capacity.Unreserved.dividedBy(stepParts)
}

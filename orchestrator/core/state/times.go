package state

import (
	"cmp"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/clock"
)

// NoteTimes sets t.Times from the times that a status update reports, or clears it if the update reports none. The
// time at which the update arrives can't serve instead, because after an outage that is long after the events.
func (t *Task) NoteTimes(status *v1.TaskStatus) {
	t.Times = labels.Times{}
	reported, ok := labels.TimesOf(status.GetLabels())
	if !ok {
		return
	}
	if IsLive(status.GetState()) || IsLost(status.GetState()) {
		reported.Ended = time.Time{}
	}
	t.Times = onOwnClock(reported, t.Launched, t.Store().Now)
}

// onOwnClock converts an agent's times to the leader's clock. The results are in order, and lie between launched
// and now.
//
// If the agent's times already lie in that interval, they are kept. Otherwise the two clocks disagree, and only the
// agent's durations are used, counted from launched. If the agent's clock was set back while the task ran, so that
// its times are out of order, the result is zero.
func onOwnClock(agent labels.Times, launched, now time.Time) labels.Times {
	last := cmp.Or(agent.Ended, agent.Started, agent.Arrived)
	if last.Before(agent.Arrived) {
		return labels.Times{}
	}
	arrived := clock.Monotonic(launched, agent.Arrived.In(now.Location())) // so that a step of both clocks does not count as work
	if arrived.Before(launched) || arrived.After(now) || last.After(now) {
		arrived = launched
	}
	convert := func(at time.Time) time.Time {
		if at.IsZero() {
			return at
		}
		// An agent that has restarted may notice the start only after the exit.
		offset := min(at.Sub(agent.Arrived), last.Sub(agent.Arrived), now.Sub(arrived))
		return arrived.Add(max(offset, 0))
	}
	return labels.Times{Arrived: arrived, Started: convert(agent.Started), Ended: convert(agent.Ended), Setup: agent.Setup}
}

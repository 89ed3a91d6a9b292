package state

import (
	"cmp"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
)

// NoteTimes sets t.Times from a status of the task. After an outage, a status arrives long after the events that it reports.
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

// onOwnClock converts an agent's times to the leader's clock. The results are in order, and lie between launched and now.
//
// If the agent's times fit between these two, they are kept. Otherwise the clocks disagree, and only the agent's durations count,
// from the launch on. If the agent's clock was set back in between, the result is zero.
func onOwnClock(agent labels.Times, launched, now time.Time) labels.Times {
	last := cmp.Or(agent.Ended, agent.Started, agent.Arrived)
	if last.Before(agent.Arrived) {
		return labels.Times{}
	}
	arrived := agent.Arrived.In(now.Location())
	if arrived.Before(launched) || last.After(now) {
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
	return labels.Times{Arrived: arrived, Started: convert(agent.Started), Ended: convert(agent.Ended)}
}

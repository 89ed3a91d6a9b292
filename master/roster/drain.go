package roster

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
)

// Whitelist is the set of hosts whose agents are offered. A nil Whitelist allows all hosts.
type Whitelist map[string]bool

// Allows reports whether the agents on a host may be offered.
func (w Whitelist) Allows(hostname string) bool { return w == nil || w[hostname] }

// CheckExists returns errs.Invalid if an agent is unknown, away or gone. Operators can deactivate,
// reactivate and drain all other agents, even those that are recovered or unreachable.
func (r *Roster) CheckExists(id ids.AgentID) error {
	if state := r.Get(id).State; state == Unknown || state == Away || state == Gone {
		return failure.NotFound.Errorf("agent %.300q is not registered: %w", id, errs.Invalid)
	}
	return nil
}

// Deactivate records that an agent's resources must not be offered until Reactivate.
func (r *Roster) Deactivate(id ids.AgentID) { r.change(id).Deactivated = true }

// Reactivate clears the deactivation and the drain of an agent.
func (r *Roster) Reactivate(id ids.AgentID) {
	a := r.change(id)
	a.Deactivated = false
	a.Drain = nil
	a.DrainStarted = time.Time{}
}

// CheckDrain returns errs.Invalid if an agent can't be drained with this configuration.
func (r *Roster) CheckDrain(id ids.AgentID, config *v1.DrainConfig) error {
	if err := r.CheckExists(id); err != nil {
		return fmt.Errorf("drain agent: %w", err)
	}
	if grace := duration(config.GetMaxGracePeriod()); grace < 0 {
		return fmt.Errorf("drain agent %s: max_grace_period %v is negative: %w", id, grace, errs.Invalid)
	}
	return nil
}

// StartDrain deactivates an agent and marks it as draining. The caller kills its tasks.
func (r *Roster) StartDrain(now time.Time, id ids.AgentID, config *v1.DrainConfig) {
	a := r.change(id)
	a.Deactivated, a.DrainStarted = true, now
	a.Drain = &v1.DrainInfo{State: v1.DrainState_DRAINING.Enum(), Config: config}
}

// SetDrainState sets the state of an agent's drain: DRAINED when no task is left, or DRAINING again if the agent
// reregisters with a task.
func (r *Roster) SetDrainState(id ids.AgentID, state v1.DrainState) {
	a := r.change(id)
	a.Drain = &v1.DrainInfo{State: state.Enum(), Config: a.Drain.GetConfig()}
}

// Draining reports whether a drain of the agent has started and not yet finished.
func (a *Agent) Draining() bool { return a.Drain.GetState() == v1.DrainState_DRAINING }

// defaultGrace is the grace period of a task that does not set one.
// Source: Mesos, high-availability-framework-guide.md, KillPolicy.
const defaultGrace = 3 * time.Second

// DrainPolicy returns the policy with which to kill a task on a draining agent. It caps the task's
// grace period at the drain's max_grace_period. taskPolicy is the policy that the task was launched
// with, and earlierKill is the policy of an earlier kill request; both may be nil.
//
// If the grace period is already short enough, DrainPolicy returns earlierKill. A nil result means
// that taskPolicy applies.
func DrainPolicy(config *v1.DrainConfig, taskPolicy, earlierKill *v1.KillPolicy) *v1.KillPolicy {
	grace := defaultGrace
	// The earlier kill request overrides the task's own policy.
	for _, p := range []*v1.KillPolicy{taskPolicy, earlierKill} {
		if p.GetGracePeriod() != nil {
			grace = duration(p.GetGracePeriod())
		}
	}
	limit := config.GetMaxGracePeriod()
	if limit == nil || grace <= duration(limit) {
		return earlierKill
	}
	return &v1.KillPolicy{GracePeriod: limit}
}

// MaxDrainNotice is the notice that a task with data asks for, because its framework may have to copy the data first. It limits
// the wait only in a drain with a max_grace_period; see SparesTask.
const MaxDrainNotice = 12 * time.Hour

// SparesTask reports whether a drain never kills a task that asked for this notice, and leaves the task to its framework. A timer
// can't know whether the kill would cost a database its quorum, so only an operator's max_grace_period ends a task with data.
func SparesTask(config *v1.DrainConfig, asked time.Duration) bool {
	return asked >= MaxDrainNotice && config.GetMaxGracePeriod() == nil
}

// DrainNotice returns how long a drain waits before it kills a task that asked for a notice, and the
// configuration for that kill. The notice takes at most half of max_grace_period, and the task's
// grace period the rest, so the task ends no later than the operator allows.
func DrainNotice(config *v1.DrainConfig, asked time.Duration) (time.Duration, *v1.DrainConfig) {
	notice := min(asked, MaxDrainNotice)
	limit := config.GetMaxGracePeriod()
	if limit == nil || notice == 0 {
		return notice, config
	}
	notice = min(notice, duration(limit)/2)
	rest := int64(duration(limit) - notice)
	return notice, &v1.DrainConfig{MaxGracePeriod: &v1.DurationInfo{Nanoseconds: &rest}}
}

func duration(d *v1.DurationInfo) time.Duration { return time.Duration(d.GetNanoseconds()) }

// Package onexit decides what follows the end of a task. One table has a row for each cause and a column for each policy, and
// the controllers of all kinds of workload perform the action that they find there. docs/reference/restarts.md shows the table.
//
// To add a policy, give it a constant, a column, and a case in PolicyOf. If it never repeats a command, add it to
// spec.Service.OneShot too, so that no move or rollback does.
//
//mezzo:pure package
package onexit

import (
	"slices"

	"mezzo/api/mezzo/services/spec"
)

// Cause says why a task has ended.
type Cause int

// The values of Cause. A task has ended "early" if its program has certainly not started.
const (
	Succeeded      Cause = iota // it exited with 0
	Worked                      // likewise, after CleanRun; only the controllers of services tell that apart
	Failed                      // it exited with another code, or became unhealthy
	OutOfMemory                 // the kernel killed it
	Killed                      // by a user or by the scheduler
	Refused                     // the master or the shell refused the launch
	LaunchFailed                // its agent could not start it because of its spec, as without an image
	Blocked                     // its agent could not start it for any other reason, such as a short disk; see Wait
	AgentFailed                 // like Blocked, but the agent has failed its own test too
	BlockedTooLong              // like one of those two, but the Wait has reached its limit
	Dropped                     // its launch never reached an agent
	Drained                     // its agent was drained, or has stopped it for a shutdown of the machine
	DrainedEarly
	Evicted // the cluster took back its resources
	EvictedEarly
	Gone // its agent does not have it
	GoneEarly
	Vanished // its machine has crashed or was removed, or its lease ran out; it may have run unseen
	Unknown  // nobody knows how it ended, or whether it has
)

// Policy is a column of the table.
type Policy int

// The values of Policy.
const (
	Always    Policy = iota // a service
	OnFailure               // a service with `restart: on-failure`
	Plain                   // a plain command; see spec.Service.IsPlain
	Never                   // a service with `restart: "no"`
	Job                     // a job of a project
	OneOff                  // a one-off job, or an element of an array
	Gang                    // a rank; the action applies to its whole gang
	policies
)

// PolicyOf returns the policy of a service or a job of a project.
func PolicyOf(s *spec.Service) Policy {
	switch {
	case s.Job != nil:
		return Job
	case s.Restart.Condition == spec.Never:
		return Never
	case s.Restart.Condition == spec.OnFailure:
		return OnFailure
	case s.IsPlain():
		return Plain
	}
	return Always
}

// Action is what a controller does after the end of a task.
type Action int

// The values of Action.
const (
	Complete Action = iota + 1 // the work is done; start no further task
	GiveUp                     // the work has failed; start no further task
	Retry                      // start again after a back-off; this uses up one retry
	Requeue                    // like Retry, but it uses up none
	Replace                    // start again at once
	Relaunch                   // repeat the launch, with a back-off if launches keep failing
)

// These cells depend on a further fact. Decide turns them into one of the actions above.
const (
	retryLarger         = Relaunch + 1 + iota // Retry, even beyond the limit if the next task gets more memory
	retryIfLarger                             // Retry if the next task gets more memory, and otherwise GiveUp
	requeueIfAgreed                           // Requeue if the workload has agreed to evictions, and otherwise Retry
	requeueIfRepeatable                       // likewise, but it also suffices that the workload allows retries
	requeueIfLarger                           // like requeueIfRepeatable, but only if the next task gets more memory
)

// table has the action for each cause. Its columns are Always, OnFailure, Plain, Never, Job, OneOff and Gang.
var table = [...][policies]Action{
	Succeeded:      {Retry, Complete, Complete, Complete, Complete, Complete, Complete},
	Worked:         {Requeue, Complete, Complete, Complete, Complete, Complete, Complete},
	Failed:         {Retry, Retry, GiveUp, GiveUp, Retry, Retry, Retry},
	OutOfMemory:    {retryLarger, retryLarger, retryIfLarger, GiveUp, requeueIfLarger, requeueIfLarger, Retry},
	Killed:         {Retry, Retry, GiveUp, GiveUp, Retry, GiveUp, GiveUp},
	Refused:        {Retry, Retry, Retry, Retry, Retry, GiveUp, GiveUp},
	LaunchFailed:   {Retry, Retry, Retry, Retry, Retry, Retry, Retry},
	Blocked:        {Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, Relaunch},
	AgentFailed:    {Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, Relaunch},
	BlockedTooLong: {Retry, Retry, GiveUp, GiveUp, GiveUp, GiveUp, GiveUp},
	Dropped:        {Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, Relaunch},
	Drained:        {Replace, Replace, Replace, GiveUp, requeueIfRepeatable, requeueIfRepeatable, Requeue},
	DrainedEarly:   {Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, requeueIfRepeatable, Requeue},
	Evicted:        {Replace, Replace, Replace, GiveUp, requeueIfAgreed, requeueIfAgreed, Requeue},
	EvictedEarly:   {Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, requeueIfAgreed, Requeue},
	Gone:           {Replace, Replace, Replace, GiveUp, Retry, Retry, Retry},
	GoneEarly:      {Relaunch, Relaunch, Relaunch, Relaunch, Relaunch, Retry, Retry},
	Vanished:       {Replace, Replace, Replace, GiveUp, Retry, Retry, Retry},
	Unknown:        {Replace, Replace, Replace, GiveUp, GiveUp, GiveUp, GiveUp},
}

// End describes the end of a task.
type End struct {
	Cause Cause
	Ran   bool // it was seen running
	Grows bool // it ran out of memory, and the next task gets more
}

// Terms has what the user has allowed for the workload.
type Terms struct {
	RetryLeft  bool
	Repeatable bool // it has retries, or has had some, so its command may run more than once
	Evictable  bool // it is preemptible
}

// Decision is the result of Policy.Decide.
type Decision struct {
	Action       Action
	Final        bool // the command has run, and the policy never repeats it, whatever retries are left
	Crash        bool // the program has ended by itself, and may do so again
	FailsVersion bool // the end counts against the rollout of the task's version
}

// Decide returns what follows the end of a task.
func (p Policy) Decide(end End, terms Terms) Decision {
	cell := table[end.Cause][p]
	d := Decision{Action: cell, Final: cell == Complete || cell == GiveUp}
	switch {
	case cell == Replace && !end.Ran:
		d.Action = Relaunch
	case (cell == retryLarger || cell == retryIfLarger) && end.Grows:
		d.Action = Retry
	case cell == retryIfLarger:
		d.Action, d.Final = GiveUp, true
	case cell == requeueIfAgreed && terms.Evictable, cell == requeueIfRepeatable && (terms.Repeatable || terms.Evictable):
		d.Action = Requeue
	case cell == requeueIfLarger && end.Grows && (terms.Repeatable || terms.Evictable):
		d.Action = Requeue
	case cell == Retry, cell == retryLarger, cell == requeueIfLarger, cell == requeueIfAgreed, cell == requeueIfRepeatable:
		d.Action = retry(end.Cause, terms)
	}
	if end.Cause.ownFault() {
		d.Crash = !end.Grows
		d.FailsVersion = d.Action != Complete && (d.Crash || d.Final)
	}
	return d
}

// retry returns Retry if one is left. Otherwise the end of the task is the end of the work.
func retry(cause Cause, terms Terms) Action {
	switch {
	case terms.RetryLeft:
		return Retry
	case cause == Succeeded:
		return Complete
	}
	return GiveUp
}

// ownFault reports whether the end counts against the program or its spec.
func (c Cause) ownFault() bool {
	return slices.Contains([]Cause{Succeeded, Failed, OutOfMemory, Refused, LaunchFailed, BlockedTooLong}, c)
}

// NoContainer reports whether the task has certainly had no container, so that it can't have touched its volumes.
func (c Cause) NoContainer() bool {
	return slices.Contains([]Cause{Refused, LaunchFailed, Blocked, AgentFailed, BlockedTooLong, Dropped}, c)
}

// IsBlocked reports whether the launch is part of a Wait that goes on.
func (c Cause) IsBlocked() bool { return c == Blocked || c == AgentFailed }

// Interrupted reports whether a drain or an eviction has ended the task.
func (c Cause) Interrupted() bool {
	return slices.Contains([]Cause{Drained, DrainedEarly, Evicted, EvictedEarly}, c)
}

// HidesResult reports whether the cluster has reported the end without an exit code, although the agent is still there.
func (c Cause) HidesResult() bool { return c.Interrupted() || c == Gone || c == GoneEarly }

package task

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// ExecutorState is a stage in an executor's life, and a row of the transition table executorTransitions.
type ExecutorState int

// States of an executor. Their numbers are saved in checkpoints and must not change.
const (
	ExecutorStarting    ExecutorState = iota // its container is being launched
	ExecutorAborting                         // shut down while its container was being launched
	ExecutorRegistering                      // its container runs, but it has not subscribed yet
	ExecutorRunning                          // it has subscribed
	ExecutorEnding                           // shut down or killed, but it has not exited yet
	ExecutorGone                             // it has exited, was lost, or failed to launch
	numExecutorStates
)

var executorStateNames = [numExecutorStates]string{"starting", "aborting", "registering", "running", "ending", "gone"}

// String returns the name of s, for use in messages.
func (s ExecutorState) String() string {
	if s < 0 || s >= numExecutorStates {
		return fmt.Sprintf("state %d", int(s))
	}
	return executorStateNames[s]
}

// ExecutorKind is the kind of an event in an executor's life, and a column of executorTransitions.
type ExecutorKind int

// Kinds of events.
const (
	ExecutorLaunched ExecutorKind = iota
	ExecutorLaunchFailed
	ExecutorSubscribed
	ExecutorShutdown // the executor must end within a grace period
	ExecutorOverdue  // the deadline has passed; see Executor.Overdue
	ExecutorExited
	ExecutorLost // its exit was not observed, because the machine was rebooted
	numExecutorKinds
)

var executorKindNames = [numExecutorKinds]string{"launched", "launch failed", "subscribed", "shutdown", "overdue", "exited", "lost"}

// String returns the name of k, for use in messages.
func (k ExecutorKind) String() string {
	if k < 0 || k >= numExecutorKinds {
		return fmt.Sprintf("kind %d", int(k))
	}
	return executorKindNames[k]
}

// AskShutdown is the effect that sends SHUTDOWN to an executor over its event stream.
type AskShutdown struct{}

func (AskShutdown) isEffect() {}

// ExecutorEnd is the reason and message to report for the tasks that an executor leaves behind when
// it exits.
type ExecutorEnd struct {
	Reason  *v1.TaskStatus_Reason
	Message string
}

// Executor is the state machine of a custom executor, that is, one that a framework provides. The
// fields are exported so that the agent's core can save and restore them. It is not safe for
// concurrent use.
type Executor struct {
	State    ExecutorState
	Deadline time.Time   // when to send SIGKILL, for not subscribing or not exiting in time; zero if there is none
	End      ExecutorEnd // why the agent killed it; if set, it is reported instead of the exit status
	// Timeout is how long the executor may take to subscribe, once it runs.
	Timeout       time.Duration
	TimeoutReason v1.TaskStatus_Reason // the reason to report if Timeout expires; may differ after an agent restart
}

// NewExecutor creates the state machine of an executor that is being launched.
func NewExecutor(timeout time.Duration) *Executor {
	return &Executor{Timeout: timeout, TimeoutReason: v1.TaskStatus_REASON_EXECUTOR_REGISTRATION_TIMEOUT}
}

type executorTransitionKey struct {
	from ExecutorState
	kind ExecutorKind
}

// executorTransition is an entry in the table: the next state, and the action that produces the
// effects.
type executorTransition struct {
	to ExecutorState
	do func(x *Executor, now time.Time, grace time.Duration) []Effect
}

// executorTransitions is the transition table. Events that it does not list for a state are refused.
// Only ExecutorRegistering and ExecutorEnding have a deadline, so in the other states clearDeadline
// serves as the action that does nothing.
var executorTransitions = map[executorTransitionKey]executorTransition{
	{ExecutorStarting, ExecutorLaunched}:     {ExecutorRegistering, (*Executor).awaitSubscription},
	{ExecutorStarting, ExecutorLaunchFailed}: {ExecutorGone, (*Executor).clearDeadline},
	{ExecutorStarting, ExecutorShutdown}:     {ExecutorAborting, (*Executor).abort},
	{ExecutorStarting, ExecutorLost}:         {ExecutorGone, (*Executor).destroy},

	{ExecutorAborting, ExecutorLaunched}:     {ExecutorEnding, (*Executor).forceKill},
	{ExecutorAborting, ExecutorLaunchFailed}: {ExecutorGone, (*Executor).clearDeadline},
	{ExecutorAborting, ExecutorShutdown}:     {ExecutorAborting, (*Executor).clearDeadline},
	{ExecutorAborting, ExecutorLost}:         {ExecutorGone, (*Executor).destroy},

	{ExecutorRegistering, ExecutorSubscribed}: {ExecutorRunning, (*Executor).clearDeadline},
	{ExecutorRegistering, ExecutorShutdown}:   {ExecutorEnding, (*Executor).terminate},
	{ExecutorRegistering, ExecutorOverdue}:    {ExecutorEnding, (*Executor).killAfterTimeout},
	{ExecutorRegistering, ExecutorExited}:     {ExecutorGone, (*Executor).destroy},
	{ExecutorRegistering, ExecutorLost}:       {ExecutorGone, (*Executor).destroy},

	{ExecutorRunning, ExecutorSubscribed}: {ExecutorRunning, (*Executor).clearDeadline},
	{ExecutorRunning, ExecutorShutdown}:   {ExecutorEnding, (*Executor).askShutdown},
	{ExecutorRunning, ExecutorExited}:     {ExecutorGone, (*Executor).destroy},
	{ExecutorRunning, ExecutorLost}:       {ExecutorGone, (*Executor).destroy},

	{ExecutorEnding, ExecutorSubscribed}: {ExecutorEnding, (*Executor).repeatShutdown},
	{ExecutorEnding, ExecutorShutdown}:   {ExecutorEnding, (*Executor).shortenGrace},
	{ExecutorEnding, ExecutorOverdue}:    {ExecutorEnding, (*Executor).forceKill},
	{ExecutorEnding, ExecutorExited}:     {ExecutorGone, (*Executor).destroy},
	{ExecutorEnding, ExecutorLost}:       {ExecutorGone, (*Executor).destroy},

	// These events can race with the executor's exit, so they are ignored rather than refused.
	{ExecutorGone, ExecutorShutdown}:   {ExecutorGone, (*Executor).clearDeadline},
	{ExecutorGone, ExecutorSubscribed}: {ExecutorGone, (*Executor).clearDeadline},
}

// Step applies an event. grace is the grace period of an ExecutorShutdown.
//
// Errors: errs.Conflict if the table does not list the event for this state; nothing changes.
func (x *Executor) Step(now time.Time, kind ExecutorKind, grace time.Duration) ([]Effect, error) {
	next, ok := executorTransitions[executorTransitionKey{x.State, kind}]
	if !ok {
		return nil, fmt.Errorf("event %q of an executor in state %q: %w", kind, x.State, errs.Conflict)
	}
	effects := next.do(x, now, grace)
	x.State = next.to
	return effects, nil
}

// Overdue reports whether the deadline has passed. If so, the caller must call Step with
// ExecutorOverdue.
func (x *Executor) Overdue(now time.Time) bool {
	return !x.Deadline.IsZero() && !now.Before(x.Deadline)
}

func (x *Executor) awaitSubscription(now time.Time, _ time.Duration) []Effect {
	x.Deadline = now.Add(x.Timeout)
	return nil
}

func (x *Executor) clearDeadline(time.Time, time.Duration) []Effect {
	x.Deadline = time.Time{}
	return nil
}

func (x *Executor) abort(time.Time, time.Duration) []Effect { return []Effect{AbortLaunch} }

// terminate shuts down an executor that has not subscribed. It uses SIGTERM, because there is no
// stream on which to send SHUTDOWN.
func (x *Executor) terminate(now time.Time, grace time.Duration) []Effect {
	x.Deadline = now.Add(grace)
	return []Effect{SendTERM}
}

func (x *Executor) askShutdown(now time.Time, grace time.Duration) []Effect {
	x.Deadline = now.Add(grace)
	return []Effect{AskShutdown{}}
}

// repeatShutdown resends SHUTDOWN to an executor that subscribes while it is ending.
func (x *Executor) repeatShutdown(time.Time, time.Duration) []Effect { return []Effect{AskShutdown{}} }

// shortenGrace handles a repeated shutdown, which may bring the deadline forward but never postpones
// it.
func (x *Executor) shortenGrace(now time.Time, grace time.Duration) []Effect {
	if d := now.Add(grace); d.Before(x.Deadline) {
		x.Deadline = d
	}
	return nil
}

// killAfterTimeout kills an executor that did not subscribe in time.
func (x *Executor) killAfterTimeout(now time.Time, grace time.Duration) []Effect {
	x.End = ExecutorEnd{x.TimeoutReason.Enum(), fmt.Sprintf("Executor did not subscribe within %v", x.Timeout)}
	return x.forceKill(now, grace)
}

// forceKill sends SIGKILL, and sets a deadline at which it is sent again.
func (x *Executor) forceKill(now time.Time, _ time.Duration) []Effect {
	x.Deadline = now.Add(killRetry)
	return []Effect{SendKILL}
}

// destroy has the executor's container removed.
func (x *Executor) destroy(time.Time, time.Duration) []Effect {
	x.Deadline = time.Time{}
	return []Effect{Destroy}
}

package task

import (
	"fmt"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// ExecutorState is a stage in an executor's life, and a row of the transition table executorArrows.
type ExecutorState int

// States of an executor. In ExecutorAborting it was shut down before its container ran.
const (
	ExecutorStarting ExecutorState = iota
	ExecutorAborting
	ExecutorRegistering
	ExecutorRunning
	ExecutorEnding
	ExecutorGone
	numExecutorStates
)

var executorStateNames = [numExecutorStates]string{"starting", "aborting", "registering", "running", "ending", "gone"}

// String names s for messages.
func (s ExecutorState) String() string {
	if s < 0 || s >= numExecutorStates {
		return fmt.Sprintf("state %d", int(s))
	}
	return executorStateNames[s]
}

// ExecutorKind is the type of an event, and a column of the transition table executorArrows.
type ExecutorKind int

// Kinds of events.
const (
	ExecutorLaunched ExecutorKind = iota
	ExecutorLaunchFailed
	ExecutorSubscribed
	ExecutorShutdown // the executor must end within a grace period
	ExecutorOverdue  // the deadline has passed; comes after Overdue
	ExecutorExited
	ExecutorLost // nobody saw its end, because the machine was rebooted
	numExecutorKinds
)

var executorKindNames = [numExecutorKinds]string{"launched", "launch failed", "subscribed", "shutdown", "overdue", "exited", "lost"}

// String names k for messages.
func (k ExecutorKind) String() string {
	if k < 0 || k >= numExecutorKinds {
		return fmt.Sprintf("kind %d", int(k))
	}
	return executorKindNames[k]
}

// AskShutdown asks an executor, over its event stream, to end.
type AskShutdown struct{}

func (AskShutdown) isEffect() {}

// ExecutorEnd is the reason for the end of an executor's tasks.
type ExecutorEnd struct {
	Reason  *v1.TaskStatus_Reason
	Message string
}

// Executor is the state machine of a framework's own executor. It is not safe for concurrent use.
type Executor struct {
	State    ExecutorState
	Deadline time.Time // when it must have subscribed, or its grace period ends; zero if there is none
	End      ExecutorEnd
	// Timeout is how long the executor may take to subscribe, once it runs.
	Timeout       time.Duration
	TimeoutReason v1.TaskStatus_Reason
}

// NewExecutor makes the state machine of an executor that is being launched.
func NewExecutor(timeout time.Duration) *Executor {
	return &Executor{Timeout: timeout, TimeoutReason: v1.TaskStatus_REASON_EXECUTOR_REGISTRATION_TIMEOUT}
}

type executorEdge struct {
	from ExecutorState
	kind ExecutorKind
}

type executorArrow struct {
	to ExecutorState
	do func(x *Executor, now time.Time, grace time.Duration) []Effect
}

// executorArrows is the transition table. Events that it does not list for a state are refused.
var executorArrows = map[executorEdge]executorArrow{
	{ExecutorStarting, ExecutorLaunched}:     {ExecutorRegistering, (*Executor).awaitSubscription},
	{ExecutorStarting, ExecutorLaunchFailed}: {ExecutorGone, (*Executor).rest},
	{ExecutorStarting, ExecutorShutdown}:     {ExecutorAborting, (*Executor).abort},
	{ExecutorStarting, ExecutorLost}:         {ExecutorGone, (*Executor).bury},

	{ExecutorAborting, ExecutorLaunched}:     {ExecutorEnding, (*Executor).forceKill},
	{ExecutorAborting, ExecutorLaunchFailed}: {ExecutorGone, (*Executor).rest},
	{ExecutorAborting, ExecutorShutdown}:     {ExecutorAborting, (*Executor).rest},
	{ExecutorAborting, ExecutorLost}:         {ExecutorGone, (*Executor).bury},

	{ExecutorRegistering, ExecutorSubscribed}: {ExecutorRunning, (*Executor).rest},
	{ExecutorRegistering, ExecutorShutdown}:   {ExecutorEnding, (*Executor).terminate},
	{ExecutorRegistering, ExecutorOverdue}:    {ExecutorEnding, (*Executor).giveUp},
	{ExecutorRegistering, ExecutorExited}:     {ExecutorGone, (*Executor).bury},
	{ExecutorRegistering, ExecutorLost}:       {ExecutorGone, (*Executor).bury},

	{ExecutorRunning, ExecutorSubscribed}: {ExecutorRunning, (*Executor).rest},
	{ExecutorRunning, ExecutorShutdown}:   {ExecutorEnding, (*Executor).ask},
	{ExecutorRunning, ExecutorExited}:     {ExecutorGone, (*Executor).bury},
	{ExecutorRunning, ExecutorLost}:       {ExecutorGone, (*Executor).bury},

	{ExecutorEnding, ExecutorSubscribed}: {ExecutorEnding, (*Executor).askAgain},
	{ExecutorEnding, ExecutorShutdown}:   {ExecutorEnding, (*Executor).shorten},
	{ExecutorEnding, ExecutorOverdue}:    {ExecutorEnding, (*Executor).forceKill},
	{ExecutorEnding, ExecutorExited}:     {ExecutorGone, (*Executor).bury},
	{ExecutorEnding, ExecutorLost}:       {ExecutorGone, (*Executor).bury},

	// These may be on their way while the executor ends.
	{ExecutorGone, ExecutorShutdown}:   {ExecutorGone, (*Executor).rest},
	{ExecutorGone, ExecutorSubscribed}: {ExecutorGone, (*Executor).rest},
}

// Step applies an event. grace is the grace period of an ExecutorShutdown.
//
// Errors: errs.Conflict if the table does not list the event for this state; nothing changes.
func (x *Executor) Step(now time.Time, kind ExecutorKind, grace time.Duration) ([]Effect, error) {
	a, ok := executorArrows[executorEdge{x.State, kind}]
	if !ok {
		return nil, fmt.Errorf("event %q of an executor in state %q: %w", kind, x.State, errs.Conflict)
	}
	effects := a.do(x, now, grace)
	x.State = a.to
	return effects, nil
}

// Overdue reports whether the deadline has passed. Step with ExecutorOverdue must follow.
func (x *Executor) Overdue(now time.Time) bool {
	return !x.Deadline.IsZero() && !now.Before(x.Deadline)
}

func (x *Executor) awaitSubscription(now time.Time, _ time.Duration) []Effect {
	x.Deadline = now.Add(x.Timeout)
	return nil
}

func (x *Executor) rest(time.Time, time.Duration) []Effect {
	x.Deadline = time.Time{}
	return nil
}

func (x *Executor) abort(time.Time, time.Duration) []Effect { return []Effect{AbortLaunch} }

func (x *Executor) terminate(now time.Time, grace time.Duration) []Effect {
	x.Deadline = now.Add(grace)
	return []Effect{SendTERM}
}

func (x *Executor) ask(now time.Time, grace time.Duration) []Effect {
	x.Deadline = now.Add(grace)
	return []Effect{AskShutdown{}}
}

func (x *Executor) askAgain(time.Time, time.Duration) []Effect { return []Effect{AskShutdown{}} }

func (x *Executor) shorten(now time.Time, grace time.Duration) []Effect {
	if d := now.Add(grace); d.Before(x.Deadline) {
		x.Deadline = d
	}
	return nil
}

func (x *Executor) giveUp(now time.Time, grace time.Duration) []Effect {
	x.End = ExecutorEnd{x.TimeoutReason.Enum(), fmt.Sprintf("Executor did not subscribe within %v", x.Timeout)}
	return x.forceKill(now, grace)
}

func (x *Executor) forceKill(now time.Time, _ time.Duration) []Effect {
	x.Deadline = now.Add(killRetry)
	return []Effect{SendKILL}
}

func (x *Executor) bury(time.Time, time.Duration) []Effect {
	x.Deadline = time.Time{}
	return []Effect{Destroy}
}

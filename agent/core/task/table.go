package task

import "time"

// transitionKey identifies an entry in the transition table.
type transitionKey struct {
	from State
	kind Kind
}

// transition is an entry in the table: the next state, and the action (see step.go) that produces
// the effects.
type transition struct {
	to State
	do func(*Task, time.Time, Event) []Effect
}

// transition looks up the transition for ev in the task's current state. It returns false if the
// event is not allowed in that state.
func (t *Task) transition(ev Event) (transition, bool) {
	if r, ok := ev.(Reported); ok && t.state == Delivered && Terminal(r.State) {
		return transition{Done, (*Task).noop}, true
	}
	if _, ok := ev.(Kill); ok && t.state == Running && t.exited {
		return transition{Running, (*Task).noop}, true
	}
	next, ok := transitions[transitionKey{t.state, ev.Kind()}]
	return next, ok
}

// transitions is the table that drives Task.Step; doc.go shows it as a diagram. Events that it does
// not list for a state are refused. Two transitions depend on more than that, and are therefore
// in Task.transition instead: Reported leads from Delivered to Done if the reported state is terminal,
// and Kill does nothing after NoteExit.
var transitions = map[transitionKey]transition{
	{Staging, KindStart}:  {Starting, (*Task).start},
	{Staging, KindRefuse}: {Done, (*Task).refuse},
	{Staging, KindKill}:   {Done, (*Task).killUnstarted},
	{Staging, KindLost}:   {Done, (*Task).loseWithoutContainer},

	{Starting, KindProgress}:     {Starting, (*Task).reportProgress},
	{Starting, KindLaunched}:     {Running, (*Task).reportRunning},
	{Starting, KindLaunchFailed}: {Done, (*Task).failLaunch},
	{Starting, KindKill}:         {Aborting, (*Task).abort},

	// Aborting: the task was killed during its launch, whose result is still to come.
	{Aborting, KindLaunched}:     {Killing, (*Task).killLaunched},
	{Aborting, KindLaunchFailed}: {Done, (*Task).reportAborted},
	{Aborting, KindKill}:         {Aborting, (*Task).shortenGrace},

	{Running, KindKill}:          {Killing, (*Task).kill},
	{Running, KindExpired}:       {Killing, (*Task).expire},
	{Running, KindExited}:        {Done, (*Task).exit},
	{Running, KindStatusChanged}: {Running, (*Task).reportChange},

	{Killing, KindKill}:      {Killing, (*Task).shortenGrace},
	{Killing, KindGraceOver}: {Killing, (*Task).forceKill},
	{Killing, KindExited}:    {Done, (*Task).exitKilled},

	// Lost: the task ended, but nobody observed its exit.
	{Starting, KindLost}: {Done, (*Task).lose},
	{Aborting, KindLost}: {Done, (*Task).loseKilled},
	{Running, KindLost}:  {Done, (*Task).lose},
	{Killing, KindLost}:  {Done, (*Task).loseKilled},

	// Tasks of custom executors. The core forwards the executor's own status updates, so most of
	// these transitions have no effects.
	{Staging, KindQueue}:      {Queued, (*Task).noop},
	{Queued, KindDeliver}:     {Delivered, (*Task).noop},
	{Queued, KindKill}:        {Done, (*Task).killUnstarted},
	{Queued, KindLost}:        {Done, (*Task).loseWithoutContainer},
	{Delivered, KindReported}: {Delivered, (*Task).noop},
	{Delivered, KindKill}:     {Delivered, (*Task).passKill},
	{Delivered, KindLost}:     {Done, (*Task).loseWithoutContainer},

	// A kill can race with the end of the task, so it is ignored rather than refused.
	{Done, KindKill}: {Done, (*Task).noop},
}

package task

import "time"

type edge struct {
	from State
	kind Kind
}

// arrow is the state that an event leads to, and the action on the way.
type arrow struct {
	to State
	do func(*Task, time.Time, Event) []Effect
}

// arrow returns where an event leads from the task's state.
func (t *Task) arrow(ev Event) (arrow, bool) {
	if r, ok := ev.(Reported); ok && t.state == Given && Terminal(r.State) {
		return arrow{Done, (*Task).nothing}, true
	}
	a, ok := arrows[edge{t.state, ev.Kind()}]
	return a, ok
}

// arrows is the transition table. Events that it does not list for a state are refused. Reported leads
// from Given to Done if the reported state is terminal.
var arrows = map[edge]arrow{
	{Staging, KindStart}:  {Starting, (*Task).start},
	{Staging, KindRefuse}: {Done, (*Task).refuse},
	{Staging, KindKill}:   {Done, (*Task).drop},

	{Starting, KindProgress}:     {Starting, (*Task).tell},
	{Starting, KindLaunched}:     {Running, (*Task).run},
	{Starting, KindLaunchFailed}: {Done, (*Task).failLaunch},
	{Starting, KindKill}:         {Aborting, (*Task).abort},

	{Aborting, KindLaunched}:     {Killing, (*Task).killLaunched},
	{Aborting, KindLaunchFailed}: {Done, (*Task).aborted},
	{Aborting, KindKill}:         {Aborting, (*Task).shorten},

	{Running, KindKill}:    {Killing, (*Task).kill},
	{Running, KindExpired}: {Killing, (*Task).expire},
	{Running, KindExited}:  {Done, (*Task).exit},
	{Running, KindNews}:    {Running, (*Task).tellNews},

	{Killing, KindKill}:      {Killing, (*Task).shorten},
	{Killing, KindGraceOver}: {Killing, (*Task).forceKill},
	{Killing, KindExited}:    {Done, (*Task).exitKilled},

	{Starting, KindLost}: {Done, (*Task).lose},
	{Aborting, KindLost}: {Done, (*Task).loseKilled},
	{Running, KindLost}:  {Done, (*Task).lose},
	{Killing, KindLost}:  {Done, (*Task).loseKilled},

	{Staging, KindQueue}:  {Queued, (*Task).nothing},
	{Queued, KindGive}:    {Given, (*Task).nothing},
	{Queued, KindKill}:    {Done, (*Task).drop},
	{Queued, KindLost}:    {Done, (*Task).loseGiven},
	{Given, KindReported}: {Given, (*Task).nothing},
	{Given, KindKill}:     {Given, (*Task).passKill},
	{Given, KindLost}:     {Done, (*Task).loseGiven},

	// A kill may be on its way while the task ends.
	{Done, KindKill}: {Done, (*Task).nothing},
}

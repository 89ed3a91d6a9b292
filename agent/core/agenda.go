package core

// An agent can have tens of thousands of tasks, and most events concern one. So a step looks only at the tasks and executors
// that it has touched: those that it changes, and those whose timer fires. At its end, reschedule sets their next timers.
//
// markUnsaved touches its object. Code that changes a deadline without that must call touch; Check finds omissions.

import (
	"cmp"
	"slices"
	"time"

	"mezzo/agent/core/task"
	"mezzo/internal/timers"
)

// alarm is the place of a task or an executor in Core.timers.
type alarm struct {
	timer   *timers.Timer // nil if nothing is due
	at      time.Time     // when timer fires
	touched bool          // the owner is listed in Core.touchedTasks or Core.touchedExecutors
}

// touch makes the current or the next step look at the task.
func (e *taskEntry) touch(c *Core) {
	if !e.alarm.touched {
		e.alarm.touched = true
		c.touchedTasks = append(c.touchedTasks, e)
	}
}

func (x *executor) touch(c *Core) {
	if !x.alarm.touched {
		x.alarm.touched = true
		c.touchedExecutors = append(c.touchedExecutors, x)
	}
}

// touch does nothing, because a framework has no timer.
func (*framework) touch(*Core) {}

func (c *Core) touchAll(tasks []*taskEntry) {
	for _, e := range tasks {
		e.touch(c)
	}
}

// liveTouched returns the live tasks that are touched, in order of arrival.
func (c *Core) liveTouched() []*taskEntry {
	live := slices.DeleteFunc(slices.Clone(c.touchedTasks), func(e *taskEntry) bool { return c.taskIn(e.container.id) != e })
	slices.SortFunc(live, func(a, b *taskEntry) int { return cmp.Compare(a.arrived, b.arrived) })
	return live
}

// reschedule sets the timers of all that is touched, counts the tasks' unacknowledged updates, and notes whose endpoints may have changed.
func (c *Core) reschedule() {
	for _, e := range c.touchedTasks {
		at, ok := e.nextWake(c)
		c.setAlarm(&e.alarm, at, ok, e)
		c.noteChanged(e.container.id)
		if e.executor != nil {
			c.noteChanged(e.executor.container.id)
		}
		e.framework.pendingCount += e.stream.Pending() - e.pendingCount
		e.framework.pendingBytes += e.stream.Bytes() - e.pendingBytes
		e.pendingCount, e.pendingBytes = e.stream.Pending(), e.stream.Bytes()
	}
	for _, x := range c.touchedExecutors {
		at, ok := x.nextWake(c)
		c.setAlarm(&x.alarm, at, ok, x)
		c.noteChanged(x.container.id)
	}
	c.touchedTasks, c.touchedExecutors = nil, nil
}

// setAlarm makes a touch its owner at a time if isDue is set, and otherwise never.
func (c *Core) setAlarm(a *alarm, at time.Time, isDue bool, owner checkpointable) {
	c.timers.Stop(a.timer)
	*a = alarm{}
	if isDue {
		a.at = at
		a.timer = c.timers.After(at, 0, func() { owner.touch(c) })
	}
}

// isSetTo reports whether the alarm agrees with a result of nextWake.
func (a *alarm) isSetTo(at time.Time, isDue bool) bool {
	return isDue == (a.timer != nil) && (!isDue || a.at.Equal(at))
}

// earliest is the minimum of some times. The zero value has none.
type earliest struct {
	at    time.Time
	found bool
}

func (m *earliest) consider(at time.Time, ok bool) {
	if ok && (!m.found || at.Before(m.at)) {
		m.at, m.found = at, true
	}
}

// nextWake returns when the task next needs a step; false if it needs none.
func (e *taskEntry) nextWake(c *Core) (time.Time, bool) {
	if c.taskIn(e.container.id) != e {
		return time.Time{}, false
	}
	var next earliest
	next.consider(e.life.NextWake())
	next.consider(e.resizeDue())
	if e.life.State() == task.Running {
		next.consider(e.probes.NextWake())
		next.consider(e.container.ports.due, !e.container.ports.due.IsZero())
	}
	if c.attached && !e.framework.removed {
		next.consider(e.stream.NextWake())
	}
	return next.at, next.found
}

func (x *executor) nextWake(c *Core) (time.Time, bool) {
	if c.executorIn(x.container.id) != x || x.runsTaskGroups { // the executor of task groups has no state machine
		return time.Time{}, false
	}
	return x.life.Deadline, !x.life.Deadline.IsZero()
}

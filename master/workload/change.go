package workload

import (
	"bytes"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/internal/sorted"
)

// Change describes a state transition of one task. Tracker methods return it, and the master's core
// uses it to notify the framework, the allocator and watchers (subscribers to the operator API's
// event stream).
type Change struct {
	Before, After *Task
	// Status is the newest status of the task. It can be nil if the task did not change.
	Status *v1.TaskStatus
	// Send is true if the master generated Status itself and the core must send it to the framework.
	// Such a status needs no acknowledgement.
	Send bool
}

// Frees reports whether the task stopped using its resources.
func (c Change) Frees() bool { return c.Before.Live() && !c.After.Live() }

// ShouldNotify reports whether the change should be sent to watchers. A new state is always sent. If
// the state is unchanged, a status from the master is sent only if the task has not ended, and a
// status from the agent only if it is not a repetition.
func (c Change) ShouldNotify() bool {
	if c.Before.State != c.After.State {
		return true
	}
	oldUUID, newUUID := c.Before.Latest().GetUuid(), c.After.Latest().GetUuid()
	if newUUID == nil { // The master generated the status.
		return !IsTerminal(c.Before.State)
	}
	return !bytes.Equal(oldUUID, newUUID)
}

// Outcome is the state, reason and message of a task status that the master generates.
type Outcome struct {
	State   v1.TaskState
	Reason  v1.TaskStatus_Reason
	Message string
	Code    reasons.Code // refines Reason; usually empty
}

// Update applies a status update to a task on a registered agent. Tasks are immutable, so it
// replaces the task with an updated copy.
//
// An agent delivers a task's updates one at a time, each after the previous one was acknowledged.
// status is the update being delivered, and newest is the latest one that the agent has. The task's
// resources are freed as soon as either is terminal, without waiting for the framework.
func (t *Tracker) Update(task *Task, status, newest *v1.TaskStatus) Change {
	a := t.agents[task.Agent]
	if IsTerminal(status.GetState()) { // No status can follow a terminal one, whatever the agent reports.
		newest = status
	}
	c := Change{Before: task, After: task.withStatus(status, newest.GetState()), Status: newest}
	t.fitStatuses(c.After, c.After.statusMemory-task.statusMemory)
	if c.Frees() {
		c.After.Usage = a.lastUsage(task)
		a.count(task, (*resources.Tally).MustSub)
	}
	t.replace(a, c.After)
	return c
}

// End ends a task by the master's decision, and completes it at once: the framework need not acknowledge the status.
func (t *Tracker) End(now time.Time, task *Task, outcome Outcome) Change {
	status := t.frameworks[task.Framework].statusOf(now, task, outcome)
	c := t.Update(task, status, status)
	c.Send = true
	t.Complete(c.After)
	return c
}

// EndMissing ends a task that its agent did not report when it reregistered. Either the launch
// message was lost, or the agent lost its state.
func (t *Tracker) EndMissing(now time.Time, task *Task) Change {
	if !task.Live() { // It has already ended, and was only waiting for the acknowledgement.
		t.Complete(task)
		return Change{Before: task, After: task}
	}
	// A framework may launch a dropped task again, which would undo an operator's kill.
	if _, killed := t.agents[task.Agent].Killed(task); killed && task.State == v1.TaskState_TASK_STAGING {
		return t.End(now, task, Outcome{
			State: v1.TaskState_TASK_KILLED, Reason: v1.TaskStatus_REASON_TASK_KILLED_DURING_LAUNCH, Message: MissingTaskMessage,
		})
	}
	state := v1.TaskState_TASK_GONE
	if task.State == v1.TaskState_TASK_STAGING { // As far as the master knows, the task never started.
		state = v1.TaskState_TASK_DROPPED
	}
	return t.End(now, task, Outcome{State: state, Reason: v1.TaskStatus_REASON_AGENT_REREGISTERED, Message: MissingTaskMessage})
}

// MissingTaskMessage is the message for tasks that an agent no longer has when it reregisters.
const MissingTaskMessage = "the agent came back and does not know the task"

// Complete moves an ended task to its framework's completed tasks. Call it when the terminal update is
// acknowledged, or needs no acknowledgement.
func (t *Tracker) Complete(task *Task) {
	t.drop(task)
	t.memory.addCompleted(t.frameworks[task.Framework], task)
}

// MarkUnreachable moves a task of an unreachable agent to its framework's unreachable tasks. It does
// so even if the task has ended: the terminal update is still unacknowledged, so the framework may
// not have received it. Such a task gets the new status but keeps its terminal State.
func (t *Tracker) MarkUnreachable(now time.Time, task *Task, why string) Change {
	f := t.frameworks[task.Framework]
	// statusOf substitutes TASK_LOST if the framework is not PARTITION_AWARE.
	status := f.statusOf(now, task, Outcome{State: v1.TaskState_TASK_UNREACHABLE, Reason: v1.TaskStatus_REASON_AGENT_REMOVED, Message: why})
	status.UnreachableTime = &v1.TimeInfo{Nanoseconds: proto.Int64(now.UnixNano())}
	c := t.Update(task, status, status)
	c.Send = true
	t.drop(c.After)
	t.memory.addUnreachable(f, c.After)
	return c
}

// EndUnreachable completes the unreachable tasks of an agent, once it is certain that they will not return. A
// framework that already got TASK_LOST for them gets no further update, because that state is terminal.
func (t *Tracker) EndUnreachable(now time.Time, agent ids.AgentID, o Outcome) (changes []Change) {
	for _, id := range sorted.Keys(t.frameworks) {
		f := t.frameworks[id]
		if !f.agents[agent] { // f never had a task there.
			continue
		}
		for _, task := range f.Unreachable() {
			if task.Agent != agent {
				continue
			}
			status := f.statusOf(now, task, Outcome{State: o.State, Reason: f.ReasonFor(o.State, o.Reason), Message: o.Message})
			after := task.withStatus(status, status.GetState())
			t.memory.removeUnreachable(f, task.ID)
			t.memory.addCompleted(f, after)
			// The latest status is the one from MarkUnreachable: TASK_LOST or TASK_UNREACHABLE.
			// task.State can't tell which, because a task that had already ended kept its State.
			sentLost := IsTerminal(task.Latest().GetState())
			changes = append(changes, Change{Before: task, After: after, Status: status, Send: !sentLost})
		}
	}
	return changes
}

// killAll completes all tasks of a framework that is being removed. Live and unreachable tasks get a
// TASK_KILLED status first.
func (t *Tracker) killAll(now time.Time, f *Framework) (changes []Change) {
	killed := Outcome{
		State: v1.TaskState_TASK_KILLED, Reason: v1.TaskStatus_REASON_FRAMEWORK_REMOVED, Message: "framework " + string(f.id) + " removed",
	}
	for _, task := range f.tasks.Values() {
		c := Change{Before: task, After: task}
		if task.Live() {
			status := f.NewStatus(now, task.ID, task.Agent, killed)
			c = t.Update(task, status, status)
		}
		t.Complete(c.After)
		changes = append(changes, c)
	}
	for _, task := range f.Unreachable() {
		status := f.NewStatus(now, task.ID, task.Agent, killed)
		after := task.withStatus(status, killed.State)
		t.memory.removeUnreachable(f, task.ID)
		t.memory.addCompleted(f, after)
		changes = append(changes, Change{Before: task, After: after, Status: status})
	}
	return changes
}

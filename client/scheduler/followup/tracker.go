// Package followup decides which calls a framework must repeat. A master accepts a call without
// promising its effect: a failover loses launches and kills, and a new leader ignores RECONCILE and
// KILL for a task whose agent has not reregistered yet. So the Tracker waits for a status update:
//
//	after       it sends                             until
//	ACCEPT      RECONCILE, in a later subscription   any update of the task
//	RECONCILE   RECONCILE                            any update of the task
//	KILL        KILL                                 the task is being killed, has ended, or is unknown
//
// A launch is never repeated. Nor is it reconciled in its own subscription, where RECONCILE could
// overtake ACCEPT, and the master would report a task as gone and then start it.
//
// This package is a pure core.
//
//mezzo:pure package
package followup

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/liveness/backoff"
)

var (
	reconcileBackoff = backoff.Policy{Min: time.Second, Max: 4 * time.Second}
	// The first KILL usually works, and a task's default grace period is 3 seconds.
	killBackoff = backoff.Policy{Min: 4 * time.Second, Max: 8 * time.Second}
)

// The most tasks that one result of Due covers. A new leader is busy with its agents, so a large
// framework must not keep asking it about all tasks.
const (
	maxReconciled = 1000
	maxKilled     = 50
)

// Tracker holds the calls that have not taken effect yet. Its maps are keyed by task ID.
type Tracker struct {
	launches  map[string]*request // of the current subscription, without an update so far
	questions map[string]*request // tasks to reconcile
	kills     map[string]*request
}

// request is a call about one task.
type request struct {
	task     *v1.TaskID
	agent    *v1.AgentID    // may be nil
	policy   *v1.KillPolicy // only for a kill; may be nil
	attempts int            // in the current subscription
	due      time.Time      // when to repeat it; zero: at once
}

// New returns an empty Tracker.
func New() *Tracker {
	return &Tracker{launches: map[string]*request{}, questions: map[string]*request{}, kills: map[string]*request{}}
}

// Sending records a call of the framework. Call it first, because the update may arrive before the
// response. The Tracker keeps parts of a KILL or RECONCILE.
func (t *Tracker) Sending(now time.Time, call *wire.Call) {
	for _, x := range Launched(call) {
		id := x.GetTaskId().GetValue()
		t.launches[id] = &request{task: proto.CloneOf(x.GetTaskId()), agent: proto.CloneOf(x.GetAgentId())}
		// These were about an earlier task with the same ID.
		delete(t.questions, id)
		delete(t.kills, id)
	}
	for _, x := range call.GetReconcile().GetTasks() {
		r := &request{task: x.GetTaskId(), agent: x.GetAgentId()}
		r.postpone(now, reconcileBackoff)
		t.questions[r.task.GetValue()] = r
	}
	if k := call.GetKill(); call.GetType() == wire.Call_KILL {
		r := &request{task: k.GetTaskId(), agent: k.GetAgentId(), policy: k.GetKillPolicy()}
		r.postpone(now, killBackoff)
		t.kills[r.task.GetValue()] = r
	}
}

// Refused forgets a call that the master has rejected for good.
func (t *Tracker) Refused(call *wire.Call) {
	for _, x := range Launched(call) {
		delete(t.launches, x.GetTaskId().GetValue())
	}
	for _, x := range call.GetReconcile().GetTasks() {
		delete(t.questions, x.GetTaskId().GetValue())
	}
	if k := call.GetKill(); call.GetType() == wire.Call_KILL {
		delete(t.kills, k.GetTaskId().GetValue())
	}
}

// Updated records a status update.
func (t *Tracker) Updated(s *v1.TaskStatus) {
	id := s.GetTaskId().GetValue()
	delete(t.launches, id)
	delete(t.questions, id)
	switch s.GetState() {
	case v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_UNREACHABLE:
	default:
		delete(t.kills, id)
	}
}

// Subscribed records a new subscription, which makes everything due.
func (t *Tracker) Subscribed() {
	maps.Copy(t.questions, t.launches)
	clear(t.launches)
	for _, requests := range []map[string]*request{t.questions, t.kills} {
		for _, r := range requests {
			r.attempts = 0
			r.due = time.Time{}
		}
	}
}

// Due returns the calls to send now, and schedules their next repetition.
func (t *Tracker) Due(now time.Time) (calls []*wire.Call) {
	var tasks []*wire.Call_Reconcile_Task
	for _, r := range takeDue(now, t.questions, maxReconciled, reconcileBackoff) {
		tasks = append(tasks, &wire.Call_Reconcile_Task{TaskId: r.task, AgentId: r.agent})
	}
	if len(tasks) > 0 {
		calls = append(calls, &wire.Call{Type: wire.Call_RECONCILE.Enum(), Reconcile: &wire.Call_Reconcile{Tasks: tasks}})
	}
	for _, r := range takeDue(now, t.kills, maxKilled, killBackoff) {
		kill := &wire.Call_Kill{TaskId: r.task, AgentId: r.agent, KillPolicy: r.policy}
		calls = append(calls, &wire.Call{Type: wire.Call_KILL.Enum(), Kill: kill})
	}
	return calls
}

// takeDue postpones and returns up to limit requests that are due, the most overdue first.
func takeDue(now time.Time, requests map[string]*request, limit int, p backoff.Policy) (due []*request) {
	for _, r := range requests {
		if !r.due.After(now) {
			due = append(due, r)
		}
	}
	slices.SortFunc(due, func(a, b *request) int {
		return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.task.GetValue(), b.task.GetValue()))
	})
	due = due[:min(len(due), limit)]
	for _, r := range due {
		r.postpone(now, p)
	}
	return due
}

// postpone counts an attempt and schedules the next one.
func (r *request) postpone(now time.Time, p backoff.Policy) {
	r.attempts++
	r.due = now.Add(p.Ceiling(r.attempts))
}

// Launched returns the tasks that a call launches.
func Launched(call *wire.Call) (tasks []*v1.TaskInfo) {
	for _, op := range call.GetAccept().GetOperations() {
		tasks = append(tasks, op.GetLaunch().GetTaskInfos()...)
		tasks = append(tasks, op.GetLaunchGroup().GetTaskGroup().GetTasks()...)
	}
	return tasks
}

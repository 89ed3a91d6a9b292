package workload

import (
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/readable"
	"mezzo/master/roster"
)

// FindAgent returns what the master knows about an agent. mayReport is true if the agent may still
// reregister with tasks that the master does not know. For an empty id, it returns no agent, and
// mayReport tells whether any agent may still do so. ended is true if the master would shut the agent down on its return.
type FindAgent func(id ids.AgentID) (a roster.Agent, mayReport, ended bool)

// Reconcile returns a status for each task that the framework names, or for all its tasks if it names none. It
// skips unknown tasks that an agent may still report; frameworks ask again until they get an answer. The statuses
// need no acknowledgement. A known task gets one status, however often the call names it.
func (f *Framework) Reconcile(now time.Time, tasks []*scheduler.Call_Reconcile_Task, find FindAgent) []*v1.TaskStatus {
	var statuses []*v1.TaskStatus
	if len(tasks) == 0 {
		for _, t := range f.tasks.Values() {
			statuses = append(statuses, f.reconcileKnown(now, t))
		}
		return statuses
	}
	answered := map[ids.TaskID]bool{}
	for _, t := range tasks {
		id := ids.TaskID(t.GetTaskId().GetValue())
		if answered[id] {
			continue
		}
		if f.Task(id) != nil {
			answered[id] = true
		}
		if s := f.reconcileOne(now, id, ids.AgentID(t.GetAgentId().GetValue()), find); s != nil {
			statuses = append(statuses, s)
		}
	}
	return statuses
}

// reconcileKnown returns the reconciliation status of a task on a registered agent.
func (f *Framework) reconcileKnown(now time.Time, t *Task) *v1.TaskStatus {
	return f.StateOf(now, t, v1.TaskStatus_REASON_RECONCILIATION, "reconciliation: latest task state")
}

// StateOf returns a status from the master with the last state of t that was forwarded to the
// framework (see Task.sentState). Reporting a newer state would overtake pending status updates.
//
// A terminal status also carries the exit code, the usage, the reason and the message of the agent's update, because a
// framework may act on this status and never read that update.
func (f *Framework) StateOf(now time.Time, t *Task, reason v1.TaskStatus_Reason, message string) *v1.TaskStatus {
	s := f.statusOf(now, t, Outcome{State: t.sentState(), Reason: reason, Message: message})
	last := t.Latest()
	if last == nil {
		return s
	}
	s.Healthy = last.Healthy
	s.CheckStatus = last.CheckStatus
	s.ContainerStatus = last.ContainerStatus
	if !IsTerminal(t.sentState()) {
		if size, resized := labels.SizeOf(last.GetLabels()); resized {
			s.Labels = labels.WithSize(size)
		}
		copyTimes(s, last)
		labels.SetShimFault(s, labels.ShimFaultOf(last))
		return s
	}
	s.Limitation = last.Limitation
	if code, exited := labels.ExitCodeOf(last.GetLabels()); exited {
		s.Labels = labels.WithExitCode(code)
	}
	copyTimes(s, last)
	labels.SetShimFault(s, labels.ShimFaultOf(last))
	if used, measured := labels.UsedOf(last.GetLabels()); measured {
		labels.AddUsed(s, used)
	}
	if labels.Value(last.GetLabels(), labels.Reason) == string(reasons.MachineShutdown) { // A job then loses no retry.
		labels.AddReason(s, reasons.MachineShutdown)
	}
	if last.Reason != nil {
		labels.AddEndReason(s, last.GetReason())
	}
	if text := last.GetMessage(); text != "" { // One call can ask for thousands of copies.
		limit := bounds.Line.Bytes
		s.Message = proto.String(message + ": " + readable.Cut(text[:min(len(text), 2*limit)], limit))
	}
	return s
}

// copyTimes adds the agent's times of a job's task to a status from the master.
func copyTimes(to, from *v1.TaskStatus) {
	if times, ok := labels.TimesOf(from.GetLabels()); ok {
		labels.AddTimes(to, times)
	}
}

// reconcileOne returns the reconciliation status of one task, or nil if an agent may still report
// the task. agentID is empty if the framework named no agent.
//
// Source: the cases are those of Mesos, master.cpp, reconcile.
func (f *Framework) reconcileOne(now time.Time, id ids.TaskID, agentID ids.AgentID, find FindAgent) *v1.TaskStatus {
	if t := f.Task(id); t != nil {
		return f.reconcileKnown(now, t)
	}
	// The answer now depends on the state of the agent. If the framework named none, use the one on
	// which the task was last seen.
	if t, ok := f.unreachable.Get(id); ok && agentID == "" {
		agentID = t.Agent
	}
	a, mayReport, ended := find(agentID)
	o := Outcome{Reason: v1.TaskStatus_REASON_RECONCILIATION}
	switch {
	case a.State == roster.Registered:
		o.State = v1.TaskState_TASK_GONE
		o.Message = "reconciliation: task is unknown to the agent"
	case a.State == roster.Unreachable:
		o.State = v1.TaskState_TASK_UNREACHABLE
		o.Message = "reconciliation: agent is unreachable"
	case a.State == roster.Gone:
		o.State = v1.TaskState_TASK_GONE_BY_OPERATOR
		o.Message = "reconciliation: agent is gone"
	case ended: // The reason tells this task, which may have run, from one that has never reached its agent.
		o = Outcome{State: v1.TaskState_TASK_GONE, Reason: v1.TaskStatus_REASON_AGENT_REMOVED, Message: "reconciliation: agent was removed"}
	case mayReport:
		return nil
	default:
		o.State = v1.TaskState_TASK_UNKNOWN
		o.Message = "reconciliation: task is unknown"
	}
	s := f.NewStatus(now, id, agentID, o)
	if a.State == roster.Unreachable {
		s.UnreachableTime = &v1.TimeInfo{Nanoseconds: proto.Int64(a.Since.UnixNano())}
	}
	return s
}

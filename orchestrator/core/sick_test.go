package core

import (
	"slices"
	"strconv"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/webhooks"
	"mezzo/api/wire/condition"
)

// health is the part of a machine that the verbs below change.
type health struct {
	broken     bool // its launches fail
	forgetful  bool // it has no condition afterwards, as if it had recovered at once
	conditions []*condition.Condition

	isShort  bool // it is healthy, but blocks the launches that would exceed its capacity
	capacity int  // of those that run
}

// These verbs make agents sick.
//
//	break_runtime HOST [forgetful]   its launches fail, and it notices that at the first one
//	fail_disk HOST                   its disk is read-only
//	fail_check HOST [unlisted]       its health check program fails; unlisted: only its offers say so yet
//	short HOST [N]                   it is healthy, but blocks each launch while N tasks run there; the default is 0
//	attention                        shows what needs attention because its launches are blocked
//	abort TASK                       its agent reports that it was killed during its launch
//	heal HOST
//	repeat_fault TASK HOST           that agent says once more that it could not start the task
//	id_in_use TASK                   the master refuses its launch, because it still has the earlier task
//	sick_alerts                      shows the bad alerts about agents
func init() {
	addVerbs(map[string]verb{
		"break_runtime": func(w *world, args []string) {
			w.machine(args[0]).health = health{broken: true, forgetful: len(args) > 1}
		},
		"fail_check": func(w *world, args []string) {
			m := w.machine(args[0])
			m.conditions, m.refused = []*condition.Condition{{Type: new(condition.CheckFailing), Message: new("no GPU")}}, nil
			if len(args) == 1 {
				w.listAgents()
			}
		},
		"fail_disk": func(w *world, args []string) {
			w.machine(args[0]).conditions = []*condition.Condition{{Type: new("DISK_FAILING"), Message: new("read-only")}}
			w.listAgents()
		},
		"short": func(w *world, args []string) {
			w.machine(args[0]).health = health{isShort: true, capacity: must(strconv.Atoi(append(args, "0")[1]))}
		},
		"attention": func(w *world, _ []string) {
			for _, a := range w.core.BlockedLaunches() {
				w.print("alert: %s; %s", a.Title, a.Next)
			}
			if b := w.core.OneOffs().Blocked(); b != nil {
				w.print("blocked: %s for %v: %s", b.Title(), w.now.Sub(b.Since).Round(time.Second), b.Why)
			}
		},
		"abort": func(w *world, args []string) {
			w.end(w.task(args[0]), v1.TaskState_TASK_KILLED, v1.TaskStatus_REASON_TASK_KILLED_DURING_LAUNCH, "killed")
		},
		"heal": func(w *world, args []string) {
			w.machine(args[0]).health = health{}
			w.listAgents()
		},
		"repeat_fault": func(w *world, args []string) {
			m := w.machine(args[1])
			w.updates = append(w.updates, update{m, agentFault(w.task(args[0]).Task, m)})
		},
		"id_in_use": func(w *world, args []string) {
			p := w.task(args[0])
			delete(w.ran, p.Task)
			w.end(p, v1.TaskState_TASK_ERROR, v1.TaskStatus_REASON_TASK_INVALID, "its ID is in use")
		},
		"sick_alerts": func(w *world, _ []string) {
			for _, a := range w.core.SickAgents() {
				if a.Verdict == webhooks.Bad {
					w.print("alert: %s: %s", a.Title, a.Cause)
				}
			}
		},
	})
}

func (h *health) isOffered() bool {
	return len(h.conditions) == 0 || condition.RestartsOnly(h.conditions)
}

func (h *health) describe(a *master.Response_GetAgents_Agent) {
	if len(h.conditions) > 0 {
		a.Conditions, a.Active = h.conditions, new(false)
	}
}

func agentFault(task string, m *machine) *v1.TaskStatus {
	s, code, message := statusOf(task, m.id, v1.TaskState_TASK_FAILED), reasons.AgentFault, "runc is broken"
	if m.isShort {
		code, message = reasons.LaunchBlocked, "no space"
	}
	s.Reason, s.Message = v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED.Enum(), &message
	labels.AddReason(s, code)
	return s
}

// failOnBrokenAgent ends a task that starts on an agent that is short or has a broken runtime, and reports whether it has.
func (w *world) failOnBrokenAgent(p *process) bool {
	m := p.agent
	running := slices.DeleteFunc(w.on(m), func(other *process) bool { return other.state != v1.TaskState_TASK_RUNNING })
	if isFull := m.isShort && len(running) >= m.capacity; !m.broken && !isFull {
		return false
	}
	if m.broken && !m.forgetful {
		m.conditions = []*condition.Condition{{Type: new("LAUNCH_FAILING"), Message: new("runc is broken")}}
		w.listAgents()
	}
	w.dropTask(p)
	delete(w.ran, p.Task)
	w.updates = slices.Concat(w.updates, []update{{m, statusOf(p.Task, m.id, v1.TaskState_TASK_STARTING)}, {m, agentFault(p.Task, m)}})
	return true
}

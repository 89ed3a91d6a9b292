package core

import (
	"slices"
	"time"

	"mezzo/agent/core/task"
	"mezzo/api/ids"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/network/request"
	"mezzo/api/reasons"
)

// The first check of a task's ports comes before a rollout ends, so that `mezzo up` can show its result. Each further
// wait is a quarter longer, up to maxPortWait. While a port is closed, the limit is closedPortWait, so that the warning ends
// soon after a slow start, as after a reboot.
const (
	firstPortWait  = 3 * time.Second
	maxPortWait    = time.Minute
	closedPortWait = 5 * time.Second
)

// CheckPorts is the effect that asks whether a container listens on the targets of its published ports. The shell answers
// with PortsChecked.
type CheckPorts struct {
	Container ids.ContainerID
	Ports     []request.Port
}

// PortsChecked is the event with the result of CheckPorts.
type PortsChecked struct {
	Container ids.ContainerID
	Missing   string       // the value for labels.NotListening; empty if the container listens on all ports
	Reason    reasons.Code // the code for Missing
	Unknown   bool         // the check has failed, and Missing has no meaning
}

func (CheckPorts) isEffect()  {}
func (PortsChecked) isEvent() {}

// portWatch schedules the checks of a task's published ports. The zero value schedules no checks.
type portWatch struct {
	ports   []request.Port
	wait    time.Duration // before the next check; 0 until the task runs
	due     time.Time     // of the next check; zero while one is under way
	missing string        // the last result, as in PortsChecked
	reason  reasons.Code  // the code for missing
}

// newPortWatch watches only the tasks of the built-in scheduler's services. Other frameworks don't expect these updates.
func newPortWatch(info *v1.TaskInfo) portWatch {
	if labels.Value(info.GetLabels(), labels.Project) == "" || !isService(info) || info.GetExecutor() != nil {
		return portWatch{}
	}
	r, _ := request.OfTask(info, nil) // an invalid task has no ports
	return portWatch{ports: r.Ports}
}

// schedule sets the time of the next check.
func (w *portWatch) schedule(now time.Time) {
	w.wait = min(max(w.wait*5/4, firstPortWait), maxPortWait)
	if w.missing != "" {
		w.wait = min(w.wait, closedPortWait)
	}
	w.due = now.Add(w.wait)
}

// checkPorts emits CheckPorts for a running task if that is due.
func (c *Core) checkPorts(e *taskEntry) {
	switch w := &e.container.ports; {
	case len(w.ports) == 0 || e.life.State() != task.Running:
	case w.wait == 0:
		w.schedule(c.now)
	case !w.due.IsZero() && !w.due.After(c.now):
		w.due = time.Time{}
		c.emit(CheckPorts{e.container.id, w.ports})
	}
}

// portsChecked sends a status update if the result of the check has changed.
func (c *Core) portsChecked(ev PortsChecked) {
	e := c.taskIn(ev.Container)
	if e == nil || e.life.State() != task.Running {
		return
	}
	e.container.ports.schedule(c.now)
	e.touch(c)
	if ev.Unknown || ev.Missing == e.container.ports.missing {
		return
	}
	e.container.ports.missing, e.container.ports.reason = ev.Missing, ev.Reason
	e.stream.Supersede(v1.TaskState_TASK_RUNNING)
	c.stepTask(e, task.StatusChanged{})
}

// describe adds the last result to a status of a running task.
func (w *portWatch) describe(s *v1.TaskStatus) {
	if w.missing == "" || s.GetState() != v1.TaskState_TASK_RUNNING {
		return
	}
	label := &v1.Label{Key: new(labels.NotListening), Value: new(w.missing)}
	s.Labels = &v1.Labels{Labels: append(slices.Clip(s.GetLabels().GetLabels()), label)}
	labels.AddReason(s, w.reason)
	if s.GetMessage() == "" {
		s.Message = label.Value
	}
}

package core

import (
	"cmp"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/readiness"
)

// describeReadiness adds to the status of a running task that it is ready, or why it is not. The message explains the gravest finding.
func (e *taskEntry) describeReadiness(s *v1.TaskStatus) {
	if s.GetState() != v1.TaskState_TASK_RUNNING {
		return
	}
	w := &e.container.ports
	checkReason, checkWhy := e.probes.MissingProgram()
	f := readiness.Findings{
		Frozen: e.container.frozenWhy != "", CheckReason: checkReason,
		NotListening: w.missing, PortReason: w.reason, Listening: w.served, Unopened: w.awaited,
	}
	if w.unrouted {
		f.Unopened = cmp.Or(w.awaited, labels.ListPorts(w.sites))
	}
	f.AddTo(s)
	if w.routesLabel != "" {
		addLabel(s, labels.Routes, w.routesLabel)
	}
	if message := cmp.Or(e.container.frozenWhy, checkWhy, s.GetMessage(), w.missing); message != "" {
		s.Message = &message
	}
}

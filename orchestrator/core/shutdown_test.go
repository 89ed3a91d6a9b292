package core

import (
	"slices"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
)

// shut_down HOST   its agent stops all tasks, and falls silent after their last updates
// expire HOST      its agent, which is silent, turns out to run with an expired certificate
// boot HOST        it returns
func init() {
	addVerbs(map[string]verb{
		"shut_down": func(w *world, args []string) {
			m := w.machine(args[0])
			m.foreign = m.total // It is no longer offered.
			for _, p := range slices.Clone(w.tasks) {
				if p.agent == m {
					w.end(p, v1.TaskState_TASK_GONE, v1.TaskStatus_REASON_AGENT_RESTARTED, "the machine shuts down")
					labels.AddReason(w.updates[len(w.updates)-1].status, reasons.MachineShutdown)
				}
			}
			w.pass(0)
			m.shutDown = true
			w.setLost(m, true)
		},
		"expire": func(w *world, args []string) {
			m := w.machine(args[0])
			m.expired = true
			w.setLost(m, true)
		},
		"boot": func(w *world, args []string) {
			m := w.machine(args[0])
			m.expired = false
			m.shutDown, m.foreign = false, nil
			w.setLost(m, false)
		},
	})
}

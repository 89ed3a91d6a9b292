package sim

import (
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/maintenance"
	mastercore "mezzo/master/core"
	"mezzo/master/workload"
	"mezzo/orchestrator/core/state"
)

// restartDelay is how long systemd waits before it starts an agent that has exited.
const restartDelay = 2 * time.Second

// takeDown does as an operator who posts to /machine/down, and after the duration to /machine/up.
func takeDown(w *world, a arguments) {
	for _, m := range a.hosts(0) {
		machines := []*v1.MachineID{{Hostname: &m.name}}
		start := &v1.TimeInfo{Nanoseconds: new(w.now.UnixNano())}
		window := &maintenance.Window{MachineIds: machines, Unavailability: &v1.Unavailability{Start: start}}
		if t := w.leader(); t != nil {
			t.step(mastercore.SetSchedule{Schedule: &maintenance.Schedule{Windows: []*maintenance.Window{window}}}, nil)
			t.step(mastercore.StartMaintenance{Machines: machines}, nil)
		}
		w.until(a.duration(1), func() {
			operator := newProcess(w.clock)
			operator.every(time.Second, func() {
				if t := w.leader(); t != nil { // An error means that an earlier call has succeeded.
					t.step(mastercore.StopMaintenance{Machines: machines}, func(error) { operator.dead = true })
				}
			})
		})
	}
}

// markGone calls MARK_AGENT_GONE for a machine that may still run.
func markGone(w *world, a arguments) {
	for _, m := range a.hosts(0) {
		if t := w.leader(); t != nil && m.disk.agentID != nil {
			t.step(mastercore.MarkAgentGone{Agent: ids.AgentID(m.disk.agentID.GetValue())}, nil)
		}
	}
}

// exitRemoved ends an agent that a master has shut down. It starts again without its ID.
func (a *agent) exitRemoved() {
	a.after(time.Millisecond, func() {
		a.w.strike(restartDelay, &a.host.faults.agentDown)
		a.host.disk.forgetID()
	})
}

// checkStaysGone checks a status that the services get: a task that the master has declared gone with its agent never runs again.
func (c *checks) checkStaysGone(s *v1.TaskStatus) {
	t := c.tasks[s.GetTaskId().GetValue()]
	withAgent := workload.IsTerminal(s.GetState()) && s.GetReason() == v1.TaskStatus_REASON_AGENT_REMOVED
	switch agent := s.GetAgentId().GetValue(); {
	case t == nil:
	case s.GetState() == v1.TaskState_TASK_GONE_BY_OPERATOR, withAgent:
		t.goneWith = agent
	case t.goneWith != "" && t.goneWith == agent && state.IsLive(s.GetState()) && c.w.backups.restores == 0:
		c.w.fail(Revived, "%s was reported as gone, and is now %v", t.id, s.GetState())
	}
}

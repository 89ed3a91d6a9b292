package core

import (
	"maps"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

// This file keeps an agent from running tasks that the master does not count. The master would offer their resources again.
// Such tasks can arise when a framework reuses a framework ID or a task ID.

// farewells lists the removed frameworks about which an agent may still send messages on its current connection. If a new
// framework with the same ID launched a task there, the end of an old task could count for the new one.
type farewells struct {
	pings, pongs int                     // the number of pings sent to the agent, and of pongs received
	until        map[ids.FrameworkID]int // when pongs reaches this value, all messages about the framework have arrived
}

// pong counts the agent's answer to a ping, and forgets the frameworks whose messages have all arrived.
func (f *farewells) pong() {
	f.pongs++
	maps.DeleteFunc(f.until, func(_ ids.FrameworkID, n int) bool { return n <= f.pongs })
}

// check returns an error if a framework must not launch tasks on the agent yet.
func (f *farewells) check(id ids.FrameworkID) error {
	if _, waits := f.until[id]; waits {
		return invalid("the agent is still removing an earlier framework with the same ID; launch again in a minute")
	}
	return nil
}

// shutDownFramework tells an agent that a framework was removed.
func (c *Core) shutDownFramework(a *agent, id ids.FrameworkID) {
	if !a.Connected {
		return // when the agent reconnects, attach shuts down the removed frameworks that the agent reports
	}
	c.sendAgent(a, shutdownFrameworkMessage(id))
	if a.farewells.until == nil {
		a.farewells.until = map[ids.FrameworkID]int{}
	}
	a.farewells.until[id] = a.farewells.pings + 2 // two pongs, because the first can overtake updates that wait for the agent's disk
}

// duplicateGrace is the grace period of a task that stopDuplicate kills.
const duplicateGrace = 5 * time.Second

// stopDuplicate kills a task that agent a reports, although its framework has another task with that ID elsewhere. A custom executor
// could ignore the kill, so stopDuplicate stops that executor too.
func (c *Core) stopDuplicate(a *agent, t *workload.Task) {
	const message = "Killed because its framework has a task with the same ID on another agent"
	grace := &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(duplicateGrace.Nanoseconds())}}
	c.sendAgent(a, killMessage(t, workload.Kill{Policy: grace, Message: message}))
	if x := executorOf(a, t); x != nil && x.Info.GetType() != v1.ExecutorInfo_DEFAULT {
		c.sendAgent(a, preemptExecutorMessage(t.Framework, x.ID, duplicateGrace, message))
	}
}

func preemptExecutorMessage(f ids.FrameworkID, id ids.ExecutorID, grace time.Duration, message string) *link.FromMaster {
	m := &link.ShutdownExecutor{FrameworkId: f.Proto(), ExecutorId: id.Proto(), Preempted: message, MaxGraceNanos: grace.Nanoseconds()}
	return &link.FromMaster{Message: &link.FromMaster_ShutdownExecutor{ShutdownExecutor: m}}
}

// preemptTask kills a task, which gets at most the time grace to exit. pairs are further keys and values for the log.
func (c *Core) preemptTask(t *workload.Task, grace time.Duration, message string, pairs ...string) {
	limit := &v1.DrainConfig{MaxGracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(grace.Nanoseconds())}}
	earlier, _ := c.agents[t.Agent].work.Killed(t)
	c.killTask(t, workload.Kill{
		Policy: roster.DrainPolicy(limit, t.Info.GetKillPolicy(), earlier.Policy),
		Reason: v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum(), Message: message,
	})
	c.counts[TasksPreempted]++
	pairs = append([]string{"task_id", string(t.ID), "framework_id", string(t.Framework), "agent_id", string(t.Agent)}, pairs...)
	c.trace(Info, "task preempted", pairs...)
}

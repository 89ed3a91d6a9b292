package core

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/master/framework"
	"mezzo/master/workload"
)

// removeExecutor removes an executor and releases its resources.
func (c *Core) removeExecutor(x *workload.Executor) {
	c.workload.RemoveExecutor(x)
	c.routes.EndExecutor(c.now, x.Agent, x.Framework, x.ID)
	if !x.Resources.IsEmpty() {
		c.releaseUsed(x.Framework, x.Agent, x.Resources)
	}
}

// executorExited removes an executor that exited, and sends a FAILURE event to its framework. The executor stays if the exit
// has crossed a launch into it, because the agent then starts it again, and later reports another exit.
func (c *Core) executorExited(a *agent, m *link.ExecutorExited) {
	c.counts[MessagesExitedExecutor]++
	x := a.work.Executor(ids.FrameworkID(m.GetFrameworkId().GetValue()), ids.ExecutorID(m.GetExecutorId().GetValue()))
	if x == nil {
		return // its framework was removed
	}
	if !a.work.HasStagingTask(x) {
		c.removeExecutor(x)
	}
	c.send(c.frameworks.Get(x.Framework), &scheduler.Event{Type: scheduler.Event_FAILURE.Enum(), Failure: &scheduler.Event_Failure{
		AgentId: a.ID.Proto(), ExecutorId: x.ID.Proto(), Status: proto.Int32(m.GetStatus()),
	}})
	c.trace(Info, "executor exited", "executor_id", string(x.ID), "framework_id", string(x.Framework),
		"agent_id", string(a.ID), "status", fmt.Sprint(m.GetStatus()))
}

// executorMessage forwards a message from an executor to its framework.
func (c *Core) executorMessage(a *agent, m *link.ExecutorMessage) {
	c.counts[MessagesExecutorToFramework]++
	f := c.frameworks.Get(ids.FrameworkID(m.GetFrameworkId().GetValue()))
	// Drop the message if there is no connected framework, or if it is meant for a predecessor of f.
	// a.endedFrameworks[f.ID] means that the agent reported a removed framework whose ID f now
	// reuses. An executor that the master does not know then belongs to the removed framework.
	// In a closed cluster, it may also be an invention of the agent.
	isUnknown := f == nil || a.work.Executor(f.ID, ids.ExecutorID(m.GetExecutorId().GetValue())) == nil
	if f == nil || !f.Connected || isUnknown && (a.endedFrameworks[f.ID] || c.signer != nil) {
		c.counts[InvalidExecutorToFrameworkMessages]++
		c.counts[DroppedMessages]++
		return
	}
	c.counts[ValidExecutorToFrameworkMessages]++
	c.send(f, &scheduler.Event{Type: scheduler.Event_MESSAGE.Enum(), Message: &scheduler.Event_Message{
		AgentId: a.ID.Proto(), ExecutorId: m.GetExecutorId(), Data: m.GetData(),
	}})
}

// messageExecutor performs MESSAGE, which forwards a framework's message to its executor. Delivery
// is best effort, as in Mesos.
func (c *Core) messageExecutor(f *framework.Member, call *scheduler.Call_Message) {
	a := c.agents[ids.AgentID(call.GetAgentId().GetValue())]
	if a == nil || !a.Connected || a.work.Executor(f.ID, ids.ExecutorID(call.GetExecutorId().GetValue())) == nil {
		c.counts[InvalidFrameworkToExecutorMessages]++
		c.dropCall(Debug, f, "message to an unknown executor dropped", "executor_id", call.GetExecutorId().GetValue())
		return
	}
	c.counts[ValidFrameworkToExecutorMessages]++
	c.sendAgent(a, &link.FromMaster{Message: &link.FromMaster_ExecutorMessage{ExecutorMessage: &link.ExecutorMessage{
		FrameworkId: f.ID.Proto(), ExecutorId: call.GetExecutorId(), Data: call.GetData(),
	}}})
}

// shutdownExecutor performs SHUTDOWN, which asks the agent to stop an executor and its tasks.
func (c *Core) shutdownExecutor(f *framework.Member, call *scheduler.Call_Shutdown) {
	a := c.agents[ids.AgentID(call.GetAgentId().GetValue())]
	if a == nil || a.work.Executor(f.ID, ids.ExecutorID(call.GetExecutorId().GetValue())) == nil {
		c.dropCall(Debug, f, "shutdown of an unknown executor dropped", "executor_id", call.GetExecutorId().GetValue())
		return
	}
	c.sendAgent(a, &link.FromMaster{Message: &link.FromMaster_ShutdownExecutor{ShutdownExecutor: &link.ShutdownExecutor{
		FrameworkId: f.ID.Proto(), ExecutorId: call.GetExecutorId(),
	}}})
}

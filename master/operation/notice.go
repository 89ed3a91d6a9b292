package operation

import (
	"google.golang.org/protobuf/proto"

	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master/roster"
)

// Notice is a status that a framework gets from the master, in place of the agent. It needs no
// acknowledgement.
type Notice struct {
	Framework ids.FrameworkID
	Status    *v1.OperationStatus
}

// Missed removes the operations that an agent does not know when it reregisters with reported. They are
// over: either the last status was acknowledged, or the operation never reached the agent. In the second
// case its framework gets OPERATION_DROPPED.
func (t *Tracker) Missed(agent ids.AgentID, reported []*link.OperationUpdate) []Notice {
	known := make(map[string]bool)
	for _, m := range reported {
		known[string(m.GetUuid())] = true
	}
	var notices []Notice
	for _, o := range t.On(agent) {
		if known[o.UUID] {
			continue
		}
		t.Remove(o)
		if !o.AwaitsAcknowledgement() {
			notices = o.end(notices, v1.OperationState_OPERATION_DROPPED, "the agent came back and does not know the operation")
		}
	}
	return notices
}

// RemoveAgent removes the operations of an agent that is removed itself. tasks is the state that the
// agent's tasks get; the operations get the one that corresponds to it.
func (t *Tracker) RemoveAgent(agent ids.AgentID, tasks v1.TaskState, why string) []Notice {
	state := v1.OperationState_OPERATION_DROPPED
	switch tasks {
	case v1.TaskState_TASK_UNREACHABLE:
		state = v1.OperationState_OPERATION_UNREACHABLE
	case v1.TaskState_TASK_GONE_BY_OPERATOR:
		state = v1.OperationState_OPERATION_GONE_BY_OPERATOR
	}
	var notices []Notice
	for _, o := range t.On(agent) {
		t.Remove(o)
		notices = o.end(notices, state, why)
	}
	return notices
}

// end appends the last status of o to notices. Frameworks get statuses only for operations that they
// gave an id.
func (o *Operation) end(notices []Notice, state v1.OperationState, why string) []Notice {
	if o.Info.Id == nil {
		return notices
	}
	return append(notices, Notice{o.Framework, &v1.OperationStatus{
		OperationId: o.Info.Id, State: state.Enum(), Message: proto.String(why), AgentId: o.Agent.Proto(),
	}})
}

// Reconcile answers RECONCILE_OPERATIONS with the newest status of each operation that the call names. If
// it names none, these are all operations that the framework gave an id. find returns what the master
// remembers about an agent.
func (t *Tracker) Reconcile(
	framework ids.FrameworkID, call *scheduler.Call_ReconcileOperations, find func(ids.AgentID) roster.Agent,
) []Notice {
	var notices []Notice
	known := make(map[string]*Operation)
	for _, o := range t.Of(framework) {
		if o.Info.Id == nil {
			continue
		}
		known[o.Info.GetId().GetValue()] = o
		if len(call.GetOperations()) == 0 {
			notices = append(notices, Notice{framework, o.reconciled()})
		}
	}
	for _, op := range call.GetOperations() {
		if o := known[op.GetOperationId().GetValue()]; o != nil {
			notices = append(notices, Notice{framework, o.reconciled()})
			continue
		}
		notices = append(notices, Notice{framework, &v1.OperationStatus{
			OperationId: op.OperationId,
			State:       unknownOn(find(ids.AgentID(op.GetAgentId().GetValue())).State).Enum(),
			Message:     proto.String("reconciliation: operation is unknown"),
			AgentId:     op.AgentId,
		}})
	}
	return notices
}

// reconciled returns the newest status of o as reconciliation reports it.
func (o *Operation) reconciled() *v1.OperationStatus {
	s := proto.CloneOf(o.Latest())
	s.Uuid, s.AgentId, s.Message = nil, o.Agent.Proto(), proto.String("reconciliation: latest operation state")
	return s
}

// unknownOn returns the state of an operation that the master does not know, on an agent in this state.
func unknownOn(agent roster.State) v1.OperationState {
	switch agent {
	case roster.Recovered:
		return v1.OperationState_OPERATION_RECOVERING
	case roster.Unreachable:
		return v1.OperationState_OPERATION_UNREACHABLE
	case roster.Gone:
		return v1.OperationState_OPERATION_GONE_BY_OPERATOR
	case roster.Unknown, roster.Registered:
	}
	return v1.OperationState_OPERATION_UNKNOWN
}

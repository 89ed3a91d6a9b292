package core

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/framework"
)

// Counter identifies a metric that counts events since this master became the leader. It is an index
// into Counts.
type Counter int

// The counters. The shell maps them to metric names. A Messages… counter counts the calls or
// messages of one type that the master received, whether valid or not.
const (
	MessagesRegisterFramework Counter = iota
	MessagesReregisterFramework
	MessagesUnregisterFramework
	MessagesRegisterAgent
	MessagesReregisterAgent
	MessagesKillTask
	MessagesLaunchTasks
	MessagesDeclineOffers
	MessagesReviveOffers
	MessagesSuppressOffers
	MessagesReconcileTasks
	MessagesReconcileOperations
	MessagesResourceRequest
	MessagesFrameworkToExecutor
	MessagesStatusUpdate
	MessagesUpdateAgent
	MessagesStatusUpdateAcknowledgement
	MessagesOperationStatusUpdateAcknowledgement
	ValidStatusUpdates
	InvalidStatusUpdates
	ValidStatusUpdateAcknowledgements
	InvalidStatusUpdateAcknowledgements
	ValidOperationStatusUpdateAcknowledgements
	InvalidOperationStatusUpdateAcknowledgements
	ValidFrameworkToExecutorMessages
	InvalidFrameworkToExecutorMessages
	MessagesExecutorToFramework
	ValidExecutorToFrameworkMessages
	InvalidExecutorToFrameworkMessages
	MessagesExitedExecutor
	DroppedMessages // calls, operations and messages that had no effect
	AgentRegistrations
	AgentReregistrations
	AgentRemovals
	AgentRemovalsRegistered // replaced by a new agent at the same address
	AgentRemovalsUnhealthy  // missed pings, or stayed disconnected
	RecoveryAgentRemovals   // did not reregister after a master failover
	AgentRemovalsByOperator
	AgentsUnreachable
	TasksFinished
	TasksFailed
	TasksKilled
	TasksError
	TasksLost
	TasksDropped
	TasksGone
	TasksGoneByOperator
	AllocationRuns
	RequestsSatisfied // resource requests that an offer has met
	RequestsRefused   // REQUEST calls that were rejected
	InverseOffersSent
	InverseOffersAccepted
	InverseOffersDeclined
	InverseOffersRescinded
	TasksPreempted // tasks that the master has preempted
	numCounters
)

// Counts is the value of each Counter.
type Counts [numCounters]uint64

// TaskEnd is the key by which the metrics group ended tasks.
type TaskEnd struct {
	State  v1.TaskState
	Source v1.TaskStatus_Source
	Reason v1.TaskStatus_Reason
}

var endCounters = map[v1.TaskState]Counter{
	v1.TaskState_TASK_FINISHED:         TasksFinished,
	v1.TaskState_TASK_FAILED:           TasksFailed,
	v1.TaskState_TASK_KILLED:           TasksKilled,
	v1.TaskState_TASK_ERROR:            TasksError,
	v1.TaskState_TASK_LOST:             TasksLost,
	v1.TaskState_TASK_DROPPED:          TasksDropped,
	v1.TaskState_TASK_GONE:             TasksGone,
	v1.TaskState_TASK_GONE_BY_OPERATOR: TasksGoneByOperator,
}

// countEnd updates the metrics for a task of f that ended with status s.
func (c *Core) countEnd(f *framework.Member, s *v1.TaskStatus) {
	if n, ok := endCounters[s.GetState()]; ok {
		c.counts[n]++
		f.Counts.Ended[s.GetState()]++
	}
	if s.Reason != nil {
		c.taskEnds[TaskEnd{s.GetState(), s.GetSource(), s.GetReason()}]++
	}
}

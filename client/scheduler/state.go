package scheduler

import v1 "mezzo/api/mesos/v1"

// Ended reports whether a framework should stop waiting for a task in this state. That is true for
// all terminal states, and for TASK_UNKNOWN, which means that the master knows neither the task nor
// its agent. A task that is TASK_UNREACHABLE has not ended.
//
// A task that is TASK_LOST or TASK_UNKNOWN may still run on an agent that the master can't reach.
func Ended(s v1.TaskState) bool {
	switch s {
	case v1.TaskState_TASK_FINISHED, v1.TaskState_TASK_FAILED, v1.TaskState_TASK_KILLED, v1.TaskState_TASK_ERROR,
		v1.TaskState_TASK_LOST, v1.TaskState_TASK_DROPPED, v1.TaskState_TASK_GONE, v1.TaskState_TASK_GONE_BY_OPERATOR,
		v1.TaskState_TASK_UNKNOWN:
		return true
	}
	return false
}

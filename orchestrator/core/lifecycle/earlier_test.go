package lifecycle

import (
	"testing"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/state"
)

// TestRemovalOfEarlierAgent checks that a late answer about a removed agent does not end a launch with the same ID on another one.
func TestRemovalOfEarlierAgent(t *testing.T) {
	task := &state.Task{TaskRecord: state.TaskRecord{Agent: "own"}, Slot: &state.Slot{Service: &state.Service{}}}
	for agent, want := range map[ids.AgentID]bool{"own": false, "earlier": true} {
		status := &v1.TaskStatus{State: v1.TaskState_TASK_GONE.Enum(), Reason: v1.TaskStatus_REASON_AGENT_REMOVED.Enum(), AgentId: agent.Proto()}
		if got := isAboutEarlierLaunch(task, status); got != want {
			t.Errorf("the removal of the %s agent is ignored: %t, want %t", agent, got, want)
		}
	}
}

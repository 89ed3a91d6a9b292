package lifecycle

import (
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/state"
)

// A status of the master has the cause of the update that it has overtaken, except that the program may always have started.
func TestCauseOfAnAnswer(t *testing.T) {
	for _, c := range []struct {
		state  v1.TaskState
		reason v1.TaskStatus_Reason
		want   onexit.Cause
	}{
		{v1.TaskState_TASK_KILLED, v1.TaskStatus_REASON_AGENT_DRAINING, onexit.Drained},
		{v1.TaskState_TASK_GONE, v1.TaskStatus_REASON_CONTAINER_PREEMPTED, onexit.Evicted},
		{v1.TaskState_TASK_FAILED, v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY, onexit.OutOfMemory},
		{v1.TaskState_TASK_FAILED, v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED, onexit.Failed},
	} {
		for _, own := range []v1.TaskStatus_Reason{v1.TaskStatus_REASON_RECONCILIATION, v1.TaskStatus_REASON_AGENT_REREGISTERED} {
			answer := &v1.TaskStatus{State: &c.state, Reason: &own}
			labels.AddEndReason(answer, c.reason)
			if got := CauseOf(&state.Task{Slot: &state.Slot{Service: &state.Service{}}}, answer); got != c.want {
				t.Errorf("%v in %v: got the cause %d, want %d", c.reason, own, got, c.want)
			}
		}
	}
}

func TestCauseOf(t *testing.T) {
	// Each case has the last state, its reason, and further facts about the task and the status.
	for want, cases := range map[onexit.Cause][]string{
		onexit.Succeeded:    {"finished - ran"},
		onexit.Failed:       {"failed - ran", "failed -", "killed - ran unhealthy", "failed container_launch_failed ran"},
		onexit.OutOfMemory:  {"failed container_limitation_memory ran"},
		onexit.Killed:       {"killed - ran", "killed - ran healthy", "killed agent_reregistered ran"},
		onexit.Refused:      {"error task_invalid"},
		onexit.LaunchFailed: {"failed container_launch_failed"},
		onexit.Dropped:      {"dropped invalid_offers"},
		onexit.Drained:      {"killed agent_draining ran", "finished - ran drained", "killed agent_draining killing", "killed reconciliation drained"},
		onexit.DrainedEarly: {"killed agent_draining", "killed - drained"},
		onexit.Evicted:      {"gone container_preempted ran"},
		onexit.EvictedEarly: {"gone container_preempted"},
		onexit.Gone:         {"gone reconciliation ran", "dropped agent_reregistered ran"},
		onexit.GoneEarly:    {"gone reconciliation", "gone - container", "dropped agent_reregistered"},
		onexit.Vanished: {
			"gone agent_removed", "gone agent_restarted ran", "gone_by_operator -", "failed agent_disconnected ran", "gone reconciliation container",
		},
	} {
		for _, text := range cases {
			words := strings.Fields(strings.ToUpper(text))
			has := func(fact string) bool { return slices.Contains(words[2:], fact) }
			task := &state.Task{Slot: &state.Slot{Service: &state.Service{}}, DrainAnnounced: has("DRAINED")}
			status := &v1.TaskStatus{
				State:  v1.TaskState(v1.TaskState_value["TASK_"+words[0]]).Enum(),
				Reason: v1.TaskStatus_Reason(v1.TaskStatus_Reason_value["REASON_"+words[1]]).Enum(),
			}
			if has("RAN") {
				task.Running = time.Unix(1e9, 0)
			}
			if has("KILLING") {
				task.State = v1.TaskState_TASK_KILLING
			}
			if has("HEALTHY") || has("UNHEALTHY") {
				status.Healthy = new(has("HEALTHY"))
			}
			if has("CONTAINER") {
				status.ContainerStatus = &v1.ContainerStatus{}
			}
			if got := CauseOf(task, status); got != want {
				t.Errorf("%s: got the cause %d, want %d", text, got, want)
			}
		}
	}
}

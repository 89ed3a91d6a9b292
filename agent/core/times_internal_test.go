package core

import (
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
)

// TestTimesOfAJob checks that the last status has the time of the exit, also if the agent learns of it much later.
func TestTimesOfAJob(t *testing.T) {
	info := &v1.TaskInfo{Labels: &v1.Labels{Labels: []*v1.Label{{Key: new(runLabel), Value: new("1")}}}}
	var statuses []*v1.TaskStatus
	for i, state := range []v1.TaskState{
		v1.TaskState_TASK_STARTING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_FINISHED,
	} {
		e := &taskEntry{info: info, statuses: statuses} // A restart of the agent keeps only these.
		e.container.exitedAt = time.Unix(405, 0)
		if i == 2 {
			e.container.setup = time.Second
		}
		s := &v1.TaskStatus{State: &state}
		e.describeTimes(time.Unix(int64(100*(i+1)), 0), s)
		statuses = append(statuses, s)
	}
	want := labels.Times{Arrived: time.Unix(100, 0), Started: time.Unix(300, 0), Ended: time.Unix(405, 0), Setup: time.Second}
	if got, _ := labels.TimesOf(statuses[4].GetLabels()); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

package core

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/core/task"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/clock/clocktest"
)

// TestLimitEndsWithProgram lets a time limit pass while the results of a program that has succeeded are written to the disk.
func TestLimitEndsWithProgram(t *testing.T) {
	w := newWorld()
	w.attach(t)
	run := w.nextTask(false)
	run.Task.HealthCheck, run.Task.MaxCompletionTime = nil, &v1.DurationInfo{Nanoseconds: new(int64(time.Hour))}
	w.step(t, runTask(run))
	e := w.core.live[0]
	w.launching = nil
	w.launched(t, e.container.id)
	w.step(t, ProcessEnded{e.container.id})
	w.now = w.now.Add(2 * time.Hour)
	w.step(t, Tick{})
	if state := e.life.State(); state != task.Running {
		t.Errorf("after its limit, a task whose program has ended in time is %v", state)
	}
}

// TestKillAfterProgram kills a task while the results of its program, which has succeeded, are written to the disk.
func TestKillAfterProgram(t *testing.T) {
	w := newWorld()
	w.attach(t)
	run := w.nextTask(false)
	run.Task.HealthCheck = nil
	w.step(t, runTask(run))
	e := w.core.live[0]
	w.launching = nil
	w.launched(t, e.container.id)
	w.step(t, ProcessEnded{e.container.id})
	w.step(t, Evict{Container: e.container.id, End: task.End{Reason: v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum()}})
	w.running = nil
	w.step(t, Exited{Container: e.container.id})
	if state := e.statuses[len(e.statuses)-1].GetState(); state != v1.TaskState_TASK_FINISHED {
		t.Errorf("a task whose program has succeeded before the kill ends with %v", state)
	}
	if n := w.core.counters.Preempted; n != 0 {
		t.Errorf("%d preemptions are counted", n)
	}
}

// TestRecoveredLimitIgnoresSteps checks that a time limit that the agent has read from its disk ends neither early nor late.
func TestRecoveredLimitIgnoresSteps(t *testing.T) {
	for _, step := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		w := newWorld()
		w.now = clocktest.Reading(w.now, 0)
		w.attach(t)
		run := w.nextTask(false)
		run.Framework.Checkpoint = proto.Bool(true)
		run.Task.HealthCheck, run.Task.MaxCompletionTime = nil, &v1.DurationInfo{Nanoseconds: new(int64(time.Hour))}
		w.step(t, runTask(run))
		id := w.core.live[0].container.id
		w.launching = nil
		w.launched(t, id)
		w.crash(t, false /* reboot */, false /* started */)

		stepped := clocktest.Step(w.now, step)
		for _, passed := range []time.Duration{59 * time.Minute, 61 * time.Minute} {
			w.now = stepped.Add(passed)
			w.step(t, Tick{})
			if state := w.core.taskIn(id).life.State(); (state == task.Running) != (passed < time.Hour) {
				t.Errorf("%v after a step of %v, a task with a limit of an hour is %v", passed, step, state)
			}
		}
	}
}

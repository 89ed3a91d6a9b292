package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/secrets"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/wire/grant"
	"mezzo/api/wire/link"
	"mezzo/internal/testenv"
)

func newAttachedCore() *Core {
	c := newTestCore()
	c.cfg.ExecutorRegistrationTimeout = time.Minute
	n := 0
	c.cfg.NewID = func() [16]byte { n++; return [16]byte{14: byte(n >> 8), 15: byte(n)} }
	c.Step(epoch, Attached{&link.Welcome{AgentId: ids.AgentID("a1").Proto()}})
	return c
}

func frameworkOf(principal string, n int) *v1.FrameworkInfo {
	return &v1.FrameworkInfo{Id: ids.FrameworkID(fmt.Sprint(principal, n)).Proto(), Principal: &principal}
}

// subscribeExecutor starts a custom executor with the task "t", and returns its container.
func subscribeExecutor(t *testing.T, c *Core, f *v1.FrameworkInfo) ids.ContainerID {
	t.Helper()
	x := &v1.ExecutorInfo{ExecutorId: ids.ExecutorID("e").Proto(), Command: &v1.CommandInfo{Value: new("x")}}
	c.Step(epoch, runTask(&link.RunTask{
		Framework: f, Task: &v1.TaskInfo{TaskId: ids.TaskID("t").Proto(), AgentId: ids.AgentID("a1").Proto(), Executor: x},
	}))
	container, _, err := c.ExecutorContainer(ids.FrameworkID(f.GetId().GetValue()), "e")
	if err != nil {
		t.Fatal(err)
	}
	c.Step(epoch, Launched{Container: container, PID: 1})
	c.Step(epoch, ExecutorSubscribed{Container: container})
	return container
}

// TestPendingUpdatesAreShared checks that more frameworks get a principal no more unacknowledged updates.
func TestPendingUpdatesAreShared(t *testing.T) {
	c := newAttachedCore()
	defer func(n int64) { pendingBytesLimit.Each = n }(pendingBytesLimit.Each)
	pendingBytesLimit.Each = 7 * bounds.MiB / 2
	send := func(principal string, n int) error {
		container := subscribeExecutor(t, c, frameworkOf(principal, n))
		s := &v1.TaskStatus{
			TaskId: ids.TaskID("t").Proto(), State: v1.TaskState_TASK_RUNNING.Enum(), Uuid: fmt.Appendf(nil, "%016d", n),
			Data: make([]byte, bounds.MiB),
		}
		err := c.CheckUpdate(container, s)
		if err == nil {
			c.Step(epoch, ExecutorUpdate{Container: container, Status: s})
		}
		return err
	}
	for n := range 5 {
		if err := send("greedy", n); errors.Is(err, errs.Exhausted) != (n >= 3) {
			t.Errorf("the update of framework %d: %v", n, err)
		}
	}
	if err := send("modest", 0); err != nil {
		t.Error(err)
	}
}

// TestNestedContainersAreShared lets principals nest all the containers that they can, in several executors each.
func TestNestedContainersAreShared(t *testing.T) {
	c := newAttachedCore()
	defer func(n int64) { nestedLimit.Total = n }(nestedLimit.Total)
	nestedLimit.Total = 16
	for _, row := range []struct {
		principal string
		want      int
	}{{"greedy", 12}, {"second", 2}} {
		got := 0
		for n := range 20 {
			id := &v1.ContainerID{Value: new("inner"), Parent: subscribeExecutor(t, c, frameworkOf(row.principal, n)).Proto()}
			call := &agent.Call_LaunchContainer{ContainerId: id, Command: &v1.CommandInfo{Value: new("x")}}
			effects := c.Step(epoch, LaunchContainer{Call: 1, What: call, Grant: grant.Everything()})
			if slices.ContainsFunc(effects, func(e Effect) bool { l, ok := e.(Launch); return ok && l.Owner.Principal == row.principal }) {
				got++
			}
		}
		if got != row.want {
			t.Errorf("%s got %d nested containers, want %d", row.principal, got, row.want)
		}
	}
}

// TestCompletedTasksAreShared checks that a principal with many small frameworks loses its own completed tasks, and not those
// of another. One run exceeds the number of frameworks, and the other the memory.
func TestCompletedTasksAreShared(t *testing.T) {
	for _, maxFrameworks := range []int{5, 1000} {
		c := newAttachedCore()
		c.cfg.MaxCompletedFrameworks, c.cfg.MaxCompletedTasksPerFramework = maxFrameworks, 100
		labels := &v1.Labels{Labels: []*v1.Label{{Key: new(strings.Repeat("x", 60*bounds.KiB))}}}
		complete := func(f *v1.FrameworkInfo, tasks int) {
			for n := range tasks {
				failAndAcknowledge(c, f, &v1.TaskInfo{TaskId: ids.TaskID(fmt.Sprint(n)).Proto(), AgentId: ids.AgentID("a1").Proto(), Labels: labels})
			}
		}
		complete(frameworkOf("modest", 0), 20)
		for n := range 60 {
			complete(frameworkOf("greedy", n), 10)
		}
		if f := c.View().Completed[0]; f.Info.GetPrincipal() != "modest" || len(f.Completed) != 20 || c.Check() != nil {
			t.Errorf("the oldest framework is %s, with %d tasks; want modest0, with 20 (%v)", f.Info.GetId(), len(f.Completed), c.Check())
		}
	}
}

// TestSecretsAreShared checks that the agent bounds an account's secrets even if no master does, and that it keeps none of
// a task that has ended without a launch.
func TestSecretsAreShared(t *testing.T) {
	defer func(n int64) { secretLimit.Each = n }(secretLimit.Each)
	secretLimit.Each = 3000
	c := newAttachedCore()
	secret := &v1.Secret{Type: v1.Secret_REFERENCE.Enum(), Reference: &v1.Secret_Reference{Name: new("s")}}
	run := func(f *v1.FrameworkInfo, id, agentID string) []Effect {
		info := &v1.TaskInfo{TaskId: ids.TaskID(id).Proto(), AgentId: ids.AgentID(agentID).Proto(), Command: &v1.CommandInfo{
			Value: new("x"), Environment: &v1.Environment{Variables: []*v1.Environment_Variable{
				{Name: new("A"), Type: v1.Environment_Variable_SECRET.Enum(), Secret: secret},
			}},
		}}
		return c.Step(epoch, Message{Message: &link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: &link.RunTask{
			Framework: f, Task: info, Grant: grant.Everything(),
			Secrets: []*link.Secret{{Key: secrets.Key(secret), Value: []byte(strings.Repeat("x", 1000))}},
		}}}})
	}
	for _, principal := range []string{"greedy", "second"} {
		got := 0
		for n := range 5 {
			if slices.ContainsFunc(run(frameworkOf(principal, n), "t", "a1"), func(e Effect) bool { _, ok := e.(Launch); return ok }) {
				got++
			}
		}
		if got != 3 {
			t.Errorf("%s has launched %d tasks, want 3", principal, got)
		}
	}

	f := frameworkOf("third", 0)
	run(f, "refused", "another")
	e := c.live[len(c.live)-1]
	c.Step(epoch, Message{Message: &link.FromMaster{Message: &link.FromMaster_Acknowledge{Acknowledge: &link.Acknowledge{
		FrameworkId: f.GetId(), TaskId: e.info.GetTaskId(), Uuid: e.proto().GetStatusUpdateUuid(),
	}}}})
	if e.completedAt.IsZero() || e.plan != nil {
		t.Errorf("the task was completed at %v; has a plan: %v", e.completedAt, e.plan != nil)
	}
}

// TestElementsOfUpdatesCount checks that the limit of unacknowledged updates bounds their memory, and not only their encoding.
func TestElementsOfUpdatesCount(t *testing.T) {
	c := newAttachedCore()
	defer func(n int64) { pendingBytesLimit.Each = n }(pendingBytesLimit.Each)
	pendingBytesLimit.Each = bounds.MiB
	ev := ExecutorSubscribed{Container: subscribeExecutor(t, c, frameworkOf("greedy", 0))}
	empty := &v1.Labels{Labels: slices.Repeat([]*v1.Label{{Key: new("")}}, 900)} // its copy takes 80 KiB
	for n := range 200 {
		ev.Updates = append(ev.Updates, &v1.TaskStatus{
			TaskId: ids.TaskID("t").Proto(), State: v1.TaskState_TASK_RUNNING.Enum(), Uuid: fmt.Appendf(nil, "%016d", n), Labels: empty,
		})
	}
	c.Step(epoch, ev)
	if n := c.live[0].stream.Pending(); n < 5 || n > 20 {
		t.Errorf("%d updates wait, want about 1 MiB of them", n)
	}
}

// TestCostOfRepeatedUpdates checks that the updates in a subscription neither count all pending ones again, nor fill the log.
func TestCostOfRepeatedUpdates(t *testing.T) {
	testenv.Costly(t)
	allocations := func(frameworks int) float64 {
		c := newAttachedCore()
		var ev ExecutorSubscribed
		for n := range frameworks {
			ev.Container = subscribeExecutor(t, c, frameworkOf(fmt.Sprint("p", n, "-"), 0))
		}
		return testing.AllocsPerRun(1, func() {
			ev.Updates = nil
			for n := range 1000 {
				id := c.cfg.NewID()
				ev.Updates = append(ev.Updates, &v1.TaskStatus{
					TaskId: ids.TaskID([]string{"t", "unknown"}[n%2]).Proto(), State: v1.TaskState_TASK_RUNNING.Enum(), Uuid: id[:],
				})
			}
			if n := strings.Count(fmt.Sprint(c.Step(epoch, ev)), "ignored an executor's update"); n != 1 {
				t.Errorf("the log gets %d warnings, want 1", n)
			}
		})
	}
	if few, many := allocations(1), allocations(200); many > few+2000 {
		t.Errorf("the updates allocate %v times beside one task, and %v times beside 200", few, many)
	}
}

// TestRepeatedEndsResizeOnce checks that the ends of many tasks in one subscription don't each add up the other tasks.
func TestRepeatedEndsResizeOnce(t *testing.T) {
	c, f := newAttachedCore(), frameworkOf("p", 0)
	ev := ExecutorSubscribed{Container: subscribeExecutor(t, c, f)}
	for n := range 10 {
		info := &v1.TaskInfo{TaskId: ids.TaskID(fmt.Sprint(n)).Proto(), AgentId: ids.AgentID("a1").Proto(), Executor: c.live[0].executor.info}
		c.Step(epoch, runTask(&link.RunTask{Framework: f, Task: info}))
		ev.Updates = append(ev.Updates, &v1.TaskStatus{
			TaskId: info.TaskId, State: v1.TaskState_TASK_FINISHED.Enum(), Uuid: fmt.Appendf(nil, "%016d", n),
		})
	}
	resizes := slices.DeleteFunc(c.Step(epoch, ev), func(e Effect) bool { _, ok := e.(Resize); return !ok })
	if len(resizes) != 1 {
		t.Errorf("the container is resized %d times, want once", len(resizes))
	}
}

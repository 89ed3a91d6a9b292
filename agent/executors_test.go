package agent

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/fetch"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/executor"
)

// TestCanceledSubscribe checks that no stream stays open if an executor disconnects before the loop
// handles its SUBSCRIBE.
func TestCanceledSubscribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Set up a real core, but no loop. Subscribe posts its work to the inbox as a job, which stays
		// queued until x.drain runs it.
		var n byte
		c := core.New(core.Config{
			Agent: &v1.AgentInfo{}, WorkDir: "/work", CheckURIs: fetch.Check, ExecutorRegistrationTimeout: time.Minute,
			NewID: func() [16]byte { n++; return [16]byte{n} },
		})
		x := &executors{
			inbox: newInbox(), core: c, step: func(ev core.Event) { c.Step(time.Now(), ev) },
			streams: map[ids.ContainerID]chan *executor.Event{}, unread: newUnread(),
		}
		defer x.close()

		// Register the agent, and launch a task whose command is moved to the custom executor "e".
		m := runMessage("t", "sleep")
		run := m.GetRunTask()
		run.Task.Executor = &v1.ExecutorInfo{ExecutorId: ids.ExecutorID("e").Proto(), Command: run.Task.Command}
		run.Task.Command = nil
		x.step(core.Attached{Welcome: welcome().GetWelcome()})
		x.step(core.Message{Message: m})
		call := &executor.Call{FrameworkId: run.Framework.Id, ExecutorId: run.Task.Executor.ExecutorId}
		// The executor must exist, or Subscribe would open no stream and the test would prove
		// nothing.
		if _, _, err := x.find(t.Context(), call); err != nil {
			t.Fatal(err)
		}

		// The caller gives up while its job is still queued. The job runs only afterwards.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := x.Subscribe(ctx, call); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Subscribe = %v, want a timeout", err)
		}
		x.drain()
		if len(x.streams) > 0 {
			t.Error("the executor has a stream that nothing reads")
		}
	})
}

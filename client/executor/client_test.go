package executor_test

// Goal: no update or task is lost or repeated when a stream breaks or an agent fails for a
// while, and Run returns a clear error if the fault is permanent. Method: a fake agent on a
// real socket. Each function passed to newFakeAgent serves one SUBSCRIBE, in order.
//
// The last function also serves any later SUBSCRIBE. The helpers, from fake_test.go:
//
//   - s.Hold keeps a stream open. Otherwise the stream ends when its function returns.
//   - s.Server.Next waits for the client's next call other than SUBSCRIBE.
//   - ack waits for the next update, acknowledges it and returns its status.
//   - a.Subscribed lists the SUBSCRIBE calls so far.
//   - a.Refuse installs a hook that can delay or reject all other calls (status 0 accepts).
//   - start runs the client, and returns a function that waits for Run's result.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
	"mezzo/client/executor"
	"mezzo/internal/testenv"
)

// TestExecutorLifecycle checks the order of callbacks from subscription to shutdown, and the fields
// that Update fills in.
func TestExecutorLifecycle(t *testing.T) {
	var running *v1.TaskStatus
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent(), &wire.Event{Type: wire.Event_HEARTBEAT.Enum()}, launchEvent("t1"))
		running = ack(s)
		s.Send(messageEvent("hi"))
		if got := string(s.Server.Next(wire.Call_MESSAGE).GetMessage().GetData()); got != "hi back" {
			t.Errorf("message %q", got)
		}
		s.Send(killEvent("t1"))
		ack(s)
		s.Send(shutdownEvent())
		s.Hold()
	})
	c := newClient(t, a.Addr(), nil)
	var log []string
	note := func(format string, args ...any) { log = append(log, fmt.Sprintf(format, args...)) }
	err := start(t, c, executor.Handler{
		Subscribed: func(_ context.Context, s *wire.Event_Subscribed) error {
			note("subscribed at %s", s.GetAgentInfo().GetHostname())
			return nil
		},
		Launch: func(ctx context.Context, task *v1.TaskInfo) error {
			note("launch %s", task.GetTaskId().GetValue())
			return c.Update(ctx, status("t1", v1.TaskState_TASK_RUNNING))
		},
		Kill: func(ctx context.Context, k *wire.Event_Kill) error {
			note("kill %s", k.GetTaskId().GetValue())
			return c.Update(ctx, status("t1", v1.TaskState_TASK_KILLED))
		},
		Acknowledged: func(_ context.Context, s *v1.TaskStatus) error {
			note("acknowledged %s", s.GetState())
			return nil
		},
		Message: func(ctx context.Context, data []byte) error {
			note("message %s", data)
			return c.Message(ctx, append(data, " back"...))
		},
		Shutdown: func(context.Context) error { note("shutdown"); return nil },
	})()
	if err != nil {
		t.Errorf("Run = %v", err)
	}
	want := "subscribed at h, launch t1, acknowledged TASK_RUNNING, message hi, kill t1, acknowledged TASK_KILLED, shutdown"
	if got := strings.Join(log, ", "); got != want {
		t.Errorf("handler saw\n%s, want\n%s", got, want)
	}
	if len(running.GetUuid()) != 16 || running.GetSource() != v1.TaskStatus_SOURCE_EXECUTOR ||
		running.GetExecutorId().GetValue() != "exec-1" ||
		time.Since(time.Unix(int64(running.GetTimestamp()), 0)) > time.Minute {
		t.Errorf("update %v lacks a UUID, the source, the executor ID or a current timestamp", running)
	}
}

// unacknowledged lists the tasks and updates in a SUBSCRIBE. Example: "t1, t2 | t1
// TASK_RUNNING" for two tasks and an update of the first.
func unacknowledged(call *wire.Call) string {
	var tasks, updates []string
	for _, t := range call.GetSubscribe().GetUnacknowledgedTasks() {
		tasks = append(tasks, t.GetTaskId().GetValue())
	}
	for _, u := range call.GetSubscribe().GetUnacknowledgedUpdates() {
		updates = append(updates, u.GetStatus().GetTaskId().GetValue()+" "+u.GetStatus().GetState().String())
	}
	return strings.Join(tasks, ", ") + " | " + strings.Join(updates, ", ")
}

// TestResubscribes checks that a new SUBSCRIBE carries the unacknowledged tasks and updates in their
// original order, and that the handler sees a repeated event only once.
func TestResubscribes(t *testing.T) {
	var first []*v1.TaskStatus
	a := newFakeAgent(t, func(s *subscription) {
		// First stream: launch four tasks, but acknowledge only the update of t3.
		s.Send(subscribedEvent(), launchEvent("t1"), launchEvent("t2"), launchEvent("t3"), launchEvent("t4"))
		for range 4 {
			first = append(first, s.Server.Next(wire.Call_UPDATE).GetUpdate().GetStatus())
		}
		s.Send(ackEvent(first[2]))
	}, func(s *subscription) {
		// Second stream: repeat two launches, and acknowledge each resent update twice.
		s.Send(subscribedEvent(), launchEvent("t1"), launchEvent("t3"))
		var resent []*v1.TaskStatus
		for _, u := range s.Call.GetSubscribe().GetUnacknowledgedUpdates() {
			resent = append(resent, u.GetStatus())
			s.Send(ackEvent(u.GetStatus()), ackEvent(u.GetStatus()))
		}
		// The updates of t1, t2 and t4 are resent. Their number is checked at the end of the test.
		if len(resent) == 3 && !slices.Equal([]string{string(first[0].GetUuid()), string(first[1].GetUuid()), string(first[3].GetUuid())},
			[]string{string(resent[0].GetUuid()), string(resent[1].GetUuid()), string(resent[2].GetUuid())}) {
			t.Error("updates were resent with different UUIDs or in a different order")
		}
	}, func(s *subscription) {
		s.Send(subscribedEvent(), shutdownEvent())
		s.Hold()
	})
	c := newClient(t, a.Addr(), nil)
	var launched, acked []string
	err := start(t, c, executor.Handler{
		Launch: func(ctx context.Context, task *v1.TaskInfo) error {
			launched = append(launched, task.GetTaskId().GetValue())
			return c.Update(ctx, status(task.GetTaskId().GetValue(), v1.TaskState_TASK_RUNNING))
		},
		Acknowledged: func(_ context.Context, s *v1.TaskStatus) error {
			acked = append(acked, s.GetTaskId().GetValue())
			return nil
		},
	})()
	if err != nil {
		t.Errorf("Run = %v", err)
	}
	if got := strings.Join(launched, " "); got != "t1 t2 t3 t4" {
		t.Errorf("launched %s", got)
	}
	if got := strings.Join(acked, " "); got != "t3 t1 t2 t4" {
		t.Errorf("acknowledged %s", got)
	}
	for i, want := range []string{" | ", "t1, t2, t4 | t1 TASK_RUNNING, t2 TASK_RUNNING, t4 TASK_RUNNING", " | "} {
		if got := unacknowledged(a.Subscribed()[i]); got != want {
			t.Errorf("SUBSCRIBE %d carried %q, want %q", i, got, want)
		}
	}
}

// TestUpdatesWhileDisconnected checks that an update made without a subscription is not lost. It is
// sent right after the SUBSCRIBE in flight or, if that fails, as part of the next one.
func TestUpdatesWhileDisconnected(t *testing.T) {
	secondAttempt := make(chan struct{})
	send503 := make(chan struct{})
	thirdAttempt := make(chan struct{})
	a := newFakeAgent(t, func(s *subscription) { s.Send(subscribedEvent(), launchEvent("t1")) },
		func(s *subscription) {
			close(secondAttempt)
			<-send503
			http.Error(s.W, "recovering", http.StatusServiceUnavailable)
		}, func(s *subscription) {
			close(thirdAttempt)
			s.Send(subscribedEvent())
			if got := ack(s).GetState(); got != v1.TaskState_TASK_FINISHED {
				t.Errorf("update %v, want TASK_FINISHED", got)
			}
			for _, u := range s.Call.GetSubscribe().GetUnacknowledgedUpdates() {
				s.Send(ackEvent(u.GetStatus()))
			}
			s.Hold()
		})
	c := newClient(t, a.Addr(), nil)
	wait := start(t, c, executor.Handler{Launch: func(context.Context, *v1.TaskInfo) error { return nil }})
	// The second SUBSCRIBE is in flight and will fail, so TASK_RUNNING becomes part of the third.
	<-secondAttempt
	if err := c.Message(t.Context(), nil); !errors.Is(err, executor.ErrDisconnected) || !errors.Is(err, errs.Unavailable) {
		t.Errorf("Message = %v", err)
	}
	if err := c.Update(t.Context(), status("t1", v1.TaskState_TASK_RUNNING)); err != nil {
		t.Errorf("Update = %v", err)
	}
	close(send503)
	// The third SUBSCRIBE has been sent already, so TASK_FINISHED follows as a separate call.
	<-thirdAttempt
	if err := c.Update(t.Context(), status("t1", v1.TaskState_TASK_FINISHED)); err != nil {
		t.Errorf("Update = %v", err)
	}
	c.Stop()
	if err := wait(); err != nil {
		t.Errorf("Run = %v", err)
	}
	if got, want := unacknowledged(a.Subscribed()[2]), "t1 | t1 TASK_RUNNING"; got != want {
		t.Errorf("SUBSCRIBE carried %q, want %q", got, want)
	}
}

// TestReconnects checks that the client resubscribes after each kind of stream failure.
func TestReconnects(t *testing.T) {
	wrongExecutor := subscribedEvent()
	wrongExecutor.Subscribed.ExecutorInfo.ExecutorId.Value = proto.String("other")
	for _, tc := range []struct {
		name  string
		fault func(*subscription)
	}{
		{"closed before SUBSCRIBED", func(*subscription) {}},
		{"closed after SUBSCRIBED", func(s *subscription) { s.Send(subscribedEvent()) }},
		{"truncated record", func(s *subscription) { s.Send(subscribedEvent()); s.Raw("100\nabc") }},
		{"connection dropped", func(s *subscription) { s.Send(subscribedEvent()); panic(http.ErrAbortHandler) }},
		{"garbage for a length", func(s *subscription) { s.Raw("<html>\n"); s.Hold() }},
		{"garbage for a record", func(s *subscription) { s.Raw("3\n\xff\xff\xff"); s.Hold() }},
		{"oversized record", func(s *subscription) { s.Raw("99999999999\n"); s.Hold() }},
		{"task without an ID", func(s *subscription) {
			ev := launchEvent("t")
			ev.Launch.Task.TaskId = nil
			s.Send(subscribedEvent(), ev)
			s.Hold()
		}},
		{"SUBSCRIBED of another executor", func(s *subscription) { s.Send(wrongExecutor); s.Hold() }},
		{"SUBSCRIBED without content", func(s *subscription) {
			s.Send(&wire.Event{Type: wire.Event_SUBSCRIBED.Enum()})
			s.Hold()
		}},
		{"no SUBSCRIBED", func(s *subscription) { s.Send(); s.Hold() }},
		{"no heartbeats", func(s *subscription) { s.Send(subscribedEvent()); s.Hold() }},
		{"503", func(s *subscription) { http.Error(s.W, "recovering", http.StatusServiceUnavailable) }},
		{"404", func(s *subscription) { http.Error(s.W, "", http.StatusNotFound) }},
		{"ERROR", func(s *subscription) {
			s.Send(subscribedEvent(), &wire.Event{Type: wire.Event_ERROR.Enum(), Error: &wire.Event_Error{Message: proto.String("no")}})
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			// The client detects these two faults only by a timeout.
			shortTimeouts := tc.name == "no heartbeats" || tc.name == "no SUBSCRIBED"
			a := newFakeAgent(t, subscribedThenEnd, tc.fault, tc.fault, subscribeAndShutDown)
			c := newClient(t, a.Addr(), func(cfg *executor.Config) {
				if shortTimeouts {
					cfg.Heartbeat, cfg.CallTimeout = 20*time.Millisecond, 60*time.Millisecond
				}
			})
			subscribes, disconnects := 0, 0
			err := start(t, c, executor.Handler{
				Subscribed:   func(context.Context, *wire.Event_Subscribed) error { subscribes++; return nil },
				Disconnected: func(context.Context, error) error { disconnects++; return nil },
			})()
			if err != nil {
				t.Fatalf("Run = %v", err)
			}
			// There is one SUBSCRIBE per function passed to newFakeAgent. Short timeouts may cause
			// more on a slow machine.
			if n := len(a.Subscribed()); n < 4 || (n > 4 && !shortTimeouts) {
				t.Errorf("%d subscriptions, want 4", n)
			}
			// Every subscription ends with Disconnected, except the last, which ends with SHUTDOWN.
			if subscribes < 2 || disconnects != subscribes-1 {
				t.Errorf("Subscribed was called %d times and Disconnected %d times, want n >= 2 and n-1", subscribes, disconnects)
			}
		})
	}
}

// subscribedThenEnd accepts the subscription and closes the stream.
func subscribedThenEnd(s *subscription) { s.Send(subscribedEvent()) }

// TestRecoveringAgent checks that the client retries while the agent answers 503, even if the
// framework does not checkpoint.
func TestRecoveringAgent(t *testing.T) {
	busy := func(s *subscription) { http.Error(s.W, "recovering", http.StatusServiceUnavailable) }
	a := newFakeAgent(t, busy, busy, busy, subscribeAndShutDown)
	c := newClient(t, a.Addr(), func(cfg *executor.Config) { cfg.Checkpoint = false })
	if err := start(t, c, executor.Handler{})(); err != nil || len(a.Subscribed()) != 4 {
		t.Errorf("Run = %v after %d subscriptions", err, len(a.Subscribed()))
	}
}

// TestLostAgent checks that Run calls Shutdown and returns a LostError if the agent is unreachable:
// after the recovery timeout with checkpointing, and immediately without.
func TestLostAgent(t *testing.T) {
	for _, tc := range []struct {
		name          string
		checkpoint    bool
		wasSubscribed bool // the executor was subscribed before
		wantText      string
	}{
		{"checkpointing", true, true, "has been unreachable for 60ms"},
		{"checkpointing, never subscribed", true, false, "has been unreachable for 60ms"},
		{"no checkpointing", false, true, "is lost and the framework does not checkpoint"},
		{"no checkpointing, never subscribed", false, false, "is lost and the framework does not checkpoint"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			addr := testenv.FreeAddr()
			var a *fakeAgent
			if tc.wasSubscribed {
				a = newFakeAgent(t, subscribeAndHold)
				addr = a.Addr()
			}
			c := newClient(t, addr, func(cfg *executor.Config) {
				cfg.Checkpoint, cfg.RecoveryTimeout = tc.checkpoint, time.Hour // it also limits the first subscription
				if tc.checkpoint {
					cfg.RecoveryTimeout = 60 * time.Millisecond
				}
			})
			shutDown := false
			err := start(t, c, executor.Handler{
				Subscribed: func(context.Context, *wire.Event_Subscribed) error { go a.Die(); return nil },
				Shutdown: func(ctx context.Context) error {
					shutDown = true
					return c.Update(ctx, status("t1", v1.TaskState_TASK_KILLED)) // the agent is gone, so this is not sent
				},
			})()
			var lost *executor.LostError
			if !errors.As(err, &lost) || !errors.Is(err, errs.Unavailable) ||
				!strings.Contains(err.Error(), tc.wantText) || !strings.Contains(err.Error(), addr) {
				t.Errorf("Run = %v", err)
			}
			if !shutDown {
				t.Error("handler was not asked to shut down")
			}
		})
	}
}

// TestLostWhileRecovering checks that an agent that answers 503 for too long counts as lost.
func TestLostWhileRecovering(t *testing.T) {
	a := newFakeAgent(t, func(s *subscription) { http.Error(s.W, "recovering", http.StatusServiceUnavailable) })
	var err error
	for timeout := time.Millisecond; timeout < 20*time.Second; timeout *= 2 { // until there is time for a first answer
		c := newClient(t, a.Addr(), func(cfg *executor.Config) { cfg.RecoveryTimeout = timeout })
		if err = start(t, c, executor.Handler{})(); err == nil || !strings.Contains(err.Error(), "no answer") {
			break
		}
	}
	var lost *executor.LostError
	if !errors.As(err, &lost) || !strings.Contains(err.Error(), "503 Service Unavailable: recovering") {
		t.Errorf("Run = %v", err)
	}
}

// TestRefusalEndsRun checks that a rejected SUBSCRIBE triggers Shutdown, and that Run returns a
// RefusedError of the right class.
func TestRefusalEndsRun(t *testing.T) {
	for code, class := range map[int]error{
		http.StatusBadRequest: errs.Invalid, http.StatusTemporaryRedirect: errs.Invalid, http.StatusUnauthorized: errs.Conflict,
		http.StatusForbidden: errs.Conflict, http.StatusNotImplemented: errs.Unsupported,
	} {
		a := newFakeAgent(t, func(s *subscription) { http.Error(s.W, "unknown framework", code) })
		shutDown := false
		err := start(t, newClient(t, a.Addr(), nil), executor.Handler{Shutdown: func(context.Context) error { shutDown = true; return nil }})()
		var refusal *executor.RefusedError
		if !errors.As(err, &refusal) || refusal.Status != code || refusal.Message != "unknown framework" {
			t.Errorf("%d: Run = %v, want a RefusedError with the agent's status and message", code, err)
		}
		if !errors.Is(err, class) {
			t.Errorf("%d: Run = %v, want class %v", code, err, class)
		}
		if !shutDown {
			t.Errorf("%d: handler was not asked to shut down", code)
		}
	}
}

// TestShutdown checks that Run returns after a SHUTDOWN event, even if a callback fails or hangs.
func TestShutdown(t *testing.T) {
	t.Run("last updates are acknowledged", func(t *testing.T) {
		a := newFakeAgent(t, func(s *subscription) {
			s.Send(subscribedEvent(), launchEvent("t1"))
			ack(s)
			s.Send(shutdownEvent(), launchEvent("t2"))
			ack(s)
			s.Hold()
		})
		c := newClient(t, a.Addr(), nil)
		err := start(t, c, executor.Handler{
			Launch: func(ctx context.Context, task *v1.TaskInfo) error {
				if id := task.GetTaskId().GetValue(); id != "t1" {
					t.Errorf("launch of %s after SHUTDOWN", id)
				}
				return c.Update(ctx, status("t1", v1.TaskState_TASK_RUNNING))
			},
			Shutdown: func(ctx context.Context) error {
				if _, has := ctx.Deadline(); !has {
					t.Error("the context of Shutdown has no deadline")
				}
				return c.Update(ctx, status("t1", v1.TaskState_TASK_KILLED))
			},
		})()
		if err != nil {
			t.Errorf("Run = %v", err)
		}
	})
	t.Run("handler's error", func(t *testing.T) {
		a := newFakeAgent(t, subscribeAndShutDown)
		want := errors.New("disk full")
		err := start(t, newClient(t, a.Addr(), nil), executor.Handler{Shutdown: func(context.Context) error { return want }})()
		if !errors.Is(err, want) {
			t.Errorf("Run = %v", err)
		}
	})
	t.Run("stream ends after SHUTDOWN", func(t *testing.T) {
		a := newFakeAgent(t, func(s *subscription) { s.Send(subscribedEvent(), shutdownEvent()) })
		if err := start(t, newClient(t, a.Addr(), nil), executor.Handler{})(); err != nil || len(a.Subscribed()) != 1 {
			t.Errorf("Run = %v after %d subscriptions", err, len(a.Subscribed()))
		}
	})
	for name, h := range map[string]func(never chan struct{}) executor.Handler{
		"handler hangs": func(never chan struct{}) executor.Handler {
			return executor.Handler{Shutdown: func(context.Context) error { <-never; return nil }}
		},
		"earlier handler hangs": func(never chan struct{}) executor.Handler {
			return executor.Handler{Subscribed: func(context.Context, *wire.Event_Subscribed) error { <-never; return nil }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			never := make(chan struct{})
			defer close(never)
			a := newFakeAgent(t, subscribeAndShutDown)
			c := newClient(t, a.Addr(), func(cfg *executor.Config) { cfg.ShutdownGracePeriod = 40 * time.Millisecond })
			if err := start(t, c, h(never))(); err != nil {
				t.Errorf("Run = %v", err)
			}
		})
	}
}

// TestStopWaitsForAcknowledgements checks that after Stop, Run waits until the last update is
// acknowledged, even if that requires a new subscription.
func TestStopWaitsForAcknowledgements(t *testing.T) {
	stopped := make(chan struct{})
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent(), launchEvent("t1"))
		s.Server.Next(wire.Call_UPDATE)
		<-stopped
	}, func(s *subscription) {
		s.Send(subscribedEvent())
		for _, u := range s.Call.GetSubscribe().GetUnacknowledgedUpdates() {
			s.Send(ackEvent(u.GetStatus()))
		}
		s.Hold()
	})
	c := newClient(t, a.Addr(), nil)
	wait := start(t, c, executor.Handler{Launch: func(ctx context.Context, _ *v1.TaskInfo) error {
		err := c.Update(ctx, status("t1", v1.TaskState_TASK_FINISHED))
		c.Stop()
		c.Stop() // a second call is harmless
		close(stopped)
		return err
	}})
	if err := wait(); err != nil || len(a.Subscribed()) != 2 {
		t.Errorf("Run = %v after %d subscriptions", err, len(a.Subscribed()))
	}
}

// TestHandlerErrorEndsRun checks that Run returns a callback's error without calling Shutdown.
func TestHandlerErrorEndsRun(t *testing.T) {
	a := newFakeAgent(t, subscribeAndHold)
	want := errors.New("callback failed")
	err := start(t, newClient(t, a.Addr(), nil), executor.Handler{
		Subscribed: func(context.Context, *wire.Event_Subscribed) error { return want },
		Shutdown:   func(context.Context) error { t.Error("unexpected call of Shutdown"); return nil },
	})()
	if !errors.Is(err, want) {
		t.Errorf("Run = %v, want %v", err, want)
	}
}

// TestContextEndsRun checks that Run returns the cause of its canceled context, and that the client
// can't be used afterwards.
func TestContextEndsRun(t *testing.T) {
	a := newFakeAgent(t, subscribeAndHold)
	c := newClient(t, a.Addr(), nil)
	want := errors.New("terminated")
	ctx, cancel := context.WithCancelCause(t.Context())
	err := c.Run(ctx, executor.Handler{
		Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error { cancel(want); <-ctx.Done(); return nil },
	})
	if !errors.Is(err, want) {
		t.Errorf("Run = %v, want %v", err, want)
	}
	if err := c.Run(t.Context(), executor.Handler{}); !errors.Is(err, errs.Conflict) {
		t.Errorf("second Run = %v", err)
	}
	for _, err := range []error{c.Update(t.Context(), status("t", v1.TaskState_TASK_RUNNING)), c.Message(t.Context(), nil)} {
		if !errors.Is(err, errs.Conflict) {
			t.Errorf("call after Run = %v", err)
		}
	}
}

// TestUpdateValidation checks that Update rejects invalid statuses, and respects its context while
// it waits for Run.
func TestUpdateValidation(t *testing.T) {
	c := newClient(t, "127.0.0.1:5051", nil)
	for name, s := range map[string]*v1.TaskStatus{
		"nil status":       nil,
		"no task":          {State: v1.TaskState_TASK_RUNNING.Enum()},
		"invalid ID":       status("../t", v1.TaskState_TASK_RUNNING),
		"no state":         {TaskId: status("t", 0).TaskId},
		"staging":          status("t", v1.TaskState_TASK_STAGING),
		"unknown state":    status("t", 99),
		"incomplete field": {TaskId: status("t", 0).TaskId, State: v1.TaskState_TASK_RUNNING.Enum(), UnreachableTime: &v1.TimeInfo{}},
	} {
		if err := c.Update(t.Context(), s); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: Update = %v", name, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.Update(ctx, status("t", v1.TaskState_TASK_RUNNING)); !errors.Is(err, context.Canceled) {
		t.Errorf("Update before Run = %v", err)
	}
}

// TestRefusedUpdates checks that an update rejected with 400 fails and is not resent. After other
// errors, the client resubscribes and resends the update.
func TestRefusedUpdates(t *testing.T) {
	// want is the content of the second SUBSCRIBE, as "tasks | updates".
	for code, want := range map[int]string{
		http.StatusBadRequest:         "t1 | ",
		http.StatusForbidden:          "t1 | t1 TASK_RUNNING",
		http.StatusServiceUnavailable: "t1 | t1 TASK_RUNNING",
	} {
		endStream := make(chan struct{})
		a := newFakeAgent(t, func(s *subscription) {
			s.Send(subscribedEvent(), launchEvent("t1"))
			<-endStream
		}, subscribeAndHold)
		a.Refuse(func(*wire.Call) (int, string) { return code, "update rejected" })
		c := newClient(t, a.Addr(), nil)
		errResubscribed := errors.New("resubscribed")
		err := start(t, c, executor.Handler{
			Launch: func(ctx context.Context, _ *v1.TaskInfo) error {
				err := c.Update(ctx, status("t1", v1.TaskState_TASK_RUNNING))
				var refusal *executor.RefusedError
				if wantRefusal := code == http.StatusBadRequest; wantRefusal != errors.As(err, &refusal) {
					t.Errorf("%d: Update = %v", code, err)
				}
				close(endStream)
				return nil
			},
			Subscribed: func(context.Context, *wire.Event_Subscribed) error {
				if len(a.Subscribed()) == 1 {
					return nil
				}
				return errResubscribed
			},
		})()
		if !errors.Is(err, errResubscribed) {
			t.Fatalf("%d: Run = %v", code, err)
		}
		if got := unacknowledged(a.Subscribed()[1]); got != want {
			t.Errorf("%d: SUBSCRIBE carried %q, want %q", code, got, want)
		}
	}
}

// TestUnhandledLaunches checks that without launch callbacks the client reports TASK_ERROR for each
// task, so that none stays in TASK_STAGING.
func TestUnhandledLaunches(t *testing.T) {
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent(), launchEvent("t1"), groupEvent("t2", "t3"))
		for _, id := range []string{"t1", "t2", "t3"} {
			if u := ack(s); u.GetTaskId().GetValue() != id || u.GetState() != v1.TaskState_TASK_ERROR {
				t.Errorf("update %v, want TASK_ERROR of %s", u, id)
			}
		}
		s.Send(shutdownEvent())
		s.Hold()
	})
	if err := start(t, newClient(t, a.Addr(), nil), executor.Handler{})(); err != nil {
		t.Errorf("Run = %v", err)
	}
}

// TestInvalidEventsAreSkipped checks that the client skips invalid events and handles later ones.
func TestInvalidEventsAreSkipped(t *testing.T) {
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent())
		// Events without their payload.
		for n := range wire.Event_Type_name {
			if typ := wire.Event_Type(n); typ != wire.Event_SUBSCRIBED && typ != wire.Event_SHUTDOWN {
				s.Send(&wire.Event{Type: &typ})
			}
		}
		// No type, invalid or duplicate task IDs, an empty group, and an ack of an unknown update.
		s.Send(&wire.Event{}, launchEvent("../etc"), groupEvent(), groupEvent("a", "a"), groupEvent("b", ".."), killEvent(""),
			ackEvent(&v1.TaskStatus{TaskId: status("never", 0).TaskId, Uuid: []byte("u")}))
		s.Raw("3\n\x08\xe7\x07") // an event of unknown type 999
		// Only these two events are valid.
		s.Send(groupEvent("a", "b"), killEvent("x"))
		s.Hold()
	})
	var log []string
	c := newClient(t, a.Addr(), nil)
	err := start(t, c, executor.Handler{
		LaunchGroup: func(_ context.Context, g *v1.TaskGroupInfo) error {
			for _, task := range g.GetTasks() {
				log = append(log, "launch "+task.GetTaskId().GetValue())
			}
			return nil
		},
		Launch:  func(context.Context, *v1.TaskInfo) error { log = append(log, "launch alone"); return nil },
		Message: func(context.Context, []byte) error { log = append(log, "message"); return nil },
		Error:   func(context.Context, string) error { log = append(log, "error"); return nil },
		Kill: func(_ context.Context, k *wire.Event_Kill) error {
			log = append(log, "kill "+k.GetTaskId().GetValue())
			c.Stop()
			return nil
		},
		Acknowledged: func(context.Context, *v1.TaskStatus) error { log = append(log, "acknowledged"); return nil },
	})()
	if err != nil {
		t.Errorf("Run = %v", err)
	}
	if got, want := strings.Join(log, ", "), "launch a, launch b, kill x"; got != want {
		t.Errorf("handler saw %s, want %s", got, want)
	}
}

// TestLargeFrame checks that a 20 MiB event is delivered.
func TestLargeFrame(t *testing.T) {
	const size = 20 << 20
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent(), messageEvent(strings.Repeat("x", size)))
		s.Hold()
	})
	c := newClient(t, a.Addr(), nil)
	got := 0
	err := start(t, c, executor.Handler{Message: func(_ context.Context, data []byte) error {
		got = len(data)
		c.Stop()
		return nil
	}})()
	if err != nil || got != size {
		t.Errorf("Run = %v with a message of %d bytes, want %d", err, got, size)
	}
}

// TestManyEvents checks that a burst of events is delivered completely, and that a callback can call
// Update during the burst. The burst is three times the limit of the client's queue (maxWaiting).
func TestManyEvents(t *testing.T) {
	const events = 3000
	errAllReceived := errors.New("all events received") // ends Run
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent())
		for range events {
			s.Send(messageEvent("x"))
		}
		s.Hold()
	})
	c := newClient(t, a.Addr(), nil)
	got := 0
	err := start(t, c, executor.Handler{Message: func(ctx context.Context, _ []byte) error {
		got++
		if got == 1 {
			if err := c.Update(ctx, status("t", v1.TaskState_TASK_RUNNING)); err != nil {
				return err
			}
		}
		if got == events {
			return errAllReceived
		}
		return nil
	}})()
	if !errors.Is(err, errAllReceived) {
		t.Errorf("Run = %v after %d events, want %d events", err, got, events)
	}
}

// TestHeartbeats checks that the client keeps sending heartbeats even if the agent rejects them.
func TestHeartbeats(t *testing.T) {
	beats := make(chan struct{}, 100)
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent())
		for range 3 {
			<-beats
			s.Send(&wire.Event{Type: wire.Event_HEARTBEAT.Enum()})
		}
		s.Send(shutdownEvent())
		s.Hold()
	})
	a.Refuse(func(call *wire.Call) (int, string) {
		if call.GetType() == wire.Call_HEARTBEAT {
			beats <- struct{}{}
		}
		return http.StatusNotImplemented, "unknown call type"
	})
	c := newClient(t, a.Addr(), func(cfg *executor.Config) { cfg.Heartbeat = 50 * time.Millisecond })
	if err := start(t, c, executor.Handler{})(); err != nil {
		t.Errorf("Run = %v", err)
	}
}

package scheduler_test

// Goal: a framework keeps its ID and its tasks when a stream breaks or a master fails for a
// while, and Run returns a clear error if the fault is permanent. Method: a fake master on a
// real socket. Each function passed to newFakeMaster serves one SUBSCRIBE, in order.
//
// The last function also serves any later SUBSCRIBE. A stream ends when its function returns. The
// tests use these helpers (see fake_test.go):
//
//	s.Hold()            keeps the stream open
//	m.Subscribed()      lists the SUBSCRIBE calls so far
//	m.Next(type)        waits for the next call other than SUBSCRIBE
//	m.Refuse(hook)      lets the hook delay or reject such calls; the status 0 accepts a call
//	start(...)          runs the client, and returns a function that waits for Run's result
//	subscribedEvent(n)  assigns the framework ID "fw-1" and announces a heartbeat every n seconds

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/codec"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/scheduler"
	"mezzo/internal/testenv"
)

// TestFrameworkLifecycle checks the events and calls from subscription to teardown, in both
// encodings.
func TestFrameworkLifecycle(t *testing.T) {
	for name, cd := range map[string]codec.Codec{"protobuf": codec.Protobuf, "json": codec.JSON} {
		t.Run(name, func(t *testing.T) {
			m := newFakeMaster(t, func(s *subscription) {
				s.Send(subscribedEvent(15), offersEvent("o1"), &wire.Event{Type: wire.Event_HEARTBEAT.Enum()},
					updateEvent(v1.TaskState_TASK_RUNNING, "uuid-1"), updateEvent(v1.TaskState_TASK_FINISHED, ""))
				s.Hold()
			})
			c := newClient(t, m.Addr(), func(cfg *scheduler.Config) { cfg.Codec = cd })
			var states []v1.TaskState
			var events []wire.Event_Type
			wait := start(t, c, scheduler.Handler{
				Event: func(_ context.Context, ev *wire.Event) error {
					events = append(events, ev.GetType())
					return nil
				},
				Offers: func(ctx context.Context, offers []*v1.Offer) error { return c.Launch(ctx, offers[0]) },
				Update: func(ctx context.Context, s *v1.TaskStatus) error {
					states = append(states, s.GetState())
					if len(states) == 2 {
						return c.Teardown(ctx)
					}
					return nil
				},
			})
			accept := m.Next(wire.Call_ACCEPT)
			if got := accept.GetAccept().GetOfferIds()[0].GetValue(); got != "o1" {
				t.Errorf("accepted offer %q, want o1", got)
			}
			if got := accept.GetFrameworkId().GetValue(); got != "fw-1" {
				t.Errorf("call of framework %q, want fw-1", got)
			}
			if got := string(m.Next(wire.Call_ACKNOWLEDGE).GetAcknowledge().GetUuid()); got != "uuid-1" {
				t.Errorf("acknowledged %q, want uuid-1", got)
			}
			// The second update has no UUID, so it is not acknowledged.
			m.Next(wire.Call_TEARDOWN)
			if err := wait(); err != nil {
				t.Errorf("Run = %v, want nil after teardown", err)
			}
			if len(states) != 2 || states[1] != v1.TaskState_TASK_FINISHED {
				t.Errorf("got states %v, want two that end with TASK_FINISHED", states)
			}
			if got := fmt.Sprint(events); got != "[SUBSCRIBED OFFERS HEARTBEAT UPDATE UPDATE]" {
				t.Errorf("events %s", got)
			}
		})
	}
}

// TestReconnects checks that the client reports each kind of stream failure to Disconnected, and
// resubscribes with the same framework ID.
func TestReconnects(t *testing.T) {
	for _, tc := range []struct {
		name     string
		fault    func(*subscription)
		wantText string
	}{
		{"closed before SUBSCRIBED", func(*subscription) {}, "closed by the master"},
		{"closed after SUBSCRIBED", func(s *subscription) { s.Send(subscribedEvent(15)) }, "closed by the master"},
		{"truncated record", func(s *subscription) { s.Send(subscribedEvent(15)); s.Raw("100\nabc") }, "unexpected EOF"},
		{"connection dropped", func(s *subscription) { s.Send(subscribedEvent(15)); panic(http.ErrAbortHandler) }, "unexpected EOF"},
		{"garbage for a length", func(s *subscription) { s.Raw("<html>\n"); s.Hold() }, "not a digit"},
		{"garbage for a record", func(s *subscription) { s.Raw("3\n\xff\xff\xff"); s.Hold() }, "not a valid event"},
		{"oversized record", func(s *subscription) { s.Raw("99999999999\n"); s.Hold() }, "more than"},
		{"no heartbeats", func(s *subscription) { s.Send(subscribedEvent(0.01)); s.Hold() }, "did not respond in time"},
		{"503", func(s *subscription) { http.Error(s.W, "no leader yet", http.StatusServiceUnavailable) },
			"503 Service Unavailable: no leader yet"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m := newFakeMaster(t, subscribeOnce, tc.fault, tc.fault, subscribeAndHold)
			c := newClient(t, m.Addr(), nil)
			var causes []error
			wait := start(t, c, scheduler.Handler{
				Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error {
					if len(m.Subscribed()) < 4 { // only the fourth stream stays open
						return nil
					}
					return c.Teardown(ctx)
				},
				Disconnected: func(_ context.Context, err error) error {
					causes = append(causes, err)
					return nil
				},
			})
			m.Next(wire.Call_TEARDOWN)
			if err := wait(); err != nil {
				t.Fatalf("Run = %v", err)
			}
			for i, call := range m.Subscribed() {
				want := "fw-1"
				if i == 0 {
					want = "" // the master has not assigned an ID yet
				}
				if got := call.GetFrameworkId().GetValue(); got != want || call.GetSubscribe().GetFrameworkInfo().GetId().GetValue() != want {
					t.Errorf("SUBSCRIBE %d has framework ID %q, want %q", i, got, want)
				}
			}
			// The first three streams ended, the last two of them with the fault.
			if len(causes) != 3 || !strings.Contains(causes[2].Error(), tc.wantText) || !errors.Is(causes[2], scheduler.ErrDisconnected) {
				t.Errorf("Disconnected was called with %q, want 3 errors with %q", causes, tc.wantText)
			}
		})
	}
}

// subscribeOnce sends SUBSCRIBED, with the framework's ID, and ends the stream.
func subscribeOnce(s *subscription) { s.Send(subscribedEvent(15)) }

// TestFollowsTheLeader checks that SUBSCRIBE follows a redirect and later calls go to the leader.
func TestFollowsTheLeader(t *testing.T) {
	leader := newFakeMaster(t, subscribeAndHold)
	follower := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "//"+leader.Addr()+r.URL.Path) // without a scheme, as Mesos sends it
		w.WriteHeader(http.StatusTemporaryRedirect)
	}))
	t.Cleanup(follower.Close)
	c := newClient(t, follower.Listener.Addr().String(), nil)
	wait := start(t, c, scheduler.Handler{
		Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error { return c.Teardown(ctx) },
	})
	leader.Next(wire.Call_TEARDOWN)
	if err := wait(); err != nil {
		t.Errorf("Run = %v", err)
	}
}

// TestNoResubscribeDuringTeardown checks that the client does not resubscribe if the master closes
// the stream long before it answers TEARDOWN.
func TestNoResubscribeDuringTeardown(t *testing.T) {
	closing, resubscribed := make(chan struct{}), make(chan struct{}, 1)
	m := newFakeMaster(t, func(s *subscription) {
		s.Send(subscribedEvent(15))
		<-closing
	}, func(*subscription) { resubscribed <- struct{}{} })
	// When TEARDOWN arrives, close the stream and delay the answer.
	m.Refuse(func(*wire.Call) (int, string) {
		close(closing)
		select {
		case <-resubscribed:
			t.Error("subscribed while the teardown was under way")
		case <-time.After(50 * time.Millisecond): // far longer than the client's delay before resubscribing
		}
		return 0, ""
	})
	c := newClient(t, m.Addr(), nil)
	teardownErr := make(chan error, 1)
	wait := start(t, c, scheduler.Handler{Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error {
		go func() { teardownErr <- c.Teardown(ctx) }()
		return nil
	}})
	if err := errors.Join(wait(), <-teardownErr); err != nil {
		t.Error(err)
	}
}

// TestTeardownOutlivesRun checks that Teardown returns the master's answer even if Run ends first.
func TestTeardownOutlivesRun(t *testing.T) {
	arrived, ended := make(chan struct{}), make(chan struct{})
	m := newFakeMaster(t, subscribeAndHold)
	m.Refuse(func(*wire.Call) (int, string) {
		close(arrived)
		<-ended
		return 0, ""
	})
	c := newClient(t, m.Addr(), nil)
	teardownErr := make(chan error, 1)
	wait := start(t, c, scheduler.Handler{Subscribed: func(context.Context, *wire.Event_Subscribed) error {
		go func() { teardownErr <- c.Teardown(t.Context()) }()
		<-arrived
		return errors.New("a call failed, because the framework is removed")
	}})
	_ = wait()
	close(ended)
	if err := <-teardownErr; err != nil {
		t.Error(err)
	}
}

// TestCallRefusedDuringTeardown checks that Run succeeds if a call of the handler reaches the master
// after TEARDOWN, but is answered before it.
func TestCallRefusedDuringTeardown(t *testing.T) {
	removed, refused := make(chan struct{}), make(chan struct{})
	m := newFakeMaster(t, subscribeAndHold)
	m.Refuse(func(*wire.Call) (int, string) {
		close(removed)
		<-refused
		return 0, ""
	})
	c := newClient(t, m.Addr(), nil)
	err := start(t, c, scheduler.Handler{Subscribed: func(context.Context, *wire.Event_Subscribed) error {
		go func() { _ = c.Teardown(t.Context()) }()
		<-removed
		close(refused)
		return &scheduler.RefusedError{Status: http.StatusBadRequest}
	}})()
	if err != nil {
		t.Errorf("Run = %v", err)
	}
}

// TestTriesNextMaster checks that the client tries the next master if the first is unreachable.
func TestTriesNextMaster(t *testing.T) {
	m := newFakeMaster(t, subscribeAndHold)
	c := newClient(t, testenv.FreeAddr()+","+m.Addr(), nil)
	wait := start(t, c, scheduler.Handler{
		Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error { return c.Teardown(ctx) },
	})
	if err := wait(); err != nil {
		t.Errorf("Run = %v", err)
	}
}

// TestRefusalEndsRun checks that Run returns a RefusedError of the right class if SUBSCRIBE is
// rejected.
func TestRefusalEndsRun(t *testing.T) {
	for _, tc := range []struct {
		code  int
		class error
	}{
		{http.StatusBadRequest, errs.Invalid},
		{http.StatusUnauthorized, errs.Forbidden},
		{http.StatusForbidden, errs.Conflict},
		{http.StatusNotFound, errs.NotFound},
		{http.StatusNotImplemented, errs.Unsupported},
	} {
		m := newFakeMaster(t, func(s *subscription) { http.Error(s.W, "role \"a//b\" is malformed", tc.code) })
		err := start(t, newClient(t, m.Addr(), nil), scheduler.Handler{})()
		var refusal *scheduler.RefusedError
		if !errors.As(err, &refusal) || refusal.Status != tc.code || refusal.Message != "role \"a//b\" is malformed" {
			t.Errorf("%d: Run = %v", tc.code, err)
		}
		if !errors.Is(err, tc.class) {
			t.Errorf("%d: Run = %v, not of class %v", tc.code, err, tc.class)
		}
	}
}

// TestErrorEventEndsRun checks that Run returns a FrameworkError after an ERROR event.
func TestErrorEventEndsRun(t *testing.T) {
	m := newFakeMaster(t, func(s *subscription) { s.Send(subscribedEvent(15), errorEvent("framework has been removed")) })
	err := start(t, newClient(t, m.Addr(), nil), scheduler.Handler{})()
	var frameworkErr *scheduler.FrameworkError
	if !errors.As(err, &frameworkErr) || frameworkErr.Message != "framework has been removed" {
		t.Errorf("Run = %v", err)
	}
}

// TestHandlerErrorEndsRun checks that Run returns a callback's error.
func TestHandlerErrorEndsRun(t *testing.T) {
	m := newFakeMaster(t, subscribeAndHold)
	want := errors.New("callback failed")
	err := start(t, newClient(t, m.Addr(), nil), scheduler.Handler{
		Subscribed: func(context.Context, *wire.Event_Subscribed) error { return want },
	})()
	if !errors.Is(err, want) {
		t.Errorf("Run = %v, want %v", err, want)
	}
}

// TestDisconnectedMayEndRun checks that Disconnected can stop the retries by returning an error.
func TestDisconnectedMayEndRun(t *testing.T) {
	want := errors.New("no master")
	err := start(t, newClient(t, testenv.FreeAddr(), nil), scheduler.Handler{
		Disconnected: func(_ context.Context, err error) error { return errors.Join(want, err) },
	})()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("Run = %v, want %v", err, want)
	}
}

// TestContextEndsRun checks that Run returns the cause of its canceled context.
func TestContextEndsRun(t *testing.T) {
	m := newFakeMaster(t, subscribeAndHold)
	c := newClient(t, m.Addr(), nil)
	want := errors.New("shutting down")
	ctx, cancel := context.WithCancelCause(t.Context())
	err := c.Run(ctx, scheduler.Handler{
		Subscribed: func(context.Context, *wire.Event_Subscribed) error { cancel(want); return nil },
	})
	if !errors.Is(err, want) {
		t.Errorf("Run = %v, want %v", err, want)
	}
}

// TestCalls checks how the client handles each way in which a call can fail.
func TestCalls(t *testing.T) {
	t.Run("without a stream", func(t *testing.T) {
		c := newClient(t, "127.0.0.1:5050", nil)
		if err := c.Revive(t.Context()); !errors.Is(err, scheduler.ErrDisconnected) || !errors.Is(err, errs.Unavailable) {
			t.Errorf("Revive = %v", err)
		}
	})
	t.Run("rejected with a message", func(t *testing.T) {
		m := newFakeMaster(t, subscribeAndHold)
		m.Refuse(func(*wire.Call) (int, string) { return http.StatusBadRequest, "task_id is missing" })
		c := newClient(t, m.Addr(), nil)
		err := start(t, c, scheduler.Handler{
			Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error {
				return c.Kill(ctx, &v1.TaskID{Value: new(string)}, nil, nil)
			},
		})()
		if err == nil || err.Error() != "call KILL: refused with 400 Bad Request: task_id is missing" {
			t.Errorf("Run = %v", err)
		}
	})
	t.Run("redirected by a former leader", func(t *testing.T) {
		m := newFakeMaster(t, subscribeAndHold)
		m.Refuse(func(*wire.Call) (int, string) { return http.StatusTemporaryRedirect, "" })
		c := newClient(t, m.Addr(), nil)
		wait := start(t, c, scheduler.Handler{
			Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error {
				if len(m.Subscribed()) > 1 {
					m.Refuse(nil)
					return c.Teardown(ctx)
				}
				// This call is redirected, and returning its error makes Run subscribe again.
				return c.Suppress(ctx, "a")
			},
		})
		m.Next(wire.Call_TEARDOWN)
		if err := wait(); err != nil {
			t.Errorf("Run = %v", err)
		}
	})
	t.Run("answer times out", func(t *testing.T) {
		m := newFakeMaster(t, subscribeAndHold)
		c := newClient(t, m.Addr(), func(cfg *scheduler.Config) { cfg.CallTimeout = 50 * time.Millisecond })
		errDone := errors.New("done") // ends Run
		never := make(chan struct{})
		defer close(never)
		m.Refuse(func(*wire.Call) (int, string) { <-never; return 0, "" })
		err := start(t, c, scheduler.Handler{
			Subscribed: func(ctx context.Context, _ *wire.Event_Subscribed) error {
				err := c.Revive(ctx)
				if !errors.Is(err, scheduler.ErrDisconnected) {
					t.Errorf("Revive = %v", err)
				}
				return errDone
			},
		})()
		if !errors.Is(err, errDone) {
			t.Errorf("Run = %v", err)
		}
	})
}

// TestOffersAreDeclinedByDefault checks that offers are declined if Handler.Offers is nil.
func TestOffersAreDeclinedByDefault(t *testing.T) {
	m := newFakeMaster(t, func(s *subscription) {
		s.Send(subscribedEvent(15), offersEvent("o1", "o2"))
		s.Hold()
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	c := newClient(t, m.Addr(), nil)
	go func() { done <- c.Run(ctx, scheduler.Handler{}) }()
	if got := m.Next(wire.Call_DECLINE).GetDecline().GetOfferIds(); len(got) != 2 {
		t.Errorf("declined %v, want both offers", got)
	}
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("Run = %v", err)
	}
}

// TestExplicitAcknowledge checks that ExplicitAcknowledge disables automatic acknowledgements.
func TestExplicitAcknowledge(t *testing.T) {
	m := newFakeMaster(t, func(s *subscription) {
		s.Send(subscribedEvent(15), updateEvent(v1.TaskState_TASK_RUNNING, "a"), updateEvent(v1.TaskState_TASK_FINISHED, "b"))
		s.Hold()
	})
	c := newClient(t, m.Addr(), func(cfg *scheduler.Config) { cfg.ExplicitAcknowledge = true })
	wait := start(t, c, scheduler.Handler{Update: func(ctx context.Context, s *v1.TaskStatus) error {
		if s.GetState() == v1.TaskState_TASK_RUNNING {
			return nil
		}
		return errors.Join(c.Acknowledge(ctx, s), c.Teardown(ctx))
	}})
	if got := string(m.Next(wire.Call_ACKNOWLEDGE).GetAcknowledge().GetUuid()); got != "b" {
		t.Errorf("acknowledged %q, want only b", got)
	}
	m.Next(wire.Call_TEARDOWN)
	if err := wait(); err != nil {
		t.Errorf("Run = %v", err)
	}
}

// TestUpdateFailedIsNotAcknowledged checks that an update is not acknowledged if its callback fails,
// so that it will be resent.
func TestUpdateFailedIsNotAcknowledged(t *testing.T) {
	m := newFakeMaster(t, func(s *subscription) {
		s.Send(subscribedEvent(15), updateEvent(v1.TaskState_TASK_RUNNING, "a"))
		s.Hold()
	})
	want := errors.New("disk full")
	err := start(t, newClient(t, m.Addr(), nil), scheduler.Handler{
		Update: func(context.Context, *v1.TaskStatus) error { return want },
	})()
	if !errors.Is(err, want) || m.Pending() != 0 {
		t.Errorf("Run = %v with %d calls, want %v with none", err, m.Pending(), want)
	}
}

// TestTeardownSkipsDisconnected checks that Handler.Disconnected is not called when the master
// closes the stream before it answers TEARDOWN.
func TestTeardownSkipsDisconnected(t *testing.T) {
	teardownReceived := make(chan struct{})
	m := newFakeMaster(t, func(s *subscription) {
		s.Send(subscribedEvent(15))
		<-teardownReceived
	})
	m.Refuse(func(*wire.Call) (int, string) {
		close(teardownReceived)
		return 0, ""
	})
	c := newClient(t, m.Addr(), nil)
	err := start(t, c, scheduler.Handler{
		Subscribed:   func(context.Context, *wire.Event_Subscribed) error { go c.Teardown(t.Context()); return nil },
		Disconnected: func(_ context.Context, err error) error { return err },
	})()
	if err != nil {
		t.Errorf("Run = %v", err)
	}
}

// TestNewRefuses checks that New rejects an incomplete or contradictory Config, and names the field.
func TestNewRefuses(t *testing.T) {
	master, err := election.Parse("h:5050")
	if err != nil {
		t.Fatal(err)
	}
	framework := &v1.FrameworkInfo{}
	for field, cfg := range map[string]scheduler.Config{
		"Master":     {Framework: framework},
		"Framework":  {Master: master},
		"Credential": {Master: master, Framework: framework, HTTP: &http.Client{}, Credential: &v1.Credential{}},
		"TLS":        {Master: master, Framework: framework, HTTP: &http.Client{}, TLS: &tls.Config{}},
	} {
		if _, err := scheduler.New(cfg); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), field) {
			t.Errorf("New = %v, want an error about %s", err, field)
		}
	}
}

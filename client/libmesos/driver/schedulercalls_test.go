package driver

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/mesoshttp/clienttest"
	"mezzo/internal/testenv"
)

// idleScheduler is a Scheduler that expects only the callbacks about its subscription. Any other
// callback fails the test (see noCallbacks).
type idleScheduler struct{ noCallbacks }

func (idleScheduler) Registered(*v1.FrameworkID, *v1.MasterInfo) error { return nil }
func (idleScheduler) Reregistered(*v1.MasterInfo) error                { return nil }
func (idleScheduler) Disconnected() error                              { return nil }

// startSubscribed returns a subscribed driver with the role "a", and its fake master. The master sends
// the events from the channel, and ends the current stream at a nil event.
func startSubscribed(t *testing.T) (*SchedulerDriver, *clienttest.Server[*wire.Call, wire.Call_Type], chan<- *wire.Event) {
	events := make(chan *wire.Event)
	master := clienttest.New(t, "/api/v1/scheduler", func() *wire.Call { return &wire.Call{} },
		func(s *clienttest.Stream[*wire.Call, wire.Call_Type]) {
			s.Send(&wire.Event{Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{
				FrameworkId: ids.FrameworkID("f1").Proto(), HeartbeatIntervalSeconds: proto.Float64(3600),
			}})
			for ev := <-events; ev != nil; ev = <-events {
				s.Send(ev)
			}
		})
	d := NewSchedulerDriver(SchedulerConfig{
		Master: master.Addr(), Framework: &v1.FrameworkInfo{Name: proto.String("f"), Roles: []string{"a"}}, Log: slog.New(slog.DiscardHandler),
	}, idleScheduler{noCallbacks{t: t}})
	d.Start()
	t.Cleanup(func() {
		d.Abort()
		d.Join()
		close(events)
	})
	testenv.Until(t, "the driver is subscribed", func() bool { p, _ := d.sub.current(); return p == subscribed })
	return d, master, events
}

// TestUnansweredAccept checks that the driver reconciles the tasks of an unanswered ACCEPT although
// its stream stays open, and tries again if the RECONCILE is not answered either.
func TestUnansweredAccept(t *testing.T) {
	d, master, _ := startSubscribed(t)
	var calls atomic.Int32
	// Drop the connection for the first two calls: the ACCEPT and the first RECONCILE.
	master.Refuse(func(*wire.Call) (int, string) {
		if calls.Add(1) <= 2 {
			panic(http.ErrAbortHandler)
		}
		return 0, "" // accept the call
	})
	d.Launch(nil, []*v1.TaskInfo{{Name: proto.String("n"), TaskId: ids.TaskID("t1").Proto(), AgentId: ids.AgentID("a1").Proto()}}, nil)
	if got := master.Next(wire.Call_RECONCILE).GetReconcile().GetTasks(); len(got) != 1 || got[0].GetTaskId().GetValue() != "t1" {
		t.Errorf("reconciled %v, want t1", got)
	}
}

// TestSuppressSurvivesResubscription checks that a suppressed role is still suppressed in the next
// subscription.
func TestSuppressSurvivesResubscription(t *testing.T) {
	d, master, events := startSubscribed(t)
	d.Suppress(nil) // all roles
	master.Next(wire.Call_SUPPRESS)
	events <- nil // ends the stream
	testenv.Until(t, "the driver subscribes again", func() bool { return len(master.Subscribed()) > 1 })
	if got := master.Subscribed()[1].GetSubscribe().GetSuppressedRoles(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("suppressed roles are %q, want a", got)
	}
}

// TestUpdateWithoutSubscription calls Update before the driver is subscribed. The UPDATE_FRAMEWORK
// must be sent after SUBSCRIBED, and must not undo the calls of Suppress and Revive made in between.
func TestUpdateWithoutSubscription(t *testing.T) {
	ready := make(chan struct{})
	master := clienttest.New(t, "/api/v1/scheduler", func() *wire.Call { return &wire.Call{} },
		func(s *clienttest.Stream[*wire.Call, wire.Call_Type]) {
			<-ready
			s.Send(&wire.Event{Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{FrameworkId: ids.FrameworkID("f1").Proto()}})
			s.Hold()
		})
	d := NewSchedulerDriver(SchedulerConfig{
		Master: master.Addr(), Framework: &v1.FrameworkInfo{Name: proto.String("old")}, Log: slog.New(slog.DiscardHandler),
	}, idleScheduler{noCallbacks{t: t}})
	d.Start()
	defer d.Abort()
	// Update suppresses a and b. After the next two calls, b and c are suppressed.
	d.Update(&v1.FrameworkInfo{Name: proto.String("new"), Roles: []string{"a", "b", "c"}}, []string{"a", "b"}, nil)
	d.Revive([]string{"a"})
	d.Suppress([]string{"c"})
	// The driver runs its calls in order, so the master sends SUBSCRIBED only after the three above.
	d.call(func(context.Context) { close(ready) })
	u := master.Next(wire.Call_UPDATE_FRAMEWORK).GetUpdateFramework()
	if u.GetFrameworkInfo().GetName() != "new" || !slices.Equal(u.GetSuppressedRoles(), []string{"b", "c"}) {
		t.Errorf("got %v, want the new name, with b and c suppressed", u)
	}
}

// TestRefusedUpdate checks that the driver survives a refused role, subscribes again without it, and then asks for it again.
func TestRefusedUpdate(t *testing.T) {
	d, master, events := startSubscribed(t)
	var updates atomic.Int32
	master.Refuse(func(c *wire.Call) (int, string) {
		if c.GetType() == wire.Call_UPDATE_FRAMEWORK && updates.Add(1) == 1 {
			return http.StatusForbidden, "f may not use the role b"
		}
		return 0, "" // accept the call
	})
	d.Update(&v1.FrameworkInfo{Name: proto.String("f"), Roles: []string{"b"}}, nil, nil)
	d.Request(nil)
	master.Next(wire.Call_REQUEST) // the driver sends its calls in order
	events <- nil                  // ends the stream
	testenv.Until(t, "the driver repeats the update", func() bool { return updates.Load() == 2 })
	if got := master.Subscribed()[1].GetSubscribe().GetFrameworkInfo().GetRoles(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("the driver has subscribed with the roles %q, want a", got)
	}
}

package scheduler_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/mesoshttp/clienttest"
	"mezzo/client/scheduler"
)

// fakeMaster is a scripted scheduler API server, and subscription is one of its event streams.
type (
	fakeMaster   = clienttest.Server[*wire.Call, wire.Call_Type]
	subscription = clienttest.Stream[*wire.Call, wire.Call_Type]
)

// newFakeMaster starts a master that serves each SUBSCRIBE with the next function of script.
func newFakeMaster(t *testing.T, script ...func(*subscription)) *fakeMaster {
	m := clienttest.New(t, "/api/v1/scheduler", func() *wire.Call { return &wire.Call{} }, script...)
	m.StreamIDs = true // require the Mesos-Stream-Id header, as a real master does
	return m
}

func subscribedEvent(heartbeatSeconds float64) *wire.Event {
	return &wire.Event{Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{
		FrameworkId:              &v1.FrameworkID{Value: proto.String("fw-1")},
		HeartbeatIntervalSeconds: proto.Float64(heartbeatSeconds),
	}}
}

func offersEvent(ids ...string) *wire.Event {
	ev := &wire.Event{Type: wire.Event_OFFERS.Enum(), Offers: &wire.Event_Offers{}}
	for _, id := range ids {
		ev.Offers.Offers = append(ev.Offers.Offers, &v1.Offer{
			Id:          &v1.OfferID{Value: proto.String(id)},
			FrameworkId: &v1.FrameworkID{Value: proto.String("fw-1")},
			AgentId:     &v1.AgentID{Value: proto.String("agent-1")},
			Hostname:    proto.String("host"),
		})
	}
	return ev
}

// updateEvent returns a status update for task-1. With an empty uuid it needs no acknowledgement.
func updateEvent(state v1.TaskState, uuid string) *wire.Event {
	s := &v1.TaskStatus{
		TaskId:  &v1.TaskID{Value: proto.String("task-1")},
		AgentId: &v1.AgentID{Value: proto.String("agent-1")},
		State:   state.Enum(),
	}
	if uuid != "" {
		s.Uuid = []byte(uuid)
	}
	return &wire.Event{Type: wire.Event_UPDATE.Enum(), Update: &wire.Event_Update{Status: s}}
}

func errorEvent(text string) *wire.Event {
	return &wire.Event{Type: wire.Event_ERROR.Enum(), Error: &wire.Event_Error{Message: proto.String(text)}}
}

// subscribeAndHold is the script of a master without faults: it sends SUBSCRIBED and keeps the
// stream open.
func subscribeAndHold(s *subscription) {
	s.Send(subscribedEvent(15))
	s.Hold()
}

// newClient returns a client with short backoffs. If change is not nil, it adjusts the Config.
func newClient(t *testing.T, addr string, change func(*scheduler.Config)) *scheduler.Client {
	t.Helper()
	masters, err := election.Parse(addr)
	if err != nil {
		t.Fatal(err)
	}
	cfg := scheduler.Config{
		Master:     masters,
		Framework:  &v1.FrameworkInfo{User: proto.String("u"), Name: proto.String("test")},
		MinBackoff: time.Millisecond,
		MaxBackoff: 4 * time.Millisecond,
	}
	if change != nil {
		change(&cfg)
	}
	c, err := scheduler.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// start runs c in the background. The returned function waits for Run's result.
func start(t *testing.T, c *scheduler.Client, h scheduler.Handler) (wait func() error) {
	t.Helper()
	return clienttest.Start(t, func(ctx context.Context) error { return c.Run(ctx, h) })
}

package driver

import (
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/mesoshttp/clienttest"
	"mezzo/internal/testenv"
)

// eventQueue is a V1Scheduler that queues the events that it receives.
type eventQueue chan *wire.Event

func (eventQueue) Connected() error                { return nil }
func (eventQueue) Disconnected() error             { return nil }
func (q eventQueue) Received(ev *wire.Event) error { q <- ev; return nil }

// TestEmptySubscribe checks that a SUBSCRIBE without a FrameworkInfo results in an ERROR event.
func TestEmptySubscribe(t *testing.T) {
	events := make(eventQueue, 1)
	// No master is needed, because the driver rejects the call itself.
	m := Connect(MesosConfig{Master: testenv.FreeAddr(), Log: slog.New(slog.DiscardHandler)}, events)
	defer m.Abort()
	m.Send(&wire.Call{Type: wire.Call_SUBSCRIBE.Enum()})
	testenv.Until(t, "the framework receives an event", func() bool { return len(events) > 0 })
	if ev := <-events; !strings.Contains(ev.GetError().GetMessage(), "framework_info") {
		t.Errorf("got %v, want an error that names the missing field", ev)
	}
}

// connectionQueue is a V1Scheduler that queues the calls of Connected.
type connectionQueue chan struct{}

func (q connectionQueue) Connected() error         { q <- struct{}{}; return nil }
func (connectionQueue) Disconnected() error        { return nil }
func (connectionQueue) Received(*wire.Event) error { return nil }

// TestFirstMasterDown checks that if the first master of a list is down, the framework's
// SUBSCRIBE goes to the next one.
func TestFirstMasterDown(t *testing.T) {
	master := clienttest.New(t, "/api/v1/scheduler", func() *wire.Call { return &wire.Call{} },
		func(s *clienttest.Stream[*wire.Call, wire.Call_Type]) { s.Hold() })
	connected := make(connectionQueue, 1)
	m := Connect(MesosConfig{Master: testenv.FreeAddr() + "," + master.Addr(), Log: slog.New(slog.DiscardHandler)}, connected)
	defer m.Abort()
	subscribeWhenConnected(t, m, connected)
	testenv.Until(t, "the second master receives SUBSCRIBE", func() bool { return len(master.Subscribed()) > 0 })
}

func subscribeWhenConnected(t *testing.T, m *Mesos, connected connectionQueue) {
	t.Helper()
	testenv.Until(t, "the framework is connected", func() bool { return len(connected) > 0 })
	<-connected
	m.Send(&wire.Call{Type: wire.Call_SUBSCRIBE.Enum(), Subscribe: &wire.Call_Subscribe{
		FrameworkInfo: &v1.FrameworkInfo{User: proto.String("u"), Name: proto.String("f")},
	}})
}

// TestSilentStreamStaysOpen checks that a stream without heartbeats is closed only after the framework
// has subscribed again. Otherwise a slow master would remove a framework without a failover timeout.
func TestSilentStreamStaysOpen(t *testing.T) {
	subscribesAtClose := make(chan int, 2)
	master := clienttest.New(t, "/api/v1/scheduler", func() *wire.Call { return &wire.Call{} },
		func(s *clienttest.Stream[*wire.Call, wire.Call_Type]) {
			s.Send(&wire.Event{Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{
				FrameworkId: &v1.FrameworkID{Value: proto.String("f1")}, HeartbeatIntervalSeconds: proto.Float64(0.1),
			}})
			s.Hold()
			subscribesAtClose <- len(s.Server.Subscribed())
		})
	connected := make(connectionQueue, 1)
	m := Connect(MesosConfig{Master: master.Addr(), Log: slog.New(slog.DiscardHandler)}, connected)
	defer m.Abort()
	subscribeWhenConnected(t, m, connected)
	subscribeWhenConnected(t, m, connected)
	testenv.Until(t, "the first stream is closed", func() bool { return len(subscribesAtClose) > 0 })
	if <-subscribesAtClose < 2 {
		t.Error("the first stream was closed before the second SUBSCRIBE")
	}
}

// TestKeepsLastSubscription checks that many unanswered SUBSCRIBEs don't close the stream that a slow
// master still has for the framework.
func TestKeepsLastSubscription(t *testing.T) {
	var m Mesos
	closed := map[int]bool{}
	for i := range maxRetired + 1 {
		m.retired = append(m.retired, func() { closed[i] = true })
	}
	if m.closeRetired(maxRetired); len(closed) != 1 || closed[0] {
		t.Errorf("closed %v, want one other than the first", closed)
	}
	if m.closeRetired(0); !closed[0] {
		t.Error("a new subscription did not close the first stream")
	}
}

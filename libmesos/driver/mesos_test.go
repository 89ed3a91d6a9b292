package driver

import (
	"log/slog"
	"strings"
	"testing"

	"mezzo/api/client/clienttest"
	wire "mezzo/api/mesos/v1/scheduler"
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
	m := Connect(MesosConfig{Master: clienttest.UnusedAddr(t), Log: slog.New(slog.DiscardHandler)}, events)
	defer m.Abort()
	m.Send(&wire.Call{Type: wire.Call_SUBSCRIBE.Enum()})
	testenv.Until(t, "the framework receives an event", func() bool { return len(events) > 0 })
	if ev := <-events; !strings.Contains(ev.GetError().GetMessage(), "framework_info") {
		t.Errorf("got %v, want an error that names the missing field", ev)
	}
}

package driver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/election"
	"mezzo/scheduler"
)

// V1Scheduler is implemented by a framework that makes the calls of the v1 API itself.
type V1Scheduler interface {
	Connected() error
	Disconnected() error
	Received(*wire.Event) error
}

// MesosConfig configures a Mesos connection.
type MesosConfig struct {
	Master     string         // as in SchedulerConfig
	Credential *v1.Credential // as in SchedulerConfig
	Log        *slog.Logger
	Enter      func() (leave func()) // as in SchedulerConfig
}

// Mesos is a connection to the leading master, for V1Mesos and V0Mesos of
// org.apache.mesos. It calls Connected; then the framework sends SUBSCRIBE and other
// calls. When the stream ends it calls Disconnected, and starts again.
type Mesos struct {
	*life
	cfg       MesosConfig
	framework V1Scheduler

	// These belong to the goroutine of the calls.
	detector election.Detector
	client   *scheduler.Client  // the client of the current subscription; nil without one
	hangUp   context.CancelFunc // ends that subscription
}

// retry is the pause before the next connection.
const retry = time.Second

// Connect returns a connection that looks for a master at once.
func Connect(cfg MesosConfig, framework V1Scheduler) *Mesos {
	m := &Mesos{life: newLife(), cfg: cfg, framework: framework}
	m.begin(cfg.Enter, func() {
		var err error
		if m.detector, m.leave, err = detect(m.ctx, cfg.Master); err != nil {
			m.receive(failure(fmt.Sprintf("Failed to create a master detector for '%s': %v", election.Redact(cfg.Master), err)))
			return
		}
		m.detect(0)
	})
	return m
}

// failure returns an ERROR event for a problem on this side.
func failure(message string) *wire.Event {
	return &wire.Event{Type: wire.Event_ERROR.Enum(), Error: &wire.Event_Error{Message: proto.String(message)}}
}

func (m *Mesos) receive(ev *wire.Event) {
	m.callback(func() error { return m.framework.Received(ev) })
}

// detect waits until there is a master and calls Connected.
func (m *Mesos) detect(after time.Duration) {
	go func() {
		select {
		case <-m.ctx.Done():
			return
		case <-time.After(after):
		}
		if _, err := m.detector.Detect(m.ctx, ""); err == nil {
			m.callback(m.framework.Connected)
		}
	}()
}

// Send sends a call. Without a subscription, all calls but SUBSCRIBE are dropped.
func (m *Mesos) Send(c *wire.Call) {
	m.call(func(ctx context.Context) {
		switch {
		case c.GetType() == wire.Call_SUBSCRIBE:
			m.subscribe(c)
		case m.client != nil:
			if err := m.client.Call(ctx, c); err != nil && ctx.Err() == nil {
				m.cfg.Log.Warn("call failed", "call", c.GetType(), "err", err)
			}
		}
	})
}

func (m *Mesos) subscribe(c *wire.Call) {
	if m.client != nil || m.detector == nil {
		m.cfg.Log.Warn("SUBSCRIBE is ignored: there is a subscription")
		return
	}
	info := proto.CloneOf(c.GetSubscribe().GetFrameworkInfo())
	if info.GetId() == nil {
		info.Id = c.GetFrameworkId()
	}
	labels.AddLibmesos(info)
	client, err := newClient(scheduler.Config{
		Master: m.detector, Framework: info, SuppressedRoles: c.GetSubscribe().GetSuppressedRoles(),
		OfferConstraints: c.GetSubscribe().GetOfferConstraints(), ExplicitAcknowledge: true, Credential: m.cfg.Credential, Log: m.cfg.Log,
	})
	if err != nil {
		m.receive(failure(err.Error()))
		return
	}
	ctx, hangUp := context.WithCancel(m.ctx)
	m.client, m.hangUp = client, hangUp
	go func() {
		err := client.Run(ctx, scheduler.Handler{
			Event:        func(_ context.Context, ev *wire.Event) error { m.receive(ev); return nil },
			Offers:       func(context.Context, []*v1.Offer) error { return nil }, // Event has already delivered them
			Disconnected: func(_ context.Context, why error) error { return errors.Join(errEnded, why) },
		})
		hangUp()
		m.call(func(context.Context) { m.over(err) })
	}()
}

// errEnded keeps the client from subscribing again, because the framework does that.
var errEnded = errors.New("the subscription has ended")

// over starts again after a subscription has ended.
func (m *Mesos) over(err error) {
	m.client = nil
	var refused *scheduler.RefusedError
	if errors.As(err, &refused) && !errors.Is(err, scheduler.ErrDisconnected) {
		m.receive(failure(refused.Message))
	}
	m.callback(m.framework.Disconnected)
	m.detect(retry)
}

// Reconnect ends the subscription, as if its stream had broken.
func (m *Mesos) Reconnect() {
	m.call(func(context.Context) {
		if m.client != nil {
			m.hangUp()
		}
	})
}

package scheduler

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	wire "mezzo/api/mesos/v1/scheduler"
)

const (
	apiPath        = "/api/v1/scheduler"
	streamIDHeader = "Mesos-Stream-Id"

	// defaultHeartbeat is the time between heartbeats, in seconds, if the master sends no
	// interval, or one that is not between 0 and maxHeartbeat.
	defaultHeartbeat = 15.0
	maxHeartbeat     = 3600.0
)

// stream identifies the current subscription.
type stream struct {
	url    string      // where all other calls go: the API of the leader that answered SUBSCRIBE
	header http.Header // sent with these calls; contains the stream's ID
}

// runSession subscribes at addr and handles events until the stream ends. It reports
// whether the master accepted the subscription.
//
// Errors: ErrDisconnected if another attempt may succeed.
func (c *Client) runSession(ctx context.Context, addr string, h *Handler) (subscribed bool, err error) {
	call := c.subscribeCall()
	body, err := c.cfg.Codec.Marshal(call)
	if err != nil {
		return false, err
	}
	events, err := c.subscriber.Subscribe(ctx, "http://"+addr+apiPath, nil, body)
	if err != nil {
		return false, fmt.Errorf("subscribe at %s: %w", addr, err)
	}
	defer events.Close()
	s := &stream{url: events.URL, header: http.Header{streamIDHeader: {events.Header.Get(streamIDHeader)}}}
	defer c.setDisconnected()
	for {
		ev := &wire.Event{}
		if err := events.Next(ev); err != nil {
			return subscribed, fmt.Errorf("read stream of %s: %w", addr, err)
		}
		if ev.GetType() == wire.Event_SUBSCRIBED {
			subscribed = true
			events.ExpectHeartbeats(heartbeatInterval(ev.GetSubscribed()))
			c.setSubscribed(s, ev.GetSubscribed())
			// Calls of Revive failed while SUBSCRIBE was in flight, so send REVIVE for their roles now.
			c.reviveMissed(ctx, call.GetSubscribe())
		}
		// h.Event, if set, sees every event before the callback for the event's type does.
		if err = invoke(ctx, h.Event, ev); err == nil {
			err = c.dispatch(ctx, h, ev)
		}
		if err != nil {
			return subscribed, err
		}
	}
}

// Call sends any call of the scheduler API to the master. It fills in the
// framework ID. It returns when the master has accepted the call, not when the
// call has taken effect.
//
// Errors: ErrDisconnected if the framework is not subscribed or the master does not answer;
// *RefusedError.
func (c *Client) Call(ctx context.Context, call *wire.Call) error {
	c.mu.Lock()
	s, id := c.stream, c.id
	c.mu.Unlock()
	name := call.GetType().String()
	if s == nil {
		return fmt.Errorf("call %s: no subscription: %w", name, ErrDisconnected)
	}
	if call.GetFrameworkId() == nil {
		call = proto.CloneOf(call) // don't modify the caller's message
		call.FrameworkId = id
	}
	body, err := c.cfg.Codec.Marshal(call)
	if err != nil {
		return fmt.Errorf("call %s: %w", name, err)
	}
	return c.caller.Call(ctx, name, s.url, s.header, body)
}

// subscribeCall returns the SUBSCRIBE call. After the first subscription it contains
// the framework's ID, by which the master recognizes the framework.
func (c *Client) subscribeCall() *wire.Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	sub := proto.CloneOf(c.subscribe)
	sub.FrameworkInfo.Id = c.id
	return &wire.Call{Type: wire.Call_SUBSCRIBE.Enum(), FrameworkId: c.id, Subscribe: sub}
}

func (c *Client) setSubscribed(s *stream, ev *wire.Event_Subscribed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stream, c.id = s, ev.GetFrameworkId()
}

func (c *Client) setDisconnected() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stream = nil
}

func heartbeatInterval(ev *wire.Event_Subscribed) time.Duration {
	seconds := ev.GetHeartbeatIntervalSeconds()
	if !(seconds > 0 && seconds <= maxHeartbeat) { // also true for NaN
		seconds = defaultHeartbeat
	}
	return time.Duration(seconds * float64(time.Second))
}

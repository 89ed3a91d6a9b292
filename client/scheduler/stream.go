package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler/followup"
	"mezzo/internal/cadence"
)

const (
	apiPath        = "/api/v1/scheduler"
	streamIDHeader = "Mesos-Stream-Id"

	// defaultHeartbeat is the time between heartbeats, in seconds, if the master sends no
	// interval, or one that is not between 0 and maxHeartbeat.
	defaultHeartbeat = 15.0
	maxHeartbeat     = 3600.0
)

// followUpInterval is how often the client checks for calls to repeat.
const followUpInterval = 500 * time.Millisecond

// maxSessions bounds the connections that stay open while no subscription succeeds.
const maxSessions = 8

// runSession subscribes at addr and handles events until the session ends. It reports
// whether the master accepted the subscription.
//
// Errors: ErrDisconnected if another attempt may succeed.
func (c *Client) runSession(ctx context.Context, addr string, h *Handler) (subscribed bool, err error) {
	call := c.subscribeCall()
	body, err := c.cfg.Codec.Marshal(call)
	if err != nil {
		return false, err
	}
	s := c.open(ctx, addr, body)
	defer c.leave(s)
	followUp := cadence.After(followUpInterval)
	followedUp := time.Now()
	for s.ctx.Err() == nil {
		select {
		case <-s.ctx.Done():
		case <-followUp:
			followUp = cadence.After(followUpInterval)
			// Unhandled events may contain the answers, so they come first, but not forever.
			if subscribed && (len(s.events) == 0 || time.Since(followedUp) > c.cfg.CallTimeout) {
				c.followUp(ctx, s)
				followedUp = time.Now()
			}
		case ev, ok := <-s.events:
			if !ok {
				return subscribed, s.err
			}
			if ev.GetType() == wire.Event_SUBSCRIBED {
				subscribed = true
				c.setSubscribed(s, ev.GetSubscribed())
				// Calls of Revive failed while SUBSCRIBE was in flight, so send REVIVE for their roles now.
				c.reviveMissed(ctx, call.GetSubscribe())
			}
			if err := c.handle(ctx, h, ev); err != nil {
				return subscribed, err
			}
		}
	}
	return subscribed, context.Cause(s.ctx)
}

// handle passes an event to h.Event, and then to the callback for its type.
func (c *Client) handle(ctx context.Context, h *Handler, ev *wire.Event) error {
	if ev.GetType() == wire.Event_UPDATE {
		c.mu.Lock()
		c.pending.Updated(ev.GetUpdate().GetStatus())
		c.mu.Unlock()
	}
	if err := invoke(ctx, h.Event, ev); err != nil {
		return err
	}
	return c.dispatch(ctx, h, ev)
}

// followUp repeats the calls that have not taken effect. It runs between two events, so that it never
// asks about a task whose last update is being acknowledged: the master would report it as gone.
func (c *Client) followUp(ctx context.Context, s *session) {
	c.mu.Lock()
	calls := c.pending.Due(time.Now())
	c.mu.Unlock()
	for _, call := range calls {
		call.FrameworkId = c.FrameworkID()
		if err := c.send(ctx, s, call); err != nil {
			c.log.Warn("can't repeat a call", "err", err)
			return
		}
	}
}

// Call sends any call of the scheduler API to the master. It fills in the
// framework ID. It returns when the master has accepted the call, not when the
// call has taken effect. The client follows up on launches, kills and reconciliation, even after
// ErrDisconnected: see Accept, Kill and Reconcile.
//
// Errors: ErrDisconnected if the framework is not subscribed or the master does not answer;
// *RefusedError.
func (c *Client) Call(ctx context.Context, call *wire.Call) error {
	return c.callOwn(ctx, proto.CloneOf(call)) // the caller may reuse its message
}

// callOwn is like Call, but changes call, and keeps the parts that followup.Tracker.Sending keeps.
func (c *Client) callOwn(ctx context.Context, call *wire.Call) error {
	c.mu.Lock()
	s := c.session
	call.FrameworkId = cmp.Or(call.FrameworkId, c.id)
	c.pending.Sending(time.Now(), call)
	c.mu.Unlock()
	return c.send(ctx, s, call)
}

// send sends a call that c.pending knows in session s, which is nil without a subscription.
func (c *Client) send(ctx context.Context, s *session, call *wire.Call) error {
	name := call.GetType().String()
	body, err := c.cfg.Codec.Marshal(call)
	switch {
	case err != nil:
		err = fmt.Errorf("call %s: %w", name, err)
	case s == nil || s.ctx.Err() != nil:
		return fmt.Errorf("call %s: no subscription: %w", name, ErrDisconnected)
	default:
		err = s.call(ctx, c.caller, name, body)
	}
	switch {
	case err == nil:
	case !errors.Is(err, ErrDisconnected) && ctx.Err() == nil:
		c.mu.Lock()
		c.pending.Refused(call)
		c.mu.Unlock()
	case s != nil && len(followup.Launched(call)) > 0:
		// The launch may still be on its way. After a new subscription the master refuses it, so that
		// reconciliation has a final answer.
		s.abandon(fmt.Errorf("master %s did not confirm a launch (%s): %w", s.master(), errs.Text(err), ErrDisconnected))
	}
	return err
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

// setSubscribed makes s the current session, and closes those that it replaces.
func (c *Client) setSubscribed(s *session, ev *wire.Event_Subscribed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session = s
	c.id = ev.GetFrameworkId()
	c.outage = nil
	c.pending.Subscribed()
	for _, old := range c.replaced {
		old.close()
	}
	c.replaced = nil
}

// leave stops using s, but keeps its connection open until the next subscription.
func (c *Client) leave(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session == nil && s.ended.Load() {
		s.close() // a failed attempt
		return
	}
	c.session = nil
	// If the master has closed the stream, it may still answer calls, such as TEARDOWN.
	if !s.ended.Load() {
		s.abandon(ErrDisconnected)
	}
	c.replaced = append(c.replaced, s)
	if len(c.replaced) > maxSessions {
		c.replaced[1].close() // not the first, which may be the last successful subscription
		c.replaced = slices.Delete(c.replaced, 1, 2)
	}
}

func heartbeatInterval(ev *wire.Event_Subscribed) time.Duration {
	seconds := ev.GetHeartbeatIntervalSeconds()
	if !(seconds > 0 && seconds <= maxHeartbeat) { // also true for NaN
		seconds = defaultHeartbeat
	}
	return time.Duration(seconds * float64(time.Second))
}

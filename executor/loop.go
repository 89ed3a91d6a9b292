package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mezzo/api/client"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
)

// maxWaiting bounds the number of events that wait for the handler. While there are
// more, the stream is not read, so that the agent can't fill the executor's memory.
const maxWaiting = 1000

// loop is the state of Run. Only the goroutine of Run uses it. The other goroutines
// report through the channels sent, handled and session.received.
type loop struct {
	c *Client  // the Client whose Run this is
	h *Handler // the Handler that was passed to Run

	pending pending // what the agent hasn't acknowledged

	session    *session   // nil between two attempts to subscribe
	subscribed bool       // SUBSCRIBED has arrived in session
	outbox     []*request // calls to make in session, in order; empty without a session
	sending    *request   // the call under way, perhaps of an earlier session; nil: none
	sent       chan sent  // receives the outcome of sending

	waiting []invocation // calls of the handler that are due, in order
	busy    bool         // a function of the handler is running
	handled chan error   // receives what that function returned

	backoff *client.Backoff // spaces attempts to subscribe
	why     error           // why the last attempt failed
	upSince time.Time       // when SUBSCRIBED arrived last

	stopping bool  // Stop was called: return once every update is acknowledged
	ending   bool  // return once the handler and the last updates are done
	err      error // what Run returns, while ending
	over     bool  // the grace period has passed: return at once

	retry     *time.Timer // fires for the next attempt to subscribe
	patience  *time.Timer // fires when a disconnected agent counts as lost
	heartbeat *time.Timer // fires when the next heartbeat to the agent is due
	grace     *time.Timer // while ending, fires when Run must return
}

func newLoop(c *Client, h *Handler) *loop {
	return &loop{
		c: c, h: h,
		sent:    make(chan sent, 1),
		handled: make(chan error, 1),
		backoff: client.NewBackoff(c.cfg.MinBackoff, c.cfg.SubscriptionBackoffMax),
		why:     fmt.Errorf("no answer: %w", ErrDisconnected),
		retry:   stopped(), patience: stopped(), heartbeat: stopped(), grace: stopped(),
	}
}

// stopped returns a timer that runs only after a Reset.
func stopped() *time.Timer {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}

func (l *loop) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(errEnded)
	defer func() {
		for _, t := range []*time.Timer{l.retry, l.patience, l.heartbeat, l.grace} {
			t.Stop()
		}
		l.drop(errEnded)
		if l.sending != nil {
			l.sending.answer(l.undelivered(l.sending, errEnded))
		}
	}()

	l.patience.Reset(l.c.cfg.RecoveryTimeout)
	l.connect(ctx)
	done, stop := ctx.Done(), l.c.stop
	for {
		l.handle(ctx)
		l.send()
		if l.finished() {
			return l.err
		}
		var events <-chan received
		if l.session != nil && len(l.waiting) < maxWaiting {
			events = l.session.received
		}
		select {
		case <-done:
			done = nil
			l.end(context.Cause(ctx))
		case <-stop:
			stop, l.stopping = nil, true
		case r := <-events:
			if r.err != nil {
				l.lost(ctx, r.err)
			} else {
				l.take(r.event)
			}
		case req := <-l.c.requests:
			l.accept(req)
		case s := <-l.sent:
			l.sending = nil
			l.outcome(ctx, s)
		case err := <-l.handled:
			l.busy = false
			l.judge(err)
		case <-l.retry.C:
			l.connect(ctx)
		case <-l.patience.C:
			l.shutdown(&LostError{Agent: l.c.cfg.Agent, Away: l.c.cfg.RecoveryTimeout, Cause: l.why})
		case <-l.heartbeat.C:
			l.beat()
		case <-l.grace.C:
			l.c.log.Warn("grace period is over", "handling", l.busy, "unacknowledged", len(l.pending.updates))
			l.over = true
		}
	}
}

// finished reports whether Run can return.
func (l *loop) finished() bool {
	if l.over {
		return true
	}
	if l.busy || len(l.waiting) > 0 {
		return false
	}
	unsent := len(l.outbox) > 0 || l.sending != nil || len(l.pending.updates) > 0
	if l.ending {
		return l.session == nil || !unsent
	}
	return l.stopping && !unsent
}

// handle starts the next function of the handler, unless one is running.
func (l *loop) handle(ctx context.Context) {
	if l.busy || len(l.waiting) == 0 {
		return
	}
	f := l.waiting[0].f
	l.waiting = slices.Delete(l.waiting, 0, 1)
	l.busy = true
	go func() { l.handled <- f(ctx) }()
}

// judge decides what the error of a function of the handler means for Run.
func (l *loop) judge(err error) {
	switch {
	case err == nil:
	case errors.Is(err, ErrDisconnected):
		l.c.log.Warn("handler found no agent", "err", err)
	case l.ending:
		l.err = errors.Join(l.err, err)
	default:
		l.end(err)
	}
}

// connect begins a subscription. Its call carries what the agent may have missed.
func (l *loop) connect(ctx context.Context) {
	req, err := l.c.request(&wire.Call{Type: wire.Call_SUBSCRIBE.Enum(), Subscribe: l.pending.subscribe()})
	if err != nil {
		l.shutdown(err)
		return
	}
	l.session = l.c.open(ctx, req)
}

// drop gives up the session, if there is one, with the calls that were due in it.
func (l *loop) drop(why error) {
	for _, req := range l.outbox {
		req.answer(l.undelivered(req, why))
	}
	l.outbox = nil
	if l.session != nil {
		l.session.cancel(errOver)
	}
	l.session, l.subscribed = nil, false
	l.heartbeat.Stop()
}

// lost handles the end of a session: it plans the next attempt, or ends Run.
func (l *loop) lost(ctx context.Context, why error) {
	if ctx.Err() != nil {
		l.end(context.Cause(ctx)) // the session failed because of it
		return
	}
	wasUp := l.subscribed
	l.drop(why)
	if l.ending {
		return
	}
	l.why = why
	if wasUp {
		l.queue(bind(l.h.Disconnected, why))
		l.patience.Reset(l.c.cfg.RecoveryTimeout)
		// A subscription that breaks at once does not reset the backoff.
		if time.Since(l.upSince) > l.c.cfg.SubscriptionBackoffMax {
			l.backoff.Reset()
		}
	}
	var refusal *RefusedError
	switch {
	case !wasUp && !errors.Is(why, ErrDisconnected):
		l.shutdown(why)
	case !l.c.cfg.Checkpoint && !errors.As(why, &refusal): // an agent that answers is not lost
		l.shutdown(&LostError{Agent: l.c.cfg.Agent, Cause: why})
	default:
		l.c.log.Warn("no subscription", "agent", l.c.cfg.Agent, "err", why)
		l.retry.Reset(l.backoff.Next())
	}
}

// take handles a valid event.
func (l *loop) take(ev *wire.Event) {
	if l.ending && ev.GetType() != wire.Event_ACKNOWLEDGED {
		return
	}
	switch ev.GetType() {
	case wire.Event_SUBSCRIBED:
		l.subscribed, l.upSince = true, time.Now()
		l.patience.Stop()
		l.heartbeat.Reset(l.c.cfg.Heartbeat)
		l.queue(bind(l.h.Subscribed, ev.GetSubscribed()))
	case wire.Event_LAUNCH:
		task := ev.GetLaunch().GetTask()
		l.launch(bind(l.h.Launch, task), task)
	case wire.Event_LAUNCH_GROUP:
		group := ev.GetLaunchGroup().GetTaskGroup()
		l.launch(bind(l.h.LaunchGroup, group), group.GetTasks()...)
	case wire.Event_KILL:
		l.queue(bind(l.h.Kill, ev.GetKill()))
	case wire.Event_ACKNOWLEDGED:
		l.acknowledged(ev.GetAcknowledged())
	case wire.Event_MESSAGE:
		l.queue(bind(l.h.Message, ev.GetMessage().GetData()))
	case wire.Event_ERROR:
		l.c.log.Error("agent reports an error", "message", fmt.Sprintf("%.1000s", ev.GetError().GetMessage()))
		l.queue(bind(l.h.Error, ev.GetError().GetMessage()))
	case wire.Event_SHUTDOWN:
		l.shutdown(nil)
	default: // HEARTBEAT, and types that only a newer agent knows
	}
}

// queue adds a call of the handler, if the handler has a function for it.
func (l *loop) queue(i invocation) {
	if i.f != nil {
		l.waiting = append(l.waiting, i)
	}
}

// launch passes new tasks to the handler. The agent may repeat a launch, which is then
// ignored. If the handler has no function for it, the tasks end with TASK_ERROR.
func (l *loop) launch(i invocation, tasks ...*v1.TaskInfo) {
	if err := l.pending.launch(tasks...); err != nil {
		l.c.log.Warn("repeated launch ignored", "err", err)
		return
	}
	if i.f != nil {
		i.launch = true
		l.queue(i)
		return
	}
	message := "this executor can't run tasks of this kind"
	for _, t := range tasks {
		req, err := l.c.updateRequest(&v1.TaskStatus{
			TaskId:  t.GetTaskId(),
			State:   v1.TaskState_TASK_ERROR.Enum(),
			Reason:  v1.TaskStatus_REASON_TASK_INVALID.Enum(),
			Message: &message,
		})
		if err != nil {
			l.c.log.Error("can't report the state of a launch", "err", err)
			continue
		}
		l.accept(req)
	}
}

// acknowledged forgets an update that the agent has saved.
func (l *loop) acknowledged(ack *wire.Event_Acknowledged) {
	s := l.pending.acknowledge(ids.TaskID(ack.GetTaskId().GetValue()), ack.GetUuid())
	if s != nil && !l.ending { // s is nil if a repeated update is acknowledged twice
		l.queue(bind(l.h.Acknowledged, s))
	}
}

// shutdown ends Run with err, after the handler has ended the tasks. Launches that the
// handler has not seen yet are dropped.
func (l *loop) shutdown(err error) {
	if l.ending {
		return
	}
	end := l.finish(err)
	if err != nil {
		l.drop(err)
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(i invocation) bool { return i.launch })
	if f := l.h.Shutdown; f != nil {
		l.queue(invocation{f: func(ctx context.Context) error {
			ctx, cancel := context.WithDeadline(ctx, end)
			defer cancel()
			return f(ctx)
		}})
	}
}

// end ends Run with err as soon as the running function of the handler returns.
func (l *loop) end(err error) {
	if l.ending {
		return
	}
	l.finish(err)
	l.drop(err)
	l.waiting = nil
}

// finish begins the end of Run and returns the time when Run returns at the latest.
func (l *loop) finish(err error) time.Time {
	l.ending, l.err = true, err
	l.retry.Stop()
	l.patience.Stop()
	grace := l.c.cfg.ShutdownGracePeriod / 10 * 9
	l.grace.Reset(grace)
	return time.Now().Add(grace)
}

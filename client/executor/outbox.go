package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"mezzo/api/errs"
	wire "mezzo/api/mesos/v1/executor"
)

// This file contains the sending half of loop. Calls wait in loop.outbox, which is discarded when
// the session (one subscription to the agent) ends. Status updates also stay in loop.pending until
// they are acknowledged, so that the next SUBSCRIBE can carry them. A request is a status update if
// its status is not nil, and req.answer passes its result to the waiting Update or Message.
//
// loop.session is set as soon as SUBSCRIBE is sent, and loop.subscribed only when SUBSCRIBED arrives.

// callResult is the outcome of a call to the agent.
type callResult struct {
	session *session // the session in which the call was made
	req     *request
	err     error
}

// sendNext starts the next call in the outbox. Only one call is in flight at a time, so that status
// updates reach the agent in order.
func (l *loop) sendNext() {
	if l.sending != nil || !l.subscribed || len(l.outbox) == 0 {
		return
	}
	s, req := l.session, l.outbox[0]
	l.outbox = slices.Delete(l.outbox, 0, 1)
	l.sending = req
	go func() { l.sent <- callResult{session: s, req: req, err: s.call(req)} }()
}

// onRequest handles a status update or a message from the executor, depending on the connection:
//   - Subscribed: both go to the outbox, and are answered when the agent responds.
//   - Not subscribed, or SUBSCRIBE still in flight: a message fails. An update succeeds at once,
//     because l.pending keeps it for later.
//   - Ending without a session: both fail, because no SUBSCRIBE will follow.
func (l *loop) onRequest(req *request) {
	if l.ending && l.session == nil {
		req.answer(fmt.Errorf("call %s: executor is ending because its agent is lost: %w", req.name, ErrDisconnected))
		return
	}
	if req.status == nil && !l.subscribed {
		req.answer(fmt.Errorf("call %s: no subscription: %w", req.name, ErrDisconnected))
		return
	}
	if req.status != nil {
		if err := l.pending.update(req.status); err != nil {
			req.answer(err)
			return
		}
		if !l.subscribed {
			// The next SUBSCRIBE carries the update. A SUBSCRIBE that is already in flight does not, so in
			// that case the update is also queued below. Its second answer is ignored.
			req.answer(nil)
		}
	}
	if l.session != nil {
		l.outbox = append(l.outbox, req)
	}
}

// onCallDone handles the result of a call. A call that the agent rejects as invalid or unsupported
// fails permanently. Any other error ends the session.
func (l *loop) onCallDone(ctx context.Context, res callResult) {
	var refusal *RefusedError
	switch {
	case res.err == nil:
		res.req.answer(nil)
	case errors.As(res.err, &refusal) && (errors.Is(res.err, errs.Invalid) || errors.Is(res.err, errs.Unsupported)):
		if res.req.status != nil {
			l.pending.withdraw(res.req.status)
			l.c.log.Error("update refused", "task", res.req.status.GetTaskId().GetValue(), "state", res.req.status.GetState(), "err", res.err)
		}
		res.req.answer(res.err)
	default:
		// An agent that restarted refuses calls until the executor subscribes again.
		res.req.answer(l.undelivered(res.req, res.err))
		if res.session == l.session { // a failure from an earlier session must not end the current one
			l.onSessionLost(ctx, res.err)
		}
	}
}

// undelivered returns the result of a request whose session ended. A status update succeeds, because
// the next SUBSCRIBE will carry it, unless the executor is ending. Any other request fails, with
// either the agent's refusal or an error that wraps ErrDisconnected.
func (l *loop) undelivered(req *request, cause error) error {
	var refusal *RefusedError
	switch {
	case req.status != nil && !l.ending:
		return nil
	case errors.Is(cause, ErrDisconnected), errors.As(cause, &refusal):
		return cause
	}
	return fmt.Errorf("call %s: %w: %w", req.name, cause, ErrDisconnected)
}

// queueHeartbeat queues a heartbeat. Mesos agents before 1.10 refuse it, which does no harm.
func (l *loop) queueHeartbeat() {
	if req, err := l.c.request(&wire.Call{Type: wire.Call_HEARTBEAT.Enum()}); err == nil {
		l.outbox = append(l.outbox, req)
	}
	l.heartbeat.Reset(l.c.cfg.Heartbeat)
}

package agent

import (
	"context"

	"mezzo/agent/core"
)

// calls tracks the operator API calls that are waiting for a core.Answer. The answer may come many
// steps later, for example when a container exits. Only the loop's goroutine accesses the fields.
type calls struct {
	lastID  core.CallID // the most recently assigned ID
	waiting map[core.CallID]chan<- core.Answer
}

// answer passes the core's answer on, if the caller still waits for it.
func (c *calls) answer(a core.Answer) {
	if answer := c.waiting[a.Call]; answer != nil {
		delete(c.waiting, a.Call)
		answer <- a // buffered, so this never blocks
	}
}

// Call implements httpapi.Core. It builds an event with a new CallID, passes it to the core, and waits for the
// core's answer. If ctx is canceled during that wait, it notifies the core that the caller hung up.
//
// Errors: the error in the answer; errStopped if the agent stops first; ctx.Err().
func (l *loop) Call(ctx context.Context, event func(core.CallID) core.Event) (core.Answer, error) {
	answer := make(chan core.Answer, 1)
	// The functions passed to ask and postResult run on the loop's goroutine.
	id, err := ask(ctx, l.inbox, func() core.CallID {
		l.calls.lastID++
		l.calls.waiting[l.calls.lastID] = answer
		l.step(event(l.calls.lastID))
		return l.calls.lastID
	})
	if err != nil {
		return core.Answer{}, err
	}
	select {
	case a := <-answer:
		return a, a.Err
	case <-l.done:
		return core.Answer{}, errStopped
	case <-ctx.Done():
		l.postResult(func() {
			delete(l.calls.waiting, id)
			l.step(core.HungUp{Call: id})
		})
		return core.Answer{}, ctx.Err()
	}
}

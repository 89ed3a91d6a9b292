package agent

import (
	"context"

	"mezzo/agent/core"
	"mezzo/agent/inbox"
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
// Errors: the error in the answer; inbox.ErrStopped if the agent stops first; ctx.Err().
func (l *loop) Call(ctx context.Context, event func(core.CallID) core.Event) (core.Answer, error) {
	return l.calls.send(ctx, l.Inbox, l.step, event)
}

// send is loop.Call. step passes an event to the core.
func (c *calls) send(ctx context.Context, i *inbox.Inbox, step func(core.Event), event func(core.CallID) core.Event) (core.Answer, error) {
	answer := make(chan core.Answer, 1)
	// The functions passed to post and PostResult run on the loop's goroutine, which owns id. It is 0 until the core has the call.
	var id core.CallID
	err := i.Post(ctx, func() {
		c.lastID++
		id = c.lastID
		c.waiting[id] = answer
		step(event(id))
	})
	if err != nil {
		return core.Answer{}, err
	}
	select {
	case a := <-answer:
		return a, a.Err
	case <-i.Done():
		return core.Answer{}, inbox.ErrStopped
	case <-ctx.Done():
		i.PostResult(func() { // the first function has run by then, or never will
			if id != 0 {
				delete(c.waiting, id)
				step(core.HungUp{Call: id})
			}
		})
		return core.Answer{}, ctx.Err()
	}
}

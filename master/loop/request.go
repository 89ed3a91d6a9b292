package loop

import (
	"context"

	"mezzo/master/core"
	"mezzo/master/registry"
	"mezzo/master/vault"
)

// request is an entry of an inbox. Depending on which fields are set, it asks the loop to apply an
// event, return a view of the state, inspect the core, access the vault of secrets, or unsubscribe a
// watcher, which is an operator's subscription to events.
type request struct {
	account   string // pays for it; set when it leaves the inbox of calls
	event     core.Event
	values    LaunchValues      // if the event launches tasks: the values of their secrets
	reply     chan<- core.Reply // gets the reply to the event; capacity 1; nil if nobody waits for it
	framework *FrameworkQueue   // if the event is a SUBSCRIBE: the queue of the new stream
	agent     *AgentQueue       // if the event is an AgentHello: the queue of the new stream

	view    chan<- *View  // gets the view; capacity 1
	watcher *WatcherQueue // with view: gets the events that follow the view
	unwatch bool          // unsubscribe the watcher instead

	// inspect runs on the loop and reads the current state, which it must not change. reply is
	// signaled afterwards.
	inspect func(*core.Core)

	// vault runs on the loop and reads or changes the secrets. It returns the changes to save; reply
	// receives its error once they are saved.
	vault func(*vault.Vault) ([]registry.Change, error)
}

// Ask applies ev and waits for the reply, which arrives once the resulting changes are saved. Like all
// methods that wait for a reply, it fails immediately with errs.Exhausted if the account, which pays for the
// work, has too many requests in the inbox.
func (l *Loop) Ask(account string, ev core.Event) (core.Reply, error) {
	return l.ask(account, request{event: ev})
}

// Call is Ask for a framework's call. The tasks that it launches get their secrets from values.
func (l *Loop) Call(account string, call core.SchedulerCall, values LaunchValues) error {
	_, err := l.ask(account, request{event: call, values: values})
	return err
}

// Subscribe is Ask for a framework's SUBSCRIBE call. The framework's events go to q. If Subscribe
// succeeds, the caller must call stop when the stream ends.
func (l *Loop) Subscribe(account string, call core.SchedulerCall, q *FrameworkQueue) (reply core.Reply, stop func(), err error) {
	if reply, err = l.ask(account, request{event: call, framework: q}); err != nil {
		return reply, nil, err
	}
	closed := core.StreamClosed{Stream: call.Stream}
	unregisterAbort := l.AfterAbandon(func() { q.Abort(nil) })
	return reply, func() {
		unregisterAbort()
		l.inbox.close(account, request{event: closed})
	}, nil
}

// Inspect runs read on the loop and waits for it. read sees the current state, and must not change it.
func (l *Loop) Inspect(account string, read func(*core.Core)) error {
	_, err := l.ask(account, request{inspect: read})
	return err
}

// WithVault runs use on the loop, and waits until the changes that it returns are saved.
func (l *Loop) WithVault(account string, use func(*vault.Vault) ([]registry.Change, error)) error {
	_, err := l.ask(account, request{vault: use})
	return err
}

// Send submits ev without waiting for its effects. It blocks while many messages wait, and fails only
// if the loop has exited.
func (l *Loop) Send(ev core.Event) error { return l.send(request{event: ev}) }

// Attach is Send for the Hello that opens an agent's stream. Messages to the agent go to q.
func (l *Loop) Attach(hello core.AgentHello, q *AgentQueue) error {
	hello.Prepare()
	return l.send(request{event: hello, agent: q})
}

// Ping waits until the loop is between two requests, or has exited. It does not queue behind requests, so an
// overloaded loop answers, and a stuck one does not.
//
// Errors: ctx.Err().
func (l *Loop) Ping(ctx context.Context) error {
	select {
	case l.pings <- struct{}{}:
	case <-l.exited:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

func (l *Loop) ask(account string, r request) (core.Reply, error) {
	reply := make(chan core.Reply, 1)
	r.reply = reply
	if err := l.submit(account, r); err != nil {
		return core.Reply{}, err
	}
	select {
	case answer := <-reply:
		return answer, answer.Err
	case <-l.done:
		return core.Reply{}, ErrStopped
	}
}

// submit adds a request to the inbox, unless the loop has ended.
func (l *Loop) submit(account string, r request) error {
	select {
	case <-l.done:
		return ErrStopped
	default:
		return l.inbox.put(account, r)
	}
}

func (l *Loop) send(r request) error {
	select {
	case <-l.done:
		return ErrStopped
	default:
	}
	taken := l.agentInbox.put(r)
	if taken == nil {
		return nil
	}
	select {
	case <-taken:
		return nil
	case <-l.done:
		return ErrStopped
	}
}

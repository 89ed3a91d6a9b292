package loop

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/master/core"
	"mezzo/master/gate"
	"mezzo/master/metrics"
	"mezzo/master/registry"
	"mezzo/master/vault"
)

// The sources of work. All busy sources get equal parts of the loop's time. So a tenant that keeps the allocator busy
// with REVIVE, or its agents with status updates, takes nothing from the calls of others.
const (
	fromCalls  = "calls"
	fromAgents = "agents"
	fromTimers = "timers"
)

var (
	errBusy = fmt.Errorf("master is too busy, try again: %w", errs.Exhausted)
	// ErrStopped is the error of requests to a loop that has exited.
	ErrStopped = fmt.Errorf("master is stopping: %w", errs.Unavailable)
	// ErrSlow ends a stream whose queue overflowed.
	ErrSlow = fmt.Errorf("events were not read fast enough: %w", errs.Exhausted)
)

// output is an externally visible action of the loop: performing an effect or returning a view.
// Every output goes through the gate (package gate), which delays it until all earlier changes are
// saved, so that nobody observes state that a failover could lose.
type output struct {
	effect core.Effect
	reply  chan<- core.Reply // gets the effect if it is a core.Reply; nil if nobody waits for one

	view    *View
	viewer  chan<- *View  // gets the view; nil if the output is an effect
	watcher *WatcherQueue // if set, gets the events that follow the view

	account string // the account whose call has caused it, or ""
	saved   int64  // if it is positive, the output only reports that so many bytes of the account's changes are saved
}

// Loop is the event loop of one term, and the only user of that term's core. Handlers submit
// requests with methods such as Ask; the loop applies them one at a time and performs the resulting
// effects. A follower has a placeholder loop without a term.
//
// The exported methods may be called from any goroutine.
type Loop struct {
	status   Status        // never changes
	loadTime time.Duration // how long it took to load the registry
	term     Term          // nil if this master is a follower

	core  *core.Core         // makes all decisions of the term
	vault *vault.Vault       // secrets of tasks, which the core never sees
	gate  *gate.Gate[output] // delays outputs until the changes before them are saved
	log   *slog.Logger       // the master's log

	// Calls and reads use inbox, and fail with errBusy when their account has too many there. Agents, and other
	// callers of Send, use agentInbox and block instead.
	inbox      *inbox
	agentInbox *agentInbox
	turns      ledger.Queue[struct{}] // has one item for each source that has work
	pings      chan struct{}          // unbuffered, so that a send completes only between two requests
	judged     chan struct{}          // see Judged

	lifetime // whether the loop is stuck, has been abandoned or has exited

	steps   atomic.Uint64        // number of events that the core applied
	cached  atomic.Pointer[View] // the last view given to a reader, possibly stale; nil forces a new one
	pace    viewPace             // only the loop uses it
	cycles  metrics.Timing       // duration of the steps in which the allocator made offers
	delays  metrics.Timing       // how late these steps began
	commits metrics.Timing       // how long it took to save changes of the registry

	streams   streams      // the queues to frameworks and agents
	watchers  watchers     // the queues to operators that subscribed to events
	followUps []core.Event // events that follow from effects; applied before the next request
	fatal     error        // ends the loop
}

func newLoop(c *core.Core, log *slog.Logger, maxWatchers int, accounts *ledger.Ledger) *Loop {
	return &Loop{
		core:       c,
		log:        log,
		inbox:      newInbox(cmp.Or(accounts, ledger.New(nil))),
		agentInbox: &agentInbox{ready: make(chan struct{}, 1)},
		pings:      make(chan struct{}),
		lifetime:   newLifetime(),
		judged:     make(chan struct{}, 1),
		streams:    newStreams(),
		watchers:   watchers{limit: maxWatchers},
	}
}

// run handles requests until ctx ends or a fatal error occurs, which it returns. On exit it closes
// all streams, so that frameworks and agents look for the next leader.
func (l *Loop) run(ctx context.Context) error {
	defer close(l.exited)
	defer l.pulse.Rest()
	defer l.markDone()
	defer l.watchers.close()
	defer l.streams.close()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for l.findWork(time.Now()); ctx.Err() == nil; {
		source, _, busy := l.turns.Pop()
		if !busy {
			l.pulse.Rest()
			l.wait(ctx, timer)
		}
		l.pulse.Beat()
		start := time.Now()
		l.serve(source, start)
		if l.abandoned.Err() != nil {
			return errStuck
		}
		l.performReleased()
		if l.fatal != nil {
			return l.fatal
		}
		end := time.Now()
		l.findWork(end) // before Done, which must know whether other sources have waited
		if busy {
			l.turns.Done(source, int64(end.Sub(start)))
		}
	}
	return nil
}

// findWork adds the sources that have work to l.turns, and answers a ping.
func (l *Loop) findWork(now time.Time) {
	select {
	case <-l.pings:
	default:
	}
	add := func(source string, hasWork bool) {
		if hasWork && l.turns.LenOf(source) == 0 {
			l.turns.Push(source, struct{}{})
		}
	}
	add(fromCalls, l.inbox.isReady())
	add(fromAgents, l.agentInbox.len() > 0)
	add(fromTimers, !l.core.NextWake().After(now))
}

// wait blocks until there may be something to do. Call it only while no source has work.
func (l *Loop) wait(ctx context.Context, timer *time.Timer) {
	wait := time.Until(l.core.NextWake())
	if l.gate.HasPending() { // outputs may be waiting for a renewal of the leader's lease, which nothing signals
		wait = min(wait, gate.RetryAfter)
	}
	timer.Reset(wait)
	select {
	case <-ctx.Done():
	case <-l.inbox.ready:
	case <-l.agentInbox.ready:
	case <-l.pings:
	case <-l.gate.Signal(): // a commit finished; performReleased handles the result
	case <-timer.C:
	}
}

// serve does the next piece of work of a source. It does nothing if source is empty.
func (l *Loop) serve(source string, start time.Time) {
	switch source {
	case fromCalls:
		account, r := l.inbox.take()
		l.inbox.stored = 0
		l.handle(r)
		end := time.Now()
		l.inbox.done(end, account, end.Sub(start), l.inbox.stored)
		if l.inbox.stored > 0 {
			l.performOrHold(output{account: account, saved: l.inbox.stored})
		}
	case fromAgents:
		l.agentInbox.serve(l.handle)
	case fromTimers:
		l.apply(request{event: core.Tick{Backlog: l.backlog()}})
	}
}

// backlog returns how long the oldest output has waited in the gate, or the oldest message of an agent, whichever is longer.
func (l *Loop) backlog() time.Duration { return max(l.gate.Delay(), l.agentInbox.delay()) }

func (l *Loop) handle(r request) {
	switch {
	case r.unwatch:
		l.unwatch(r.watcher)
	case r.view != nil && r.watcher != nil:
		l.performOrHold(output{view: l.watch(), viewer: r.view, watcher: r.watcher})
	case r.view != nil:
		l.performOrHold(output{view: l.recentView(), viewer: r.view})
	case r.inspect != nil:
		r.inspect(l.core)
		l.performOrHold(output{effect: core.Reply{}, reply: r.reply})
	case r.vault != nil:
		changes, err := r.vault(l.vault)
		if len(changes) > 0 {
			l.store(changes)
		}
		l.performOrHold(output{effect: core.Reply{Err: err}, reply: r.reply})
	default:
		if err := checkUnsent(l.inbox.unsent, r); err != nil {
			l.performOrHold(output{effect: core.Reply{Err: err}, reply: r.reply})
			return
		}
		l.streams.update(r) // adds or removes a queue if the event opens or closes a stream
		l.apply(r)
	}
}

// apply applies r's event, and then the events that follow from its effects.
func (l *Loop) apply(r request) {
	l.step(r)
	l.applyFollowUps()
}

func (l *Loop) applyFollowUps() {
	for len(l.followUps) > 0 {
		ev := l.followUps[0]
		l.followUps = l.followUps[1:]
		l.step(request{event: ev})
	}
}

// step applies one event to the core. Changes to the registry go to the gate to be saved, and all
// other effects go to performOrHold, in the order in which the core returned them.
func (l *Loop) step(r request) {
	l.pulse.Beat()
	start := time.Now()
	previousCycle, _ := l.core.LastCycle()
	effects := l.core.Step(start, r.event)
	if cycle, delay := l.core.LastCycle(); cycle != previousCycle { // the step ran an allocation cycle
		l.cycles.Add(time.Since(start))
		l.delays.Add(delay)
	}
	l.steps.Add(1)
	for _, e := range effects {
		switch e := e.(type) {
		case core.Store:
			l.store(e.Changes)
		default:
			// addTo attaches secret values to launches, and leaves other effects unchanged.
			l.performOrHold(output{effect: r.values.addTo(e), reply: r.reply, account: r.account})
		}
	}
}

// store begins to save changes, and counts their bytes.
func (l *Loop) store(changes []registry.Change) {
	for _, c := range changes {
		l.inbox.stored += int64(changeOverhead + len(c.Name) + len(c.Value))
	}
	l.gate.Store(changes)
}

// performOrHold performs o immediately if all earlier changes are saved and this master is certain
// to be the leader. Otherwise the gate holds o for performReleased.
func (l *Loop) performOrHold(o output) {
	if l.gate.Pass(o) {
		l.perform(o)
	}
}

// performReleased performs the outputs that the gate no longer has to hold back.
func (l *Loop) performReleased() {
	outputs, err := l.gate.Release()
	for _, o := range outputs {
		l.perform(o)
	}
	l.applyFollowUps()
	if err != nil && l.fatal == nil {
		l.fatal = err
	}
}

// perform carries out an output that has passed the gate. It never waits for a peer.
func (l *Loop) perform(o output) {
	if o.saved > 0 {
		l.inbox.saved(time.Now(), o.account, o.saved)
		return
	}
	if o.viewer != nil {
		if o.watcher != nil {
			l.watchers.add(o.watcher)
		}
		l.cached.Store(o.view)
		o.viewer <- o.view
		return
	}
	if disconnect, handled := l.streams.perform(o.account, o.effect); handled {
		if disconnect != nil { // the peer's queue overflowed, and the core must learn of the disconnect
			l.followUps = append(l.followUps, disconnect)
		}
		return
	}
	switch e := o.effect.(type) {
	case core.Reply:
		if o.reply != nil {
			o.reply <- e
		}
	case core.AgentsJudged:
		l.DropView()
		select {
		case l.judged <- struct{}{}:
		default:
		}
	case core.Fatal:
		l.fatal = e.Err
	case core.Trace:
		e.Log(context.Background(), l.log)
	default: // a change of state, which watchers receive as an event
		l.watchers.send(e)
	}
}

package replog

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"mezzo/replog/paxos"
)

// proposal is an append or a truncation on its way into the log.
type proposal struct {
	ballot   paxos.Ballot // ballot of the term in which it was made; it is refused in any other
	kind     paxos.Kind
	data     []byte
	done     func(position uint64, err error) // called exactly once
	position uint64                           // 0 until the core has proposed it
}

// loop owns the core of a replica: it feeds the core with messages, proposals and the time, and
// does what the core wants done. One goroutine runs it, and all methods but onSaved belong to that
// one.
type loop struct {
	log     *Log        // the replica that this loop runs
	core    *paxos.Core // makes the decisions of the protocol
	started time.Time   // tick 0 of the core

	// toSelf are messages of the core to itself. They are delivered before handle returns.
	toSelf  []paxos.Message
	peers   map[string]*peer // senders of messages, by address; at most maxPeers
	senders sync.WaitGroup   // the goroutines of peers
	serving chan struct{}    // has a token for each Fetch that is being answered
	refused map[string]bool  // what complain has logged already
	problem string           // why this replica does not do its work; shown by Status

	// Saving: see save.go.

	// saves are the saves that are not durable yet, in order.
	saves  []save
	issued int // how many of saves, from the first on, were handed to the WAL
	// stalled is set when the disk is full. Nothing is issued until all issued saves have failed
	// and retryAt has come.
	stalled bool
	retryAt time.Time // when to write again after the disk was full

	// Leading.

	term     *Term      // nil while this replica does not lead
	electing chan *Term // receives the term for the caller that waits in Elect; nil if there is none
	// waiting are the proposals of term that are not chosen yet, by position.
	waiting []proposal

	mu         sync.Mutex    // guards results
	results    []error       // results of issued saves, in order, from the WAL's goroutine; guarded by mu
	hasResults chan struct{} // capacity 1; signalled when results was extended
}

func newLoop(l *Log, core *paxos.Core) *loop {
	return &loop{
		log: l, core: core, started: time.Now(), peers: map[string]*peer{}, serving: make(chan struct{}, 4),
		refused: map[string]bool{}, hasResults: make(chan struct{}, 1),
	}
}

// batch limits how many messages and proposals are handled before their effects. Those that are
// handled together share one write to the disk and one message to each replica.
const batch = 256

// run is the loop. It returns when ctx has ended and the last messages were sent.
func (lp *loop) run(ctx context.Context) {
	sending, cancel := context.WithCancel(context.Background())
	defer close(lp.log.ended)
	defer cancel()
	ticker := time.NewTicker(lp.log.cfg.Tick)
	defer ticker.Stop()
	// Connect now: during an election, a new connection would wait behind those of all agents.
	for _, m := range lp.core.State().Members.Members {
		if m.Addr != lp.log.cfg.Addr {
			lp.peerAt(sending, m.Addr)
		}
	}
	for {
		var proposals chan proposal // nil while the core can't take any: Append blocks then
		if lp.term == nil || lp.core.CanPropose() {
			proposals = lp.log.proposals
		}
		select {
		case m := <-lp.log.inbox:
			lp.core.Step(m)
		case p := <-proposals:
			lp.propose(p)
		case f := <-lp.log.calls:
			f(lp)
		case <-lp.hasResults:
			lp.handleSaved()
		case <-ticker.C:
			lp.retry()
		case <-ctx.Done():
			lp.end(sending)
			return
		}
		// Let callers run whose appends were just acknowledged. What they append next goes with
		// this batch.
		runtime.Gosched()
		lp.drainInbox()
		lp.handleSaved()
		lp.drainProposals()
		lp.core.Tick(uint64(time.Since(lp.started) / lp.log.cfg.Tick))
		lp.handle(sending)
	}
}

func (lp *loop) drainInbox() {
	for range batch {
		select {
		case m := <-lp.log.inbox:
			lp.core.Step(m)
		default:
			return
		}
	}
}

func (lp *loop) drainProposals() {
	for range batch {
		if !lp.core.CanPropose() {
			return
		}
		select {
		case p := <-lp.log.proposals:
			lp.propose(p)
		default:
			return
		}
	}
}

// propose hands a proposal to the core, unless the term in which it was made has ended.
func (lp *loop) propose(p proposal) {
	if lp.term == nil || lp.term.ballot != p.ballot {
		p.done(0, ErrDemoted)
		return
	}
	p.position, _ = lp.core.Propose(p.kind, p.data) // the caller has checked CanPropose
	lp.waiting = append(lp.waiting, p)
}

// handle does what the core wants done, until it wants nothing more.
func (lp *loop) handle(ctx context.Context) {
	for again := true; again; again = len(lp.toSelf) > 0 {
		toSelf := lp.toSelf
		lp.toSelf = nil
		for _, m := range toSelf {
			lp.core.Step(m)
		}
		r := lp.core.Ready()
		lp.settle() // a majority has these appends; the callers need not wait for this disk
		for _, m := range r.Refused {
			lp.refuse(m)
		}
		lp.post(ctx, r.Send)
		for _, m := range r.Serve {
			lp.serve(m)
		}
		lp.save(ctx, &r)
	}
}

// post sends messages. It never blocks: a message that can't be queued is dropped, as on a network.
func (lp *loop) post(ctx context.Context, all []paxos.Message) {
	for _, m := range all {
		if m.To == lp.log.cfg.Addr {
			lp.toSelf = append(lp.toSelf, m)
			continue
		}
		if p := lp.peerAt(ctx, m.To); p != nil {
			p.post(m)
		}
	}
}

// peerAt returns the sender to another replica, which it starts if needed. It returns nil if there are too many.
func (lp *loop) peerAt(ctx context.Context, addr string) *peer {
	p := lp.peers[addr]
	if p == nil && len(lp.peers) < maxPeers {
		p = &peer{addr: addr, queue: make(chan paxos.Message, queueLength)}
		lp.peers[addr] = p
		lp.senders.Go(func() { p.run(ctx, lp.log.deps) })
	}
	return p
}

// refuse explains to the operator why a replica can't work together with this one.
func (lp *loop) refuse(m paxos.Message) {
	s := lp.core.State()
	text := fmt.Sprintf("the replica at %q belongs to another log: ensemble %v, this one to %v; "+
		"was one of them started with the wrong directory?",
		m.Addr, m.Ensemble, s.Ensemble)
	switch {
	case m.Ensemble.Replaces(s.Ensemble):
		text = fmt.Sprintf("the log was recovered without this replica: to join again, stop it and remove %s",
			lp.log.cfg.Dir)
	case s.Ensemble.Replaces(m.Ensemble):
		text = fmt.Sprintf("the log was recovered without the replica at %q: to join again, it needs an empty directory",
			m.Addr)
	case m.Ensemble == s.Ensemble:
		text = fmt.Sprintf("the replica at %q was started for %d masters, this one for %d: start both with the same list",
			m.Addr, m.Voters, lp.log.cfg.Voters)
	}
	lp.complain(text)
}

// complain logs a problem with other replicas, each text once, and shows it in Status.
func (lp *loop) complain(text string) {
	if !lp.refused[text] && len(lp.refused) < maxPeers {
		lp.refused[text] = true
		lp.problem = text
		lp.log.deps.Log.Error("refused a replica that can't work together with this one", "reason", text)
	}
}

// serveBytes limits the entries in an answer to a Fetch. A single entry may be larger.
const serveBytes = 1 << 20

// serve answers a Fetch in a goroutine of its own, since that reads from the disk. If too many are
// being answered already, it drops this one, and the replica asks again.
func (lp *loop) serve(m paxos.Message) {
	select {
	case lp.serving <- struct{}{}:
	default:
		return
	}
	l := lp.log
	begin, end := l.Begin(), l.End()
	low := max(m.Low, begin)
	reply := lp.core.Sign(m.Addr, paxos.Message{Type: paxos.Chosen, Low: low, Begin: begin, Members: lp.core.State().Members})
	reply.Chosen = end
	go func() {
		bytes := 0
		for e, err := range l.entries(min(low, end), end) {
			if err != nil {
				break
			}
			reply.Entries = append(reply.Entries, e)
			if bytes += len(e.Data) + 32; bytes >= serveBytes {
				break
			}
		}
		<-lp.serving
		_ = l.do(context.Background(), func(lp *loop) { lp.core.Post(reply) })
	}()
}

// end resigns, so that another replica can lead at once, sends the last messages, and ends the
// senders.
func (lp *loop) end(ctx context.Context) {
	lp.core.Resign()
	lp.handle(ctx)
	for _, p := range lp.peers {
		close(p.queue)
	}
	gone := make(chan struct{})
	go func() { lp.senders.Wait(); close(gone) }()
	select {
	case <-gone:
	case <-time.After(endTimeout):
	}
	for len(lp.log.proposals) > 0 {
		(<-lp.log.proposals).done(0, ErrClosed)
	}
}

// endTimeout limits how long the last messages may take.
const endTimeout = 200 * time.Millisecond

package replog

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"mezzo/internal/cadence"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// proposal is an append or a truncation on its way into the log.
type proposal struct {
	ballot   paxos.Ballot // ballot of the term in which it was made; it is refused in any other
	kind     paxos.Kind
	data     []byte
	done     func(position uint64, err error) // called exactly once
	position uint64                           // 0 until the core has proposed it
}

// loop is the event loop that owns a replica's paxos.Core. It feeds the core with messages,
// proposals and ticks, and performs the I/O that the core asks for. All methods except onSaved, the
// WAL's callback, must be called from the loop's goroutine.
type loop struct {
	log     *Log        // the replica that this loop runs
	core    *paxos.Core // makes the decisions of the protocol
	started time.Time   // tick 0 of the core

	// toSelf are messages from the core to itself. They are delivered before processReady returns.
	toSelf     []paxos.Message
	peers      map[string]*peer // senders of messages, by address; at most maxPeers
	senders    sync.WaitGroup   // the goroutines of peers
	fetchSlots chan struct{}    // semaphore that limits concurrent answers to Fetch
	reported   map[string]bool  // texts that reportProblem has already logged
	problem    string           // the latest disk or peer problem; shown by Status
	refused    string           // the address of the replica that problem is about, or ""
	conflict   conflict         // the latest replica that was refused for its tick or its lineage; shown by Status
	candidates candidates       // the replicas that may get a vote
	// membersSince identifies the membership from which updatePeers last computed the target number of voters.
	membersSince uint64

	// Saving: see save.go.

	// saves are the saves that are not durable yet, in order.
	saves  []save
	issued int // saves[:issued] were handed to the write-ahead log (WAL)
	// chain links the issued saves, so that none is written after one has failed. Otherwise a small
	// state record could still fit on a full disk, and declare unwritten entries to be chosen.
	chain *wal.Chain
	// stalled is set when the disk is full. Nothing is issued until all issued saves have failed
	// and retryAt has come.
	stalled bool
	retryAt time.Time // when to write again after the disk was full

	// Leading.

	term     *Term      // nil while this replica does not lead
	electing chan *Term // receives the term for the caller that waits in Elect; nil if there is none
	// waiting are the current term's proposals that are not chosen yet, in order of position.
	waiting []proposal
	// acknowledged is set if a proposal has succeeded since the loop last yielded.
	acknowledged bool

	mu         sync.Mutex    // guards results
	results    []error       // results of issued saves, in order, from the WAL's goroutine; guarded by mu
	hasResults chan struct{} // capacity 1; signalled when results was extended
}

// maxServing limits how many Fetch messages are answered concurrently. A Fetch is another
// replica's request for chosen entries that it lacks.
const maxServing = 4

func newLoop(l *Log, core *paxos.Core) *loop {
	return &loop{
		log: l, core: core, started: time.Now(), peers: map[string]*peer{}, fetchSlots: make(chan struct{}, maxServing),
		reported: map[string]bool{}, hasResults: make(chan struct{}, 1), chain: &wal.Chain{}, candidates: newCandidates(l.cfg),
	}
}

// maxBatch limits how many queued messages, and how many proposals, the loop drains before it
// processes the core's output. A batch shares one disk write and one message to each replica.
const maxBatch = 256

// run is the loop. It returns when ctx is canceled and the last messages were sent.
func (lp *loop) run(ctx context.Context) {
	sendCtx, cancel := context.WithCancel(context.Background())
	defer close(lp.log.ended)
	defer cancel()
	ticker := time.NewTicker(lp.log.cfg.Tick) // stopped while the core rests
	defer ticker.Stop()
	var rest <-chan time.Time // replaces the ticker while the core rests; otherwise nil
	durableMark := cadence.After(markInterval)
	// Connect to the peers now: during an election, a new connection would wait behind those of all agents.
	for _, m := range lp.core.State().Members.Members {
		if m.Addr != lp.log.cfg.Addr && m.Addr != paxos.UnknownAddr {
			lp.peerAt(sendCtx, m.Addr)
		}
	}
	for {
		var proposals chan proposal // nil while the core can't take any: Append blocks then
		// Without a term, proposals are received only so that propose can fail them.
		if lp.term == nil || lp.core.CanPropose() {
			proposals = lp.log.proposals
		}
		select {
		case m := <-lp.log.inbox:
			lp.receive(m)
		case p := <-proposals:
			lp.propose(p)
		case f := <-lp.log.calls:
			f(lp)
		case <-lp.hasResults:
			lp.handleSaved()
		case <-ticker.C:
			lp.retry() // resumes saving after the disk was full
		case <-rest:
			rest = cadence.After(paxos.RestTicks * lp.log.cfg.Tick)
		case <-durableMark:
			durableMark = cadence.After(markInterval)
			_ = lp.log.wal.SyncDurableMark() // the WAL reports a failure by Deps.Fatal
		case <-ctx.Done():
			lp.shutdown(sendCtx)
			return
		}
		leeway := leewayFor(runtime.NumGoroutine())
		lp.core.SetLeeway(uint32(leeway / lp.log.cfg.Tick))
		// Yield to the callers whose appends were just acknowledged. Their next appends can then
		// join this batch. But not in a busy process: the heartbeats would wait for all other goroutines.
		if lp.acknowledged && leeway == 0 {
			runtime.Gosched()
		}
		lp.acknowledged = false
		lp.drainInbox()
		lp.handleSaved()
		lp.drainProposals()
		lp.resignIfAsked()
		if lp.core.State().Members.Since != lp.membersSince {
			lp.updatePeers()
		}
		lp.tick()
		lp.processReady(sendCtx)
		switch resting := lp.core.Resting() && !lp.stalled; {
		case resting && rest == nil:
			ticker.Stop()
			rest = cadence.After(paxos.RestTicks * lp.log.cfg.Tick)
		case !resting && rest != nil:
			ticker.Reset(lp.log.cfg.Tick)
			rest = nil
		}
	}
}

// tick sets the core's clock to the present.
func (lp *loop) tick() { lp.core.Tick(uint64(time.Since(lp.started) / lp.log.cfg.Tick)) }

// receive passes a message of another replica to the core. An Accept grants a lease, so it needs the present time. With
// the time from before a stall of this process, the lease would end while the leader still relies on it. Other messages
// keep the old time, so that a stalled leader reads the answers of its voters before it gives up on them. A core that
// rests has no such voters, and its old time would cut a new replica's trial short.
func (lp *loop) receive(m paxos.Message) {
	if m.Type == paxos.Accept || lp.core.Resting() {
		lp.tick()
	}
	lp.core.Step(m)
	if lp.refused != "" && m.Addr == lp.refused && m.Ensemble != (paxos.ID{}) && m.Ensemble == lp.core.State().Ensemble { // it has joined
		lp.refused, lp.problem = "", ""
		clear(lp.reported)
	}
}

// maxBatchBytes is the amount of entry data after which drainInbox stops. It keeps the resulting save
// well below wal.MaxBatch, above which the WAL would reject it.
const maxBatchBytes = 32 << 20

// drainInbox passes queued messages to the core, without waiting for more.
func (lp *loop) drainInbox() {
	for n, size := 0, 0; n < maxBatch && size < maxBatchBytes; n++ {
		select {
		case m := <-lp.log.inbox:
			for _, e := range m.Entries {
				size += len(e.Data)
			}
			lp.receive(m)
		default:
			return
		}
	}
}

func (lp *loop) drainProposals() {
	for range maxBatch {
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

// processReady performs the work that the core has accumulated: messages to send and state to save.
// It repeats as long as the core sends messages to itself.
func (lp *loop) processReady(ctx context.Context) {
	for again := true; again; again = len(lp.toSelf) > 0 {
		toSelf := lp.toSelf
		lp.toSelf = nil
		for _, m := range toSelf {
			lp.core.Step(m)
		}
		r := lp.core.Ready()
		// Begin or end the term, and acknowledge the chosen appends. A majority has saved those, so
		// their callers need not wait for this replica's save below.
		lp.settle()
		if r.ElectedInDoubt {
			lp.log.wal.damage.loss = true
			lp.log.deps.Log.Error(lossProblem)
		}
		for _, m := range r.Refused {
			lp.reportRefused(m)
		}
		for _, addr := range r.Parted {
			lp.reportConflict(fmt.Sprintf(partedProblem, addr))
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

// peerAt returns the peer that sends to addr, starting it if needed. It returns nil if that would
// exceed maxPeers.
func (lp *loop) peerAt(ctx context.Context, addr string) *peer {
	p := lp.peers[addr]
	if p == nil && len(lp.peers) < maxPeers {
		p = &peer{addr: addr, tick: lp.log.cfg.Tick, queue: make(chan paxos.Message, queueLength)}
		p.onBroken = func() { _ = lp.log.do(ctx, func(lp *loop) { lp.core.Disconnected(addr) }) }
		lp.peers[addr] = p
		lp.senders.Go(func() { p.run(ctx, lp.log.deps) })
	}
	return p
}

// partedProblem is the same on both sides, because neither knows which log the operator wants to keep.
const partedProblem = "this log and the one at %q have different changes, because a majority of the masters went back to old disks. " +
	"To keep the changes since that restore, stop each master that was not restored, and remove the directory log in its work_dir. " +
	"To keep the changes before it instead, stop all masters, " +
	"and run `mezzo admin replog recover --accept-loss --dir=WORK_DIR` on one that was not restored"

// reportRefused explains to the operator why a replica can't work together with this one.
func (lp *loop) reportRefused(m paxos.Message) {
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
	// The core refuses a replica with the same ensemble ID only if Config.Voters differs.
	case m.Ensemble == s.Ensemble:
		text = fmt.Sprintf("the replica at %q was started for %d masters, this one for %d: start both with the same list",
			m.Addr, m.Voters, lp.log.Voters())
	}
	lp.reportProblem(m.Addr, text)
}

// reportProblem logs a problem with the replica at addr, each text once, and shows it in Status.
func (lp *loop) reportProblem(addr, text string) {
	if !lp.reported[text] && len(lp.reported) < maxPeers {
		lp.reported[text] = true
		lp.refused, lp.problem = addr, text
		lp.log.deps.Log.Error("refused a replica that can't work together with this one", "reason", text)
	}
}

// serveBytes limits the entries in an answer to a Fetch. A single entry may be larger.
const serveBytes = 1 << 20

// serve answers a Fetch in a goroutine of its own, since that reads from the disk. If too many are
// being answered already, it drops this one, and the replica asks again.
func (lp *loop) serve(m paxos.Message) {
	select {
	case lp.fetchSlots <- struct{}{}:
	default:
		return
	}
	l := lp.log
	begin, end := l.Begin(), l.End()
	low := max(m.Low, begin)
	reply := lp.core.WithHeader(m.Addr, paxos.Message{Type: paxos.Chosen, Low: low, Begin: begin, Members: lp.core.State().Members})
	reply.Chosen = end // advertise only what is readable; the core's Chosen may not be saved yet
	go func() {
		bytes := 0
		for e, err := range l.entries(min(low, end), end) {
			if err != nil {
				break // send the entries read so far
			}
			reply.Entries = append(reply.Entries, e)
			bytes += len(e.Data) + entryOverhead
			if bytes >= serveBytes {
				break
			}
		}
		<-lp.fetchSlots
		_ = l.do(context.Background(), func(lp *loop) { lp.core.Post(reply) })
	}()
}

// shutdown resigns, so that another replica can lead at once. It then flushes the last messages,
// stops the senders, and fails the queued proposals.
func (lp *loop) shutdown(ctx context.Context) {
	lp.core.Resign()
	lp.processReady(ctx)
	for _, p := range lp.peers {
		close(p.queue)
	}
	sendersDone := make(chan struct{})
	go func() { lp.senders.Wait(); close(sendersDone) }()
	select {
	case <-sendersDone:
	case <-time.After(shutdownTimeout):
	}
	for len(lp.log.proposals) > 0 {
		(<-lp.log.proposals).done(0, ErrClosed)
	}
}

// shutdownTimeout limits how long shutdown waits for the last messages to be sent.
const shutdownTimeout = 200 * time.Millisecond

package replog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
	"mezzo/replog/paxos"
)

// Log is one replica of a log. All methods may be called by any goroutine.
type Log struct {
	cfg  Config // the settings; never changed after Open
	deps Deps   // the parts that the process provides
	wal  *disk  // the replica's open directory

	inbox     chan paxos.Message // messages from other replicas
	proposals chan proposal      // proposals from callers of Append and Truncate
	calls     chan func(*loop)   // functions to run in the loop; see Log.do
	ended     chan struct{}      // closed when the loop has exited
	stop      context.CancelFunc // stops the loop
	once      sync.Once          // makes Close run only once
	closeErr  error              // the result of Close
	voters    atomic.Int64       // the result of Voters; only the loop writes it

	mu         sync.Mutex    // guards the following fields
	begin, end uint64        // the positions [begin, end) can be read; both only grow
	changed    chan struct{} // closed and replaced when begin, end or the lease of the term changes
}

// Entry is the data that was appended at a position.
type Entry struct {
	Position uint64
	Data     []byte // must not be modified
}

// Open starts a replica. It follows the log until Close, and leads when Elect asks for it.
//
// Errors: those of wal.Open; errs.Invalid for the configuration; errs.Conflict if the log has more
// members than Config.Voters; errs.Unsupported if the directory needs a feature that this release
// does not know.
func Open(cfg Config, d Deps) (*Log, error) {
	cfg.setDefaults()
	d.setDefaults()
	if err := cfg.validate(d); err != nil {
		return nil, fmt.Errorf("configure log: %w", err)
	}
	w, core, err := restore(cfg, d)
	if errors.Is(err, errs.Corrupt) {
		err = fmt.Errorf("the log is damaged; if other masters have it, move %s away, and this master will copy theirs: %w", cfg.Dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open replica %q: %w", cfg.Addr, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := core.State()
	l := &Log{
		cfg: cfg, deps: d, wal: w, stop: cancel, ended: make(chan struct{}), changed: make(chan struct{}),
		inbox: make(chan paxos.Message, 256), proposals: make(chan proposal, 256), calls: make(chan func(*loop)),
		begin: s.Begin, end: s.Chosen,
	}
	lp := newLoop(l, core)
	lp.updatePeers()
	go lp.run(ctx)
	return l, nil
}

// Close stops the replica. If it leads, it resigns first, so that another one can lead at once.
func (l *Log) Close() error {
	l.once.Do(func() {
		l.stop()
		<-l.ended
		l.closeErr = l.wal.Close()
	})
	return l.closeErr
}

// Begin returns the first position that is not truncated.
func (l *Log) Begin() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.begin
}

// End returns the position after the last one that can be read here. Other replicas may have more.
func (l *Log) End() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end
}

// MaxEntryBytes returns the size of the largest possible append.
func (l *Log) MaxEntryBytes() int { return l.cfg.MaxEntryBytes }

// Voters returns the target number of voters.
func (l *Log) Voters() int { return int(l.voters.Load()) }

// DiskBytes returns how much of the disk the log uses.
func (l *Log) DiskBytes() int64 { return l.wal.Stats().DiskBytes }

// publish advances the range of readable positions to [begin, end).
func (l *Log) publish(begin, end uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if begin > l.begin || end > l.end {
		l.begin, l.end = max(l.begin, begin), max(l.end, end)
		l.notify()
	}
}

// notify wakes all callers that wait for a change. The caller holds l.mu.
func (l *Log) notify() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Wait blocks until l.End() > from, and returns l.End().
func (l *Log) Wait(ctx context.Context, from uint64) (uint64, error) {
	for {
		l.mu.Lock()
		end, changed := l.end, l.changed
		l.mu.Unlock()
		if end > from {
			return end, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for log to pass %d, now at %d: %w", from, end, context.Cause(ctx))
		case <-l.ended:
			return 0, ErrClosed
		}
	}
}

// Read yields the appended entries at the positions from ≤ p < to, in order. It skips the log's
// internal entries, such as truncations and membership changes.
//
// Errors: ErrTruncated if from < l.Begin(), or if an unread entry is truncated while Read runs;
// errs.Invalid if to > l.End(); errs.Corrupt, which names the damaged file.
func (l *Log) Read(from, to uint64) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for e, err := range l.entries(from, to) {
			if err != nil {
				yield(Entry{}, fmt.Errorf("read log from %d to %d: %w", from, to, err))
				return
			}
			if e.Kind == paxos.Data && !yield(Entry{e.Position, e.Data}, nil) {
				return
			}
		}
	}
}

// entries is like Read, but yields entries of all kinds.
func (l *Log) entries(from, to uint64) iter.Seq2[paxos.Entry, error] {
	return func(yield func(paxos.Entry, error) bool) {
		if end := l.End(); to > end {
			yield(paxos.Entry{}, fmt.Errorf("log ends at %d: %w", end, errs.Invalid))
			return
		}
		if from >= to {
			return
		}
		next := from
		for r, err := range l.wal.Records(from, to-1) {
			// Chosen positions have no holes. If the next one is absent, it was either truncated during
			// the read, or the log is corrupt.
			if err == nil && r.Position == next && next >= l.Begin() {
				if !yield(entryOf(r), nil) {
					return
				}
				next++
				continue
			}
			if err == nil {
				err = fmt.Errorf("position %d is missing: %w", next, errs.Corrupt)
			}
			if begin := l.Begin(); next < begin {
				err = fmt.Errorf("log begins at %d: %w", begin, ErrTruncated)
			}
			yield(paxos.Entry{}, err)
			return
		}
		// wal.Records silently skips entries that are truncated while it runs.
		if next < to {
			yield(paxos.Entry{}, fmt.Errorf("log begins at %d: %w", l.Begin(), ErrTruncated))
		}
	}
}

// do runs f in the loop's goroutine, which owns the core, and waits for it.
func (l *Log) do(ctx context.Context, f func(*loop)) error {
	done := make(chan struct{})
	select {
	case l.calls <- func(lp *loop) { f(lp); close(done) }:
		<-done
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-l.ended:
		return ErrClosed
	}
}

// Add makes the learner at addr a voter. It works only on the leader. The learner must be running,
// and have copied nearly the whole log. Add returns when the change is proposed, not when it is chosen.
func (l *Log) Add(ctx context.Context, addr string) (err error) {
	doErr := l.do(ctx, func(lp *loop) {
		lp.core.SetPeers(append(lp.candidates.peers(l.cfg.Addr), addr)) // the core adds only peers
		err = lp.core.Add(addr)
		lp.updatePeers()
	})
	if doErr != nil {
		err = doErr
	}
	return err
}

// Remove takes the vote away from the replica at addr. Like Add, it works only on the leader, and
// returns when the change is proposed.
func (l *Log) Remove(ctx context.Context, addr string) (err error) {
	if doErr := l.do(ctx, func(lp *loop) { err = lp.core.Remove(addr) }); doErr != nil {
		err = doErr
	}
	return err
}

// SetPeers replaces the addresses of the other replicas.
func (l *Log) SetPeers(ctx context.Context, peers []string) error {
	return l.do(ctx, func(lp *loop) {
		lp.candidates.listed = peers
		lp.updatePeers()
	})
}

// Invite names replicas that get a vote, like peers, while there are fewer voters than Voters. It replaces
// the addresses of earlier calls.
func (l *Log) Invite(ctx context.Context, addrs []string) error {
	return l.do(ctx, func(lp *loop) {
		lp.candidates.invited = addrs
		lp.updatePeers()
	})
}

// Leader returns the address of the current leader, or "" if this replica knows none.
func (l *Log) Leader(ctx context.Context) (addr string, err error) {
	err = l.do(ctx, func(lp *loop) { addr = lp.core.Leader() })
	return addr, err
}

// Status returns the replica's status, for display to operators.
func (l *Log) Status(ctx context.Context) (*api.StatusReply, error) {
	r := &api.StatusReply{
		Addr: l.cfg.Addr, Readable: l.End(), DiskBytes: uint64(l.DiskBytes()),
		Member: l.wal.member.String(), Release: l.deps.Release,
	}
	err := l.do(ctx, func(lp *loop) {
		s := lp.core.State()
		if s.Ensemble != (paxos.ID{}) {
			r.Ensemble = s.Ensemble.String()
		}
		b, _ := lp.core.Elected()
		r.Leader = lp.core.Leader()
		r.Ballot = uint64(b)
		r.Promised = uint64(s.Promised)
		r.Begin = s.Begin
		r.Chosen = s.Chosen
		r.Problem = cmp.Or(lp.problem, lp.conflict.problem(), l.wal.damage.problem())
		r.Quorum, r.Since = uint64(s.Members.Quorum()), s.Members.Since
		progress := lp.core.Progress() // by address, how far each replica knows the log to be chosen
		for _, m := range s.Members.Members {
			r.Members = append(r.Members, &api.Member{Id: m.ID.String(), Addr: m.Addr, Votes: true, Chosen: progress[m.Addr]})
			delete(progress, m.Addr)
		}
		// The remaining addresses are those of learners.
		for addr, chosen := range progress {
			r.Members = append(r.Members, &api.Member{Addr: addr, Chosen: chosen})
		}
	})
	return r, err
}

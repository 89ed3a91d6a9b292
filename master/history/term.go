package history

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/backup"
	"mezzo/api/readable"
	"mezzo/api/wire/link"
	"mezzo/internal/liveness"
	"mezzo/master/registry"
)

// Log is the part of master.Term that this package uses.
type Log interface {
	Load() iter.Seq2[registry.Change, error]
	Value(name string) []byte
	Positions() (inherited, current uint64)
	Commit(ctx context.Context, changes []registry.Change, done func(error))
}

// Term signs and checks the marks during one term. It is safe for concurrent use.
type Term struct {
	store Log
	key   []byte
	log   *slog.Logger
	chain Chain

	saved   atomic.Bool                     // the log has the chain, so later leaders know this term
	latest  atomic.Pointer[link.FromMaster] // the last mark that was signed
	witness atomic.Pointer[witness]         // the first agent with a mark that the chain lacks
	found   chan struct{}                   // closed when witness is set
}

type witness struct {
	host  string
	epoch uint64 // of its mark
}

// Begin adds a term to the chain in the log. It does not wait until that is saved. key is as in Chain.Mark.
func Begin(ctx context.Context, store Log, key []byte, log *slog.Logger) *Term {
	inherited, _ := store.Positions()
	t := &Term{store: store, key: key, log: log, found: make(chan struct{})}
	var id [8]byte
	_, _ = rand.Read(id[:]) // It never fails. A generator in the process would repeat itself after a snapshot of the memory.
	t.chain = Decode(store.Value(Name)).Begin(max(binary.BigEndian.Uint64(id[:]), 1), inherited)
	store.Commit(ctx, []registry.Change{{Name: Name, Value: t.chain.Encode()}}, func(err error) { t.saved.Store(err == nil) })
	return t
}

var errOlder = fmt.Errorf("the masters' state is older than the cluster, so they pause it in a new term: %w", errs.Unavailable)

// Run returns when ctx ends, or with an error when the term must end because an agent has a mark that the chain lacks.
//
// Errors: errs.Unavailable.
func (t *Term) Run(ctx context.Context) error {
	select {
	case <-t.found:
		return errOlder
	case <-ctx.Done():
		return nil
	}
}

// End pauses the cluster if an agent has had a mark that the chain lacks. Call it when the term's loop has ended, and before the master
// resigns. If End fails, the agent shows its mark to the next leader. A leader that has been replaced without knowing it lacks the marks
// of its successor, but can't write to the log.
func (t *Term) End(ctx context.Context) {
	w := t.witness.Load()
	if w == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, liveness.StallTimeout)
	defer cancel()
	record := &backup.Restore{Restored: time.Now().UTC(), Witness: w.host}
	if err := t.pause(ctx, w.epoch, record); err != nil {
		t.log.Warn("an agent is ahead of this master, which can't pause the cluster; the next leader checks again",
			"hostname", w.host, "err", err)
		return
	}
	t.log.Error("the cluster is paused, and its tasks keep running", "why", record.Cause(), "next", backup.NextStep)
}

func (t *Term) pause(ctx context.Context, seen uint64, record *backup.Restore) error {
	if err := t.commit(ctx, pauseVariable(record)); err != nil { // After that, Load has all that the loop has changed.
		return err
	}
	stored := registry.NewState()
	for c, err := range t.store.Load() {
		if err == nil {
			err = stored.Add(c)
		}
		if err != nil {
			return err
		}
	}
	return t.commit(ctx, Pause(stored, t.chain, seen, record)...)
}

func (t *Term) commit(ctx context.Context, changes ...registry.Change) error {
	done := make(chan error, 1)
	t.store.Commit(ctx, changes, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// mark returns the message with the mark of the last change, or nil if no later leader would know the term yet.
func (t *Term) mark() *link.FromMaster {
	if !t.saved.Load() {
		return nil
	}
	_, position := t.store.Positions()
	m := t.latest.Load()
	if m.GetMark().GetPosition() != position {
		m = &link.FromMaster{Message: &link.FromMaster_Mark{Mark: t.chain.Mark(t.key, position)}}
		t.latest.Store(m)
	}
	return m
}

// Stream is the part of a Term for the stream of one agent. Check must have returned before AddTo is called.
type Stream struct {
	term  *Term
	wants bool   // the agent keeps marks
	sent  uint64 // the position of the last mark
}

// NewStream returns the Stream for a new connection. t is nil in a master without a log, whose streams do nothing.
func (t *Term) NewStream() *Stream { return &Stream{term: t} }

// maxHostBytes limits the host name of a witness, which reaches logs and webhooks.
const maxHostBytes = 100

// Check returns an error if the leader must not see a Hello, because its own state is older than what an agent has acted on. The agent
// tries again, and finds the cluster paused.
//
// Errors: errs.Unavailable.
func (s *Stream) Check(h *link.Hello) error {
	t := s.term
	if t == nil {
		return nil
	}
	if _, position := t.store.Positions(); t.chain.Lacks(t.key, h.GetMark(), position) {
		w := &witness{host: readable.Cut(h.GetAgent().GetHostname(), maxHostBytes), epoch: h.GetMark().GetEpoch()}
		if t.witness.CompareAndSwap(nil, w) {
			close(t.found)
		}
	}
	if t.witness.Load() != nil {
		return errOlder
	}
	s.wants = h.GetMark() != nil
	return nil
}

// AddTo puts a mark ahead of the messages that are about to be sent, if the log has changed since the last one. A Welcome stays first.
func (s *Stream) AddTo(batch []*link.FromMaster) []*link.FromMaster {
	if !s.wants || len(batch) == 0 {
		return batch
	}
	m := s.term.mark()
	if m.GetMark().GetPosition() <= s.sent {
		return batch
	}
	s.sent = m.GetMark().GetPosition()
	if batch[0].GetWelcome() != nil {
		return slices.Insert(batch, 1, m)
	}
	return slices.Insert(batch, 0, m)
}

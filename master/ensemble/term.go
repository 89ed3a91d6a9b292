package ensemble

import (
	"context"
	"iter"
	"time"

	"mezzo/client/election"
	"mezzo/master"
	"mezzo/master/registry"
	"mezzo/replog"
	"mezzo/replog/state"
)

// term is a period in which this master is the leader. It combines three underlying terms, acquired
// in this order: leadership in ZooKeeper, leadership of the log, and the right to write the log's
// variables.
type term struct {
	ctx       context.Context // canceled as soon as any of the underlying terms ends
	cancel    context.CancelCauseFunc
	zk        election.Term // nil without ZooKeeper
	log       *replog.Term
	variables *state.Term
	state     *state.State // for reads; writes go through the variables field
}

var _ master.Term = (*term)(nil)

// Context implements election.Term.
func (t *term) Context() context.Context { return t.ctx }

// Until implements election.Term. Leadership is guaranteed until the log's lease or ZooKeeper's
// expires, whichever is first.
func (t *term) Until() time.Time {
	until := t.log.Until()
	if t.zk != nil && t.zk.Until().Before(until) {
		return t.zk.Until()
	}
	return until
}

// Load implements master.Term.
func (t *term) Load() iter.Seq2[registry.Change, error] {
	return func(yield func(registry.Change, error) bool) {
		for _, v := range t.state.All(registry.Prefix) {
			if !yield(registry.Change{Name: v.Name(), Value: v.Value()}, nil) {
				return
			}
		}
	}
}

// Value implements master.Term.
func (t *term) Value(name string) []byte { return t.state.Get(name).Value() }

// Positions implements master.Term.
func (t *term) Positions() (inherited, current uint64) { return t.variables.Positions() }

// SizeBytes implements master.Term.
func (t *term) SizeBytes() int64 { return t.state.Stats().LiveBytes }

// Commit starts a new log entry when the current one reaches either of these limits. Commits can be
// large, because thousands of agents reregister at once after a failover.
const (
	maxEntryChanges = 1000
	maxEntryBytes   = 1 << 20
)

// Commit implements master.Term. changes must not be empty, or done is never called.
//
// A large commit is split into several log entries, and done is called after the last one. Such a
// commit is not atomic, but a master that crashes partway has not acted on any of the changes,
// because it waits for done.
func (t *term) Commit(ctx context.Context, changes []registry.Change, done func(error)) {
	for len(changes) > 0 {
		n, bytes, txn := 0, 0, state.Txn{}
		for ; n < len(changes) && n < maxEntryChanges && bytes < maxEntryBytes; n++ {
			v := state.New(changes[n].Name)
			bytes += len(changes[n].Value)
			if changes[n].Value == nil {
				txn.Delete = append(txn.Delete, v)
			} else {
				txn.Put = append(txn.Put, v.Mutate(changes[n].Value))
			}
		}
		changes = changes[n:]
		saved := func(error) {}
		if len(changes) == 0 {
			saved = done
		}
		// Set ignores versions, so state.New above also works for variables that exist.
		if err := t.variables.Set(ctx, txn, saved); err != nil {
			done(err)
			return
		}
	}
}

// resignTimeout limits how long Resign waits for the log. A log that is too busy gives up its leadership later.
const resignTimeout = time.Second

// Resign implements election.Term. It also works on a term that was only partly acquired.
func (t *term) Resign() {
	if t.cancel != nil {
		t.cancel(context.Canceled)
	}
	if t.log != nil {
		ctx, cancel := context.WithTimeout(context.Background(), resignTimeout)
		defer cancel()
		_ = t.log.Resign(ctx)
	}
	if t.zk != nil {
		t.zk.Resign()
	}
}

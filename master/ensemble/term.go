package ensemble

import (
	"context"
	"iter"
	"time"

	"mezzo/election"
	"mezzo/master"
	"mezzo/master/registry"
	"mezzo/replog"
	"mezzo/replog/state"
)

// term is a period in which this master leads: the terms of ZooKeeper, of the log and of
// its variables, which begin in this order.
type term struct {
	ctx       context.Context // ends when the first of the others does
	end       context.CancelCauseFunc
	zk        election.Term // nil without ZooKeeper
	log       *replog.Term
	variables *state.Term
	state     *state.State // the state that the field variables writes to
}

var _ master.Term = (*term)(nil)

// Context implements election.Term.
func (t *term) Context() context.Context { return t.ctx }

// Until implements election.Term.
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

// SizeBytes implements master.Term.
func (t *term) SizeBytes() int64 { return t.state.Stats().LiveBytes }

// One entry of the log has at most maxEntryChanges, and no further change once it has
// maxEntryBytes. After a failover agents reregister by the thousand, and their changes
// are committed together.
const (
	maxEntryChanges = 1000
	maxEntryBytes   = 1 << 20
)

// Commit implements master.Term. Changes that are too many for one entry of the log become
// several entries; done is called after the last one. A master that fails between them has
// not acted on any of the changes, since it acts only after done.
func (t *term) Commit(ctx context.Context, changes []registry.Change, done func(error)) {
	for len(changes) > 0 {
		n, bytes, txn := 0, 0, state.Txn{}
		for ; n < len(changes) && n < maxEntryChanges && bytes < maxEntryBytes; n++ {
			v := state.New(changes[n].Name)
			if bytes += len(changes[n].Value); changes[n].Value == nil {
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
		if err := t.variables.Set(ctx, txn, saved); err != nil {
			done(err)
			return
		}
	}
}

// resignTimeout bounds how long it may take to give up the log. If it takes longer, the
// next leader has to wait for the end of the lease.
const resignTimeout = time.Second

// Resign implements election.Term.
func (t *term) Resign() {
	if t.end != nil {
		t.end(context.Canceled)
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

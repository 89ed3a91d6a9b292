package master

import (
	"context"
	"iter"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/election"
	"mezzo/master/registry"
)

// Contender runs leader election on behalf of a master. The production implementation is
// ensemble.Ensemble.
type Contender interface {
	// Contend enters the election, blocks until this master is elected, and returns the new term.
	// info describes this master.
	//
	// Errors: context.Cause(ctx), or a permanent error that retrying cannot fix.
	Contend(ctx context.Context, info *v1.MasterInfo) (Term, error)
	// Alone reports whether this is the only master, which is then elected immediately.
	Alone() bool
	// Replicas returns how many replicas of the log vote. recovered is true if this master's replica
	// belongs to an ensemble, even as a learner.
	Replicas() (voters int, recovered bool)
	// Masters returns the addresses, host:port, of all masters, this one first. It does not block. The
	// caller must not change the result.
	Masters() []string
	// Leader returns the address, host:port, of the leader; "" if none is known.
	Leader() string
	// OtherLeader returns the leader's address, host:port, or "" if this master is the leader. It
	// blocks until the answer is certain, whereas Leader may return a master that just died.
	OtherLeader(ctx context.Context) (addr string, err error)
}

// Term is one period in which this master is the leader. It gives access to the registry, the
// masters' persistent state, which only the leader may change.
type Term interface {
	election.Term
	// Load returns the registry as earlier terms left it.
	Load() iter.Seq2[registry.Change, error]
	// Commit saves the changes, which must not be empty, and calls done once they are durable.
	// Commits are saved, and their callbacks run, in the order of the calls. If done receives an
	// error, the changes may or may not have been saved, and the term is over. Commit may block
	// until ctx ends.
	Commit(ctx context.Context, changes []registry.Change, done func(error))
	// SizeBytes returns the size of the registry, names and values.
	SizeBytes() int64
	// Value returns the value of any variable in the log, or nil.
	Value(name string) []byte
	// Positions returns the position in the log of the last change before the term, and of the last one that is saved.
	Positions() (inherited, current uint64)
}

// endlessTerm is the Term of a master without a Contender, as in tests. It lasts as long as ctx and
// saves nothing. New also uses it to check that the core accepts the configuration.
type endlessTerm struct{ ctx context.Context }

func (t endlessTerm) Context() context.Context { return t.ctx }
func (endlessTerm) Until() time.Time           { return time.Now().Add(time.Hour) }
func (endlessTerm) Load() iter.Seq2[registry.Change, error] {
	return func(func(registry.Change, error) bool) {}
}
func (endlessTerm) Commit(_ context.Context, _ []registry.Change, done func(error)) { done(nil) }
func (endlessTerm) SizeBytes() int64                                                { return 0 }
func (endlessTerm) Value(string) []byte                                             { return nil }
func (endlessTerm) Positions() (inherited, current uint64)                          { return 0, 0 }
func (endlessTerm) Resign()                                                         {}

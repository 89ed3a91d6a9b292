package state

import "context"

// Store reads and changes variables, the named and versioned values in the log.
// A Term implements it for the program that leads the log, and
// mezzo/replog/state/remote for programs that are not replicas.
type Store interface {
	// Fetch returns the newest version of a variable, or an empty variable if it does not exist.
	Fetch(ctx context.Context, name string) (Variable, error)
	// Names returns the names that begin with prefix, in order.
	Names(ctx context.Context, prefix string) ([]string, error)
	// Store stores a variable, and returns it with its new version. If another caller has stored or
	// expunged it since it was fetched, Store changes nothing, and returns the newest version and
	// false.
	Store(ctx context.Context, v Variable) (stored Variable, ok bool, err error)
	// Expunge removes a variable. If another caller has stored or expunged it since it was fetched,
	// Expunge changes nothing and returns false.
	Expunge(ctx context.Context, v Variable) (bool, error)
	// Commit applies a transaction, and returns the variables in t.Put with their new versions. If
	// another caller has stored or expunged any variable of the transaction since it was fetched,
	// Commit changes nothing and ok is false. It then returns the newest versions of the variables
	// in t.Put.
	Commit(ctx context.Context, t Txn) (newest []Variable, ok bool, err error)
}

// Txn is a transaction: changes that are applied atomically.
type Txn struct {
	Put, Delete []Variable
}

func (t Txn) all() []Variable { return append(append([]Variable{}, t.Put...), t.Delete...) }

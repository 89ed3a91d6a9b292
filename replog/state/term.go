package state

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
	"mezzo/replog"
)

// LogTerm is the part of a term (a period of log leadership) that this package uses. *replog.Term
// implements it.
type LogTerm interface {
	Start() uint64
	Append(ctx context.Context, data []byte, done func(position uint64, err error)) error
	Truncate(ctx context.Context, to uint64, done func(error)) error
	Confirm(ctx context.Context) error
	Done() <-chan struct{}
}

var _ Store = (*Term)(nil)

// Term reads and changes variables while this replica leads the log. All methods may be called by
// any goroutine.
//
// Errors of all methods: replog.ErrDemoted when the term has ended, and the context's error. After
// either, a change may or may not have been made.
type Term struct {
	state *State
	log   LogTerm

	inherited uint64        // the position of the last change before the term
	position  atomic.Uint64 // that of the last change that the term has made, or else inherited

	// order is held from the check of the versions until the entry is appended, so that entries are
	// in the log in the order in which they were checked. It is locked before state.mu.
	order sync.Mutex
	// pending counts, by name, the appended changes that are not applied yet; guarded by state.mu. The
	// newest version of such a variable is not known.
	pending    map[string]int
	truncating bool // a truncation is appended and not finished; guarded by state.mu
}

// Lead returns a Term that reads and writes the variables during the given term of the log. It first
// waits until all entries from earlier terms are applied.
func (s *State) Lead(ctx context.Context, log LogTerm) (*Term, error) {
	t := &Term{state: s, log: log, pending: map[string]int{}}
	err := t.await(ctx, func() bool {
		t.inherited = s.last
		return s.applied >= log.Start()
	})
	if err != nil {
		return nil, fmt.Errorf("lead from position %d: %w", log.Start(), err)
	}
	t.position.Store(t.inherited)
	return t, nil
}

// Positions returns the position of the last change before the term, and that of the last change up to now. Both are 0 in a new log.
// current never counts the changes of a later term, and covers a change before its caller learns of the success.
func (t *Term) Positions() (inherited, current uint64) { return t.inherited, t.position.Load() }

// await waits until ok returns true. It calls ok with t.state.mu held, once at the start and
// again after each change of the state.
func (t *Term) await(ctx context.Context, ok func() bool) error {
	for {
		t.state.mu.Lock()
		done, err, changed := ok(), t.state.err, t.state.changed
		t.state.mu.Unlock()
		if done || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-t.log.Done():
			return replog.ErrDemoted
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Fetch implements Store. It reads the local copy and then confirms that this replica still leads,
// which proves that the copy was not stale.
func (t *Term) Fetch(ctx context.Context, name string) (Variable, error) {
	if err := checkName(name); err != nil {
		return Variable{}, fmt.Errorf("fetch variable: %w", err)
	}
	v := t.state.Get(name)
	if err := t.log.Confirm(ctx); err != nil {
		return Variable{}, fmt.Errorf("fetch variable %q: %w", name, err)
	}
	return v, nil
}

// Names implements Store.
func (t *Term) Names(ctx context.Context, prefix string) ([]string, error) {
	all := t.state.All(prefix)
	if err := t.log.Confirm(ctx); err != nil {
		return nil, fmt.Errorf("list variables %q: %w", prefix, err)
	}
	names := make([]string, len(all))
	for i, v := range all {
		names[i] = v.name
	}
	return names, nil
}

// Store implements Store.
func (t *Term) Store(ctx context.Context, v Variable) (stored Variable, ok bool, err error) {
	all, ok, err := t.Commit(ctx, Txn{Put: []Variable{v}})
	if err != nil {
		return Variable{}, false, err
	}
	return all[0], ok, nil
}

// Expunge implements Store.
func (t *Term) Expunge(ctx context.Context, v Variable) (bool, error) {
	_, ok, err := t.Commit(ctx, Txn{Delete: []Variable{v}})
	return ok, err
}

// Commit implements Store. If a variable of the transaction has an outdated version, it changes
// nothing and ok is false. Either way, it returns the newest versions of the variables in txn.Put.
func (t *Term) Commit(ctx context.Context, txn Txn) (newest []Variable, ok bool, err error) {
	if err := t.check(txn); err != nil {
		return nil, false, fmt.Errorf("commit: %w", err)
	}
	for {
		// While a change of these variables is pending, it is unknown which versions are the
		// newest.
		idle := func() bool { return t.idle(txn) }
		if err := t.await(ctx, idle); err != nil {
			return nil, false, fmt.Errorf("commit: %w", err)
		}
		t.order.Lock()
		t.state.mu.Lock()
		stillIdle, stale := t.idle(txn), t.stale(txn)
		t.state.mu.Unlock()
		switch {
		case !stillIdle: // another caller appended a change before this one got t.order
			t.order.Unlock()
			continue
		case stale:
			t.order.Unlock()
			// Reporting a conflict is a read, so confirm the leadership as Fetch does.
			newest := t.current(txn)
			if err := t.log.Confirm(ctx); err != nil {
				return nil, false, fmt.Errorf("commit: %w", err)
			}
			return newest, false, nil
		}
		version, err := t.appendWait(ctx, txn) // unlocks t.order
		if err != nil {
			return nil, false, fmt.Errorf("commit %d changes: %w", len(txn.Put)+len(txn.Delete), err)
		}
		for _, v := range txn.Put {
			newest = append(newest, Variable{v.name, version, v.value})
		}
		return newest, true, nil
	}
}

// appendWait appends the changes and waits until they are applied. The caller holds t.order, and
// appendWait unlocks it.
func (t *Term) appendWait(ctx context.Context, txn Txn) (version uint64, err error) {
	type result struct {
		version uint64
		err     error
	}
	done := make(chan result, 1)
	err = t.append(ctx, txn, func(p uint64, err error) { done <- result{p, err} })
	t.order.Unlock()
	if err != nil {
		return 0, err
	}
	select {
	case r := <-done:
		return r.version, r.err
	case <-ctx.Done():
		return 0, fmt.Errorf("outcome unknown: %w", context.Cause(ctx))
	}
}

// Set applies a transaction without checking the versions. It returns without waiting,
// and done is called once the changes are chosen and applied, in the order of the calls. done must
// not block. If Set returns an error, done is not called.
func (t *Term) Set(ctx context.Context, txn Txn, done func(error)) error {
	if err := t.check(txn); err != nil {
		return fmt.Errorf("set: %w", err)
	}
	t.order.Lock()
	defer t.order.Unlock()
	return t.append(ctx, txn, func(_ uint64, err error) { done(err) })
}

// check returns an error if a transaction has an invalid or duplicate name, or is too large.
func (t *Term) check(txn Txn) error {
	bytes, seen := 0, map[string]bool{}
	for _, v := range txn.all() {
		if err := checkName(v.name); err != nil {
			return err
		}
		if seen[v.name] {
			return fmt.Errorf("variable %q appears twice in the transaction: %w", v.name, errs.Invalid)
		}
		seen[v.name] = true
		bytes += len(v.name) + len(v.value) + overhead
	}
	if limit := t.maxTxnBytes(); bytes > limit {
		return fmt.Errorf("transaction is too large: %d variables with %d bytes, the limit is %d bytes: %w",
			len(seen), bytes, limit, errs.Exhausted)
	}
	return nil
}

// maxTxnBytes returns the maximum size of a transaction: half that of a log entry. The other half is
// for the copies of old variables that Term.append adds, so even the largest variable can be copied.
func (t *Term) maxTxnBytes() int { return t.state.log.MaxEntryBytes() / 2 }

// overhead is an upper bound on the encoded size of a change, excluding its name and value.
const overhead = 40

// idle reports whether none of the transaction's variables has a pending change. The caller holds
// t.state.mu.
func (t *Term) idle(txn Txn) bool {
	for _, v := range txn.all() {
		if t.pending[v.name] > 0 {
			return false
		}
	}
	return true
}

// stale reports whether any variable of the transaction has an outdated version. The caller holds
// t.state.mu.
func (t *Term) stale(txn Txn) bool {
	for _, v := range txn.all() {
		if t.state.get(v.name).version != v.version {
			return true
		}
	}
	return false
}

// current returns the newest versions of the variables in txn.Put.
func (t *Term) current(txn Txn) []Variable {
	newest := make([]Variable, len(txn.Put))
	for i, v := range txn.Put {
		newest[i] = t.state.Get(v.name)
	}
	return newest
}

// append writes a transaction to the log as one entry. If the log has grown too large, the entry
// also carries copies of the oldest variables, so that their old entries can be truncated. done gets
// the entry's position, which is the new version of the variables in txn.Put. The caller holds
// t.order.
func (t *Term) append(ctx context.Context, txn Txn, done func(version uint64, err error)) error {
	changes := &api.Changes{}
	for _, v := range txn.Put {
		changes.Changes = append(changes.Changes, put(v.name, 0, v.value))
	}
	for _, v := range txn.Delete {
		changes.Changes = append(changes.Changes, &api.Change{Change: &api.Change_Delete{Delete: v.name}})
	}
	txnBytes := proto.Size(changes)
	t.state.mu.Lock()
	// Mark these changes as pending first, so that rewriteOldest does not append their old values.
	for _, c := range changes.GetChanges() {
		t.pending[nameOf(c)]++
	}
	for _, c := range t.rewriteOldest(txnBytes) {
		t.pending[nameOf(c)]++
		changes.Changes = append(changes.Changes, c)
	}
	t.state.mu.Unlock()
	data, err := proto.Marshal(changes)
	if err == nil {
		err = t.log.Append(ctx, data, func(position uint64, err error) {
			if err == nil {
				t.position.Store(position) // The log completes appends in order.
				err = t.state.apply(replog.Entry{Position: position, Data: data}, changes)
			}
			t.finish(changes)
			done(position, err)
		})
	}
	if err != nil {
		t.finish(changes)
	}
	return err
}

// put returns the change that stores a variable. A new value has version 0, which stands for the
// position that its entry will get. A copy of an old variable keeps its version.
func put(name string, version uint64, value []byte) *api.Change {
	return &api.Change{Change: &api.Change_Put{Put: &api.Variable{Name: name, Version: version, Value: value}}}
}

// nameOf returns the name of the variable that is changed.
func nameOf(c *api.Change) string {
	if p := c.GetPut(); p != nil {
		return p.GetName()
	}
	return c.GetDelete()
}

// finish marks the changes of an entry as no longer pending, after the append has succeeded or
// failed. It wakes waiting callers and truncates the log if that is worthwhile.
func (t *Term) finish(changes *api.Changes) {
	t.state.mu.Lock()
	defer t.state.mu.Unlock()
	for _, c := range changes.GetChanges() {
		name := nameOf(c)
		t.pending[name]--
		if t.pending[name] == 0 {
			delete(t.pending, name)
		}
	}
	t.state.notify()
	t.truncate()
}

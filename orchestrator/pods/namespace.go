package pods

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/replog/state"
)

// The limits of one namespace, which also bound the answer to a list.
const maxObjects, maxBytes = 5000, 32 << 20

// memoryFactor estimates the memory of a revision for each byte of its JSON: the log's copy, the text, and the decoded object.
const memoryFactor = 5

// namespace has the objects of one team.
type namespace struct {
	// These fields never change after startTerm.
	term       *term
	team       string
	prefix     string          // of its variables
	ctx        context.Context // ends with the term, or with the team
	cancel     context.CancelFunc
	unreadable error // why its variables could not be loaded

	users  int                    // the requests that use it; protected by term.mu
	runner atomic.Pointer[runner] // nil while it has no variables

	writing sync.Mutex // is held from the decision about a change until history has it; its holder may read without mu
	charged int64      // the bytes of memory that the team pays for; protected by writing

	mu      sync.RWMutex // protects the fields below
	history *history.History
	changed chan struct{} // is closed and replaced at each change
}

func newNamespace(t *term, team string) *namespace {
	n := &namespace{term: t, team: team, prefix: t.deps.Prefix + team + "/", history: history.New(0, nil), changed: make(chan struct{})}
	n.ctx, n.cancel = context.WithCancel(t.ctx)
	return n
}

func (n *namespace) principal() string { return teams.Principal(n.team) }

// close ends the watches and the runner, and makes all later changes fail.
func (n *namespace) close() {
	n.cancel()
	n.writing.Lock()
	defer n.writing.Unlock()
	n.term.memory.Add(n.principal(), -n.charged)
	n.charged = 0
}

func (n *namespace) charge() {
	_, bytes, past := n.history.Size()
	now := int64(memoryFactor * (bytes + past))
	n.term.memory.Add(n.principal(), now-n.charged)
	n.charged = now
}

// get returns the current revision of an object, or nil.
func (n *namespace) get(k object.Key) *history.Revision {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.history.Get(k)
}

// list returns the selected objects, and the number of the latest change.
func (n *namespace) list(kind object.Kind, s object.Selector) ([]*history.Revision, uint64) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.history.List(kind, s), n.history.Last()
}

// delay returns how long the team must wait because it has used more than its share of the log or of the CPU, or 0.
func (n *namespace) delay() time.Duration {
	now := time.Now()
	return max(n.term.writes.Delay(now, n.principal()), n.term.workTime.Delay(now, n.principal()))
}

// throttle waits until the team may make its next change.
func (n *namespace) throttle(ctx context.Context) error {
	if delay := n.delay(); delay > 0 {
		return pause.For(ctx, delay)
	}
	return nil
}

// spend charges the team for the time since start.
func (n *namespace) spend(start time.Time) {
	now := time.Now()
	n.term.workTime.Spend(now, n.principal(), int64(now.Sub(start)))
}

// change calls decide with the current revision of an object, which may be nil, and saves the revision that it returns, unless
// that is nil. No other change happens meanwhile. It returns the latest revision.
//
// Errors: that of decide; *object.Status.
func (n *namespace) change(k object.Key, decide func(old *history.Revision) (*history.Revision, error)) (*history.Revision, error) {
	n.writing.Lock()
	defer n.writing.Unlock()
	if n.ctx.Err() != nil {
		return nil, errNotLeading()
	}
	old, start := n.history.Get(k), time.Now()
	next, err := decide(old)
	if err != nil {
		n.spend(start)
		return nil, err
	}
	step := n.history.Plan(time.Now(), next)
	n.spend(start)
	if next == nil && step.Floor == n.history.Floor() {
		return old, nil
	}
	if err := n.save(step); err != nil {
		return nil, err
	}
	n.apply(step)
	n.charge()
	if next == nil {
		return old, nil
	}
	n.startRunner()
	n.runner.Load().notice(next)
	return next, nil
}

// apply adds a saved step to the history, and wakes the watches.
func (n *namespace) apply(step history.Step) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.history.Apply(step)
	close(n.changed)
	n.changed = make(chan struct{})
}

// save commits a step. It does not depend on a request, so it fails only when the term ends.
func (n *namespace) save(step history.Step) error {
	variables := n.term.deps.Ensemble.State()
	var txn state.Txn
	if step.Add != nil {
		name := n.prefix + strconv.FormatUint(step.Add.Number, 10)
		value, err := n.seal(name, step.Add)
		if err != nil {
			return err
		}
		txn.Put = append(txn.Put, state.New(name).Mutate(value))
		n.term.writes.Spend(time.Now(), n.principal(), int64(len(value)))
	}
	if step.Floor != n.history.Floor() {
		txn.Put = append(txn.Put, variables.Get(n.prefix+floorName).Mutate(strconv.AppendUint(nil, step.Floor, 10)))
	}
	for _, number := range step.Forget {
		txn.Delete = append(txn.Delete, variables.Get(n.prefix+strconv.FormatUint(number, 10)))
	}
	switch _, ok, err := supervise.Commit(n.term.ctx, n.term.store.Commit, txn); {
	case errors.Is(err, errs.Exhausted):
		return object.Refuse(http.StatusRequestEntityTooLarge, "%s", errs.Text(err))
	case err != nil || !ok:
		return object.Refuse(http.StatusInternalServerError, "the master stopped leading while it saved the change, which may have been made")
	}
	return nil
}

// checkRoom refuses a request that would store o in place of old, which may be nil. The caller holds n.writing.
func (n *namespace) checkRoom(o *object.Object, old *history.Revision) error {
	objects, bytes, _ := n.history.Size()
	growth := len(object.Encode(o))
	if old != nil {
		growth -= len(old.Text)
	}
	if growth <= 0 {
		return nil
	}
	if old == nil && objects >= maxObjects || bytes+growth > maxBytes {
		return object.Refuse(http.StatusForbidden, "exceeded quota: a team can have %d objects with %d MiB; delete pods that have ended",
			maxObjects, maxBytes>>20)
	}
	return n.term.memory.Check(n.principal(), int64(memoryFactor*growth))
}

// deletion returns the revision that deletes an object, or nil if its deletion is under way. A pod whose job may be running only
// gets a deletion timestamp, and the runner removes it later. grace is in seconds, and may be nil.
func deletion(old *history.Revision, grace *int64) *history.Revision {
	next := old.Edit()
	next.Deleted = old.Launch.Attempted.IsZero() || old.Object.Status.Ended()
	if old.Object.Kind != object.Pod {
		return next
	}
	m, seconds := &next.Object.Metadata, *old.Object.Spec.Grace
	switch {
	case next.Deleted:
		seconds = 0
	case grace != nil:
		seconds = *grace
	}
	if !next.Deleted && m.DeletionGrace != nil && *m.DeletionGrace <= seconds {
		return nil
	}
	m.Deletion, m.DeletionGrace = object.Stamp(time.Now().Add(time.Duration(seconds)*time.Second)), &seconds
	return next
}

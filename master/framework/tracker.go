package framework

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/recent"
	"mezzo/internal/sorted"
)

// Config determines which frameworks may subscribe, and how many.
type Config struct {
	Accounts     *ledger.Pools          // pay for the registered frameworks; nil: the default limits apply
	MaxCompleted int                    // how many completed frameworks are remembered
	AllowsRole   func(role string) bool // reports whether a role may be used in this cluster
	AllowsRoot   bool                   // Frameworks may run as root.
	Proves       bool                   // This master gives proofs with its launches, and says so in its records.
	// Paused is set during the pause after a restore. Frameworks that have not returned are then saved as connected, so
	// that their failover timeouts begin when the pause ends.
	Paused bool
}

// Tracker indexes the cluster's frameworks for the master's core, validates their subscriptions, and
// records which of them must be saved to the registry. Create one with NewTracker.
type Tracker struct {
	cfg Config
	// registered contains every framework that subscribed, or that an agent or the registry
	// reported, until it is completed. streams indexes the connected frameworks by stream ID.
	registered map[ids.FrameworkID]*Member
	streams    map[StreamID]*Member
	// completed contains the most recently removed frameworks. They can't subscribe again.
	completed *recent.Map[ids.FrameworkID, *Member]
	// changed contains the frameworks whose registry record may be stale.
	changed map[ids.FrameworkID]bool

	count, roles, memory *ledger.Pool // the sums of the registered frameworks' costs
}

// NewTracker returns a Tracker without frameworks.
func NewTracker(cfg Config) *Tracker {
	return &Tracker{
		cfg:        cfg,
		registered: map[ids.FrameworkID]*Member{},
		streams:    map[StreamID]*Member{},
		completed:  recent.NewMap[ids.FrameworkID, *Member](cfg.MaxCompleted + 1), // Complete chooses which to forget
		changed:    map[ids.FrameworkID]bool{},
		count:      cfg.Accounts.Of(ledger.Frameworks), roles: cfg.Accounts.Of(ledger.Roles), memory: cfg.Accounts.Of(ledger.Memory),
	}
}

// Get returns a registered framework; nil if there is none with this id.
func (t *Tracker) Get(id ids.FrameworkID) *Member { return t.registered[id] }

// On returns the framework that is connected through a stream; nil if there is none.
func (t *Tracker) On(s StreamID) *Member { return t.streams[s] }

// Len returns the number of registered frameworks.
func (t *Tracker) Len() int { return len(t.registered) }

// All returns the registered frameworks, in unspecified order.
func (t *Tracker) All() iter.Seq[*Member] { return maps.Values(t.registered) }

// Sorted returns the registered frameworks, sorted by id.
func (t *Tracker) Sorted() []*Member {
	return slices.SortedFunc(t.All(), func(a, b *Member) int { return cmp.Compare(a.ID, b.ID) })
}

// IsCompleted reports whether a framework is remembered as completed.
func (t *Tracker) IsCompleted(id ids.FrameworkID) bool { return t.completed.Has(id) }

// Completed returns the frameworks that are remembered as completed, the oldest first.
func (t *Tracker) Completed() iter.Seq2[ids.FrameworkID, *Member] { return t.completed.All() }

// CheckSubscribe checks the description in a SUBSCRIBE call. It returns the registered framework with the same id, or
// nil if the framework is new.
//
// Errors: errs.Invalid if the framework may not subscribe; errs.Exhausted.
func (t *Tracker) CheckSubscribe(d Description) (*Member, error) {
	if err := d.check(t.cfg.AllowsRole, t.cfg.AllowsRoot); err != nil {
		return nil, err
	}
	id := ids.FrameworkID(d.Info.GetId().GetValue())
	if t.IsCompleted(id) {
		return nil, invalid(frameworkRemoved)
	}
	f := t.registered[id]
	if f != nil && f.Info.GetPrincipal() != d.Info.GetPrincipal() && !f.mayAdoptPrincipal() {
		return nil, invalid("changing the framework's principal is not allowed")
	}
	// Members share the team's principal, but not their powers, which the framework's executors have.
	if f != nil && teams.Of(f.Info.GetPrincipal()) != "" && memberOf(f.Info) != memberOf(d.Info) {
		return nil, invalid("another member of the team has subscribed this framework")
	}
	if f != nil {
		return f, t.checkGrowth(f.cost, f.costAfter(d))
	}
	return nil, nil
}

// memberOf returns the member that subscribes a team's framework.
func memberOf(info *v1.FrameworkInfo) string { return labels.Value(info.GetLabels(), labels.Login) }

// frameworkRemoved is the error text for a completed framework that subscribes again. Don't change it: frameworks
// look for this exact text, for instance to decide that they need a new id.
//
// Source: Mesos, master.cpp.
const frameworkRemoved = "Framework has been removed"

// mayAdoptPrincipal reports whether the framework has no principal and has not yet subscribed with
// this leader. Only such a framework may change its principal when it subscribes. This lets it keep
// its id and its tasks when an operator restarts the masters with logins required.
func (f *Member) mayAdoptPrincipal() bool { return f.Recovered && f.Info.GetPrincipal() == "" }

// longestIdle returns the candidate that has been disconnected the longest, or nil if there is none.
// A candidate is a disconnected framework that has no tasks or executors and passes the filter.
// Frameworks added by Recover (Inherited) are never candidates, because they may have tasks on
// agents that have not reregistered yet.
func (t *Tracker) longestIdle(filter func(*Member) bool) *Member {
	var idle *Member
	for f := range t.All() {
		if f.Connected || !f.Work.IsIdle() || f.Inherited || !filter(f) {
			continue
		}
		if idle == nil || cmp.Or(f.Disconnected.Compare(idle.Disconnected), cmp.Compare(f.ID, idle.ID)) < 0 {
			idle = f
		}
	}
	return idle
}

// Add adds a registered framework.
func (t *Tracker) Add(f *Member) {
	t.registered[f.ID] = f
	t.charge(f, costOf(Description{Info: f.Info, Constraints: f.Constraints, Compiled: f.compiled}))
	t.changed[f.ID] = true
}

// Recover adds a framework that the registry or an agent reported. The framework counts as
// disconnected from the given time until it subscribes again. Subscribing clears its Recovered flag,
// while Inherited stays set. A framework that exceeds a bound is quarantined.
func (t *Tracker) Recover(f *Member, since time.Time) {
	f.Recovered = true
	f.Inherited = true
	if err := bounds.CheckFields(f.Info); err != nil {
		f.Quarantine = errs.Text(err)
	}
	f.Disconnected = since
	t.Add(f)
}

// Connect makes s the stream of a disconnected framework.
func (t *Tracker) Connect(f *Member, s StreamID) {
	f.Stream, f.Connected, f.Recovered = s, true, false
	t.streams[s] = f
	t.changed[f.ID] = true
}

// Disconnect marks a connected framework as disconnected and forgets its stream.
func (t *Tracker) Disconnect(now time.Time, f *Member) {
	delete(t.streams, f.Stream)
	f.Stream, f.Connected, f.Disconnected = "", false, now
	t.changed[f.ID] = true
}

// Describe replaces the description of a framework, which does not get the refused roles. Its user and checkpoint never change.
func (t *Tracker) Describe(f *Member, wanted Description) {
	d := f.granted(wanted)
	f.Wanted = Description{}
	if len(wanted.Refused) > 0 {
		f.Wanted = wanted
	}
	info := proto.CloneOf(d.Info)
	info.User, info.Checkpoint = f.Info.User, f.Info.Checkpoint
	f.Info = info
	f.Quarantine = ""
	f.Constraints, f.compiled = d.Constraints, d.Compiled
	f.Suppressed = distinct(d.Suppressed)
	f.Work.Describe(info)
	t.charge(f, f.costAfter(wanted))
	t.changed[f.ID] = true
}

// CheckUpdate checks the description in an UPDATE_FRAMEWORK call. A changed principal, user or checkpoint setting
// is an error. (SUBSCRIBE ignores changes of the last two.)
//
// Errors: errs.Invalid.
func (t *Tracker) CheckUpdate(f *Member, d Description) error {
	if err := d.check(t.cfg.AllowsRole, t.cfg.AllowsRoot); err != nil {
		return err
	}
	if err := f.checkImmutable(d.Info); err != nil {
		return err
	}
	return t.checkGrowth(f.cost, f.costAfter(d))
}

// Complete marks a disconnected framework as completed, with now as the time of its removal. If that exceeds
// Config.MaxCompleted, Complete forgets the oldest completed framework of the account that has the most, and returns it.
// Otherwise it returns nil.
func (t *Tracker) Complete(now time.Time, f *Member) (forgotten *Member) {
	f.Unregistered = now
	delete(t.registered, f.ID)
	t.changed[f.ID] = true
	t.ChargeRequests(f, 0)
	t.charge(f, cost{})
	f.compiled = nil
	f.Wanted = Description{}
	t.completed.Put(f.ID, f)
	if t.completed.Len() <= t.cfg.MaxCompleted {
		return nil
	}
	forgotten = t.oldestOfLargest()
	t.completed.Remove(forgotten.ID)
	t.changed[forgotten.ID] = true
	return forgotten
}

// Check verifies that exactly the connected frameworks are indexed by stream, and that none is both
// registered and completed. It scans all frameworks and is meant for tests.
func (t *Tracker) Check() error {
	var problems []error
	for _, id := range sorted.Keys(t.registered) {
		if f := t.registered[id]; f.Connected != (t.streams[f.Stream] == f) {
			problems = append(problems, fmt.Errorf("framework %s is connected=%t, but the stream index disagrees", id, f.Connected))
		}
		if t.IsCompleted(id) {
			problems = append(problems, fmt.Errorf("framework %s is registered and completed", id))
		}
	}
	for s, f := range t.streams {
		if f.Stream != s || t.registered[f.ID] != f {
			problems = append(problems, fmt.Errorf("stream %s is not that of framework %s", s, f.ID))
		}
	}
	return errors.Join(problems...)
}

package snapshots

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/internal/liveness/backoff"
)

// The bounds of the catalogs. A full one refuses new snapshots, and deletes none.
const (
	maxManual        = 30     // snapshots of one volume that a user has asked for
	MaxSnapshots     = 250    // of one volume; more than spec.MaxKept and maxManual together, for those of former volumes
	maxTeamSnapshots = 50_000 // snapshots of one team
	maxCatalogs      = 10_000 // volumes of one team that have a policy or snapshots, removed ones included
	maxErrorBytes    = 500
)

// catalog is what the Controller knows of one volume's name.
type catalog struct {
	Policy  *spec.SnapshotPolicy `json:"policy,omitempty"` // from a command
	Keep    string               `json:"keep,omitempty"`   // what retention has last applied
	Every   spec.Duration        `json:"every,omitempty"`  // the interval that went with Keep
	Created time.Time            `json:"created,omitzero"` // see identity.go
	Since   time.Time            `json:"since,omitzero"`   // since when the volume has had both data and a schedule
	Checked time.Time            `json:"checked,omitzero"` // when its last routine verification began
	Soon    bool                 `json:"soon,omitempty"`   // a snapshot is due ahead of the schedule
	Scan    bool                 `json:"scan,omitempty"`   // any store may have snapshots that the catalog lacks
	Trouble trouble              `json:"trouble,omitzero"` // of taking snapshots

	Forks   []fork   `json:"forks,omitempty"`   // the newest first; see descent.go
	Renames []rename `json:"renames,omitempty"` // the oldest first; see Identify

	// Searches is set while the catalog takes part in the search after a restore. It has added the first Asked of search.Stores.
	Searches bool `json:"searches,omitempty"`
	Asked    int  `json:"asked,omitempty"`

	// Repositories has all repositories that may exist. Current is the key of the store for new snapshots, which may have none yet.
	Repositories []*repository `json:"repositories,omitempty"`
	Current      string        `json:"current,omitempty"`
	// Avoid has the time until which new snapshots should not go to a store, by its key.
	Avoid    map[string]time.Time `json:"avoid,omitempty"`
	Requests []*request           `json:"requests,omitempty"` // the oldest first

	controller *Controller // has it in catalogs
	name       string      // of the volume
	entries    []*entry    // by Sequence, the newest first
	step       *step       // nil unless one runs

	retained string    // the Keep that retention has applied since the entries last changed
	missed   time.Time // since when the agent of Current is silent or inactive
	tookLast bool      // its last step was a Take, so upkeep comes next
	late     bool      // an event has reported that it is overdue
}

// repository is the repository of a catalog in one store.
type repository struct {
	Store volumes.Store `json:"store"`
	// Listed is set while no List is needed. The catalog then has an entry for each of its snapshots, unless Partial is set.
	Listed bool `json:"listed,omitempty"`
	// Partial is set if the last List has found snapshots for which the catalog had no room.
	Partial bool `json:"partial,omitempty"`
	// Owed is set from the search after a restore until a List has succeeded. No outage makes the catalog forget the repository then.
	Owed bool `json:"owed,omitempty"`
	// Awaited is like Owed for a repository that its store has named. It ends at that time at the latest.
	Awaited time.Time `json:"awaited,omitzero"`
	// Erasures counts the Erases that have failed.
	Erasures int `json:"erasures,omitempty"`
	// Sought is set from a scan until the next List has ended, with any result.
	Sought bool `json:"sought,omitempty"`
	// Damages counts how often damage was found since a new snapshot was last verified. A new snapshot can share damaged data
	// with an old one, and its read-back covers only what it has added.
	Damages int     `json:"damages,omitempty"`
	Trouble trouble `json:"trouble,omitzero"` // of its upkeep
	Moving  trouble `json:"moving,omitzero"`  // of the move of its snapshots off a drained agent

	doubted bool      // a Prune has met damage, and no List has shown yet that the Prune still deleted its snapshots
	seen    time.Time // when a Take or a List has last succeeded, or else when this leader first looked at it
}

// expected reports whether the repository may have snapshots that the catalog lacks, so that no failure makes the catalog forget it.
func (r *repository) expected(now time.Time) bool { return r.Owed || now.Before(r.Awaited) }

// entry is one snapshot.
type entry struct {
	volumes.Snapshot
	Store    string            `json:"store"`          // the key
	Taken    time.Time         `json:"taken"`          // when its step began, by the leader's clock
	Dated    time.Time         `json:"dated,omitzero"` // what Taken was before the clock was set back; retention goes by it
	State    api.SnapshotState `json:"state"`
	Verified time.Time         `json:"verified,omitzero"` // when a Verify last ended, with success or damage
	Error    string            `json:"error,omitempty"`
	Manual   bool              `json:"manual,omitempty"`
	Former   bool              `json:"former,omitempty"`   // see identity.go, and use catalog.former
	Spared   bool              `json:"spared,omitempty"`   // see api.Snapshot
	Unproven bool              `json:"unproven,omitempty"` // see identity.go; it has no ID
	Check    bool              `json:"check,omitempty"`    // a Verify is due
	Mark     int64             `json:"mark,omitempty"`     // the state.Mark of its data, from when its step began
}

// usable reports whether a restore may try the snapshot. A restore checks all that it reads.
func (e *entry) usable() bool { return e.State == api.Good || e.State == api.Unverified }

// trouble describes the failures since the last success.
type trouble struct {
	Failure volumes.Failure `json:"failure,omitempty"`
	Error   string          `json:"error,omitempty"`
	Time    time.Time       `json:"time,omitzero"`
	Count   int             `json:"count,omitempty"`
	Retry   time.Time       `json:"retry,omitzero"` // no step is tried before
}

// The wait after a failure doubles from firstRetry to lastRetry.
const (
	firstRetry = 15 * time.Second
	lastRetry  = time.Hour
)

// add records a failure. The next try is at most `most` later.
func (t *trouble) add(now time.Time, failure volumes.Failure, text string, most time.Duration) {
	t.Count++
	t.Failure, t.Error, t.Time = failure, readable.Cut(text, maxErrorBytes), now
	t.Retry = now.Add(backoff.Policy{Min: firstRetry, Max: min(most, lastRetry)}.Ceiling(t.Count))
}

// waits reports whether the next try must wait. After the clock was set back, it need not.
func (t *trouble) waits(now time.Time) bool { return now.Before(t.Retry) && !now.Before(t.Time) }

// catalog returns the catalog of a volume, and adds it if there is none.
func (c *Controller) catalog(name string) *catalog {
	if c.catalogs[name] == nil {
		cat := &catalog{controller: c, name: name}
		if v := c.view().volumes[name]; v != nil {
			cat.Created = v.Created
		}
		c.catalogs[name] = cat
		cat.save()
	}
	return c.catalogs[name]
}

func (cat *catalog) now() time.Time { return cat.controller.cluster.Now() }

// currentName returns the name of the volume for messages and for the rules of files.
func (cat *catalog) currentName() string { return cat.controller.cluster.CurrentName(cat.name) }

func (cat *catalog) save() { cat.controller.cluster.Save(catalogPrefix+cat.name, cat) }

// volume returns the volume that has the catalog's name now, or nil.
func (cat *catalog) volume() *volume { return cat.controller.view().volumes[cat.name] }

// report publishes an event about the volume.
func (cat *catalog) report(severity api.Severity, format string, args ...any) {
	e := api.Event{Kind: api.SnapshotEvent, Severity: severity, Message: fmt.Sprintf(format, args...)}
	if v := cat.volume(); v != nil {
		e.Project = v.Project
	}
	cat.controller.cluster.Report(e, cat.name)
}

// drop removes a catalog that has no entries.
func (cat *catalog) drop() {
	if cat.step != nil {
		cat.controller.cancel(cat.step)
	}
	delete(cat.controller.catalogs, cat.name)
	cat.controller.cluster.Save(catalogPrefix+cat.name, nil)
}

func (cat *catalog) sort() {
	slices.SortFunc(cat.entries, func(x, y *entry) int { return cmp.Or(cmp.Compare(y.Sequence, x.Sequence), cmp.Compare(x.ID, y.ID)) })
}

// first returns the newest entry that matches, or nil.
func (cat *catalog) first(match func(*entry) bool) *entry {
	if i := slices.IndexFunc(cat.entries, match); i >= 0 {
		return cat.entries[i]
	}
	return nil
}

// all returns the entries that match, the newest first.
func (cat *catalog) all(match func(*entry) bool) (found []*entry) {
	for _, e := range cat.entries {
		if match(e) {
			found = append(found, e)
		}
	}
	return found
}

func (cat *catalog) entry(id string) *entry {
	return cat.first(func(e *entry) bool { return e.ID == id })
}

// in returns the entries of a repository.
func (cat *catalog) in(r *repository) []*entry {
	key := keyOf(r.Store)
	return cat.all(func(e *entry) bool { return e.Store == key })
}

func (cat *catalog) saveEntry(e *entry) {
	cat.retained = ""
	cat.controller.cluster.Save(Prefix+"snapshot/"+cat.name+"/"+e.ID, e)
}

func (cat *catalog) addEntry(e *entry) {
	cat.entries = append(cat.entries, e)
	cat.controller.entries++
	cat.sort()
	cat.saveEntry(e)
	if cat.addFork(fork{e.Fork, e.Data}) {
		cat.save()
	}
}

func (cat *catalog) dropEntry(e *entry) {
	cat.entries = slices.DeleteFunc(cat.entries, func(other *entry) bool { return other == e })
	cat.controller.entries--
	cat.controller.cluster.Save(Prefix+"snapshot/"+cat.name+"/"+e.ID, nil)
}

// repository returns the repository in the store with a key, or nil.
func (cat *catalog) repository(key string) *repository {
	if i := slices.IndexFunc(cat.Repositories, func(r *repository) bool { return keyOf(r.Store) == key }); i >= 0 {
		return cat.Repositories[i]
	}
	return nil
}

// addRepository adds the repository in a store, unless the catalog has it.
func (cat *catalog) addRepository(store volumes.Store) {
	if cat.repository(keyOf(store)) == nil {
		cat.Repositories = append(cat.Repositories, &repository{Store: store})
		cat.save()
	}
}

// dropRepository forgets a repository with its entries.
func (cat *catalog) dropRepository(r *repository) {
	for _, e := range cat.in(r) {
		cat.dropEntry(e)
	}
	cat.Repositories = slices.DeleteFunc(cat.Repositories, func(other *repository) bool { return other == r })
	cat.save()
}

// markDamaged records damage, and marks the other snapshots of the repository as unverified, because they share data.
func (cat *catalog) markDamaged(e *entry, why string) {
	if e.State == api.Deleting {
		return
	}
	now, r, before := cat.now(), cat.repository(e.Store), e.State
	e.State, e.Error, e.Verified, e.Check = api.Damaged, readable.Cut(why, maxErrorBytes), now, false
	cat.saveEntry(e)
	if before == api.Damaged {
		return
	}
	cat.report(api.SeverityError, "snapshot %s of %s in %s is damaged: %s", short(e.ID), cat.currentName(), where(r.Store), e.Error)
	if before == api.Good {
		for _, other := range cat.in(r) {
			if other.State == api.Good {
				other.State = api.Unverified
				cat.saveEntry(other)
			}
		}
	}
	isReplacement := e.Taken.After(cat.damagedSince(e))
	isNewDamage := cat.in(r)[0] == e && (r.Damages == 0 || isReplacement)
	if before == api.Good || isNewDamage {
		r.Damages++
		cat.avoid(e.Store)
		cat.Soon = cat.Soon || e.Store == cat.Current
		if r.Damages > 1 && e.Store == cat.Current {
			cat.Trouble.Count = r.Damages - 1
			cat.Trouble.add(now, volumes.Damaged, e.Error, lastRetry)
		}
	}
	cat.save()
}

// short returns the beginning of a snapshot's ID, as people see it.
func short(id string) string { return id[:min(len(id), 12)] }

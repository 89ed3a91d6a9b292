//mezzo:pure file
package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"
)

// Limits bound the age and size of all records.
type Limits struct {
	MaxAge         time.Duration // how long a record is kept after its task's end
	FrameworkBytes int           // size limit for the records of one framework
	TotalBytes     int           // size limit for all records together
}

// Entry is the index's summary of the record of one ended task.
type Entry struct {
	Container string // the container's ID, which identifies the record
	Task      string // the task's id
	Name      string // the task's name
	Framework string
	Account   string // the principal of its framework; without one, its role
	Ended     time.Time
	Bytes     int // size of the record
}

// Index is the in-memory index of an agent's records of ended tasks. It answers queries and decides
// which records to drop. The caller, an Archive, stores and deletes the records themselves.
// An Index is not safe for concurrent use.
type Index struct {
	limits     Limits
	all        map[string]*Entry // by container
	frameworks map[string]*group // the same entries, grouped by framework
	accounts   map[string]*group // the same entries, grouped by account
	bytes      int               // size of all entries
}

// group contains the entries of one framework or account. A group is removed when it becomes empty.
type group struct {
	entries *btree.BTreeG[*Entry] // the oldest first
	bytes   int                   // size of entries
}

// New returns an empty index.
func New(l Limits) *Index {
	return &Index{limits: l, all: map[string]*Entry{}, frameworks: map[string]*group{}, accounts: map[string]*group{}}
}

// compareEnded orders entries by the time at which their task ended, oldest first.
func compareEnded(a, b *Entry) int {
	return cmp.Or(a.Ended.Compare(b.Ended), strings.Compare(a.Container, b.Container))
}

// Add adds a record, or replaces the one of the same container, and then enforces the size limits. A
// framework over its limit loses its oldest records. If the total is still too large, so does the
// account that uses the most space. Add returns the containers of the dropped records, possibly
// including e's. The caller must delete those records.
func (x *Index) Add(e Entry) (dropped []string) {
	x.Remove(e.Container)
	x.all[e.Container] = &e
	x.bytes += e.Bytes
	addToGroup(x.frameworks, e.Framework, &e)
	addToGroup(x.accounts, e.Account, &e)
	// The group is looked up in each iteration, because dropping its last entry deletes it.
	for f := x.frameworks[e.Framework]; f != nil && f.bytes > x.limits.FrameworkBytes; f = x.frameworks[e.Framework] {
		dropped = append(dropped, x.dropOldest(f))
	}
	for x.bytes > x.limits.TotalBytes {
		dropped = append(dropped, x.dropOldest(x.largestAccount()))
	}
	return dropped
}

// Expire removes the records that are older than Limits.MaxAge from the index, and returns their
// containers. The caller must delete the records.
func (x *Index) Expire(now time.Time) (dropped []string) {
	cutoff := now.Add(-x.limits.MaxAge)
	for _, account := range slices.Sorted(maps.Keys(x.accounts)) {
		for r := x.accounts[account]; r != nil && r.oldest().Ended.Before(cutoff); r = x.accounts[account] {
			dropped = append(dropped, x.dropOldest(r))
		}
	}
	return dropped
}

// Remove removes a record from the index, if it is there.
func (x *Index) Remove(container string) {
	e, ok := x.all[container]
	if !ok {
		return
	}
	delete(x.all, container)
	x.bytes -= e.Bytes
	removeFromGroup(x.frameworks, e.Framework, e)
	removeFromGroup(x.accounts, e.Account, e)
}

// Has reports whether there is a record of a container.
func (x *Index) Has(container string) bool { return x.all[container] != nil }

// Len returns the number of records.
func (x *Index) Len() int { return len(x.all) }

// Bytes returns the size of all records together.
func (x *Index) Bytes() int { return x.bytes }

// Newest returns the latest end time of any recorded task, or the zero time if the index is empty.
func (x *Index) Newest() (t time.Time) {
	for _, r := range x.accounts {
		if e, _ := r.entries.Max(); e.Ended.After(t) {
			t = e.Ended
		}
	}
	return t
}

// dropOldest removes the oldest record of a framework or account, and returns its container.
func (x *Index) dropOldest(g *group) string {
	container := g.oldest().Container
	x.Remove(container)
	return container
}

// largestAccount returns the group of the account whose records use the most space. Ties go to the name
// that sorts first.
func (x *Index) largestAccount() *group {
	largest := ""
	for account, r := range x.accounts {
		if l := x.accounts[largest]; l == nil || r.bytes > l.bytes || r.bytes == l.bytes && account < largest {
			largest = account
		}
	}
	return x.accounts[largest]
}

func (g *group) oldest() *Entry {
	e, _ := g.entries.Min()
	return e
}

// addToGroup adds e to the named group, creating the group if necessary.
func addToGroup(groups map[string]*group, name string, e *Entry) {
	g := groups[name]
	if g == nil {
		less := func(a, b *Entry) bool { return compareEnded(a, b) < 0 }
		g = &group{entries: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: 16})}
		groups[name] = g
	}
	g.entries.Set(e)
	g.bytes += e.Bytes
}

// removeFromGroup removes e from the named group, and deletes the group if that leaves it empty.
func removeFromGroup(groups map[string]*group, name string, e *Entry) {
	g := groups[name]
	g.entries.Delete(e)
	g.bytes -= e.Bytes
	if g.entries.Len() == 0 {
		delete(groups, name)
	}
}

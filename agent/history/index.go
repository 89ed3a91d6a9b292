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

// Entry is one record in the index.
type Entry struct {
	Container string // the container's ID, which identifies the record
	Task      string // the task's id
	Name      string // the task's name
	Framework string
	Role      string
	Ended     time.Time
	Bytes     int // size of the record
}

// Index lists all records and decides which of them to drop. The caller stores and deletes the records
// themselves.
type Index struct {
	limits     Limits
	all        map[string]*Entry // by container
	frameworks map[string]*shelf // all entries again, by framework
	roles      map[string]*shelf // and by role
	bytes      int               // size of all entries
}

// shelf contains the entries of one framework or role. A shelf without entries is removed.
type shelf struct {
	entries *btree.BTreeG[*Entry] // the oldest first
	bytes   int                   // size of entries
}

// New makes an empty index.
func New(l Limits) *Index {
	return &Index{limits: l, all: map[string]*Entry{}, frameworks: map[string]*shelf{}, roles: map[string]*shelf{}}
}

// older orders entries by their task's end, the oldest first.
func older(a, b *Entry) int {
	return cmp.Or(a.Ended.Compare(b.Ended), strings.Compare(a.Container, b.Container))
}

// Add adds a record, or replaces the one of the same container. It returns the containers
// whose records no longer fit, possibly e's own: the caller must delete them. The package
// comment explains which records these are.
func (x *Index) Add(e Entry) (dropped []string) {
	x.Remove(e.Container)
	x.all[e.Container] = &e
	x.bytes += e.Bytes
	put(x.frameworks, e.Framework, &e)
	put(x.roles, e.Role, &e)
	for f := x.frameworks[e.Framework]; f != nil && f.bytes > x.limits.FrameworkBytes; f = x.frameworks[e.Framework] {
		dropped = append(dropped, x.dropOldest(f))
	}
	for x.bytes > x.limits.TotalBytes {
		dropped = append(dropped, x.dropOldest(x.largestRole()))
	}
	return dropped
}

// Expire removes the records that are older than Limits.MaxAge from the index, and returns their
// containers. The caller must delete the records.
func (x *Index) Expire(now time.Time) (dropped []string) {
	before := now.Add(-x.limits.MaxAge)
	for _, role := range slices.Sorted(maps.Keys(x.roles)) {
		for r := x.roles[role]; r != nil && r.oldest().Ended.Before(before); r = x.roles[role] {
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
	take(x.frameworks, e.Framework, e)
	take(x.roles, e.Role, e)
}

// Has reports whether there is a record of a container.
func (x *Index) Has(container string) bool { return x.all[container] != nil }

// Len returns the number of records.
func (x *Index) Len() int { return len(x.all) }

// Bytes returns the size of all records together.
func (x *Index) Bytes() int { return x.bytes }

// Newest returns the latest end of a task that has a record, or the zero time if there is none.
func (x *Index) Newest() (t time.Time) {
	for _, r := range x.roles {
		if e, _ := r.entries.Max(); e.Ended.After(t) {
			t = e.Ended
		}
	}
	return t
}

// dropOldest removes the oldest record of a framework or role, and returns its container.
func (x *Index) dropOldest(s *shelf) string {
	container := s.oldest().Container
	x.Remove(container)
	return container
}

// largestRole returns the entries of the role whose records use most space. Of equal roles, it takes the
// first by name.
func (x *Index) largestRole() *shelf {
	largest := ""
	for role, r := range x.roles {
		if l := x.roles[largest]; l == nil || r.bytes > l.bytes || r.bytes == l.bytes && role < largest {
			largest = role
		}
	}
	return x.roles[largest]
}

func (s *shelf) oldest() *Entry {
	e, _ := s.entries.Min()
	return e
}

func put(shelves map[string]*shelf, name string, e *Entry) {
	s := shelves[name]
	if s == nil {
		less := func(a, b *Entry) bool { return older(a, b) < 0 }
		s = &shelf{entries: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: 16})}
		shelves[name] = s
	}
	s.entries.Set(e)
	s.bytes += e.Bytes
}

func take(shelves map[string]*shelf, name string, e *Entry) {
	s := shelves[name]
	s.entries.Delete(e)
	if s.bytes -= e.Bytes; s.entries.Len() == 0 {
		delete(shelves, name)
	}
}

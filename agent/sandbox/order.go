//mezzo:pure file
package sandbox

// This file keeps the unused sandboxes in the order of their ends, and chooses which one to remove next.

import (
	"cmp"
	"math"
	"unique"

	"github.com/tidwall/btree"

	"mezzo/internal/tenantfs"
)

// kind says how much a sandbox is worth to its tenant.
type kind uint8

// The kinds, in the order in which a tenant loses them.
const (
	other  kind = iota // failed attempts, replicas of services, executors and nested containers
	result             // the successful attempt of a job
	kinds
)

// unused is a sandbox that no container uses. An agent can have a million, so it is small.
type unused struct {
	prefix     unique.Handle[string] // the beginning of its path below the work_dir, which all sandboxes of a framework share
	rest       string                // the rest of that path
	ended      int64                 // in Unix nanoseconds
	kib, files uint32                // its size; files is 0 until it has been measured
	keepFor    uint32                // the seconds after its end for which the agent has promised to keep a result
	kind       kind
	hasProject bool // it has a project ID of its own
}

func (s *unused) dir() string { return s.prefix.Value() + s.rest }

func (s *unused) size() tenantfs.Use {
	return tenantfs.Use{Bytes: int64(s.kib) << 10, Files: int64(s.files)}
}

func endedEarlier(a, b *unused) bool {
	if a.ended != b.ended {
		return a.ended < b.ended
	}
	return cmp.Or(cmp.Compare(a.rest, b.rest), cmp.Compare(a.prefix.Value(), b.prefix.Value())) < 0
}

// list has one tenant's sandboxes of one kind, the oldest first.
type list struct {
	*btree.BTreeG[*unused]
	size       tenantfs.Use // of those that have been measured
	unmeasured int          // the number of the others
}

// count adds a sandbox to the sums if sign is 1, and subtracts it if sign is -1.
func (l *list) count(s *unused, sign int64) {
	if s.files == 0 {
		l.unmeasured += int(sign)
	}
	l.size = l.size.Plus(tenantfs.Use{Bytes: sign * s.size().Bytes, Files: sign * s.size().Files})
}

// measure asks size for the size of each sandbox that has none yet. Those are nearly always the newest, so it visits few others.
func (l *list) measure(size func(*unused) tenantfs.Use) {
	if l.unmeasured == 0 {
		return
	}
	l.Reverse(func(s *unused) bool {
		if s.files == 0 {
			use := size(s)
			l.count(s, -1)
			s.kib, s.files = uint32(min(use.Bytes>>10, math.MaxUint32)), uint32(min(max(use.Files, 1), math.MaxUint32))
			l.count(s, 1)
		}
		return l.unmeasured > 0
	})
}

// index has the lists of each tenant that has an unused sandbox.
type index map[string]*[kinds]list

// add adds a sandbox, or replaces one with the same path, kind and end.
func (x index) add(tenant string, s *unused) {
	own := x[tenant]
	if own == nil {
		own = new([kinds]list)
		for k := range own {
			own[k].BTreeG = btree.NewBTreeGOptions(endedEarlier, btree.Options{NoLocks: true})
		}
		x[tenant] = own
	}
	if old, replaced := own[s.kind].Set(s); replaced {
		own[s.kind].count(old, -1)
	}
	own[s.kind].count(s, 1)
}

func (x index) delete(tenant string, s *unused) {
	own := x[tenant]
	if own == nil {
		return
	}
	if old, found := own[s.kind].Delete(s); found {
		own[s.kind].count(old, -1)
	}
	if own[other].Len()+own[result].Len() == 0 {
		delete(x, tenant)
	}
}

func (x index) len() (n int) {
	for _, own := range x {
		n += own[other].Len() + own[result].Len()
	}
	return n
}

// next returns the sandbox to remove next, or nil if there is none. weight says how much a list has of what is short.
//
// Results go last. But a tenant must not lose its logs or results to the sandboxes of another. So the tenant that has the most always
// goes first, and each tenant keeps the amount spared of its other sandboxes until no tenant has more in all than it has.
func (x index) next(weight func(*list) int64, spared int64) (tenant string, s *unused) {
	tenant, most := x.largest(func(own *[kinds]list) int64 { return weight(&own[other]) })
	if most <= spared {
		tenant, most = x.largest(func(own *[kinds]list) int64 { return weight(&own[other]) + weight(&own[result]) })
	}
	if most < 0 {
		return "", nil
	}
	return tenant, x.oldest(tenant)
}

// liable returns the part of x whose tenants must help to free the amount missing. A tenant need not if the disk is short only because
// others have more in running tasks and volumes than it has in all. running has those amounts, by tenant.
func (x index) liable(weight func(*list) int64, running map[string]int64, missing int64) index {
	part := make(index, len(x))
	for tenant, own := range x {
		has, excess := weight(&own[other])+weight(&own[result])+running[tenant], int64(0)
		for _, theirs := range running {
			excess += max(0, theirs-has)
		}
		if excess < missing {
			part[tenant] = own
		}
	}
	return part
}

// largest returns the tenant with the highest weight, and that weight. The weight is -1 if there is no tenant.
func (x index) largest(weight func(*[kinds]list) int64) (tenant string, most int64) {
	most = -1
	for name, own := range x {
		if w := weight(own); w > most || w == most && name < tenant {
			tenant, most = name, w
		}
	}
	return tenant, most
}

// oldest returns the sandbox that a tenant loses next. The tenant must have one.
func (x index) oldest(tenant string) *unused {
	s, found := x[tenant][other].Min()
	if !found {
		s, _ = x[tenant][result].Min()
	}
	return s
}

package audit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	api "mezzo/api/mezzo/audit"
	"mezzo/internal/recent"
)

// limits describes a pool: the classes whose shares are in it, and its bounds in the units of chunk.cost.
type limits struct {
	classes     []api.Class
	each, total int
}

// pools keeps apart what different people can cause: anybody a failed login, and whoever has taken over an agent its entries. The last
// pool also gets unknown classes. docs/reference/limits.md lists the numbers.
var pools = []limits{
	{[]api.Class{api.Changes, api.Jobs, api.Logins}, 1 << 20, 16 << 20},
	{[]api.Class{api.AgentCalls}, 1 << 20, 8 << 20},
	{[]api.Class{api.FailedLogins}, 128 << 10, 2 << 20},
	{[]api.Class{api.Refusals}, 128 << 10, 2 << 20},
	{[]api.Class{api.Frequent}, 256 << 10, 4 << 20},
}

// packAt is the cost at which the newest chunks of a share become one packed chunk.
const packAt = 32 << 10

// removedShares owns the tombstone of the shares that were removed as a whole.
const removedShares = "(several accounts)"

// book decides what the log stores. It does no I/O, and is not safe for concurrent use.
type book struct {
	shares  map[api.Share]*share
	pools   []pool
	next    uint64            // the number in the name of the next chunk
	changes map[string][]byte // the variables that add has written; nil for a deleted one
}

type pool struct {
	limits
	budget *recent.Budget[api.Share]
}

// share has the chunks of one api.Share.
type share struct {
	chunks    []*chunk // the oldest first
	tombstone *chunk   // nil unless entries were removed
	account   recent.Account[api.Share]
}

func newBook(all []limits) *book {
	b := &book{shares: map[api.Share]*share{}}
	for _, l := range all {
		b.pools = append(b.pools, pool{l, recent.New[api.Share](l.total)})
	}
	return b
}

// load enters a variable of the log. Call it in the order of the names. After an error the book still works, and leaves the variable alone.
//
// Errors: errs.Corrupt.
func (b *book) load(name string, value []byte) error {
	if number, err := strconv.ParseUint(name, 16, 64); err == nil {
		b.next = max(b.next, number+1)
	}
	c, err := decodeChunk(name, value)
	if err == nil {
		b.enter(c)
	}
	return err
}

func (b *book) poolOf(s api.Share) pool {
	for _, p := range b.pools {
		if slices.Contains(p.classes, s.Class) {
			return p
		}
	}
	return b.pools[len(b.pools)-1]
}

func (b *book) enter(c *chunk) {
	s := b.shares[c.Share]
	if s == nil {
		s = &share{account: recent.Account[api.Share]{Key: c.Share}}
		b.shares[c.Share] = s
	}
	if c.Count == 0 {
		s.tombstone = c
	} else {
		s.chunks = append(s.chunks, c)
	}
	b.poolOf(c.Share).budget.Add(&s.account, c.cost())
}

func (b *book) put(c *chunk) {
	c.name = fmt.Sprintf("%016x", b.next)
	b.next++
	b.changes[c.name] = c.encode()
	b.enter(c)
}

// delete deletes the variable of a chunk. The caller removes the chunk from its share.
func (b *book) delete(c *chunk) {
	if b.changes[c.name] != nil {
		delete(b.changes, c.name) // the log has never seen it
	} else {
		b.changes[c.name] = nil
	}
	b.poolOf(c.Share).budget.Add(&b.shares[c.Share].account, -c.cost())
}

// add enters records, and removes what then exceeds the limits. It returns the variables to write in one transaction, with nil for
// those to delete.
func (b *book) add(records []api.Record) map[string][]byte {
	b.changes = map[string][]byte{}
	fresh := map[api.Share]*chunk{}
	for _, r := range records {
		c := fresh[r.Share]
		if c == nil {
			c = &chunk{header: header{Share: r.Share}}
			fresh[r.Share] = c
		}
		c.add(r.Entry)
		if len(c.body) >= packAt { // so that no chunk is a large part of its share
			b.append(c)
			delete(fresh, r.Share)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(fresh), compareShares) {
		b.append(fresh[key])
	}
	return b.changes
}

func compareShares(a, b api.Share) int {
	return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Class, b.Class))
}

func (b *book) append(c *chunk) {
	b.put(c)
	s, p := b.shares[c.Share], b.poolOf(c.Share)
	first, cost := len(s.chunks), 0
	for ; first > 0 && !s.chunks[first-1].Packed; first-- {
		cost += s.chunks[first-1].cost()
	}
	if cost >= packAt {
		loose := slices.Clone(s.chunks[first:])
		for _, old := range loose {
			b.delete(old)
		}
		s.chunks = slices.Delete(s.chunks, first, len(s.chunks))
		b.put(pack(loose))
	}
	for s.account.Bytes() > p.each {
		b.evict(s)
	}
	for largest := p.budget.NextToEvict(); largest != nil; largest = p.budget.NextToEvict() {
		b.evict(b.shares[largest.Key])
	}
}

// evict removes the oldest chunk of a share, and notes that in its tombstone. A share with only a tombstone is removed.
func (b *book) evict(s *share) {
	key := s.account.Key
	if len(s.chunks) == 0 {
		b.delete(s.tombstone)
		delete(b.shares, key)
		if key.Owner != removedShares {
			b.bury(api.Share{Owner: removedShares, Class: key.Class}, s.tombstone)
		}
		return
	}
	oldest := s.chunks[0]
	b.delete(oldest)
	s.chunks = slices.Delete(s.chunks, 0, 1)
	b.bury(key, oldest)
}

// bury extends the tombstone of a share to the time of a removed chunk.
func (b *book) bury(key api.Share, removed *chunk) {
	tombstone := &chunk{header: header{Share: key, Newest: removed.Newest}}
	if s := b.shares[key]; s != nil && s.tombstone != nil {
		if s.tombstone.Newest.After(tombstone.Newest) {
			return
		}
		b.delete(s.tombstone)
	}
	b.put(tombstone)
}

// all returns all chunks, with the tombstones.
func (b *book) all() (all []*chunk) {
	for _, s := range b.shares {
		all = append(all, s.chunks...)
		if s.tombstone != nil {
			all = append(all, s.tombstone)
		}
	}
	return all
}

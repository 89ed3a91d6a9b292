// Package recent bounds the records that masters and agents keep of past objects, such as completed
// tasks. Map limits their number, and Memory limits their size in bytes.
package recent

import "container/heap"

// Budget is a byte budget shared by several owners, such as frameworks. It only does the accounting;
// the owners store the records. When the budget is exceeded, the largest owner must evict its oldest
// records, so an owner that floods the budget loses its own history and not that of others.
//
// Invariant: bytes is the sum over all owners, and bySize is a max-heap of the owners whose size is
// not zero.
type Budget[T any] struct {
	limit  int
	bytes  int
	bySize ownerHeap[T]
}

// Account is one owner's account in a Memory. Create it with only Of set, which identifies the owner
// to the caller.
type Account[T any] struct {
	Key   T
	bytes int
	index int // index in Memory.bySize, if bytes is not 0
}

// Bytes returns the total size of o's records.
func (o *Account[T]) Bytes() int { return o.bytes }

// New returns a Memory with a budget of limit bytes.
func New[T any](limit int) *Budget[T] { return &Budget[T]{limit: limit} }

// Add charges bytes to o. A negative number accounts for removed records. Afterwards, as long as
// Over returns an owner, the caller must evict that owner's oldest record and report that with Add.
func (m *Budget[T]) Add(o *Account[T], bytes int) {
	before := o.bytes
	o.bytes += bytes
	m.bytes += bytes
	switch {
	case before == 0 && o.bytes != 0:
		heap.Push(&m.bySize, o)
	case before != 0 && o.bytes == 0:
		heap.Remove(&m.bySize, o.index)
	case before != 0:
		heap.Fix(&m.bySize, o.index)
	}
}

// NextToEvict returns the largest owner if the budget is exceeded, and nil otherwise.
func (m *Budget[T]) NextToEvict() *Account[T] {
	if m.bytes <= m.limit {
		return nil
	}
	return m.bySize[0]
}

// ownerHeap implements heap.Interface, with the largest owner first.
type ownerHeap[T any] []*Account[T]

func (h ownerHeap[T]) Len() int           { return len(h) }
func (h ownerHeap[T]) Less(i, j int) bool { return h[i].bytes > h[j].bytes }
func (h ownerHeap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *ownerHeap[T]) Push(o any) {
	o.(*Account[T]).index = len(*h)
	*h = append(*h, o.(*Account[T]))
}

func (h *ownerHeap[T]) Pop() any {
	last := len(*h) - 1
	o := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return o
}

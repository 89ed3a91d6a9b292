// Package recent bounds the records that masters and agents keep of past objects, such as completed
// tasks. Map limits their number, and Budget limits their size in bytes.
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
	bySize accountHeap[T]
}

// Account is one owner's account in a Budget. Create it with only Key set, which identifies the owner
// to the caller.
type Account[T any] struct {
	Key   T
	bytes int
	index int // index in Budget.bySize, if bytes is not 0
}

// Bytes returns the total size of the owner's records.
func (a *Account[T]) Bytes() int { return a.bytes }

// New returns an empty Budget with the given limit in bytes.
func New[T any](limit int) *Budget[T] { return &Budget[T]{limit: limit} }

// Add changes the size of an account by the given number of bytes, which is negative for removed
// records. It may exceed the budget. As long as NextToEvict then returns an account, the caller must
// evict that owner's oldest record and subtract its size with another Add.
func (b *Budget[T]) Add(a *Account[T], bytes int) {
	before := a.bytes
	a.bytes += bytes
	b.bytes += bytes
	switch {
	case before == 0 && a.bytes != 0:
		heap.Push(&b.bySize, a)
	case before != 0 && a.bytes == 0:
		heap.Remove(&b.bySize, a.index)
	case before != 0:
		heap.Fix(&b.bySize, a.index)
	}
}

// NextToEvict returns the largest account if the budget is exceeded, and nil otherwise.
func (b *Budget[T]) NextToEvict() *Account[T] {
	if b.bytes <= b.limit {
		return nil
	}
	return b.bySize[0]
}

// accountHeap implements heap.Interface, with the largest owner first.
type accountHeap[T any] []*Account[T]

func (h accountHeap[T]) Len() int           { return len(h) }
func (h accountHeap[T]) Less(i, j int) bool { return h[i].bytes > h[j].bytes }
func (h accountHeap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *accountHeap[T]) Push(a any) {
	a.(*Account[T]).index = len(*h)
	*h = append(*h, a.(*Account[T]))
}

func (h *accountHeap[T]) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return a
}

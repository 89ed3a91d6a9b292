// Package minheap implements a generic binary min-heap. Unlike container/heap, it does not box
// values in interfaces, which saves an allocation per value.
package minheap

// Heap returns its values in order, the smallest first. Create it with New.
type Heap[T any] struct {
	less func(a, b *T) bool
	list []T // the children of index i are 2i+1 and 2i+2; its parent is (i-1)/2
}

// New returns an empty heap that is ordered by less.
func New[T any](less func(a, b *T) bool) Heap[T] { return Heap[T]{less: less} }

// Len returns the number of values.
func (h *Heap[T]) Len() int { return len(h.list) }

// Min returns the smallest value, or nil if the heap is empty. The pointer is valid
// until the heap is modified.
func (h *Heap[T]) Min() *T {
	if len(h.list) == 0 {
		return nil
	}
	return &h.list[0]
}

// All returns all values, in no particular order. The caller must not change them.
func (h *Heap[T]) All() []T { return h.list }

// Push adds v.
func (h *Heap[T]) Push(v T) {
	h.list = append(h.list, v)
	i := len(h.list) - 1
	for i > 0 && h.less(&h.list[i], &h.list[(i-1)/2]) {
		h.list[i], h.list[(i-1)/2] = h.list[(i-1)/2], h.list[i]
		i = (i - 1) / 2
	}
}

// Pop removes the smallest value and returns it. The heap must not be empty.
func (h *Heap[T]) Pop() T {
	v, last := h.list[0], len(h.list)-1
	h.list[0] = h.list[last]
	h.list[last] = *new(T) // don't keep the value's pointers alive
	h.list = h.list[:last]
	h.siftDown(0)
	return v
}

// Filter removes all values for which keep returns false.
func (h *Heap[T]) Filter(keep func(*T) bool) {
	kept := h.list[:0]
	for i := range h.list {
		if keep(&h.list[i]) {
			kept = append(kept, h.list[i])
		}
	}
	clear(h.list[len(kept):])
	h.list = kept
	// Restore the heap order, from the last parent up to the root.
	for i := len(kept)/2 - 1; i >= 0; i-- {
		h.siftDown(i)
	}
}

// siftDown moves the value at index i down until neither child is smaller.
func (h *Heap[T]) siftDown(i int) {
	for {
		smallest := i
		for c := 2*i + 1; c <= 2*i+2 && c < len(h.list); c++ {
			if h.less(&h.list[c], &h.list[smallest]) {
				smallest = c
			}
		}
		if smallest == i {
			return
		}
		h.list[i], h.list[smallest] = h.list[smallest], h.list[i]
		i = smallest
	}
}

// Package recent bounds the memory for things that are over, such as ended tasks, in
// bytes and for all owners together. When it is full, the owner with most bytes has to
// forget its oldest things. So an owner that fills the memory loses its own past, not
// that of others.
package recent

import "container/heap"

// Memory counts the bytes of all owners. The things themselves are with their owners.
//
// Invariant: the field bytes is the sum over all owners. The field by is a heap of the owners
// that have any bytes, with the largest first.
type Memory[T any] struct {
	most  int
	bytes int
	by    owners[T]
}

// Owner is one user of a Memory. Create it with only Of set.
type Owner[T any] struct {
	Of    T
	bytes int
	at    int // index in Memory.by, if bytes is not 0
}

// Bytes returns the size of o's things.
func (o *Owner[T]) Bytes() int { return o.bytes }

// New returns a Memory of most bytes.
func New[T any](most int) *Memory[T] { return &Memory[T]{most: most} }

// Add adds to the bytes of o; a negative number means that things were forgotten. After Add, as
// long as Over returns an owner, the caller must remove that owner's oldest thing.
func (m *Memory[T]) Add(o *Owner[T], bytes int) {
	before := o.bytes
	o.bytes += bytes
	m.bytes += bytes
	switch {
	case before == 0 && o.bytes != 0:
		heap.Push(&m.by, o)
	case before != 0 && o.bytes == 0:
		heap.Remove(&m.by, o.at)
	case before != 0:
		heap.Fix(&m.by, o.at)
	}
}

// Over returns the owner with most bytes if all together exceed the memory, else nil.
func (m *Memory[T]) Over() *Owner[T] {
	if m.bytes <= m.most {
		return nil
	}
	return m.by[0]
}

// owners is a heap.
type owners[T any] []*Owner[T]

func (l owners[T]) Len() int           { return len(l) }
func (l owners[T]) Less(i, j int) bool { return l[i].bytes > l[j].bytes }
func (l owners[T]) Swap(i, j int) {
	l[i], l[j] = l[j], l[i]
	l[i].at, l[j].at = i, j
}

func (l *owners[T]) Push(o any) {
	o.(*Owner[T]).at = len(*l)
	*l = append(*l, o.(*Owner[T]))
}

func (l *owners[T]) Pop() any {
	last := len(*l) - 1
	o := (*l)[last]
	(*l)[last], *l = nil, (*l)[:last]
	return o
}

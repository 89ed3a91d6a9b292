package sorter

import "math/rand/v2"

// Random is a Sorter that produces a new weighted random order on every iteration. A node with twice
// the weight of a sibling comes first twice as often. Shares are still tracked and reported, but do
// not affect the order.
type Random[T any] struct {
	*DRF[T] // maintains the tree and the shares; NewRandom replaces only its iterator
	rand    *rand.Rand
	// undrawn is a stack that the recursive calls of draw share. Each call pushes the children that
	// it has yet to draw, as indexes into their parent's slots.
	undrawn []int32
}

var _ Sorter[int] = (*Random[int])(nil)

// NewRandom returns a sorter that draws random numbers from r. The caller keeps t up to date.
func NewRandom[T any](t *Totals, r *rand.Rand) *Random[T] {
	s := &Random[T]{DRF: NewDRF[T](t), rand: r}
	s.order = func(yield func(T) bool) { s.draw(s.root, yield) }
	return s
}

// Tied always reports true: before the draw all clients are equally entitled.
func (s *Random[T]) Tied(_, _ *Node[T]) bool { return true }

// Compare always returns 0, for the same reason.
func (s *Random[T]) Compare(_, _ *Node[T]) int { return 0 }

// draw yields the active clients below n in random order, and returns false if yield stopped the
// iteration. It samples the children without replacement: it picks a random point within the sum of
// the remaining weights, and takes the child whose weight covers that point.
func (s *Random[T]) draw(n *Node[T], yield func(T) bool) bool {
	first, total := len(s.undrawn), uint64(0)
	s.undrawn = append(s.undrawn, n.order...) // n.order lists the active children
	defer func() { s.undrawn = s.undrawn[:first] }()
	equal := true // all weights are the same
	for _, slot := range n.order {
		total += uint64(n.slots.At(slot).weight)
		equal = equal && n.slots.At(slot).weight == n.slots.At(n.order[0]).weight
	}
	for left := len(n.order); left > 0; left-- {
		i, point := first, s.rand.Uint64N(total)
		if equal { // a tenant can have thousands of roles, and the search below would take the square of their number
			weight := uint64(n.slots.At(s.undrawn[i]).weight)
			i, point = first+int(point/weight), 0 //nolint:gosec // it is less than the number of children
		}
		for ; point >= uint64(n.slots.At(s.undrawn[i]).weight); i++ {
			point -= uint64(n.slots.At(s.undrawn[i]).weight)
		}
		c := n.slots.At(s.undrawn[i])
		total -= uint64(c.weight)
		s.undrawn[i] = s.undrawn[first+left-1] // replace the drawn child with the last undrawn one
		if c.leaf && !yield(c.client) || !c.leaf && !s.draw(c, yield) {
			return false
		}
	}
	return true
}

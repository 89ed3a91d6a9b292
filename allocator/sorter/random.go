package sorter

import "math/rand/v2"

// Random is the Sorter that draws a new random order for each call of Order. Among siblings, one of twice the
// weight is first twice as often. Shares are kept and shown, but don't influence the order.
type Random[T any] struct {
	*DRF[T]
	rand *rand.Rand
	// lots has the slots of the nodes that are not drawn yet, for each level of the tree that is being
	// visited: those of the root first.
	lots []int32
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

// draw visits the active clients at and below n in random order, until yield returns false.
func (s *Random[T]) draw(n *Node[T], yield func(T) bool) bool {
	first, total := len(s.lots), uint64(0)
	s.lots = append(s.lots, n.order...)
	defer func() { s.lots = s.lots[:first] }()
	for _, slot := range n.order {
		total += uint64(n.slots.At(slot).weight)
	}
	for left := len(n.order); left > 0; left-- {
		i, at := first, s.rand.Uint64N(total)
		for ; at >= uint64(n.slots.At(s.lots[i]).weight); i++ {
			at -= uint64(n.slots.At(s.lots[i]).weight)
		}
		c := n.slots.At(s.lots[i])
		total -= uint64(c.weight)
		s.lots[i] = s.lots[first+left-1]
		if c.leaf && !yield(c.client) || !c.leaf && !s.draw(c, yield) {
			return false
		}
	}
	return true
}

package sorter

import (
	"cmp"
	"slices"

	"mezzo/internal/ratio"
	"mezzo/internal/slots"
	"mezzo/resources"
)

// Node is one component of a path. Only leaves are clients: a client whose path is above other clients' is a
// child, with the name "", of the node at its path.
type Node[T any] struct {
	name     string                // the last component of path
	path     string                // the parent's path if name is ""
	parent   *Node[T]              // nil for the root
	depth    int                   // the root's is 0
	children map[string]*Node[T]   // the nodes directly below this one
	slots    slots.Slots[*Node[T]] // the same children, by their slot
	slot     int32                 // this node's slot in the parent
	leaf     bool                  // the node is a client
	client   T                     // only set for a leaf

	active bool // the node, or one below it, is an active client
	// order has the slots of the active children, the smallest share first. These are integers because
	// slices of pointers move more slowly: the garbage collector has to know of each move.
	order []int32
	// version is Totals.version when order was sorted and the children's shares were computed. If the
	// totals have another version now, both are outdated.
	version uint64

	weight      uint32            // in thousandths
	charged     resources.Amounts // the node's charge, in the dimensions of the Totals
	share       ratio.Ratio       // the largest fraction of charged by totals, without the weight
	chargeCount uint64            // how often the node was charged
}

// compare returns a negative number if a should be offered resources before its sibling b.
func compare[T any](a, b *Node[T]) int {
	if c := a.share.CompareWeighted(a.weight, b.share, b.weight); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(a.chargeCount, b.chargeCount), cmp.Compare(a.name, b.name))
}

// addChild adds c as a child of n.
func (n *Node[T]) addChild(c *Node[T]) {
	if n.children == nil {
		n.children = map[string]*Node[T]{}
	}
	n.children[c.name], c.parent, c.slot = c, n, n.slots.Add(c)
}

// search returns the position of c, or the one where it belongs, in a part of n.order.
func (n *Node[T]) search(order []int32, c *Node[T]) int {
	i, _ := slices.BinarySearchFunc(order, c, func(slot int32, c *Node[T]) int { return compare(n.slots.At(slot), c) })
	return i
}

// index returns the position of an active child in n.order. If the order is not sorted, it looks at each.
func (n *Node[T]) index(c *Node[T], fresh bool) int {
	if fresh {
		return n.search(n.order, c)
	}
	return slices.Index(n.order, c.slot)
}

// reposition moves the child at position from to where it belongs. All other children are sorted.
func (n *Node[T]) reposition(from int) {
	c := n.slots.At(n.order[from])
	if by := n.search(n.order[from+1:], c); by > 0 {
		copy(n.order[from:], n.order[from+1:from+1+by])
		n.order[from+by] = c.slot
		return
	}
	to := n.search(n.order[:from], c)
	copy(n.order[to+1:from+1], n.order[to:from])
	n.order[to] = c.slot
}

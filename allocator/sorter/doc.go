// Package sorter keeps clients in the order in which they should be offered resources: by
// Dominant Resource Fairness (Ghodsi et al., NSDI 2011), hierarchical and weighted.
//
// A client is anything that competes for resources: the allocator uses one sorter for the roles,
// and one per role for its frameworks. Each client has a path such as "eng/web", and the paths
// form a tree. Resources allocated to a client are charged to it and to all of its ancestors. A
// node's share is
//
//	share = max over resources (charged / total) ÷ weight
//
// Order walks the tree and lists the active clients; inactive ones keep their charges but are
// skipped. At each node it visits the child with the smallest share first. If shares
// are equal, the child that was charged fewer times comes first, then the one whose name is first in
// the alphabet. Shares are fractions of integers, and are compared exactly.
//
//	       (root)
//	      /      \
//	   a 1/4     b 1/2        order: a, a/x, a/y, b
//	  /  |  \
//	(a) a/x a/y               (a) is client "a" itself, which competes with a/x and a/y
//
// Example: the cluster has 9 CPUs and 18 GiB. Client a has 3 tasks of 1 CPU and 4 GiB: its dominant
// resource is memory, its share 12/18. Client b has 2 tasks of 3 CPUs and 1 GiB: its share is 6/9 of
// the CPUs. The shares are equal: this is the allocation that DRF aims for. If b had weight 2, its
// share would be 6/9 ÷ 2 = 1/3, and b would be next.
//
// Charging costs O(depth × log siblings) comparisons. When the totals change, all shares do, and each
// node's children are sorted again when Order next visits them.
//
// Invariants, verified by Check:
//
//  1. An inner node's charge is the sum of its children's charges.
//  2. The active children of a node are sorted, unless the totals changed since they were visited.
//  3. A node is active if and only if an active client is at or below it.
//
// The package does no I/O and is not safe for concurrent use.
//
//mezzo:pure package
package sorter

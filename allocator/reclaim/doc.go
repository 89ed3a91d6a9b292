// Package reclaim decides which borrowed resources return to their owner.
//
// A role that lends its guarantee lets other roles use the part that it leaves idle. To get that
// part back, the master must know that the role has demand. But frameworks don't report demand: they
// only answer offers, and many never suppress them. So the master asks with an offer. It offers the
// owner resources that borrowers still use (a loan offer). A decline costs nothing. A launch states
// the demand exactly, so the master defers that launch and preempts just enough on that agent.
//
// # Example
//
// Roles web and batch each have a guarantee of 2 CPUs, which they lend. The only agent has 4 CPUs,
// and batch runs the tasks b1 to b4 on it, started in this order, with 1 CPU each.
//
//  1. Classify finds that b1 and b2 fit into batch's guarantee. b3 and b4 are borrowed.
//  2. A framework subscribes in web. Owner.Propose proposes an offer of 2 CPUs.
//  3. The framework launches one task with 1 CPU. Choose picks b4, the youngest.
//  4. The launch's Deadlines apply to b4: if no task ends by itself, batch gets an inverse offer,
//     and then b4 is killed.
//  5. When web's task has ended, History.Kept keeps its CPU free for one more grace period, so
//     that web's next task need not preempt again.
//
// All amounts are unreserved scalars that are neither revocable nor shared. The package is pure.
// Its caller, master/lending, collects the input and keeps the state. docs/design/allocation.md#lending-and-preemption
// has the reasons.
//
//mezzo:pure package
package reclaim

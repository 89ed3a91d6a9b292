// Package lending lends idle guarantees and takes them back. Package allocator/reclaim explains the idea and has the
// arithmetic. The Reclaimer collects its input, and owns the state between two decisions:
//
//	reclaimer.go  the owners, and how much of each guarantee is lent
//	round.go      the steps of a round
//	inventory.go  the tasks of all agents, as package reclaim sees them
//	loan.go       offers of resources that borrowers still use
//	deferred.go   launches that wait for these resources
//	preempt.go    the victims, and when they are killed
//	notice.go     inverse offers to the borrowers
//
// The Reclaimer sends nothing, and changes no task and no outstanding offer. It returns decisions, which master/core carries
// out. Where one decision depends on the effect of the previous one, it returns an iterator.
//
// Only the quotas are saved. A new leader finds the borrowed tasks again from what the agents report, and
// treats a deferred launch like any other that has not reached its agent.
//
// The scripts and property tests of master/core test this package.
//
//mezzo:pure package
package lending

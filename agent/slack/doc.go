// Package slack estimates how much CPU is allocated but unused, so that the agent can offer it again
// as revocable resources. It is pure: the agent passes in the time and usage samples.
//
// The slack of a task on non-revocable resources is its allocation minus its peak usage during a
// sliding window. A task younger than the window has no slack. The sum over all tasks is capped at
// the machine's idle capacity during the same window, and then reduced by a safety margin:
//
//	slack = min(Σ (allocated − peak), CPUs − machine's peak) − margin · CPUs
//
// The machine's peak excludes tasks on revocable resources, because they can be throttled or
// evicted. Only CPU is estimated: it can be reclaimed immediately, whereas reclaiming memory
// requires killing a task.
//
// # Invariants
//
//  1. The estimate exceeds neither the tasks' unused allocation during the window, nor the
//     machine's idle capacity.
//  2. No part of the allocation of a task younger than the window is offered.
//
//mezzo:pure package
package slack

// Package offer tracks the outstanding offers, and decides when the allocator makes new ones.
//
//	            Tracker.Add                    framework accepts or declines,
//	(allocated) ───────────▶ outstanding ─────────────────────────────────────▶ (removed)
//	                                           or the master rescinds: Tracker.Remove
//
// The resources of an offer stay allocated to the framework until the core releases them, or a task
// uses them. A Cycle collects the agents whose free resources changed, so that one run of the allocator
// serves many events.
//
// # Invariants, verified by Check
//
//  1. Every outstanding offer is in two Lists: its framework's and its agent's.
//  2. Agent.Resources is the sum of the resources in that agent's outstanding offers.
//
// The package is pure (no I/O, clock or locks). Only the goroutine that owns the master's core
// (mezzo/master/core) may use it.
//
//mezzo:pure package
package offer

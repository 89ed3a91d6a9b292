// Package framework tracks the frameworks known to the master and their subscriptions.
//
//	            SUBSCRIBE                  stream closed
//	(unknown) ─────────────▶ connected ◀──────────────────▶ disconnected
//	    │                        │          SUBSCRIBE            │
//	    │ reported by an agent,  │ TEARDOWN                      │ failover_timeout
//	    ▼ or in the registry     ▼                               ▼
//	recovered ──SUBSCRIBE──▶ connected                       completed
//
// The Tracker decides which frameworks may subscribe, and which record of a framework the registry stores. Its owner,
// the master's core, connects and removes frameworks, because that changes their tasks and offers too.
//
// # Invariants, verified by Check
//
//  1. A framework is either registered (connected, disconnected or recovered) or completed, never both.
//  2. A stream belongs to one connected framework, and each connected framework has one.
//
// The package is pure and is used only by the goroutine that runs mezzo/master/core.
//
//mezzo:pure package
package framework

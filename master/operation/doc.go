// Package operation tracks the resource operations that the master sends to agents: RESERVE,
// UNRESERVE, CREATE, DESTROY, GROW_VOLUME and SHRINK_VOLUME. It validates them, turns them into
// resource conversions, and keeps each operation until its outcome is acknowledged.
//
//	            agent applied it, or failed              framework acknowledged
//	PENDING ───────────────────────────────▶ FINISHED ──────────────────────────▶ (removed)
//	   │                                     or FAILED                              ▲
//	   └───────── agent applied it, or failed, and the operation has no ID ─────────┘
//
// The master applies operations speculatively: it offers the resulting resources before the agent
// has confirmed the operation. Agents apply operations and launch tasks in the order sent.
//
// A framework that wants to learn the outcome gives the operation an ID. The agent then resends the
// status until it is acknowledged. Operators get no status, but see the result in the agent's resources.
//
// If an agent is removed, or reregisters without knowing an operation, the master generates the
// status on the agent's behalf. The Tracker returns it as a Notice for the framework.
//
// The package is pure and is used only by the goroutine that runs mezzo/master/core.
//
//mezzo:pure package
package operation

// Package roster tracks the persistent state of each agent: its registration state and whether an
// operator has deactivated or drained it. This state survives disconnects and master failovers.
//
//	(unknown)                         ──Restore──────────▶ Recovered
//	any state but Gone                ──Register─────────▶ Registered
//	Recovered, Registered             ──MarkUnreachable──▶ Unreachable
//	any state but Gone                ──MarkAway─────────▶ Away
//	any state                         ──MarkGone─────────▶ Gone
//	any state                         ──Forget───────────▶ (unknown)
//
// A Recovered agent was registered with an earlier leader, and has not yet reregistered with this one.
//
// Unless an agent is Away or Gone, an operator may deactivate it, which stops its resources from being
// offered, or drain it, which also kills its tasks. Both stay in effect until Reactivate, even while
// the agent is disconnected.
//
// The numbers of unreachable and gone agents are limited, and the oldest entries are evicted. The
// package is pure and is used only by the goroutine that runs mezzo/master/core. The core, not the
// roster, is responsible for an agent's resources and tasks.
//
//mezzo:pure package
package roster

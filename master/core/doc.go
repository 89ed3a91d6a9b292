// Package core makes the decisions of the leading master: it knows which frameworks and agents
// there are, which framework gets which offer, and which task runs where. Events and time go in, effects
// come out. It is pure: no I/O, clock, goroutine, lock or randomness, and the same events have the
// same effects. It is not safe for concurrent use: one goroutine of the shell, mezzo/master, owns it.
//
// # Where to start reading
//
//   - core.go has the state, and Step, which applies one event. event.go and effect.go list what
//     goes in and out.
//   - accept.go and launch.go follow an ACCEPT call to the message that starts a task.
//   - hello.go connects agents; subscribe.go connects frameworks; removal.go removes both.
//   - tasks.go takes a task's status from its agent to its framework.
//   - Concerns with state of their own are packages that the core calls: see the fields of Core.
//
// # An agent's life
//
//	          Hello              stream closed
//	(new) ───────────▶ connected ◀────────────▶ disconnected
//	                       │          Hello          │
//	                       │ pings unanswered        │ no Hello within the agent timeout
//	                       ▼                         ▼
//	                  unreachable ──Hello──▶ connected
//
// Independently of that, operators can deactivate an agent, drain it or mark it gone (package
// roster), and schedule its machine for maintenance (package maintenance).
//
// # Invariants, verified by Check
//
//  1. An agent's total covers its offered and its used resources. The exception is a resource of
//     which tasks and executors alone use more than the total; then none of it is offered.
//  2. An offer belongs to one connected framework and one connected agent.
//  3. A connection belongs to one agent.
//  4. No agent is registered on a machine that is down. If its machine is scheduled for
//     maintenance, the agent and all its offers carry the machine's unavailability.
//  5. A framework has at most one inverse offer per agent for maintenance, and only for scheduled machines.
//
// # Persistent state
//
// Agents, frameworks and operators' settings are stored in the registry. A Step that changes them
// returns, as its first effect, a Store that asks the shell to save the changes. New restores the
// state that earlier masters saved.
//
// Tasks, offers, executors and similar values are immutable, so a Snapshot can share them. An update
// replaces the value.
//
//mezzo:pure package
package core

// Package workload tracks the tasks and executors of all frameworks on all agents, and remembers tasks that ended.
// It is pure: the master's core passes in what happened, and gets a Change for each affected task. The core
// derives from it which messages to send and which resources are free.
//
// # A task's life
//
//	Add ─▶ STAGING ─▶ STARTING ─▶ RUNNING ─▶ KILLING ─▶ terminal ─Complete─▶ completed
//	          └───────────┴──────────┴──────────┴────────▲
//	                  Lose: unreachable, until Add, EndUnreachable or RemoveFramework
//
// The agent reports the states. The newest one (Task.State) decides whether the task still uses its
// resources. The framework gets the states one after the other, each after it acknowledged the one
// before: Task.UpdateState is the last that it got.
//
// # Invariants, verified by Check
//
//  1. A task on a registered agent is known to that agent and to its framework, and only to these.
//     The framework has no unreachable task with the same id.
//  2. Agent.Used is the sum of what live tasks and executors use.
//  3. Loads are the sums over all tasks and executors; see load.
//  4. Tasks that are over are bounded in number for each framework, and in bytes for all together.
//
// Tasks and executors are never changed, but replaced: others may share them.
package workload

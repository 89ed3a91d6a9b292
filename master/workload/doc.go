// Package workload tracks the tasks and executors of all frameworks on all agents, and remembers tasks that ended.
// It is pure: the master's core passes in what happened, and gets a Change for each affected task. The core
// derives from the changes which messages to send and which resources are free.
//
// # A task's life
//
//	Add ─▶ STAGING ─▶ STARTING ─▶ RUNNING ─▶ KILLING ─▶ terminal ─Complete─▶ completed
//	          └───────────┴──────────┴──────────┴────────▲
//
// A terminal task is completed once its terminal update is acknowledged. MarkUnreachable sets the
// tasks of an unreachable agent aside until they return (Add), are given up (EndUnreachable) or lose
// their framework (RemoveFramework). A task that the master refuses is completed at once (RememberRefusal).
//
// The agent reports the states. The newest state (Task.State) decides whether the task is live, that
// is, whether it still uses its resources. The framework can lag behind, because it receives each
// status update only after it has acknowledged the previous one. Task.UpdateState is the last state
// that was sent to the framework.
//
// # Invariants, verified by Check
//
//  1. A task on a registered agent is known to that agent and to its framework, and only to these.
//     The framework has no unreachable task with the same id.
//  2. Agent.Used is the sum of the resources of the agent's live tasks and executors.
//  3. A framework's load, which CheckLoad limits, equals the number and size of its tasks and
//     executors, both on each agent and in the whole cluster.
//  4. Completed and unreachable tasks are limited in number per framework, and in total size.
//
// Task and Executor values are immutable once added, so snapshots can share them. An update replaces
// the value with a modified copy.
//
//mezzo:pure package
package workload

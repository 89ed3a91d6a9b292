// Package core decides everything that an agent does: which tasks, executors and containers
// run, what their frameworks learn, what is saved. Events and the time go in, effects come
// out. It is pure: no I/O, clock, goroutine, lock, randomness or log, and the same events
// give the same effects. The shell (mezzo/agent) owns a Core from one goroutine.
//
// # Containers
//
// Every container has an owner: a task, an executor, a task group, or a caller of the operator
// API that launched it, nested in another container or standalone. All have the same life
// (container.go):
//
//	Launch ──▶ Launched ──▶ Exited ──▶ all inside ended ──▶ Destroy ──▶ Destroyed
//	   └─────▶ LaunchFailed
//
// The owner decides what an event means. For a task and an executor that is a table in
// mezzo/agent/task; for a container of a caller it is mezzo/agent/nested.
//
// # Tasks
//
//	RunTask ─▶ live ─▶ completed (bounded) ─▶ forgotten
//
// A task is live until its container is gone and its framework has acknowledged its last
// status update.
//
// # Invariants, verified by Check
//
//  1. A live task belongs to a live framework, and no two containers have the same ID.
//  2. A task is live if and only if its container exists or an update is not acknowledged.
//     Nobody waits for updates of a framework that was shut down.
//  3. While detached, nothing is sent. After attaching, the oldest unacknowledged update of
//     every live task is sent at once.
//  4. A container is destroyed after all containers that are nested in it.
//  5. Every call gets one answer, unless its caller hangs up.
//  6. Every list of completed tasks or frameworks has a limit.
//
// Messages in effects and views are shared and never changed.
package core

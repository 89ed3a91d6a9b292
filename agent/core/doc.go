// Package core contains the agent's decision logic: which tasks, executors and containers run, which
// updates frameworks receive, and what is saved to disk. Core.Step takes an event and the time, and
// returns effects. The package is pure: it uses no I/O, clock, goroutine, lock, randomness or
// logger, so the same events always produce the same effects. The shell (mezzo/agent) calls a Core
// from a single goroutine and performs the effects.
//
// # Containers
//
// Every container has an owner: a task, an executor, a task group, or the caller of the operator API
// that launched it as a nested or standalone container. All containers have the same life cycle
// (container.go):
//
//	Launch ──▶ Launched ──▶ Exited ──▶ children gone ──▶ Destroy ──▶ Destroyed
//	   └─────▶ LaunchFailed
//
// The owner decides how to react to each event. Tasks and executors use the state machines in
// mezzo/agent/core/task, and callers' containers are handled by mezzo/agent/core/nested.
//
// # Tasks
//
// There are three kinds of task. A command task runs in its own container, with the agent acting as
// its executor. So does each task of a task group. Any other task is sent to a custom executor, a
// process that the framework provides, and has no container of its own.
//
//	RunTask ─▶ live ─▶ completed ─▶ forgotten
//
// A task is live until its container is gone and its framework has acknowledged its last
// status update. It then stays on record as completed, in a list of limited length.
//
// # Invariants, verified by Check
//
//  1. A live task belongs to a live framework, and no two containers have the same ID.
//  2. A task is live exactly as long as any of these holds: it has not ended, its container exists, or one of
//     its updates is unacknowledged. The updates of a framework that was shut down need no
//     acknowledgement.
//  3. While the agent has no stream to a master, nothing is sent. On a new stream, the oldest
//     unacknowledged update of every live task is sent at once.
//  4. A container is destroyed after all containers that are nested in it.
//  5. Every call gets one answer, unless its caller hangs up.
//  6. Every list of completed tasks or frameworks has a limit.
//
// The protobuf messages in effects and views are shared with the core and must not be modified.
//
//mezzo:pure package
package core

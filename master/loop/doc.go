// Package loop runs the master's core for one term of leadership. It knows nothing of HTTP: the API's
// handlers and the agents' streams call its methods, and drain the queues that it fills.
//
// # Data flow
//
//	handlers ── request ──▶ inboxes ──▶ loop ──▶ core.Step
//	   ▲                                 │
//	   │                                 ▼
//	goroutine of a stream ◀── outbox ◀── gate ◀── effects
//
// One goroutine, the loop, owns the core. It does no I/O except logging. The gate (master/gate)
// delays effects until the registry has saved the changes they depend on. Each message goes into
// the bounded queue of its framework, agent or operator (master/outbox); the goroutine of that
// stream encodes and writes it. A queue that overflows ends its stream.
//
// Calls, agents and timers get equal parts of the loop's time while they all have work. So do the accounts among the
// calls (package ledger).
//
// Reads (state, metrics, pages for tools) are served from an immutable snapshot that the loop
// takes on demand. The reader's goroutine encodes it.
//
// # Invariants
//
//  1. Only the loop calls core.Step, core.Snapshot and core.NextWake.
//  2. Only the loop adds to a queue, except in QueryAgent. The stream's goroutine drains the queue, and
//     discards it (Queue.Abort) when the stream ends. Abandon discards the queues of a loop that is stuck.
//  3. Every goroutine started by Run has ended when Run returns.
package loop

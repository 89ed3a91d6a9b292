// Package master does the I/O of a mezzo master. On a single port it serves the v1 HTTP API, the
// legacy endpoints that predate it (such as /state), and the agents' gRPC streams. Decisions are
// made by the core (mezzo/master/core), a pure state machine that turns events into effects.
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
// Reads (state, metrics, pages for tools) are served from an immutable snapshot that the loop
// takes on demand. The reader's goroutine encodes it, with the help of master/documents.
//
// A period of leadership is called a term (see term.go and master/ensemble). Each term has its own
// loop and core.
//
// # Invariants
//
//  1. Only the loop calls core.Step, core.Snapshot and core.NextWake.
//  2. Only the loop adds to a queue. The stream's goroutine drains the queue, and discards it
//     (Queue.Abort) when the stream ends.
//  3. Every goroutine started by Run has ended when Run returns.
//  4. Each event of an HTTP stream is sent with one Write and one Flush, so it is one HTTP chunk.
//     A buffer below net/http may still combine several chunks into one system call.
package master

// Package agent is the shell of a mezzo agent: the link to the leading master, the containers,
// their sandboxes and the reports of usage, around the pure core (mezzo/agent/core) that decides
// everything. Package httpapi is the API that it serves.
//
// # Goroutines
//
//	link ── message ──▶ inbox (bounded) ──▶ loop ──▶ core.Step ──▶ journal (saves) ──▶ effects
//	workers ─ result ─▶     ▲                                                            │
//	handlers ─ call ──▶     │                                                            ▼
//	                        └──────────────────────── parts: launch, signal, send, answer, …
//
// One goroutine, the loop, owns the core and everything else that changes. Each part performs one
// kind of effect and has its own state:
//
//	containers  launches, watches, resizes and removes containers
//	executors   event streams of frameworks' own executors
//	checks      attempts of tasks' health checks and other checks
//	usage       samples, reports to the master, resources that are offered again
//	disk        what containers use of the disk
//	sandboxes   removal of old sandboxes, directories of volumes
//	records     history of ended tasks
//	calls       calls of the operator API that wait for the core's answer
//	master      messages to the master
//
// The loop never waits for I/O, except that it writes the journal. A launch, a wait or a sample
// runs in a worker, a goroutine of its own, which posts its result into the inbox. Messages to
// the master pass a bounded queue. A queue that overflows ends its stream, and the next stream
// begins with what is not acknowledged.
//
// Reads (state, metrics, files) come from an immutable snapshot, which the loop makes on demand
// and the reader's own goroutine renders.
//
// # Invariants
//
//  1. Only the loop's goroutine calls the core and touches the parts' state.
//  2. At most one stream to a master exists at a time.
//  3. Every goroutine started by Run has ended when Run returns.
//  4. No path made of an ID leaves work_dir; no path in a request leaves a sandbox.
package agent

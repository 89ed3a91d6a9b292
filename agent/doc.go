// Package agent runs a mezzo agent. All decisions are made by a pure state machine, the core
// (mezzo/agent/core), which consumes events and returns effects. This package is the "shell" that
// does the I/O for it: it talks to the leading master, runs containers, manages their sandboxes and
// reports their resource usage. The agent's HTTP API is in package httpapi.
//
// # Goroutines
//
//	link ── message ──▶ inbox (bounded) ──▶ loop ──▶ core.Step ──▶ journal (saves) ──▶ effects
//	workers ─ result ─▶     ▲                                                            │
//	handlers ─ call ──▶     │                                                            ▼
//	                        └──────────────────────── parts: launch, signal, send, answer, …
//
// One goroutine, the loop, owns the core and all other mutable state. The loop is divided into
// parts, each of which performs one kind of effect and has its own state:
//
//	containers  launches, watches, resizes and removes containers
//	routes      keeps the view of the cluster network, and delays signals until a task gets no more traffic
//	executors   manages the event streams of custom executors
//	checks      runs tasks' health checks and other checks
//	usage       samples resource usage, reports it to the master, and drives oversubscription
//	disk        passes containers to package disk, and its verdicts to the core
//	sandboxes   garbage-collects old sandboxes
//	volumes     creates, checks and wipes the directories of persistent volumes
//	steps       snapshots, restores and moves named volumes; see package operation
//	conditions  finds out whether the agent is sick, and reports that to the master
//	records     writes the history of ended tasks
//	calls       tracks operator API calls that wait for the core's answer
//	master      sends messages to the master
//
// The loop blocks on I/O only to save state and to create or rename volume directories. Slow
// operations, such as launching a container, run in a worker: a separate goroutine that posts its
// result to the inbox. Messages to the master go through a bounded queue. If the queue overflows,
// the stream is closed, and unacknowledged updates are resent on the next stream.
//
// Reads (state, metrics, files) come from an immutable snapshot, which the loop takes on demand.
// The HTTP handler renders it in its own goroutine.
//
// # Invariants
//
//  1. Only the loop's goroutine calls the core and touches the parts' state.
//  2. At most one stream to a master exists at a time.
//  3. Every goroutine started by Run has ended when Run returns.
//  4. A path built from an ID never escapes work_dir, and a requested path never escapes its sandbox.
package agent

// Package task implements the state machines of a task and of an executor on an agent. Each is a
// transition table that maps a state and an event to the next state and a list of effects. The
// package is pure: it does no I/O and reads no clock. Its caller, mezzo/agent/core, calls Step from
// one goroutine, passes in the time, and performs the effects.
//
// A task that runs in its own container goes through these states:
//
//	                  Progress
//	                    ┌─┐
//	          Start     ▼ │      Launched               Exited
//	Staging ────────▶ Starting ────────────▶ Running ───────────▶ Done
//	   │ Refuse          │  │ LaunchFailed      │ Kill, Expired     ▲
//	   │ Kill            │  └───────────────────┼───────────────────┤
//	   │                 │ Kill                 ▼                   │
//	   │                 ▼         Launched  Killing ───────────────┤
//	   │              Aborting ────────────▶ ▲ │ Exited             │
//	   │                 │ LaunchFailed      └─┘ Kill, GraceOver    │
//	   └─────────────────┴──────────────────────────────────────────┘
//
// The arrows are labeled with events. Expired means that the task has run for its
// max_completion_time, and GraceOver that it is time to send SIGKILL.
//
// A task that is run by its framework's custom executor takes a different path. It is Queued until
// the executor has subscribed, and Delivered once it has been sent to the executor. From then on the
// executor reports the task's states, and a terminal one moves the task to Done.
//
// The diagram omits two events. StatusChanged reports a change in a running task, such as its health, and
// leaves the state unchanged. Lost means that the task ended without an observed exit, and leads to
// Done from every state in which a container may be running. A Task can be saved in any state and
// restored by another process.
//
// The state machine of a custom executor is in executor.go.
//
// # Invariants
//
//  1. An event that the table does not list for a state is refused, and changes nothing.
//  2. Exactly one of a task's status updates is terminal, and it is the last.
//  3. Every container that was launched is destroyed once, after its exit. The event Lost also destroys
//     the container, even if it is unknown whether the launch succeeded.
//  4. Kill may be repeated. It can only shorten the grace period.
//
//mezzo:pure package
package task

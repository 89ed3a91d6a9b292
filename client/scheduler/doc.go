// Package scheduler is for writing frameworks in Go. It speaks the scheduler part of
// Mesos's v1 HTTP API, to the master of mezzo or of Mesos.
//
// A Client connects one framework to the master. Run subscribes the framework and
// passes the master's events to a Handler. When the stream breaks or its heartbeats
// stop, as in a master failover, Run subscribes again with the same framework ID:
//
//	                      stream broken, timeout, 503
//	          ┌──────────────────────────────────────────────┐
//	          ▼                                              │
//	detect ──► SUBSCRIBE ──► SUBSCRIBED ──► events ──────────┤
//	          │                               │              │
//	          └─ refused: Run returns         └─ ERROR event, handler's error,
//	             *RefusedError                   Teardown, ctx: Run returns
//
// Invariants:
//  1. A Handler's functions are called one at a time, by the goroutine of Run.
//  2. After the first SUBSCRIBED every call carries the same framework ID.
//  3. An update is acknowledged only after Handler.Update returned nil, unless
//     Config.ExplicitAcknowledge is set.
//
// Calls may be made from any goroutine, including from a Handler's functions. A call fails
// with ErrDisconnected while there is no subscription. Calls are not queued, because
// the offers or tasks that they name may be gone later. But the client repeats Kill and Reconcile
// until they take effect, and reconciles launches that a failover may have lost.
//
// When the stream is quiet for 3 seconds, the client checks which master leads. It subscribes again if
// another one does, or if its master answers on a new connection while heartbeats stay away. It closes
// the old stream only afterwards, so a master that was merely slow never sees the framework leave.
//
// Set FailoverTimeout in the FrameworkInfo. Without it the master removes the
// framework, and kills its tasks, as soon as the stream breaks.
//
// This package is a shell: it does I/O and uses the clock.
package scheduler

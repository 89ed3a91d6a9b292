// Package executor is for writing executors in Go. It uses the executor part of
// Mesos's v1 HTTP API, and works with agents of mezzo and of Mesos.
//
// An executor is a program of a framework. The agent starts it and sends it tasks to
// run. FromEnv reads the configuration that the agent passed, and a Client connects the
// executor to the agent. Run subscribes, passes the agent's events to a Handler, and
// subscribes again when the stream breaks or its heartbeats stop:
//
//	           stream broken, timeout, 503
//	    ┌───────────────────────────────────────┐
//	    ▼                                       │
//	SUBSCRIBE ──► SUBSCRIBED ──► events ────────┤
//	    │                           │           │
//	    │ refused, or agent lost    │ SHUTDOWN  └─ Run returns: handler's error,
//	    ▼                           ▼              Client.Stop, or ctx canceled
//	Handler.Shutdown ─────────► Run returns
//
// # Invariants
//
//  1. A Handler's functions are called one at a time, in the order of the
//     events.
//  2. Once Client.Update has returned nil, the status update is resent until the
//     agent acknowledges it or Run returns. Updates keep their order. Each
//     SUBSCRIBE carries all unacknowledged updates, and the tasks that have no
//     acknowledged update yet.
//  3. A task is launched once, even if the agent repeats the launch.
//
// Goroutines: Run's goroutine owns all state. Three others read the stream, make the
// current call and run the current Handler callback. They communicate with Run only
// through channels, so the methods of Client may be called from any goroutine,
// including from a Handler's functions.
//
// pending.go decides what is sent again, without I/O or a clock. The rest of the package is
// the shell around it (see docs/architecture.md).
package executor

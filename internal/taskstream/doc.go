// Package taskstream is the protocol that connects the stdin, stdout and stderr of a process to the one client that has started it.
// For a task of `mezzo run`, the two ends are that client and the task's shim. The agent and the master's relay only copy bytes, so
// either may restart. A command of `mezzo exec`, `cp` or `port-forward` ends with its agent anyway, so the agent is its end.
//
//	client ◀──WebSocket──▶ agent ◀──Unix socket──▶ shim ◀──pipes──▶ task
//	client ◀──WebSocket──▶ agent ◀──pipes──▶ command
//
// A Pipe is the lower layer: a byte stream in each direction, which survives broken connections and has flow control. On a Pipe, both
// ends write records (see Record). docs/design/jobs.md#the-stream-of-a-foreground-run has the reasons, and docs/reference/api.md the
// format.
//
// A shim may be of an earlier release than its client, so the format must stay compatible.
package taskstream

// Package taskstream is the protocol that connects the stdin, stdout and stderr of a task to the one client that has submitted the task.
// Its two ends are that client and the task's shim. The agent and the master's relay only copy bytes, so either may restart.
//
//	client ◀──WebSocket──▶ agent ◀──Unix socket──▶ shim ◀──pipes──▶ task
//
// A Pipe is the lower layer: a byte stream in each direction, which survives broken connections and has flow control. On a Pipe, both
// ends write records (see Record). docs/design/jobs.md#the-stream-of-a-foreground-run has the reasons, and docs/reference/web-api.md the
// format.
//
// A shim may be of an earlier release than its client, so the format must stay compatible.
package taskstream

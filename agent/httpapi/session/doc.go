// Package session manages the extra processes that API callers run in a task's container, similar to
// `docker exec`. A session is one such process with its input, the readers of its output, and its
// exit code.
//
//	client ─ Input ─▶ pipe ─▶ process ─ output ─▶ every reader
//	                              └─ exit code ─▶ Wait, also for a while after the exit
//
// Mesos's calls and the web UI's terminal use these methods directly. For `mezzo exec`, `cp` and `port-forward`, LaunchStream connects
// them to a stream of package taskstream.
//
// # Invariants
//
//  1. A reader receives, in order, all output written since it was created, and then its channel
//     is closed. A slow reader blocks the process's output until it reads or is closed.
//  2. A session ends exactly once: when its caller closes it, the process exits, or the agent stops.
//  3. The process sees the end of its input only after an Input without data.
package session

// Package runner takes each container through its life. The agent's core decides when a container starts and ends. The Runner
// carries that out, and reports the outcome as an event.
//
//	core.Launch ─▶ prepare each hook ─▶ start ─▶ Launched ─▶ wait ─▶ Exited
//	                      │               │                            │ the core destroys it
//	                      └─ fails or is killed ─▶ remove the container, undo each hook in reverse
//
// All that a container needs from the rest of the agent is a hook: its lease, sandbox, volumes, disk space, URIs and network.
// hook.go lists them in their order, and the Runner knows none of them. To give containers something new, add a hook.
//
// ProcessEnded comes before the last output and the hooks of an exit, which can be slow, and Exited after them.
//
// After a restart, the agent calls Recover, and then Adopt for each container that still has an owner.
//
// # Invariants
//
//  1. A launch that fails or is killed leaves only its sandbox, which has the user's logs, and the volumes that have data.
//  2. An agent that stops undoes nothing. Its next process takes over.
//  3. Only the loop's goroutine touches a Container. Calls to the Runtime run in workers.
//
// See docs/design/containers.md#the-runner.
package runner

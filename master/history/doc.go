// Package history lets a leader notice that the masters' state is older than what the agents have acted on, as it is after
// somebody has restored a snapshot of the masters' disks. docs/design/masters.md#old-disks gives the reasons.
//
// Each term has a random ID. The log stores a Chain of the last terms, each with the position at which it ended. The leader
// sends agents a signed link.Mark with its term and its position, and an agent returns the last one in its Hello:
//
//	the lost history        term A ends at 40 ─ term B ends at 70     the agents' marks: (A, 35), (A, 40), (B, 52)
//	restored, and grown     term A ends at 30 ─ term C is at 90       it contains none of them
//
// If the chain lacks a mark, the leader refuses the agent, stores the changes of Pause, and ends its term. The pause begins a new
// epoch, and marks of earlier epochs never pause the cluster again.
package history

// Package updates queues the status updates of one task until the framework acknowledges them.
// Updates are sent in order, one at a time, and retried with exponential backoff. The package is
// pure: mezzo/agent/core passes in the time, and sends the updates that are due.
//
//	Add ──▶ [ head | later … ] ──Due──▶ sent, again after 10 s, 20 s … 10 min
//	            ▲                          │
//	            └──────── Ack(uuid) ◀──────┘
//
// # Invariants
//
//  1. Updates are due in the order of Add. Each is due once its predecessor is acknowledged.
//  2. An update is dropped as a duplicate if it has the UUID of a queued update, or of one of the
//     last 256 acknowledged updates.
//  3. After a terminal update no other is accepted. Acknowledging the terminal update closes the
//     stream (the queue of this task).
//
//mezzo:pure package
package updates

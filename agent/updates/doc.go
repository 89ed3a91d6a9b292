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
//  2. An update whose UUID was added before is dropped. Of the acknowledged ones, the newest 256
//     UUIDs are remembered.
//  3. After a terminal update no other is accepted. Once it is acknowledged, the stream is closed.
package updates

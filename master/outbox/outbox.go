// Package outbox holds the messages that wait to be written to the peers of a master: to
// frameworks, agents and operators.
//
// The master's loop puts messages into the Queue of a peer, and never waits for it. The
// goroutine of the peer's connection takes them out and writes them:
//
//	loop ── Push ──▶ Queue ── Take ──▶ goroutine ──▶ connection
//
// What may wait is bounded, for each peer and for all peers of a Group together. When a
// message does not fit, Push returns false, and the loop ends the connection: the peer gets
// everything in order, or it has to connect again.
package outbox

import (
	"sync"
	"sync/atomic"
)

// Bounds of what waits, in bytes of protobuf.
const (
	// MaxQueueBytes may wait for one peer. It has room for the answer to a framework that
	// asks for its 200,000 tasks at once.
	MaxQueueBytes = 64 << 20
	// MaxGroupBytes may wait for all peers of a Group. Beyond it a Queue that has more than
	// FairQueueBytes takes nothing more, so that slow peers can't shut the others out.
	MaxGroupBytes  = 256 << 20
	FairQueueBytes = 1 << 20
	// batchBytes is the size at which Take ends a batch. A batch can exceed it by one message.
	batchBytes = 256 << 10
)

// Group is a set of queues whose bytes are bounded together.
type Group[M any] struct {
	Size  func(M) int  // size of a message in bytes
	Scale int          // multiplies the bounds; 0 means 1
	bytes atomic.Int64 // size of the messages in all queues of the group
}

// Queue has the messages for one peer. All methods are safe for concurrent use.
type Queue[M any] struct {
	group *Group[M]
	ready chan struct{} // holds one token while there is something to take
	ended chan struct{} // closed when the queue is closed

	mu      sync.Mutex
	waiting []entry[M] // oldest first
	bytes   int        // size of waiting
	closed  bool
	reason  error // why the queue was closed; may be nil
}

// entry is a message that waits, with its size, which takes time to find.
type entry[M any] struct {
	message M
	size    int
}

// NewQueue returns an empty queue.
func (g *Group[M]) NewQueue() *Queue[M] {
	return &Queue[M]{group: g, ready: make(chan struct{}, 1), ended: make(chan struct{})}
}

// Bytes returns the size of all messages that wait in the group.
func (g *Group[M]) Bytes() int64 { return g.bytes.Load() }

func (g *Group[M]) scale() int { return max(1, g.Scale) }

// Push adds m. It returns false if m does not fit. An empty queue accepts a message of any
// size. A closed queue accepts every message and drops it.
func (q *Queue[M]) Push(m M) bool {
	size := q.group.Size(m)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return true
	}
	limit := q.group.scale() * MaxQueueBytes
	if q.group.Bytes()+int64(size) > int64(q.group.scale()*MaxGroupBytes) {
		limit = q.group.scale() * FairQueueBytes
	}
	if q.bytes > 0 && q.bytes+size > limit {
		return false
	}
	q.waiting = append(q.waiting, entry[M]{m, size})
	q.count(size)
	q.signal()
	return true
}

// Offer adds m, or drops it if the queue is already quite full. It is for messages that may
// be lost, so that these can't end the peer's connection.
func (q *Queue[M]) Offer(m M) {
	q.mu.Lock()
	full := q.bytes > MaxQueueBytes/2 || q.group.Bytes() > MaxGroupBytes && q.bytes > FairQueueBytes
	q.mu.Unlock()
	if !full {
		q.Push(m)
	}
}

// count adds to the bytes of the queue and its group. The caller holds mu.
func (q *Queue[M]) count(size int) {
	q.bytes += size
	q.group.bytes.Add(int64(size))
}

// Close ends the queue after the messages that wait in it. reason is what Take returns then;
// only that of the first Close or Cut counts.
func (q *Queue[M]) Close(reason error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.end(reason)
}

// Cut ends the queue at once, and drops the messages that wait in it.
func (q *Queue[M]) Cut(reason error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = nil
	q.count(-q.bytes)
	q.end(reason)
}

// end marks the queue as closed. The caller holds mu.
func (q *Queue[M]) end(reason error) {
	if !q.closed {
		q.closed, q.reason = true, reason
		close(q.ended)
		q.signal()
	}
}

func (q *Queue[M]) signal() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// Ready returns a channel that has a value whenever Take has something to return.
func (q *Queue[M]) Ready() <-chan struct{} { return q.ready }

// Ended returns a channel that is closed when the queue is, though messages may still wait.
func (q *Queue[M]) Ended() <-chan struct{} { return q.ended }

// Reason returns why the queue was closed; nil if it is open, or was closed without a reason.
func (q *Queue[M]) Reason() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.reason
}

// Take removes and returns the oldest messages. closed reports that none will follow, for
// reason.
func (q *Queue[M]) Take() (batch []M, closed bool, reason error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	size := 0
	for len(q.waiting) > 0 && size < batchBytes {
		batch = append(batch, q.waiting[0].message)
		size += q.waiting[0].size
		q.waiting[0] = entry[M]{} // the batch alone keeps the message in memory
		q.waiting = q.waiting[1:]
	}
	q.count(-size)
	if len(q.waiting) > 0 {
		q.signal()
		return batch, false, nil
	}
	q.waiting = nil
	return batch, q.closed, q.reason
}

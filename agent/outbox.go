package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"mezzo/agent/masterlink/lease"
	"mezzo/api/limits/ledger"
	"mezzo/api/wire/link"
)

// maxQueued limits the length of the queue. It is large because after a reconnect the core
// resends the pending status update of every task at once (at most one per task).
const maxQueued = 1 << 18

// The limits for the ExecutorMessages in the queue, and for the size of their data.
var (
	executorMessageLimit = ledger.Limit{Each: 1024, Total: 4096}
	executorBytesLimit   = ledger.Limit{Each: 32 << 20, Total: 128 << 20}
)

var errOutboxFull = errors.New("too many messages are queued for the master")

// outbox is the FIFO send queue of one stream to the master. It lets the loop send without blocking.
// If the queue overflows, the stream is closed. A chatty executor can't cause an overflow, because
// executor messages are best effort and are dropped at a much lower limit.
//
// Concurrency: send and sendAll may be called from different goroutines.
type outbox struct {
	fail context.CancelCauseFunc // ends the stream
	done <-chan struct{}         // closed when the stream has ended
	// diskSerial returns the value of link.FromAgent.DiskSerial. It may be replaced until sendAll is called.
	diskSerial func() uint64

	wake chan struct{} // signals sendAll that messages were queued

	mu               sync.Mutex
	queue            []*link.FromAgent
	executorMessages *ledger.Pool // the ExecutorMessages in queue; nil if there are none
	executorBytes    *ledger.Pool // the size of their data
}

func newOutbox(done <-chan struct{}, fail context.CancelCauseFunc) *outbox {
	return &outbox{fail: fail, done: done, wake: make(chan struct{}, 1), diskSerial: func() uint64 { return 0 }}
}

// offer queues an executor's message, unless its account has no room for it.
func (o *outbox) offer(account string, m *link.FromAgent) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.executorMessages == nil {
		o.executorMessages, o.executorBytes = ledger.NewPool(executorMessageLimit), ledger.NewPool(executorBytesLimit)
	}
	size := int64(len(m.GetExecutorMessage().GetData()))
	if o.executorMessages.Room(account) > 0 && o.executorBytes.Take(account, size) == nil {
		o.executorMessages.Add(account, 1)
		o.add(m)
	}
}

// send queues m. If the queue is full, it closes the stream.
func (o *outbox) send(m *link.FromAgent) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.add(m)
}

// add is send for a caller that holds o.mu.
func (o *outbox) add(m *link.FromAgent) {
	if len(o.queue) >= maxQueued {
		o.fail(errOutboxFull)
		return
	}
	o.queue = append(o.queue, m)
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all queued messages.
func (o *outbox) take() []*link.FromAgent {
	o.mu.Lock()
	defer o.mu.Unlock()
	batch := o.queue
	o.queue, o.executorMessages, o.executorBytes = nil, nil, nil
	return batch
}

// sendAll writes queued messages to s until ctx is done or a write fails. If it has sent nothing for the duration beat, it
// sends a link.Beat, provided that isAlive returns true. It sends none if beat is 0.
func (o *outbox) sendAll(ctx context.Context, s stream, beat time.Duration, isAlive func() bool) error {
	quiet := time.NewTimer(beat)
	defer quiet.Stop()
	for {
		if quiet.Stop(); beat > 0 {
			quiet.Reset(beat)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-o.wake:
		case <-quiet.C:
			if isAlive() {
				o.send(&link.FromAgent{Message: &link.FromAgent_Beat{Beat: &link.Beat{}}})
			}
		}
		for _, m := range o.take() {
			if ctx.Err() != nil {
				return nil
			}
			stamped := &link.FromAgent{Message: m.GetMessage(), UptimeMillis: lease.Uptime().Milliseconds(), DiskSerial: o.diskSerial()}
			if err := s.Send(stamped); err != nil {
				return fmt.Errorf("send to master: %w", err)
			}
		}
	}
}

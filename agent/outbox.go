package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"mezzo/api/link"
)

const (
	// maxWaiting is how many messages may wait to be sent. The core sends at most one update of
	// each task at a time, but after an interruption those of all tasks at once.
	maxWaiting = 1 << 18
	// maxWaitingMessages and maxWaitingBytes bound the messages of executors among them.
	maxWaitingMessages = 1 << 10
	maxWaitingBytes    = 32 << 20
)

var errSlow = errors.New("the master does not take what it is sent")

// outbox has the messages that wait to be sent on one stream, in order. When too many wait, it ends
// the stream. Executors can't cause that: their messages may be lost, and are dropped first.
//
// Concurrency: send and sendAll may be called from different goroutines.
type outbox struct {
	fail context.CancelCauseFunc // ends the stream
	wake chan struct{}           // has a token while something waits

	mu       sync.Mutex
	waiting  []*link.FromAgent
	messages int // ExecutorMessages in waiting
	bytes    int // size of their data
}

func newOutbox(fail context.CancelCauseFunc) *outbox {
	return &outbox{fail: fail, wake: make(chan struct{}, 1)}
}

// send queues m. When too much waits already, it ends the stream.
func (o *outbox) send(m *link.FromAgent) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if x := m.GetExecutorMessage(); x != nil {
		if o.messages >= maxWaitingMessages || o.bytes+len(x.GetData()) > maxWaitingBytes {
			return
		}
		o.messages++
		o.bytes += len(x.GetData())
	}
	if len(o.waiting) >= maxWaiting {
		o.fail(errSlow)
		return
	}
	o.waiting = append(o.waiting, m)
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all waiting messages.
func (o *outbox) take() []*link.FromAgent {
	o.mu.Lock()
	defer o.mu.Unlock()
	batch := o.waiting
	o.waiting, o.messages, o.bytes = nil, 0, 0
	return batch
}

// sendAll sends what is queued until ctx ends.
func (o *outbox) sendAll(ctx context.Context, s stream) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-o.wake:
		}
		for _, m := range o.take() {
			if ctx.Err() != nil {
				return nil
			}
			if err := s.Send(m); err != nil {
				return fmt.Errorf("send to master: %w", err)
			}
		}
	}
}

package master

import (
	"time"

	"google.golang.org/grpc"

	"mezzo/api/wire/link"
	"mezzo/master/heartbeat"
	"mezzo/master/history"
	"mezzo/master/loop"
)

// closeTimeout is the time that an agent has to read what was sent before its stream was closed.
const closeTimeout = 5 * time.Second

// agentWriter sends the messages of one agent's stream. It has a goroutine only while it sends, because the stacks of
// 10,000 idle ones would take 80 MB.
type agentWriter struct {
	link     *agentLink
	stream   grpc.BidiStreamingServer[link.FromAgent, link.FromMaster]
	out      *loop.AgentQueue
	marks    *history.Stream
	readDone chan error       // gets the error, never nil, with which the stream's reader ends
	overdue  <-chan time.Time // fires closeTimeout after send has noticed that out is closed; nil before that
}

// run sends the queued messages until the queue is closed or the reader has ended. The first message is the reply
// to the agent's Hello, so the agent no longer needs its registration slot. The release function
// frees that slot, and must be idempotent.
//
// Heartbeats come from here and not from the loop, so that a busy loop does not alarm the agents.
func (w *agentWriter) run(release func(), feed *accessFeed) error {
	var beats heartbeat.Stream
	quiet := time.NewTimer(0)
	quiet.Stop()                      // until the Welcome is sent
	var accessChanged <-chan struct{} // nil until the Welcome is sent
	for welcomed := false; ; {
		select {
		case err := <-w.readDone:
			return err
		case <-w.out.Ready():
		case <-accessChanged:
		case <-quiet.C:
		}
		release()
		batch, closed, reason := w.out.Take()
		for _, m := range batch {
			welcomed = welcomed || m.GetWelcome() != nil
		}
		if welcomed && !closed {
			interval := heartbeat.Interval(int(w.link.streams.Load()))
			quiet.Reset(interval)
			beat := beats.Next(len(batch) > 0, interval, w.link.m.masters())
			var update *link.FromMaster
			update, accessChanged = feed.next()
			if update != nil {
				batch = append(batch, update)
			}
			if beat != nil {
				batch = append(batch, beat)
			}
			batch = w.marks.AddTo(batch)
		}
		if err := w.send(batch); err != nil {
			return err
		}
		if closed {
			return reason
		}
	}
}

// send sends the messages. It stops waiting for them if the reader ends, or closeTimeout after the queue was closed.
func (w *agentWriter) send(batch []*link.FromMaster) error {
	if len(batch) == 0 {
		return nil
	}
	sent := make(chan error, 1)
	go func() { // ends with the stream at the latest
		var err error
		for i := 0; i < len(batch) && err == nil; i++ {
			err = w.stream.Send(batch[i])
		}
		sent <- err
	}()
	for ended := w.out.Ended(); ; ended = nil {
		select {
		case err := <-sent:
			return err
		case err := <-w.readDone:
			return err
		case <-w.overdue:
			return loop.ErrSlow
		case <-ended:
			if w.overdue == nil {
				w.overdue = time.After(closeTimeout)
			}
		}
	}
}

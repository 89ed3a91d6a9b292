package driver

import (
	"context"
	"sync"
)

// Status is a driver's state, with the numbers of org.apache.mesos.Protos.Status.
type Status int

const (
	NotStarted Status = iota + 1
	Running
	Aborted
	Stopped
)

// life is the common part of both drivers: a status, callbacks, and the queue of
// outgoing calls.
type life struct {
	callbacks *queue // run by the goroutine that callbacks are made on
	calls     *queue // run by the goroutine that sends calls to the master or the agent
	ctx       context.Context
	cancel    context.CancelFunc // ends the client
	leave     func()             // called after cancel, by the same goroutine as calls; may be nil

	mu     sync.Mutex
	status Status
	ended  chan struct{} // closed when Join may return: the driver is Aborted or Stopped, and its last call was sent
}

func newLife() *life {
	l := &life{callbacks: newQueue(), calls: newQueue(), status: NotStarted, ended: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Status returns the driver's status.
func (l *life) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.status
}

// begin starts a driver that was not started before. The goroutine of the callbacks calls enter
// when it starts, and enter's result when it ends; enter may be nil. The goroutine of the calls
// runs connect first.
func (l *life) begin(enter func() (leave func()), connect func()) Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.status != NotStarted {
		return l.status
	}
	l.status = Running
	l.calls.push(connect)
	go func() {
		if enter != nil {
			defer enter()()
		}
		l.callbacks.run()
	}()
	go l.calls.run()
	return Running
}

// call queues a call to the master or the agent if the driver runs, and returns the
// driver's status.
func (l *life) call(f func(context.Context)) Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.status == Running {
		l.calls.push(func() { f(l.ctx) })
	}
	return l.status
}

// callback queues a call of the framework's code. It is not made if the driver no
// longer runs when its turn comes. If it fails, the driver is aborted.
func (l *life) callback(f func() error) {
	l.callbacks.push(func() {
		if l.Status() == Running && f() != nil {
			l.end(Aborted, nil)
		}
	})
}

// end makes a running driver Aborted or Stopped. last, if not nil, is the last call
// that it makes.
func (l *life) end(to Status, last func(context.Context)) Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.status == Running:
	case l.status == Aborted && to == Stopped:
		l.status = Stopped
		return Aborted // as libmesos answers
	default:
		return l.status
	}
	l.status = to
	l.callbacks.close()
	l.calls.push(func() {
		if last != nil {
			last(l.ctx)
		}
		l.cancel()
		if l.leave != nil {
			l.leave()
		}
		close(l.ended)
	})
	l.calls.close()
	return to
}

// Abort ends all callbacks. The framework's tasks go on as if its process had died.
func (l *life) Abort() Status { return l.end(Aborted, nil) }

// Join waits until a running driver is stopped or aborted.
func (l *life) Join() Status {
	if s := l.Status(); s != Running {
		return s
	}
	<-l.ended
	return l.Status()
}

// queue runs functions one after the other.
type queue struct {
	mu     sync.Mutex
	filled sync.Cond
	turns  []func()
	closed bool // push refuses more; run returns after the queued functions
}

func newQueue() *queue {
	q := &queue{}
	q.filled.L = &q.mu
	return q
}

// push adds a function, and returns false if the queue is closed.
func (q *queue) push(f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	q.turns = append(q.turns, f)
	q.filled.Signal()
	return true
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.filled.Signal()
}

func (q *queue) run() {
	for {
		q.mu.Lock()
		for len(q.turns) == 0 && !q.closed {
			q.filled.Wait()
		}
		turns := q.turns
		q.turns = nil
		q.mu.Unlock()
		if len(turns) == 0 {
			return
		}
		for _, f := range turns {
			f()
		}
	}
}

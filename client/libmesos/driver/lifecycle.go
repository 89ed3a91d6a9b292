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

// lifecycle is the state that the three driver types (SchedulerDriver, ExecutorDriver and Mesos)
// have in common: a Status and two queues, each drained by its own goroutine. The callback goroutine
// runs the framework's code. The call goroutine sends calls to the master or agent, so that driver
// methods never block on the network.
type lifecycle struct {
	callbacks *queue // drained by the callback goroutine
	calls     *queue // drained by the call goroutine
	ctx       context.Context
	cancel    context.CancelFunc // cancels ctx, which ends the scheduler or executor client
	cleanup   func()             // called after cancel, on the call goroutine; may be nil

	mu     sync.Mutex
	status Status
	ended  chan struct{} // closed when Join may return: the driver is Aborted or Stopped, and its last call was sent
}

func newLifecycle() *lifecycle {
	l := &lifecycle{callbacks: newQueue(), calls: newQueue(), status: NotStarted, ended: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Status returns the driver's status.
func (l *lifecycle) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.status
}

// begin starts both goroutines, unless the driver has already been started. The call goroutine runs
// connect before any call. The callback goroutine runs enter, if not nil, before any callback, and
// the returned function after the last one. libmesos uses these two hooks to attach the thread to
// the JVM and to detach it.
func (l *lifecycle) begin(enter func() (leave func()), connect func()) Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.status != NotStarted {
		return l.status
	}
	l.status = Running
	l.calls.push(connect)
	go func() {
		if enter != nil {
			leave := enter()
			defer leave()
		}
		l.callbacks.run()
	}()
	go l.calls.run()
	return Running
}

// call queues a call to the master or the agent if the driver is running, and returns the
// driver's status.
func (l *lifecycle) call(f func(context.Context)) Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.status == Running {
		l.calls.push(func() { f(l.ctx) })
	}
	return l.status
}

// callback queues f, which calls the framework's code. f is skipped if the driver is no longer
// running when its turn comes. If f fails, the driver aborts.
func (l *lifecycle) callback(f func() error) {
	l.callbacks.push(func() {
		if l.Status() == Running && f() != nil {
			l.end(Aborted, nil)
		}
	})
}

// end changes a running driver's status to Aborted or Stopped. It does not block. The call goroutine
// still sends the queued calls, then runs finalCall if it is not nil, and only then cancels l.ctx.
func (l *lifecycle) end(to Status, finalCall func(context.Context)) Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.status == Running: // handled below
	case l.status == Aborted && to == Stopped:
		l.status = Stopped
		return Aborted // Mesos's libmesos returns the previous status here
	default:
		return l.status
	}
	l.status = to
	l.callbacks.close()
	l.calls.push(func() {
		if finalCall != nil {
			finalCall(l.ctx)
		}
		l.cancel()
		if l.cleanup != nil {
			l.cleanup()
		}
		close(l.ended)
	})
	l.calls.close()
	return to
}

// Abort prevents further callbacks. The framework's tasks keep running, as if its process had died.
func (l *lifecycle) Abort() Status { return l.end(Aborted, nil) }

// Join waits until a started driver is stopped or aborted and has sent its last call, so that the
// process may exit. A callback may call it after Stop or Abort.
func (l *lifecycle) Join() Status {
	if s := l.Status(); s == NotStarted {
		return s
	}
	<-l.ended
	return l.Status()
}

// queue is an unbounded FIFO queue of functions.
type queue struct {
	mu     sync.Mutex
	ready  sync.Cond
	funcs  []func()
	closed bool // push refuses more; run returns after the queued functions
}

func newQueue() *queue {
	q := &queue{}
	q.ready.L = &q.mu
	return q
}

// push adds a function, and returns false if the queue is closed.
func (q *queue) push(f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	q.funcs = append(q.funcs, f)
	q.ready.Signal()
	return true
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.ready.Signal()
}

// run calls the queued functions in order until the queue is closed and empty.
func (q *queue) run() {
	for {
		q.mu.Lock()
		for len(q.funcs) == 0 && !q.closed {
			q.ready.Wait()
		}
		funcs := q.funcs
		q.funcs = nil
		q.mu.Unlock()
		if len(funcs) == 0 {
			return
		}
		for _, f := range funcs {
			f()
		}
	}
}

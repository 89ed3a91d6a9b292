// Package timers implements a timer queue without a clock or goroutines. The caller passes in the
// current time and calls Fire, so that deterministic code (a core, see docs/architecture.md) can use it.
package timers

import (
	"cmp"
	"container/heap"
	"time"
)

// Queue holds the pending timers. The zero value is an empty queue. It is not safe for concurrent
// use.
type Queue struct {
	heap    timerHeap
	lastSeq uint64 // number of timers created so far
}

// Timer is a scheduled callback. Queue.Stop cancels it.
type Timer struct {
	at    time.Time
	seq   uint64 // creation order, which breaks ties between timers with the same time
	fire  func()
	index int // position in the heap; -1 once it fired or was stopped
}

// After returns a timer that calls fire when d has passed since now.
func (q *Queue) After(now time.Time, d time.Duration, fire func()) *Timer {
	q.lastSeq++
	t := &Timer{at: now.Add(d), seq: q.lastSeq, fire: fire}
	heap.Push(&q.heap, t)
	return t
}

// Stop cancels t. It does nothing if t is nil, has fired or is already stopped.
func (q *Queue) Stop(t *Timer) {
	if t != nil && t.index >= 0 {
		heap.Remove(&q.heap, t.index)
	}
}

// Len returns the number of pending timers.
func (q *Queue) Len() int { return len(q.heap) }

// Next returns when the next timer is due. The queue must not be empty.
func (q *Queue) Next() time.Time { return q.heap[0].at }

// Fire runs the callbacks of all timers that are due at now, in order. This includes due timers that
// the callbacks themselves create.
func (q *Queue) Fire(now time.Time) {
	for len(q.heap) > 0 && !q.heap[0].at.After(now) {
		heap.Pop(&q.heap).(*Timer).fire()
	}
}

// timerHeap implements heap.Interface, the earliest timer first.
type timerHeap []*Timer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool {
	return cmp.Or(h[i].at.Compare(h[j].at), cmp.Compare(h[i].seq, h[j].seq)) < 0
}

func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *timerHeap) Push(x any) {
	t := x.(*Timer)
	t.index = len(*h)
	*h = append(*h, t)
}

func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	t.index = -1
	return t
}

// Earliest returns the earlier of two times at which something is due. Zero means never.
func Earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// Package timers calls functions once their time has come. It has no clock: its owner says what time it
// is, so that a pure core can use it.
package timers

import (
	"cmp"
	"container/heap"
	"time"
)

// Queue has the timers that did not fire yet. Its zero value is empty.
type Queue struct {
	heap timerHeap
	made uint64 // number of timers created so far
}

// Timer calls a function at a time.
type Timer struct {
	at     time.Time
	number uint64 // Timers with the same time fire in the order in which they were made.
	fire   func()
	index  int // position in the heap; -1 once it fired or was stopped
}

// After returns a timer that calls fire when d has passed since now.
func (q *Queue) After(now time.Time, d time.Duration, fire func()) *Timer {
	q.made++
	t := &Timer{at: now.Add(d), number: q.made, fire: fire}
	heap.Push(&q.heap, t)
	return t
}

// Stop keeps t from firing. It does nothing for nil, or a timer that fired.
func (q *Queue) Stop(t *Timer) {
	if t != nil && t.index >= 0 {
		heap.Remove(&q.heap, t.index)
	}
}

// Next returns when the next timer is due. There must be one.
func (q *Queue) Next() time.Time { return q.heap[0].at }

// Fire calls the functions of all timers whose time has come, also of those that are made meanwhile.
func (q *Queue) Fire(now time.Time) {
	for len(q.heap) > 0 && !q.heap[0].at.After(now) {
		heap.Pop(&q.heap).(*Timer).fire()
	}
}

// timerHeap implements heap.Interface, the earliest timer first.
type timerHeap []*Timer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool {
	return cmp.Or(h[i].at.Compare(h[j].at), cmp.Compare(h[i].number, h[j].number)) < 0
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

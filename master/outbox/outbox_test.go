package outbox

import (
	"errors"
	"strconv"
	"strings"
	"testing"
)

func newGroup() *Group[string] { return &Group[string]{Size: func(m string) int { return len(m) }} }

// fill pushes messages of 1 MiB until q takes no more, and returns how many it took.
func fill(q *Queue[string]) (n int) {
	for m := strings.Repeat("x", 1<<20); q.Push(m); n++ {
	}
	return n
}

// TestBounds checks the limits per queue and per group, that a nearly empty queue keeps working in a
// full group, and that PushOrDrop drops a message for a full queue only.
func TestBounds(t *testing.T) {
	g := newGroup()
	fullQueue := g.NewQueue()
	if n := fill(fullQueue); n != MaxQueueBytes>>20 {
		t.Errorf("one queue accepted %d MiB, want %d", n, MaxQueueBytes>>20)
	}

	// Fill the group. Once it is full, each queue may still hold FairQueueBytes.
	var others []*Queue[string]
	acceptedMiB := MaxQueueBytes >> 20
	for range 10 {
		others = append(others, g.NewQueue())
		acceptedMiB += fill(others[len(others)-1])
	}
	if limit := (MaxGroupBytes + 10*FairQueueBytes) >> 20; acceptedMiB > limit {
		t.Errorf("all queues take %d MiB, more than %d", acceptedMiB, limit)
	}
	small := g.NewQueue()
	for range 1000 {
		if !small.Push("a short message") {
			t.Fatal("a nearly empty queue rejected a message because other queues are full")
		}
	}
	before := g.Bytes()
	fullQueue.PushOrDrop("", "an optional message")
	if g.Bytes() != before {
		t.Error("a full queue accepted a best-effort message")
	}
	small.PushOrDrop("", "an optional message")
	if g.Bytes() == before {
		t.Error("a queue with room dropped a best-effort message")
	}

	// Abort returns a queue's bytes to the group.
	for _, q := range append(others, fullQueue, small) {
		q.Abort(nil)
	}
	if g.Bytes() != 0 {
		t.Errorf("%d bytes are left in queues that were aborted", g.Bytes())
	}
	large := &Group[string]{Size: g.Size, Scale: 2}
	if n := fill(large.NewQueue()); n != 2*MaxQueueBytes>>20 {
		t.Errorf("a queue of scale 2 accepted %d MiB, want %d", n, 2*MaxQueueBytes>>20)
	}
}

// TestOrder checks that a closed queue delivers all of its messages in order, and reports that it is
// closed only with the last batch.
func TestOrder(t *testing.T) {
	g := newGroup()
	q := g.NewQueue()
	const count = 10_000 // about 1 MB, which takes several batches
	for i := range count {
		q.Push(strconv.Itoa(i) + strings.Repeat("x", 100))
	}
	reason := errors.New("reason")
	q.Close(reason)
	next := 0
	for range q.Ready() {
		batch, closed, err := q.Take()
		for _, m := range batch {
			if !strings.HasPrefix(m, strconv.Itoa(next)+"x") {
				t.Fatalf("got message %.10s, want number %d", m, next)
			}
			next++
		}
		if closed != (next == count) || closed != (err != nil) {
			t.Fatalf("after %d messages: closed=%v, reason=%v; want both only with the last batch", next, closed, err)
		}
		if closed {
			break
		}
	}
	if g.Bytes() != 0 {
		t.Errorf("%d bytes are left", g.Bytes())
	}
}

// TestPushOrDropScales checks that Group.Scale also multiplies the limit for best-effort messages.
func TestPushOrDropScales(t *testing.T) {
	const scale = 16 // half of one such queue exceeds the unscaled MaxGroupBytes
	// A message is just its size in bytes, so that the test needs little memory.
	g := &Group[int]{Size: func(size int) int { return size }, Scale: scale}
	q := g.NewQueue()
	q.Push(scale * MaxQueueBytes / 2)
	q.PushOrDrop("", 1) // accepted: the queue is exactly half full
	q.PushOrDrop("", 1) // dropped: it is more than half full
	if n := g.Bytes() - scale*MaxQueueBytes/2; n != 1 {
		t.Errorf("a half-full queue accepted %d messages, want 1", n)
	}
}

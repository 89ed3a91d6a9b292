package core

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/state"
)

// checkBacklog fails unless WaitingFront, with its backlog, tells the same as Waiting.
func (w *world) checkBacklog() {
	want := map[string]api.WaitingTask{}
	for _, task := range w.core.Waiting(w.now) {
		want[task.ID] = task
	}
	got, front := map[string]api.WaitingTask{}, w.core.WaitingFront(w.now)
	if len(front) > 0 && front[0].Backlog != nil {
		backlog := front[0].Backlog
		front[0].Backlog = nil
		front = append(front, w.core.DescribeWaiting(w.now, backlog.Keys())...)
		backlog.Scan(func(id string, job api.QueuedJob) bool {
			if job != (api.QueuedJob{Name: want[id].Name, Since: want[id].Since}) {
				w.fatalf("the backlog has %s as %+v, want %+v", id, job, want[id])
			}
			return true
		})
	}
	for _, task := range front {
		got[task.ID] = task
	}
	if !reflect.DeepEqual(got, want) {
		w.fatalf("the front and the backlog have\n%+v\nwant\n%+v", got, want)
	}
}

// TestFrontOfDeepQueue checks that the list for readers costs the same beside many single jobs, that it has the job that starts next, and
// that a reader's backlog does not change.
func TestFrontOfDeepQueue(t *testing.T) {
	l := newLarge(1)
	submit := func(id string, terms api.Terms) {
		sub := &api.OneOffSubmission{ID: id, Job: spec.OneOff{Name: id, Task: parseService("a").Task}, Terms: terms}
		l.OneOffs().Submit(l.now, sub, must(l.OneOffs().Plan(sub)), state.Author{Name: "ann"}, nil)
	}
	grow := func(from, to int) (front []api.WaitingTask, bytes int64) {
		for i := from; i < to; i++ {
			submit(fmt.Sprint("a", i), api.Terms{Hold: i%2 == 0})
		}
		l.Flush(l.now)
		bytes = testenv.AllocatedBy(func() { front = l.WaitingFront(l.now) })
		return front, bytes
	}
	first, short := grow(0, 50)
	submit("urgent", api.Terms{Priority: 1})
	front, deep := grow(50, 1000)
	if deep > 2*short {
		t.Errorf("the list allocates %d bytes beside 1,000 jobs, and %d beside 50", deep, short)
	}
	if before, now := first[0].Backlog.Len(), front[0].Backlog.Len(); before != 50 || now != 1001 || front[0].ID != "urgent" {
		t.Errorf("the backlogs have %d and %d jobs, and %s is the first", before, now, front[0].ID)
	}
	if slices.ContainsFunc(front, func(w api.WaitingTask) bool { return w.ID == "a998" }) {
		t.Fatal("the front has a job from the end of the queue")
	}
	if got := l.DescribeWaiting(l.now, []string{"gone", "a998", "a998~2"}); len(got) != 1 || got[0].ID != "a998" || got[0].Why == "" {
		t.Errorf("got the details %+v, want why a998 is on hold", got)
	}
}

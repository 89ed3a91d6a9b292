package summary

import (
	"fmt"
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
)

// team has a Store, and the records that it has saved.
type team struct {
	*Store
	records map[string][]byte
}

func (m *team) load(t *testing.T, now time.Time, memoryBytes int64) {
	store := state.New(state.Config{MemoryBytes: memoryBytes}, nil)
	store.SetNow(now)
	var err error
	if m.Store, err = Load(store, m.records); err != nil {
		t.Fatal(err)
	}
}

// flush returns the size of all records.
func (m *team) flush() (bytes int) {
	for again := true; again; {
		m.Expire(false /* hasArrays */)
		effects := m.store.TakeEffects()
		for _, r := range effects.Save {
			m.records[r.Key] = r.Value
			if r.Value == nil {
				delete(m.records, r.Key)
			}
		}
		again = effects.Wake.Equal(m.store.Now)
	}
	for key, value := range m.records {
		bytes += len(key) + len(value)
	}
	return bytes
}

// A flood of short jobs pushes out only their like, and the history says so.
func TestBounds(t *testing.T) {
	start, m := time.Unix(1e9, 0).UTC(), &team{records: map[string][]byte{}}
	m.load(t, start, 0)
	m.Add(&Summary{Shown: api.OneOff{ID: "array", State: api.OneOffFinished, Ended: start, Array: api.ArrayStatus{Count: 9}}})
	m.Add(&Summary{Shown: api.OneOff{ID: "failure", State: "failed", Ended: start, Message: strings.Repeat("x", 4000)}})
	for i := range maxSummaries + 500 {
		m.Add(&Summary{Shown: api.OneOff{ID: fmt.Sprint(i), State: api.OneOffFinished, Ended: start.Add(time.Duration(i) * time.Second)}})
	}
	m.flush()
	m.load(t, start.Add(7*24*time.Hour), 0)
	m.flush()
	h := m.History(api.HistoryFilter{})
	if len(h.Jobs) != api.MaxQueueShown || len(h.Jobs)+h.Omitted != maxSummaries+2 || !h.Forgotten.Equal(start.Add(499*time.Second)) {
		t.Errorf("the history has %d and %d jobs, and gaps until %v", len(h.Jobs), h.Omitted, h.Forgotten)
	}
	if m.Get("array") == nil || m.Get("499") != nil || len(m.Get("failure").Shown.Message) > maxMessageBytes {
		t.Error("the wrong summaries are kept")
	}
	if h := m.History(api.HistoryFilter{Since: start.Add(time.Hour)}); !h.Forgotten.IsZero() {
		t.Error("the history has doubts about a time from which it has all jobs")
	}

	const memoryBytes = 1 << 20
	m.load(t, start.Add(7*24*time.Hour), memoryBytes)
	if bytes := m.flush(); bytes > memoryBytes/memoryParts || m.Get("array") == nil {
		t.Errorf("with less memory, the records have %d bytes", bytes)
	}
	large := &Recipe{Version: state.VersionRecord{SpecJSON: state.Encode(strings.Repeat("x", memoryBytes/memoryParts))}}
	m.Add(&Summary{Shown: api.OneOff{ID: "large", State: "failed", Ended: start}, Recipe: large})
	if m.Get("failure") == nil || m.Get("large").Recipe != nil {
		t.Error("one large task has pushed out other summaries")
	}
	m.store.SetNow(start.Add(api.SummaryRetention + 24*time.Hour))
	if m.flush() != 0 || m.Footprint() != 0 {
		t.Errorf("%d records never expire", len(m.records))
	}
}

// A summary whose date the queue has shown outlasts whatever ends after it. The member who causes the growth gets no further dates, and
// the colleagues still do.
func TestPromises(t *testing.T) {
	const memoryBytes = 1 << 20
	for _, elements := range []int{0, 9} {
		start, m := time.Unix(1e9, 0).UTC(), &team{records: map[string][]byte{}}
		m.load(t, start, memoryBytes)
		var promised []string
		end := func(id, user string) bool {
			job := api.OneOff{ID: id, User: user, State: api.OneOffFinished, Ended: start, Array: api.ArrayStatus{Count: elements}}
			if m.Promise(&job, 300) {
				job.ResultsUntil, promised = start.Add(7*24*time.Hour), append(promised, id)
			}
			m.Add(&Summary{Shown: job})
			return !job.ResultsUntil.IsZero()
		}
		end("first", "ann")
		for i := range 2000 {
			end(fmt.Sprint(i), "bob")
		}
		m.flush()
		m.load(t, start.Add(time.Hour), memoryBytes)
		if bob, ann := end("more", "bob"), end("second", "ann"); bob || !ann {
			t.Errorf("after Bob's flood, Bob gets a date: %t, and Ann: %t", bob, ann)
		}
		if bytes := m.flush(); bytes > memoryBytes/4 {
			t.Errorf("the records have %d bytes", bytes)
		}
		for _, id := range promised {
			if m.Get(id) == nil {
				t.Fatalf("the summary of %s is gone before its date", id)
			}
		}
		m.store.SetNow(start.Add(api.SummaryRetention))
		if m.flush() != 0 || !end("later", "bob") {
			t.Error("the promises never end")
		}
	}
}

// Arrays that have not ended count too, or a member could get any number of dates at once.
func TestPromisesOfRunningArrays(t *testing.T) {
	m := &team{records: map[string][]byte{}}
	m.load(t, time.Unix(1e9, 0), 0)
	array := func(n int) *api.OneOff {
		return &api.OneOff{ID: fmt.Sprint(n), User: "bob", Array: api.ArrayStatus{Count: api.MaxArray}}
	}
	n := 0
	for n < 100 && m.Promise(array(n), 2000) {
		n++
	}
	if n != 10 || !m.Promise(array(0), 2000) {
		t.Fatalf("%d of the largest arrays get a date, want 10 that keep it", n)
	}
	m.Add(&Summary{Shown: *array(0)})
	if !m.Promise(array(n), 2000) {
		t.Error("an array that has ended without results still counts")
	}
}

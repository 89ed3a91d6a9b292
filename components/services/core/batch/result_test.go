package batch

import (
	"fmt"
	"testing"
	"time"

	api "mezzo/api/services"
	"mezzo/components/services/core/state"
)

// TestKnowsAllSince checks that the core never vouches for a time from which it has forgotten a job.
func TestKnowsAllSince(t *testing.T) {
	start := time.Unix(1e9, 0)
	store := state.New(state.Config{}, nil)
	jobs := &Queue{store: store}
	expire := func(now time.Time) {
		store.SetNow(now)
		jobs.ExpireResults()
		store.TakeEffects()
	}
	for i := range maxResults + 1 {
		now := start.Add(time.Duration(i) * time.Millisecond)
		if i < maxResults && !jobs.KnowsAllSince(now, start) {
			t.Fatalf("the core has doubts after %d jobs", i)
		}
		jobs.addResult(&result{Shown: api.OneOff{ID: fmt.Sprint(i), Ended: now}})
		expire(now)
	}
	if !jobs.KnowsAllSince(start.Add(time.Minute), start.Add(time.Second)) {
		t.Error("the core has doubts about a time from which it has all jobs")
	}
	for _, later := range []time.Duration{time.Minute, api.OneOffRetention + time.Second} {
		expire(start.Add(later))
		if _, known := jobs.Get("0"); known || jobs.KnowsAllSince(start.Add(later), start) {
			t.Errorf("after %v the core knows the first job (%v), or vouches for its time", later, known)
		}
	}
}

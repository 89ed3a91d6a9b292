package tenant

import (
	"errors"
	"slices"
	"testing"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/features"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/state"
)

// Ranges wait until all masters are known to read them. After that, a master that is down does not matter.
func TestRangesWaitForTheUpgrade(t *testing.T) {
	set := newTestSet(t.Context(), nil)
	for i, c := range []struct{ answer, want error }{
		{errs.Unsupported, errs.Unsupported}, {errs.Unavailable, errs.Conflict}, {nil, nil}, {errs.Unavailable, nil},
	} {
		set.deps.Master = mixedMaster{answer: c.answer}
		if err := set.requireRanges(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("answer %d: got %v, want %v", i, err, c.want)
		}
	}
}

// Release 0.3.0 must refuse a team with a range, and only such a team.
func TestRangesAreAFeature(t *testing.T) {
	for _, mixed := range []bool{true, false} {
		one := newShop(t)
		one.core, _ = core.New(state.Config{}, nil)
		q := one.core.OneOffs()
		q.Mixed = mixed
		sub := &api.OneOffSubmission{ID: "a", Terms: api.Terms{Array: 2}}
		sub.Job = spec.OneOff{Name: "a", Task: spec.Task{Image: spec.Image{Name: "x"}}}
		job, err := q.Plan(sub)
		if err != nil {
			t.Fatal(err)
		}
		q.Submit(time.Now(), sub, job, state.Author{}, nil)
		one.noteFeatures()
		if required := one.header.Features.GetRequired(); slices.Contains(required, features.ArrayRanges) == mixed {
			t.Errorf("mixed: %t; the team requires %v", mixed, required)
		}
	}
}

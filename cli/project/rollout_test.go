package project

import (
	"slices"
	"testing"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
)

// TestWaitForMergedPlans checks that a command waits only for its last change of a service, which has replaced its earlier ones.
func TestWaitForMergedPlans(t *testing.T) {
	plan := &services.Plan{Changes: []services.Change{
		{Service: "db", Action: services.Update, Version: 2},
		{Service: "web", Action: services.Update, Version: 2}, // It follows db.
		{Service: "web", Action: services.Update, Version: 3},
		{Service: "db", Action: services.Unchanged, Version: 2},
	}}
	want := []services.Awaited{{Service: "db", Action: services.Update, Version: 2}, {Service: "web", Action: services.Update, Version: 3}}
	if got := newRollout(cmdutil.Deps{}, &cmdutil.Operator{}, plan).wait.Changes; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

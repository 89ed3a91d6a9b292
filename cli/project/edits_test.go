package project

import (
	"testing"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/compose"
)

// TestUnsentEdits has a directory that is too large to upload. Only the plan that drops its deployed files is a question.
func TestUnsentEdits(t *testing.T) {
	web := spec.Service{Name: "web"}
	web.Task.Mounts = []spec.Mount{{Kind: spec.VolumeMount, Source: "shop_dir.app", Target: "/app"}}
	file := &compose.Result{
		Project:  spec.Project{Services: []spec.Service{web}},
		Unseeded: []compose.Unseeded{{Volume: "shop_dir.app", Origin: "./app", Why: "too large"}},
	}
	for field, want := range map[string]int{"mounts./app.bundle": 1, "image": 0} {
		plan := &services.Plan{Changes: []services.Change{{Service: "web", Differences: []services.Difference{{Field: field}}}}}
		if got := unsentEdits(plan, file); len(got) != want {
			t.Errorf("a change of %s gives %q", field, got)
		}
	}
}

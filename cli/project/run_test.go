package project

import (
	"strings"
	"testing"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// TestRunAfterFailedDependency waits for a migration that has failed. After the rollback, its earlier version shows as completed.
func TestRunAfterFailedDependency(t *testing.T) {
	failure := &services.ReleaseFailure{Service: "migrate", Cause: "exit code 1", WentBackTo: 1}
	r := rollout{
		plan: &services.Plan{Release: 2, Changes: []services.Change{{Service: "migrate", Action: services.Update}}},
		project: &services.Project{
			Services:      []services.Service{{Name: "migrate", State: services.Completed}},
			FailedRelease: &services.Release{Number: 2, Failure: failure},
		},
	}
	needed := []spec.Dependency{{Service: "migrate", Until: spec.Completed}}
	if _, err := r.unmet(needed); err == nil || !strings.Contains(err.Error(), "exit code 1") {
		t.Errorf("got %v, want the failure of the release", err)
	}
	r.plan.Release = 3
	if line, err := r.unmet(needed); line != "" || err != nil {
		t.Errorf("after the failure of an earlier release: got %q and %v", line, err)
	}
}

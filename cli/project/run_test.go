package project

import (
	"strings"
	"testing"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// TestRunAfterFailedDependency waits for a migration that has failed. After the rollback, its earlier version shows as completed.
func TestRunAfterFailedDependency(t *testing.T) {
	r := rollout{project: &services.Project{Services: []services.Service{{Name: "migrate", State: services.Completed}}}}
	v := &services.Verdict{Changes: []services.ChangeVerdict{{Service: "migrate", Outcome: services.RolledBack, Reason: "exit code 1"}}}
	needed := []spec.Dependency{{Service: "migrate", Until: spec.Completed}}
	if _, err := r.unmet(v, needed); err == nil || !strings.Contains(err.Error(), "exit code 1") {
		t.Errorf("got %v, want the failure of the release", err)
	}
	v.Changes[0].Outcome = services.Succeeded
	if line, err := r.unmet(v, needed); line != "" || err != nil {
		t.Errorf("after a success: got %q and %v", line, err)
	}
}

package cli

import (
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

func TestPortForwardFollowsOnlySuccessors(t *testing.T) {
	task := func(framework, name string) *v1.Task {
		return &v1.Task{FrameworkId: &v1.FrameworkID{Value: &framework}, Name: &name}
	}
	for next, want := range map[[2]string]bool{{"ann", "shop/db"}: true, {"bob", "shop/db"}: false, {"ann", "blog/db"}: false} {
		if got := succeeds(task(next[0], next[1]), task("ann", "shop/db")); got != want {
			t.Errorf("%v: got %v", next, got)
		}
	}
}

// TestTaskCannotPoseAsService lets a task of mallory, and one of ann, have each name of ann's service.
func TestTaskCannotPoseAsService(t *testing.T) {
	s := &snapshot{frameworks: map[string]*master.Response_GetFrameworks_Framework{}}
	taskOf := func(principal, name string) *v1.Task {
		s.frameworks[principal] = &master.Response_GetFrameworks_Framework{FrameworkInfo: &v1.FrameworkInfo{Principal: &principal}}
		return &v1.Task{FrameworkId: &v1.FrameworkID{Value: &principal}, Name: &name}
	}
	s.active = []*v1.Task{taskOf("ann", "shop/db")}
	s.active[0].Labels = &v1.Labels{Labels: []*v1.Label{{Key: new(labelSlot), Value: new("1")}}}
	for ref, refused := range map[string]bool{"db": true, "db.1": true, "shop/db": true, "shop/db.1": true, "db2": false, "blog/db": false} {
		foreign, own := s.checkNoImpostor(ref, taskOf("mallory", ref)), s.checkNoImpostor(ref, taskOf("ann", ref))
		if (foreign != nil) != refused || own != nil {
			t.Errorf("%s: got %v for mallory's task, and %v for ann's", ref, foreign, own)
		}
	}
}

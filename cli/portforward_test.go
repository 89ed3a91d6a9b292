package cli

import (
	"testing"

	v1 "mezzo/api/mesos/v1"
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

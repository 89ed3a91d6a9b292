package labels_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
)

// TestExitCode checks that exit codes round-trip, and that a missing or invalid label is reported as
// absent.
func TestExitCode(t *testing.T) {
	for _, code := range []int{0, 3, 137, 255} {
		if got, ok := labels.ExitCodeOf(labels.WithExitCode(code)); got != code || !ok {
			t.Errorf("read back %d as %d, %t", code, got, ok)
		}
	}
	for _, value := range []string{"", "-1", "256", "x", "3.0"} {
		l := &v1.Labels{Labels: []*v1.Label{{Key: proto.String(labels.ExitCode), Value: &value}}}
		if got, ok := labels.ExitCodeOf(l); ok {
			t.Errorf("%q read as %d", value, got)
		}
	}
	if got, ok := labels.ExitCodeOf(nil); ok {
		t.Errorf("ExitCodeOf(nil) = %d, want no exit code", got)
	}
}

// TestDetached checks that IsDetached recognizes only the Detached label.
func TestDetached(t *testing.T) {
	if !labels.IsDetached(labels.WithDetached()) {
		t.Error("IsDetached = false with the Detached label")
	}
	if labels.IsDetached(labels.WithExitCode(0)) || labels.IsDetached(nil) {
		t.Error("IsDetached = true without the Detached label")
	}
}

// TestWaiting checks that a list of tasks that wait to be launched can be read back from labels, and
// that adding the list preserves other labels.
func TestWaiting(t *testing.T) {
	tasks := []labels.Waiting{{TaskID: "web-1", Resources: "cpus:1"}, {TaskID: "log.2"}}
	l := labels.WithWaiting(labels.WithDetached(), tasks)
	if got := labels.WaitingOf(l); !slices.Equal(got, tasks) || !labels.IsDetached(l) {
		t.Errorf("read back %v", got)
	}
	if got := labels.WaitingOf(labels.WithDetached()); got != nil {
		t.Errorf("WaitingOf without waiting labels = %v, want nil", got)
	}
}

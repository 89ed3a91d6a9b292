package run

import "testing"

// TestTaskName checks the default task name that is derived from an image or a command.
func TestTaskName(t *testing.T) {
	for _, tc := range []struct{ image, command, want string }{
		{"busybox", "", "busybox"},
		{"docker.io/library/busybox:1.36", "", "busybox"},
		{"registry:5000/team/app@sha256:0123", "", "app"},
		{"file:///images/my app.tar.gz", "", "my-app"},
		{"", "/usr/bin/make", "make"},
		{"", "a:b", "a"},
		{"", "..", "task"},
		{"", "/", "task"},
		{"", "日本", "task"},
	} {
		if got := taskName(&taskSpec{image: tc.image, command: []string{tc.command}}); got != tc.want {
			t.Errorf("name of %q %q is %q, want %q", tc.image, tc.command, got, tc.want)
		}
	}
}

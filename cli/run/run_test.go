package run

import (
	"testing"

	"mezzo/api/services"
)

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

// TestLacksShell checks that a job is run again without a shell only if its command can't have run.
func TestLacksShell(t *testing.T) {
	for _, tc := range []struct {
		name string
		job  *services.OneOff
		want bool
	}{
		{"no shell", &services.OneOff{Reason: "container_launch_failed", ExitCode: new(127)}, true},
		{"the shell can't be run", &services.OneOff{Reason: "container_launch_failed", ExitCode: new(126)}, false},
		{"no image", &services.OneOff{Reason: "container_launch_failed"}, false},
		{"the command has exited with 127", &services.OneOff{ExitCode: new(127)}, false},
		{"no job", nil, false},
	} {
		if got := lacksShell(tc.job); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}

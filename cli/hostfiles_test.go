package cli_test

// `mezzo run` runs a task on the agent's file system only with --host-files, never because --image
// was forgotten. The error suggests a corrected command.
// All commands in this file fail before they contact a master, so its address is a dummy.

import (
	"strings"
	"testing"
)

// TestRunWithoutImage checks that `mezzo run` requires exactly one of --image and --host-files, and
// that the command lines it suggests keep the user's flags and are quoted correctly.
func TestRunWithoutImage(t *testing.T) {
	for _, tc := range []struct {
		args []string
		want []string
	}{
		{[]string{"--", "busybox", "touch", "/root/oops"}, []string{
			"missing image. To run in the image busybox: `mezzo run --image=busybox -- touch /root/oops`.",
			"on the agent's own files: `mezzo run --host-files -- busybox touch /root/oops`",
		}},
		{[]string{"-d", "--cpus=2", "-e", "A=b c", "-e", "D=", "--", "registry:5000/team/app:1"}, []string{
			"`mezzo run --cpus=2 -d --env='A=b c' --env=D= --image=registry:5000/team/app:1`",
		}},
		{[]string{"-d", "--array=13", "--", "busybox"}, []string{"`mezzo run --array=13 -d --image=busybox`"}},
		{[]string{"--", "/bin/ls", "it's"}, []string{
			"missing image: add --image=IMAGE, or run /bin/ls on the agent's own files: `mezzo run --host-files -- /bin/ls 'it'\\''s'`",
		}},
		{[]string{"--image=busybox", "--host-files", "--", "ls"}, []string{"--host-files can't be combined with --image"}},
		{[]string{"--volume=/a:/b", "--", "ls"}, []string{"missing image"}},
		{[]string{"/bin/ls"}, []string{"missing image"}},
		{[]string{"--host-files", "--entrypoint=ls", "x"}, []string{"--entrypoint can't be combined with --host-files"}},
		{[]string{"--pull=often", "busybox"}, []string{"want missing or always"}},
		{[]string{"-w", "srv", "busybox"}, []string{"want an absolute path"}},
		{[]string{"-w", "srv", "--host-files", "ls"}, []string{"want an absolute path"}},
		{[]string{"--host-files"}, []string{"nothing to run"}},
		// pod (group_test.go) is a task group in which no task has an image.
		{[]string{"--group=" + writeGroup(t, pod)}, []string{
			`task 1 (web) has no image: add "container": {"type": "MESOS", "mesos": {"image"`, "--host-files",
		}},
	} {
		r := execute(t, nil, append([]string{"run", "--master=127.0.0.1:1"}, tc.args...)...)
		for _, want := range tc.want {
			// The suggested command lines repeat --master, which the table leaves out.
			if r.code != codeNotRun || !strings.Contains(strings.ReplaceAll(r.err.Error(), " --master=127.0.0.1:1", ""), want) {
				t.Errorf("%v: code %d, %v; want an error containing %s", tc.args, r.code, r.err, want)
			}
		}
	}
}

// TestRunGroupFields checks that a misplaced or misspelled field in a group file is reported with
// its path and a hint, rather than ignored.
func TestRunGroupFields(t *testing.T) {
	// The key is the content of the file, and the value is a substring of the expected error.
	for text, want := range map[string]string{
		`{"tasks":[{"name":"a"},{"name":"web","image":"nginx"}]}`: `tasks[1] has no field "image"; write "container": {"type": "MESOS", "mesos": {"image":`,
		`{"tasks":{"cpus":1}}`:                                       `want a task group`,
		`{"tasks":[{"cpus":1}]}`:                                     `tasks[0] has no field "cpus"; write "resources"`,
		`{"tasks":[{"comand":{}}]}`:                                  `tasks[0] has no field "comand"; did you mean "command"?`,
		`{"tasks":[{"container":{"mesos":{"image":{"name":"x"}}}}]}`: `tasks[0].container.mesos.image has no field "name"; valid fields are type, `,
		`{"tasks":[{"resources":[{"name":"cpus"},{"value":1}]}]}`:    `tasks[0].resources[1] has no field "value"`,
		`{"task":[{"name":"a"}]}`:                                    `the file has no field "task"; did you mean "tasks"?`,
		`{"tasks":[{"name":"a","limits":{"cpus":{"value":1}},"labels":{"label":[{}]}}]}`:     `tasks[0].labels has no field "label"; did you mean "labels"?`,
		`{"tasks":[{"name":"a","command":{"environment":{"variables":{"key":"A"}}}}],"x":1}`: `tasks[0].command.environment.variables has no field "key"`,
	} {
		r := execute(t, nil, "run", "--master=127.0.0.1:1", "--group="+writeGroup(t, text))
		if r.code != codeNotRun || !strings.Contains(r.err.Error(), want) {
			t.Errorf("%s: code %d, %v; want an error containing %s", text, r.code, r.err, want)
		}
	}
}

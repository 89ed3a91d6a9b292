package docker

import (
	"strings"
	"testing"

	oci "github.com/google/go-containerregistry/pkg/v1"

	"mezzo/test/harness/native"
)

// TestCommand checks which program starts, and in which directory. The expected values are those of
// Docker's reference for ENTRYPOINT, CMD and `docker run`, and of Mesos's docker/docker.cpp.
func TestCommand(t *testing.T) {
	c := native.Start(t)
	r := newRegistry(t)
	server := r.image("server", oci.Config{Entrypoint: []string{"./server"}, Cmd: []string{"default"}},
		file{name: "server", content: "#!/bin/sh\necho server \"$@\"; [ \"$1\" != read ] || cat\n"})
	withCmd := r.image("cmd", oci.Config{Cmd: []string{"echo", "default"}})

	t.Run("mezzo run", func(t *testing.T) {
		expect := func(want string, args ...string) {
			t.Helper()
			cmd := c.Command(t.Context(), "run", append([]string{"-q"}, args...)...)
			cmd.Stdin = strings.NewReader("input\n")
			if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
				t.Errorf("mezzo run %q: %v, %q; want %q", args, err, out, want)
			}
		}
		expect("server default\n", "--rm", server)
		expect("server --name x\n", server, "--name", "x")
		expect("server read\ninput\n", "-i", server, "--", "read")
		expect("\n", "--entrypoint=echo", server)
		expect("/etc\n", "--entrypoint=", "-w", "/etc", server, "pwd")
		expect("/mnt/mesos/sandbox\n", "--image", withCmd, "--", "pwd")

		tag := r.image("moving", oci.Config{Cmd: []string{"echo", "first"}})
		expect("first\n", tag)
		r.image("moving", oci.Config{Cmd: []string{"echo", "second"}})
		expect("first\n", tag)
		expect("second\n", "--pull=always", tag)
	})

	const pwd = `shell: false arguments: "pwd"`
	subscribe(t, c, "me").check([]taskCase{
		{"arguments replace all of CMD", docker(withCmd), pwd, "/\n"},
		{"MESOS keeps the program of CMD", mesos(withCmd), pwd, "pwd\n"},
		{"cleared entry point, no CMD", docker(r.image("cleared", oci.Config{Entrypoint: []string{""}})), pwd, "/\n"},
		{"value is the first argument", docker(server), `shell: false value: "a" arguments: "b"`, "server a b\n"},
		{"shell skips the entry point", docker(server), shell("echo ${MESOS_CONTAINER_NAME%%-*}"), "mesos\n"},
		{"entrypoint replaces the shell", docker(server, "entrypoint=/server"), shell("x"), "server -c x\n"},
	})
}

package docker

import (
	"testing"

	oci "github.com/google/go-containerregistry/pkg/v1"

	"mezzo/test/harness/native"
)

// TestInit checks each way to choose whether the command is PID 1. The tasks print the PID of their
// parent, which is 1 under the init, and 0 for PID 1 itself.
func TestInit(t *testing.T) {
	c := native.Start(t)
	r := newRegistry(t)
	const script = "echo $PPID"
	s6 := r.image("s6", oci.Config{Entrypoint: []string{"/init"}}, file{name: "init", content: "#!/bin/sh\n" + script})
	optedOut := r.image("out", oci.Config{Env: []string{"MEZZO_CONTAINER_INIT=false"}})

	if got := c.Run(t, "--init=false", "--host-files", "--", "sh", "-c", script); got != "0\n" {
		t.Errorf("with --init=false, the parent is %q", got)
	}
	subscribe(t, c, "me").check([]taskCase{
		{"default", docker(s6), shell(script), "1\n"},
		{"parameter", docker(s6, "init=false"), shell(script), "0\n"},
		{"well-known init", docker(s6), "shell: false", "0\n"},
		{"variable of the image", mesos(optedOut), shell(script), "0\n"},
		{"parameter over variable", docker(optedOut, "init=true"), shell(script), "1\n"},
	})
}

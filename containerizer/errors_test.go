package containerizer

import (
	"errors"
	"testing"

	"github.com/containerd/errdefs"

	"mezzo/api/errs"
)

// TestRuntimeRefusesSpec checks that a runtime's error blames the Spec only if it names a step that depends on the Spec, and no shortage.
func TestRuntimeRefusesSpec(t *testing.T) {
	const runc = "runc create failed: unable to start container process: error during container init: "
	for text, want := range map[string]bool{
		runc + `error mounting "/x" to rootfs at "/bin": not a directory`:                          true,
		runc + "unable to join session keyring: unable to create session key: disk quota exceeded": false,
		runc + "open /proc/self/fd: too many open files in system":                                 false,
		"runc create failed: error closing exec fds: open /proc/self/fd: too many open files":      true,
		"chdir: Not a directory": true,
		"exit status 1":          false,
	} {
		err := explainRuntime(errors.New("failed to create shim task: OCI runtime create failed: "+text), "sh")
		if errors.Is(err, errs.Invalid) != want {
			t.Errorf("%q: got %v; want errs.Invalid: %t", text, err, want)
		}
	}
	if !IsDaemonState(classify(errdefs.ErrNotFound)) || IsDaemonState(commandMissing("sh")) {
		t.Error("IsDaemonState does not tell a missing record from a missing command")
	}
}

// TestBundleTaken checks which error messages mean that containerd is still cleaning up an earlier
// attempt to create the container. The shim then fails to start, because its directory (the bundle)
// already exists or has just vanished. The same errors from other steps must not match.
func TestBundleTaken(t *testing.T) {
	for text, want := range map[string]bool{
		"failed to start shim: mkdir /run/x/state/io.containerd.runtime.v2.task/mezzo/c: file exists":                              true,
		"failed to start shim: start failed: io.containerd.runc.v2: getwd: no such file or directory: exit status 1":               true,
		"failed to start shim: start failed: fork/exec /usr/bin/containerd-shim-runc-v2: no such file or directory: exit status 1": true,
		`failed to start shim: failed to resolve runtime path: runtime "io.containerd.x.v1" binary not installed`:                  false,
		`failed to create shim task: OCI runtime create failed: exec: "/none": stat /none: no such file or directory: unknown`:     false,
		"mkdir /data: file exists": false,
	} {
		if got := bundleTaken(errors.New(text)); got != want {
			t.Errorf("bundleTaken(%q) = %t, want %t", text, got, want)
		}
	}
}

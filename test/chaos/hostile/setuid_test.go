package hostile

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"mezzo/test/harness/native"
)

// runAsNobody runs a program on the host as the unprivileged user nobody and returns its output.
func runAsNobody(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestSetuid checks that a container cannot give root to a user of the host. A task leaves a
// setuid-root binary in its sandbox and makes the sandbox accessible to everyone. An unprivileged
// user of the host must still be unable to run the binary.
func TestSetuid(t *testing.T) {
	c := native.Start(t)
	if err := os.Chmod(c.Dir, 0o711); err != nil { // every user can traverse it, like /var/lib
		t.Fatal(err)
	}
	const plant = "cp /bin/busybox . && chmod 4755 busybox && chmod 777 ."
	c.Run(t, "--image="+c.Image, "--cpus=0.1", "--mem=32", "--", "sh", "-c", plant)
	// Find the binary in the task's sandbox. c.Dir/w/agent0 is the agent's work directory.
	planted, err := filepath.Glob(c.Dir + "/w/agent0/slaves/*/frameworks/*/executors/*/runs/*/busybox")
	if err != nil || len(planted) == 0 {
		t.Fatalf("the setuid binary is not in any sandbox: %q, %v", planted, err)
	}
	if out, err := runAsNobody(planted[0], "id", "-u"); err == nil {
		t.Errorf("an unprivileged user ran the container's setuid binary: %s", out)
	}
	// An unprivileged task on the host's file system must still reach its sandbox by absolute path.
	c.Run(t, "--host-files", "--user=nobody", "--cpus=0.1", "--mem=32", "--", "sh", "-c", `cd / && cd "$MESOS_DIRECTORY" && echo hello >mine`)
}

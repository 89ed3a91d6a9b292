package containerizer

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestIsShim checks that isShim matches only a shim binary with exactly the given container ID,
// namespace and containerd address.
func TestIsShim(t *testing.T) {
	const shim = "/usr/bin/containerd-shim-runc-v2 -namespace mezzo -id c1 -address /run/mezzo/a/containerd.sock"
	for line, want := range map[string]bool{
		shim:                                   true,
		shim + " -debug":                       true,
		strings.Replace(shim, "mezzo", "x", 1): false,
		"sh -c " + shim:                        false,
		strings.Replace(shim, "c1", "c12", 1):  false,
		strings.Replace(shim, "/a/", "/b/", 1): false,
		"/usr/bin/containerd-shim-runc-v2":     false,
		"":                                     false,
	} {
		// In /proc/<pid>/cmdline, each argument ends with a NUL byte.
		if got := isShim([]byte(strings.ReplaceAll(line, " ", "\x00")+"\x00"), "c1", "mezzo", "/run/mezzo/a/containerd.sock"); got != want {
			t.Errorf("isShim(%q) = %v", line, got)
		}
	}
}

// TestKillShim checks that killShim kills the given container's shim and spares that of another
// container. Shells with a shim's command line stand in for the shims.
func TestKillShim(t *testing.T) {
	startFakeShim := func(id, address string) (cmd *exec.Cmd, ended chan error) {
		cmd = exec.Command("/bin/sh")
		// The trailing ":" keeps the shell from exec'ing sleep, which would replace its command
		// line.
		cmd.Args = []string{"containerd-shim-runc-v2", "-c", "sleep 1000; :", "-namespace", "mezzo", "-id", id, "-address", address}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		ended = make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		t.Cleanup(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
		return cmd, ended
	}
	// A unique address ensures that killShim can't match a real shim on this machine.
	address := t.TempDir()
	_, targetExited := startFakeShim("c1", address)
	other, otherExited := startFakeShim("c2", address)
	killShim("c1", "mezzo", address)
	select {
	case <-targetExited:
	case <-time.After(time.Minute):
		t.Error("the shim of c1 is still running")
	}
	// Signal 0 only tests whether the process exists.
	if err := syscall.Kill(other.Process.Pid, 0); err != nil || len(otherExited) > 0 {
		t.Errorf("the shim of c2 was killed too: %v", err)
	}
}

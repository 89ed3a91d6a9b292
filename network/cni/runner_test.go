package cni

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// TestOrphanWithReusedID checks that the timeout kills the process group of a plugin, but not another group that has got its ID
// while a daemon of the plugin holds the lock.
func TestOrphanWithReusedID(t *testing.T) {
	for isPlugin, want := range map[bool]syscall.Signal{true: syscall.SIGKILL, false: syscall.SIGTERM} {
		r := runner{dir: t.TempDir(), timeout: time.Millisecond}
		running, err := os.Create(filepath.Join(r.dir, runningFile))
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command("sleep", "1000")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if isPlugin {
			cmd.ExtraFiles = []*os.File{running}
		}
		if err := errors.Join(syscall.Flock(int(running.Fd()), syscall.LOCK_EX), cmd.Start()); err != nil {
			t.Fatal(err)
		}
		_, err = running.WriteString(strconv.Itoa(cmd.Process.Pid))
		if err := errors.Join(err, r.awaitOrphan(t.Context()), running.Close(), cmd.Process.Signal(syscall.SIGTERM)); err != nil {
			t.Error(err)
		}
		_ = cmd.Wait() // a signal has ended it
		if got := cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != want {
			t.Errorf("the group is the plugin's: %t; it ended with %q, want %q", isPlugin, got, want)
		}
	}
}

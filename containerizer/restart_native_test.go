package containerizer_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer"
	"mezzo/internal/testenv"
)

// These tests check how real containers fare when the agent, containerd or the shim dies. newTestbed
// (native_test.go) provides a Containerizer with a real containerd. Its spec method returns a Spec
// that runs a shell command in a busybox image, with the sandbox as its working directory. Its
// restart method returns a new Containerizer on the same state, as after an agent restart.

// TestRepeatedLaunch checks that retrying Launch with the same Spec returns the running container.
// Launch must fail if the Spec differs or the container has exited.
func TestRepeatedLaunch(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "sleep 1000")
	first, err := b.Launch(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	first.Setup = 0 // only the Launch that has started the container knows it
	again, err := b.restart(t).Launch(t.Context(), s)
	if err != nil || again != first {
		t.Errorf("second Launch: %+v, %v; want %+v", again, err, first)
	}
	other := s
	other.Value = "sleep 2000"
	if _, err := b.Launch(t.Context(), other); !errors.Is(err, errs.Exists) {
		t.Errorf("another Spec under this id: %v", err)
	}
	if err := b.Signal(t.Context(), s.ID, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	if _, err := b.Wait(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
	if _, err := b.Launch(t.Context(), s); !errors.Is(err, errs.Exists) {
		t.Errorf("Launch after the container exited: %v", err)
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
}

// TestRestart checks that exit codes and output survive a crash of containerd and a restart of the
// agent. Each container runs until the file "gate" appears in its sandbox: one exits during the
// outage, and two exit after it. The restarted agent does not know the fourth, which must become an
// orphan.
func TestRestart(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	openGate := func(s containerizer.Spec) {
		if err := os.WriteFile(filepath.Join(s.Sandbox, "gate"), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const untilGate = `echo begin; while [ ! -e gate ]; do sleep 0.02; done; echo end; exit 5`
	exitsDuring := b.spec(t, untilGate)
	exitsAfter := b.spec(t, untilGate)
	orphan := b.spec(t, untilGate)
	noImage := b.spec(t, untilGate)
	noImage.Image = ""
	all := []containerizer.Spec{exitsDuring, exitsAfter, orphan, noImage}
	for _, s := range all {
		if _, err := b.Launch(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}

	// Start a Wait call that must survive the outage.
	type result struct {
		end containerizer.Termination
		err error
	}
	pending := make(chan result, 1)
	go func() {
		end, err := b.Wait(t.Context(), exitsAfter.ID)
		pending <- result{end, err}
	}()

	// While containerd is down, Launch fails, but output is still captured.
	b.daemon.Crash(t)
	if _, err := b.Launch(t.Context(), b.spec(t, "true")); !errors.Is(err, errs.Unavailable) {
		t.Errorf("launch without containerd: %v; want class %v", err, errs.Unavailable)
	}
	openGate(exitsDuring)
	testenv.Until(t, "both lines are written", func() bool { return output(t, exitsDuring, "stdout") == "begin\nend\n" })
	b.daemon.Revive(t)

	// Restart the agent, and let the remaining known containers exit.
	agent := b.restart(t)
	taken, orphans, err := agent.Recover(t.Context(), []ids.ContainerID{exitsDuring.ID, exitsAfter.ID, noImage.ID})
	if len(taken) != 3 {
		t.Errorf("took over %v, want the 3 known containers", taken)
	}
	if err != nil || len(orphans) != 1 || orphans[0] != orphan.ID {
		t.Errorf("orphans %v, %v; want %s", orphans, err, orphan.ID)
	}
	openGate(exitsAfter)
	openGate(noImage)
	for _, s := range []containerizer.Spec{exitsDuring, exitsAfter, noImage} {
		end, err := agent.Wait(t.Context(), s.ID)
		mayLoseStatus := s.ID == exitsDuring.ID && !strings.HasPrefix(b.daemon.Version(), "1.6.")
		if mayLoseStatus && end.Unknown {
			continue // containerd after 1.6 loses the status of containers that exit during its outage
		}
		if err != nil || end.Code != 5 || end.Unknown || output(t, s, "stdout") != "begin\nend\n" {
			t.Errorf("%s: end %+v, %v, output %q", s.ID, end, err, output(t, s, "stdout"))
		}
	}
	if r := <-pending; r.err != nil || r.end.Code != 5 {
		t.Errorf("the caller that waited all along got %+v, %v", r.end, r.err)
	}
	for _, s := range all {
		if err := agent.Destroy(t.Context(), s.ID); err != nil {
			t.Error(err)
		}
	}
}

// TestLostShim checks that when a container's shim is killed, Wait reports the exit code as unknown
// instead of inventing one, and that the container's process is gone after Destroy.
func TestLostShim(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "sleep 1000")
	l, err := b.Launch(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	shim, err := parentPID(int(l.PID))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(shim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	end, err := b.Wait(t.Context(), s.ID)
	if err != nil || !end.Unknown {
		t.Errorf("end %+v, %v; want unknown", end, err)
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
	testenv.Until(t, "the container's process has exited", func() bool { return syscall.Kill(int(l.PID), 0) != nil })
}

// parentPID returns the PID of a process's parent. For a container's first process, that is the
// shim.
func parentPID(pid int) (int, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The file reads "<pid> (<command>) <state> <ppid> …".
	var ppid int
	var state string
	_, err = fmt.Sscanf(string(b[strings.LastIndexByte(string(b), ')')+1:]), "%s %d", &state, &ppid)
	return ppid, err
}

package containerizer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer"
	"mezzo/containerizer/ociruntime"
	"mezzo/internal/testenv"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.
// Its restart method returns a new Containerizer on the same state, as after an agent restart.

// logRunScript appends a line to the file "runs" each time it starts, and exits once the file "gate"
// exists.
const logRunScript = `echo run >> runs; while [ ! -e gate ]; do sleep 0.02; done; exit 0`

// interruptedStart unblocks the container's process by reading from its start FIFO, as runc does,
// and then fails as if runc and containerd had been killed at that moment. containerd keeps
// reporting the container as CREATED.
func interruptedStart(runtimeName, pipe string) error {
	if runtimeName == ociruntime.Crun { // its process reads, so crun writes
		if err := os.WriteFile(pipe, []byte{0}, 0); err != nil {
			return err
		}
		return fmt.Errorf("containerd died: %w", errs.Unavailable)
	}
	f, err := os.OpenFile(pipe, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Read(make([]byte, 1)); err != nil {
		return err
	}
	return fmt.Errorf("containerd died: %w", errs.Unavailable)
}

// TestCrashDuringStart checks that the command runs exactly once, and that its real exit status is
// reported, if containerd is killed during the start. The cases vary how far the start got, and
// whether the agent restarts too before it retries the Launch.
func TestCrashDuringStart(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	for _, tt := range []struct {
		name      string
		begun     bool // the command begins before containerd dies
		ended     bool // the command exits while containerd is down
		restarted bool // the agent restarts too
	}{
		{name: "before"},
		{name: "before, agent restarts", restarted: true},
		{name: "after", begun: true},
		{name: "after, agent restarts", begun: true, restarted: true},
		{name: "after the command's end", begun: true, ended: true},
		{name: "after the command's end, agent restarts", begun: true, ended: true, restarted: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := b.spec(t, logRunScript)
			openGate := func() {
				if err := os.WriteFile(filepath.Join(s.Sandbox, "gate"), nil, 0o644); err != nil {
					t.Fatal(err)
				}
			}

			// Make the first Launch fail during the start, and then really kill containerd.
			agent := b.restart(t)
			agent.InterceptStart(func(pipe string) error {
				err := fmt.Errorf("containerd died: %w", errs.Unavailable)
				if tt.begun {
					err = interruptedStart(b.runtime.Name, pipe)
					testenv.Until(t, "the command has logged its run", func() bool { return readRunLog(s) != "" })
				}
				if tt.restarted {
					runtime.Goexit() // the agent never sees the error
				}
				return err
			})
			var launch sync.WaitGroup
			launch.Go(func() {
				if _, err := agent.Launch(t.Context(), s); (err == nil) != tt.begun {
					t.Errorf("launch: %v; want an error only if the command has not begun", err)
				}
			})
			launch.Wait()
			b.daemon.Crash(t)
			if tt.ended {
				openGate()
			}
			b.daemon.Revive(t)

			// Recover if the agent restarts too, and then retry the Launch.
			agent.InterceptStart(nil) // use the real start again
			if tt.restarted {
				agent = b.restart(t)
				taken, orphans, err := agent.Recover(t.Context(), []ids.ContainerID{s.ID})
				// The container must be taken over if its command has begun, and be an orphan
				// otherwise.
				isTaken, isOrphan := len(taken) == 1, len(orphans) == 1
				if err != nil || isTaken != tt.begun || isOrphan == tt.begun {
					t.Errorf("taken %v, orphans %v, %v", taken, orphans, err)
				}
			}
			// The retry must succeed. If the gate is open, it may instead report that the command has exited.
			_, err := agent.Launch(t.Context(), s)
			alreadyExited := tt.ended && errors.Is(err, containerizer.ErrEnded)
			if err != nil && !alreadyExited {
				t.Fatalf("launch again: %v", err)
			}
			openGate()
			end, err := agent.Wait(t.Context(), s.ID)
			if err != nil || end.Code != 0 || end.Unknown {
				t.Errorf("Wait = %+v, %v; want code 0", end, err)
			}
			if got := readRunLog(s); got != "run\n" {
				t.Errorf("run log is %q; want one run", got)
			}
			if err := agent.Destroy(t.Context(), s.ID); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestShimDiesDuringStart kills the shim after the command has begun, and before the shim has answered the start. The agent then dies
// before it has saved the outcome of the launch. The next agent must not run the command again.
func TestShimDiesDuringStart(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "echo run >> runs")
	var shim int
	s.BeforeStart = func(_ context.Context, pid uint32) (err error) {
		shim, err = parentPID(int(pid))
		return err
	}
	first := b.restart(t)
	first.InterceptStart(func(pipe string) error {
		_ = interruptedStart(b.runtime.Name, pipe) // it always fails
		testenv.Until(t, "the command has logged its run", func() bool { return readRunLog(s) != "" })
		return errors.Join(errors.New("ttrpc: closed"), syscall.Kill(shim, syscall.SIGKILL))
	})
	if _, err := first.Launch(t.Context(), s); err != nil {
		t.Errorf("the command has begun, but Launch returned %v", err)
	}

	agent := b.restart(t)
	var taken []ids.ContainerID
	testenv.Until(t, "containerd has noticed the shim's death", func() bool {
		var err error
		taken, _, err = agent.Recover(t.Context(), []ids.ContainerID{s.ID})
		return err == nil
	})
	if len(taken) == 0 {
		b.run(t, s) // as the agent does with a task that was starting
	}
	if got := readRunLog(s); got != "run\n" {
		t.Errorf("run log is %q; want one run", got)
	}
	if err := agent.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
}

// readRunLog returns the lines that logRunScript has written so far.
func readRunLog(s containerizer.Spec) string {
	b, _ := os.ReadFile(filepath.Join(s.Sandbox, "runs"))
	return string(b)
}

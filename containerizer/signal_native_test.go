package containerizer_test

import (
	"context"
	"sync"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.

// TestSignal checks that SIGTERM reaches a container's signal handler, and that signaling a
// container that has exited is not an error.
func TestSignal(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, `trap 'echo caught; exit 3' TERM; echo ready; while :; do sleep 0.05; done`)
	if _, err := b.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the trap is set", func() bool { return output(t, s, "stdout") == "ready\n" })
	if u, err := b.Usage(t.Context(), s.ID); err != nil || u.CPU == 0 || u.MemCurrentBytes == 0 || u.Pids == 0 {
		t.Errorf("usage %+v, %v", u, err)
	}
	if err := b.Signal(t.Context(), s.ID, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	end, err := b.Wait(t.Context(), s.ID)
	if err != nil || end.Code != 3 || output(t, s, "stdout") != "ready\ncaught\n" {
		t.Errorf("end %+v, %v, output %q", end, err, output(t, s, "stdout"))
	}
	if err := b.Signal(t.Context(), s.ID, syscall.SIGTERM); err != nil {
		t.Errorf("Signal after the container exited: %v", err)
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
}

// TestStopSignal checks which processes get the stop signal, and that they have time to handle it.
func TestStopSignal(t *testing.T) {
	const server = `sh -c 'trap "sleep 0.1; echo saved; exit 5" TERM; echo ready; sleep 1000 & wait'`
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	for _, tt := range []struct {
		command string
		code    int
		output  string
	}{
		{"echo ready; exec sleep 1000", 143, ""},
		{server + "; echo not reached", 143, "saved\n"},
		{"trap '' TERM; echo ready; sleep 0.2; exit 8", 8, ""},
		{"trap 'sleep 0.2; exit 6' TERM; " + server + " & wait", 6, ""}, // handled: the child is not signaled
		{"exec busybox start-stop-daemon -S -c app -n none -a sh -x /bin/sh -- " + server[len("sh"):], 5, "saved\n"},
	} {
		s := b.spec(t, tt.command)
		s.DroppedCapabilities = []string{"CAP_KILL"} // the last command, of another user, must get its signal anyway
		if _, err := b.Launch(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "the trap is set", func() bool { return output(t, s, "stdout") == "ready\n" })
		if err := b.Signal(t.Context(), s.ID, syscall.SIGTERM); err != nil {
			t.Errorf("%s: %v", tt.command, err)
		}
		end, err := b.Wait(t.Context(), s.ID)
		if err != nil || end.Code != tt.code || output(t, s, "stdout") != "ready\n"+tt.output {
			t.Errorf("%s: end %+v, %v, output %q; want code %d", tt.command, end, err, output(t, s, "stdout"), tt.code)
		}
		if err := b.Destroy(t.Context(), s.ID); err != nil {
			t.Error(err)
		}
	}
}

// TestDestroy checks that Destroy kills a running container, and that concurrent Wait calls receive
// its exit status.
func TestDestroy(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, `trap : TERM; sleep 1000 & sleep 1000 & wait; wait`)
	if _, err := b.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			end, err := b.Wait(t.Context(), s.ID)
			if err != nil || end.Code != 128+int(syscall.SIGKILL) || end.Unknown {
				t.Errorf("end %+v, %v; want code 137", end, err)
			}
		})
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Destroy must ignore the cancellation
	wg.Go(func() {
		if err := b.Destroy(ctx, s.ID); err != nil {
			t.Error(err)
		}
	})
	wg.Wait()
}

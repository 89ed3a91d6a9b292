package containerizer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/grant"
	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
)

// The tests in this file use an in-memory engine (fakeEngine, in fake_test.go) and isolator. They
// cover the order of calls, error handling and concurrency. The engine's methods call e.fail with
// their own name, so a test can make them fail or block.
//
// Several tests edit a container's mark, the file that records how far its start got (see marks.go).
// No mark means "never requested", setRequested means "requested but not confirmed", and a
// successful Launch leaves "started".

// newFake returns a Containerizer with the given isolators, and the fake engine behind it.
func newFake(t *testing.T, isolators ...isolator.Isolator) (*Containerizer, *fakeEngine) {
	t.Helper()
	set, err := isolator.NewSet(isolators...)
	if err != nil {
		t.Fatal(err)
	}
	e := newFakeEngine()
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	return newContainerizer(Config{
		Namespace: "mezzo", StateDir: t.TempDir(), Shim: "/shim",
	}, Deps{Isolators: set, Log: log}, e), e
}

// fakeSpec returns a valid Spec with a new sandbox, for use with the fake engine.
func fakeSpec(t *testing.T, id ids.ContainerID) Spec {
	t.Helper()
	return Spec{
		ID: id, Image: "busybox", Value: "true", User: "app", Sandbox: t.TempDir(), Limits: isolator.Limits{PidsLimit: 9},
		Terms: Terms{Grant: grant.Everything()},
	}
}

// TestFailedLaunchRollsBack checks that a failed Launch leaves nothing behind, by injecting an error
// into each step in turn. "prepare" is the engine's step, "Prepare" is the isolator's, and ""
// injects no error.
func TestFailedLaunchRollsBack(t *testing.T) {
	broken := errors.New("broken")
	for _, step := range []string{"", "image", "prepare", "accounts", "Prepare", "create", "start"} {
		iso := isolatortest.NewFake("fake")
		c, e := newFake(t, iso)
		fail := func(call string) error {
			if call == step {
				return broken
			}
			return nil
		}
		e.fail = fail
		iso.Fail = func(call string, _ ids.ContainerID) error { return fail(call) }
		_, err := c.Launch(t.Context(), fakeSpec(t, "c1"))
		if step == "" {
			if err != nil || len(e.containers) != 1 || len(iso.Containers()) != 1 {
				t.Errorf("launch without a fault: error %v, engine has %v, isolator has %v; want one container each",
					err, e.containers, iso.Containers())
			}
			continue
		}
		if !errors.Is(err, broken) || !strings.Contains(err.Error(), "launch container c1") {
			t.Errorf("fault in %s: got %v; want the injected error, with the container's ID", step, err)
		}
		if len(e.containers)+len(e.prepared)+len(iso.Containers()) > 0 {
			t.Errorf("fault in %s: leaked containers %v, root file systems %v, isolator state %v", step, e.containers, e.prepared, iso.Containers())
		}
		if len(c.locks.byID) > 0 {
			t.Errorf("%s: the container's lock entry leaked", step)
		}
	}
}

// TestWaitDuringDestroy checks that pending Wait calls return the exit code, limitation and usage
// even if a concurrent Destroy removes the container.
func TestWaitDuringDestroy(t *testing.T) {
	s := fakeSpec(t, "c1")
	synctest.Test(t, func(t *testing.T) {
		iso := isolatortest.NewFake("fake")
		c, e := newFake(t, iso)
		if _, err := c.Launch(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		limitation := &isolator.Limitation{Cause: isolator.CauseMemory, Message: "too much"}
		if err := errors.Join(iso.SetLimitation("c1", limitation), iso.SetUsage("c1", isolator.Usage{Pids: 3})); err != nil {
			t.Fatal(err)
		}
		ends := make(chan Termination, 2)
		for range 2 {
			go func() {
				end, err := c.Wait(t.Context(), "c1")
				if err != nil {
					t.Error(err)
				}
				ends <- end
			}()
		}
		synctest.Wait()
		if err := c.Destroy(t.Context(), "c1"); err != nil {
			t.Error(err)
		}
		for range 2 {
			end := <-ends
			if end.Code != 128+int(syscall.SIGKILL) || end.Limitation != limitation || end.Usage.Pids != 3 {
				t.Errorf("Wait = %+v; want death by SIGKILL, with the isolator's limitation and usage", end)
			}
		}
		if len(e.containers)+len(e.prepared)+len(iso.Containers())+len(c.locks.byID) > 0 {
			t.Error("container state remains after Destroy")
		}
		// Explain reports the limitation, so it must run before Cleanup discards the isolator's
		// state.
		calls := iso.Calls()
		if i, j := slices.Index(calls, "Explain c1"), slices.Index(calls, "Cleanup c1"); i < 0 || j < i {
			t.Errorf("calls %q: want Explain before Cleanup", calls)
		}
		if err := c.Destroy(t.Context(), "c1"); err != nil {
			t.Errorf("second Destroy: %v", err)
		}
	})
}

// TestKillWithoutEngine checks that SIGKILL succeeds while containerd is unreachable, provided that
// an isolator can kill the container, and that SIGTERM fails.
func TestKillWithoutEngine(t *testing.T) {
	for name, isolators := range map[string][]isolator.Isolator{
		"isolated": {isolatortest.NewFake("fake")}, "not isolated": nil,
	} {
		c, e := newFake(t, isolators...)
		if _, err := c.Launch(t.Context(), fakeSpec(t, "c1")); err != nil {
			t.Fatal(err)
		}
		e.fail = func(call string) error {
			if call == "kill" {
				return errs.Unavailable
			}
			return nil
		}
		if err := c.Signal(t.Context(), "c1", syscall.SIGTERM); !errors.Is(err, errs.Unavailable) {
			t.Errorf("%s: SIGTERM: got %v; want class %v", name, err, errs.Unavailable)
		}
		wantKilled := len(isolators) > 0
		if err := c.Signal(t.Context(), "c1", syscall.SIGKILL); (err == nil) != wantKilled {
			t.Errorf("%s: SIGKILL: got %v; want success only with an isolator", name, err)
		}
		if err := c.Signal(t.Context(), "none", syscall.SIGKILL); !errors.Is(err, errs.NotFound) {
			t.Errorf("%s: unknown container: got %v; want class %v", name, err, errs.NotFound)
		}
	}
}

// TestLostExitCode checks that Wait reports a lost exit code as Unknown, and still returns the usage.
func TestLostExitCode(t *testing.T) {
	c, e := newFake(t)
	s := fakeSpec(t, "c1")
	if _, err := c.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	e.end("c1", exit{unknown: true})
	end, err := c.Wait(t.Context(), "c1")
	if err != nil || !end.Unknown || end.Usage.Pids != fakeProcessCount {
		t.Errorf("Wait = %+v, %v; want Unknown, with the engine's usage", end, err)
	}
}

// TestDestroyCancelsLaunch checks that while a Launch is pulling its image, a second Launch is
// rejected and Destroy cancels the first.
func TestDestroyCancelsLaunch(t *testing.T) {
	s := fakeSpec(t, "c1")
	synctest.Test(t, func(t *testing.T) {
		c, e := newFake(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		pulling := make(chan struct{})
		e.fail = func(call string) error {
			if call == "image" {
				<-pulling // the fake checks its context only after this returns
			}
			return nil
		}
		launched := make(chan error, 1)
		go func() {
			_, err := c.Launch(ctx, s)
			launched <- err
		}()
		synctest.Wait()
		if _, err := c.Launch(ctx, s); !errors.Is(err, errs.Conflict) {
			t.Errorf("second launch: %v", err)
		}
		destroyed := make(chan error, 1)
		go func() { destroyed <- c.Destroy(ctx, "c1") }()
		synctest.Wait()
		close(pulling)
		if err := <-launched; !errors.Is(err, errs.Conflict) {
			t.Errorf("launch: %v; want class %v", err, errs.Conflict)
		}
		if err := <-destroyed; err != nil {
			t.Error(err)
		}
		if len(e.containers)+len(e.prepared)+len(c.locks.byID) > 0 {
			t.Error("container state remains after Destroy")
		}
	})
}

// TestFailedStart checks that a command begins once if its start returns an error, which says nothing about the command. It combines
// each error with each fate of the process, and with a containerd that dies in the middle of the cleanup. The caller then retries the
// launch, or it dies before it has saved the outcome, and the next agent recovers.
func TestFailedStart(t *testing.T) {
	for _, startErr := range []error{errors.New("the shim has died"), errs.Unavailable, context.Canceled} {
		for fate, after := range map[string]state{"waits": created, "runs": running, "has exited": stopped, "has lost its shim": absent} {
			for _, cleanupFails := range []bool{false, true} {
				for _, agentDies := range []bool{false, true} {
					name := fmt.Sprintf("%v, the process %s, cleanup fails: %t, agent dies: %t", startErr, fate, cleanupFails, agentDies)
					t.Run(name, func(t *testing.T) { testFailedStart(t, startErr, after, cleanupFails, agentDies) })
				}
			}
		}
	}
}

func testFailedStart(t *testing.T, startErr error, after state, cleanupFails, agentDies bool) {
	t.Helper()
	c, e := newFake(t)
	s := fakeSpec(t, "c1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	begun := 0
	e.fail = func(call string) error {
		switch {
		case call == "start":
			if after != created {
				begun++
			}
			if after == stopped {
				e.end(s.ID, exit{})
			}
			e.containers[s.ID].state = after
			if errors.Is(startErr, context.Canceled) {
				cancel()
			}
			return startErr
		case call == "remove" && cleanupFails:
			delete(e.containers, s.ID) // the record is gone, and the root file system is left
			return errs.Unavailable
		}
		return nil
	}
	_, err := c.Launch(ctx, s)
	if failed := err != nil; failed != (begun == 0) {
		t.Errorf("the command began %d times, and Launch returned %v; want an error only if it has not begun", begun, err)
	}

	e.fail = func(call string) error {
		if call == "start" {
			begun++
		}
		return nil
	}
	var taken []ids.ContainerID
	if agentDies {
		taken = recoverAndClean(t, c, s.ID)
	}
	if len(taken) == 0 {
		if _, err := c.Launch(t.Context(), s); err != nil && !errors.Is(err, ErrEnded) {
			t.Error(err)
		}
	}
	if begun != 1 {
		t.Errorf("the command began %d times", begun)
	}
}

// recoverAndClean destroys the orphans, as a restarted agent does, and returns the containers that were taken over.
func recoverAndClean(t *testing.T, c *Containerizer, known ...ids.ContainerID) []ids.ContainerID {
	t.Helper()
	taken, orphans, err := c.Recover(t.Context(), known)
	for _, id := range orphans {
		err = errors.Join(err, c.Destroy(t.Context(), id))
	}
	if err != nil {
		t.Fatal(err)
	}
	return taken
}

// TestForgottenContainer checks that a command does not begin again if containerd has lost all of its container, and that the ID is
// free again once the agent no longer knows the container.
func TestForgottenContainer(t *testing.T) {
	c, e := newFake(t)
	s := fakeSpec(t, "c1")
	if _, err := c.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	clear(e.containers)
	clear(e.prepared)
	if taken := recoverAndClean(t, c, s.ID); len(taken) != 1 {
		t.Error("Recover has not taken the container over, so the agent would launch it again")
	}
	if _, err := c.Launch(t.Context(), s); !errors.Is(err, ErrEnded) {
		t.Errorf("second Launch: %v; want ErrEnded", err)
	}
	recoverAndClean(t, c)
	if _, err := c.Launch(t.Context(), s); err != nil {
		t.Errorf("Launch of a new container with that ID: %v", err)
	}
}

// TestHaltedProcess checks that a process that was suspended just before its command is replaced, although its shim reports it as
// running. It would otherwise never continue.
func TestHaltedProcess(t *testing.T) {
	for _, agentDies := range []bool{false, true} {
		c, e := newFake(t)
		s := fakeSpec(t, "c1")
		down := false
		e.fail = func(call string) error {
			if down = down || call == "start"; down && call != "halt" {
				return errs.Unavailable
			}
			return nil
		}
		if _, err := c.Launch(t.Context(), s); !errors.Is(err, errs.Unavailable) {
			t.Fatal(err)
		}
		halted := e.containers[s.ID]
		halted.state, e.fail = running, func(string) error { return nil }
		if agentDies && len(recoverAndClean(t, c, s.ID)) > 0 {
			t.Error("Recover has taken over the suspended process")
		}
		if _, err := c.Launch(t.Context(), s); err != nil || e.containers[s.ID] == halted {
			t.Errorf("Launch has not replaced the suspended process: %v", err)
		}
	}
}

// TestDestroyRetry checks that a failed Destroy can be retried, even with a canceled context.
func TestDestroyRetry(t *testing.T) {
	iso := isolatortest.NewFake("fake")
	c, e := newFake(t, iso)
	if _, err := c.Launch(t.Context(), fakeSpec(t, "c1")); err != nil {
		t.Fatal(err)
	}
	e.fail = func(call string) error {
		if call == "remove" {
			return errs.Unavailable
		}
		return nil
	}
	if err := c.Destroy(t.Context(), "c1"); !errors.Is(err, errs.Unavailable) {
		t.Errorf("first Destroy: got %v; want errs.Unavailable", err)
	}
	e.fail = func(string) error { return nil }
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.Destroy(canceled, "c1"); err != nil {
		t.Error(err)
	}
	if len(e.containers)+len(e.prepared)+len(iso.Containers()) > 0 {
		t.Error("container state remains after Destroy")
	}
}

// TestRecover checks that Recover takes over exactly the known containers whose command has begun,
// and reports all others as orphans. It launches containers and then edits their state to simulate
// crashes at different points.
func TestRecover(t *testing.T) {
	iso := isolatortest.NewFake("fake")
	c, e := newFake(t, iso)
	for _, id := range []ids.ContainerID{"known", "orphan", "unstarted", "waiting", "begun", "lost", "aborted", "died-unstarted"} {
		if _, err := c.Launch(t.Context(), fakeSpec(t, id)); err != nil {
			t.Fatal(err)
		}
	}
	// The setup below produces these states:
	//
	//	ID              mark       process
	//	known           started    running
	//	orphan          started    running, but not passed to Recover as known
	//	unstarted       none       waiting for its start
	//	waiting         requested  waiting for its start
	//	begun           requested  running
	//	lost            started    none
	//	aborted         started    none, and no container record
	//	died-unstarted  none       exited
	//	stray           none       none; only the isolator knows the container
	//
	// "lost" and "aborted" are taken over although their processes are gone, because their commands did begin.
	e.containers["unstarted"].state = created
	e.containers["waiting"].state = created // its start was requested but never happened
	for _, id := range []ids.ContainerID{"waiting", "begun"} {
		if err := c.marks.setRequested(id, fakeWaitingProgram); err != nil {
			t.Fatal(err)
		}
	}
	e.containers["lost"].state = absent // its shim died
	e.end("died-unstarted", exit{code: 1, at: time.Now()})
	for _, id := range []ids.ContainerID{"unstarted", "died-unstarted"} {
		if err := c.marks.remove(id); err != nil {
			t.Fatal(err)
		}
	}
	delete(e.containers, "aborted") // its removal was interrupted
	stray := isolatortest.Container("stray")
	if err := iso.Prepare(t.Context(), stray, isolatortest.Spec()); err != nil {
		t.Fatal(err)
	}
	taken, orphans, err := c.Recover(t.Context(), []ids.ContainerID{
		"known", "unstarted", "waiting", "begun", "lost", "aborted", "died-unstarted", "nonexistent",
	})
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff([]ids.ContainerID{"aborted", "begun", "known", "lost"}, slices.Sorted(slices.Values(taken))); d != "" {
		t.Errorf("taken (-want +got):\n%s", d)
	}
	if d := cmp.Diff([]ids.ContainerID{"died-unstarted", "orphan", "stray", "unstarted", "waiting"}, orphans); d != "" {
		t.Errorf("orphans (-want +got):\n%s", d)
	}

	// Destroying the orphans must leave exactly the containers that were taken over.
	for _, id := range orphans {
		if err := c.Destroy(t.Context(), id); err != nil {
			t.Error(err)
		}
	}
	if d := cmp.Diff([]ids.ContainerID{"aborted", "begun", "known", "lost"}, iso.Containers()); d != "" || len(e.containers) != 3 {
		t.Errorf("left (-want +got):\n%s", d)
	}
	if _, err := c.Wait(t.Context(), "nonexistent"); !errors.Is(err, errs.NotFound) {
		t.Errorf("Wait for a nonexistent container: got %v; want errs.NotFound", err)
	}
}

// TestRecoverWithStuckMark checks that Recover fails if it has suspended a waiting process but can't
// remove its mark, and that a later Recover reports the container as an orphan.
func TestRecoverWithStuckMark(t *testing.T) {
	c, e := newFake(t)
	if _, err := c.Launch(t.Context(), fakeSpec(t, "c1")); err != nil {
		t.Fatal(err)
	}
	e.containers["c1"].state = created
	if err := c.marks.setRequested("c1", fakeWaitingProgram); err != nil {
		t.Fatal(err)
	}
	path, known := c.marks.path("c1"), []ids.ContainerID{"c1"}
	e.fail = func(call string) error {
		if call != "halt" {
			return nil
		}
		// Recover has read the mark by now. Replace it with a non-empty directory, which even root
		// can't replace or remove.
		return errors.Join(os.Remove(path), os.MkdirAll(path+"/child", 0o700))
	}
	if taken, _, err := c.Recover(t.Context(), known); len(taken) > 0 || !errors.Is(err, syscall.ENOTEMPTY) {
		t.Errorf("taken %v, %v; want none, and the error from removing the mark", taken, err)
	}

	e.fail = func(string) error { return nil }
	// Restore the mark, so that the second Recover can remove it.
	if err := errors.Join(os.RemoveAll(path), c.marks.setRequested("c1", fakeWaitingProgram)); err != nil {
		t.Fatal(err)
	}
	if _, orphans, err := c.Recover(t.Context(), known); !slices.Equal(orphans, known) || err != nil {
		t.Errorf("second Recover: orphans %v, %v; want %v", orphans, err, known)
	}
}

// TestWaitTimeout checks that Wait returns when its context expires.
func TestWaitTimeout(t *testing.T) {
	c, _ := newFake(t)
	if _, err := c.Launch(t.Context(), fakeSpec(t, "c1")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := c.Wait(ctx, "c1"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v; want context.DeadlineExceeded", err)
	}
}

// TestLeftoversOfPowerLoss checks that a restarted agent removes each part of a container that a power loss has brought back.
// containerd syncs the removal of its record, and the removal of the other parts may be lost.
func TestLeftoversOfPowerLoss(t *testing.T) {
	c, _ := newFake(t)
	for _, dir := range []string{"etc/c1", "volumes/c2/data", "init/c3", "host/c4", "terminal/c5", "bundles/pins/c6"} {
		if err := os.MkdirAll(filepath.Join(c.cfg.StateDir, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	_, orphans, err := c.Recover(t.Context(), nil)
	if got := fmt.Sprint(orphans); err != nil || got != "[c1 c2 c3 c4 c5 c6]" {
		t.Errorf("Recover returns the orphans %s and the error %v; want all six containers", got, err)
	}
}

package containerizer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"mezzo/api/ids"
	"mezzo/internal/errs"
	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
)

// The tests in this file use an in-memory engine and isolator. They cover the order of calls, error
// handling and concurrency.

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
		Namespace: "mezzo", StateDir: t.TempDir(), Logger: "/logger",
	}, Deps{Isolators: set, Log: log}, e), e
}

// fakeSpec returns a valid Spec with a new sandbox, for use with the fake engine.
func fakeSpec(t *testing.T, id ids.ContainerID) Spec {
	t.Helper()
	return Spec{ID: id, Image: "busybox", Value: "true", User: "app", Sandbox: t.TempDir(), Limits: isolator.Limits{PidsLimit: 9}}
}

// TestLaunchUndo checks that a failed Launch leaves nothing behind, by injecting an error into each
// step in turn. "prepare" is the engine's step, "Prepare" is the isolator's, and "" injects no
// error.
func TestLaunchUndo(t *testing.T) {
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
			t.Errorf("%s: got %v", step, err)
		}
		if len(e.containers)+len(e.prepared)+len(iso.Containers()) > 0 {
			t.Errorf("%s: left %v, %v, %v", step, e.containers, e.prepared, iso.Containers())
		}
		if len(c.turns.byID) > 0 {
			t.Errorf("%s: the container's lock entry leaked", step)
		}
	}
}

// TestEnd checks that pending Wait calls return the exit code, limitation and usage even if a
// concurrent Destroy removes the container.
func TestEnd(t *testing.T) {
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
			if end.Code != 137 || end.Limitation != limitation || end.Usage.Pids != 3 {
				t.Errorf("got %+v", end)
			}
		}
		if len(e.containers)+len(e.prepared)+len(iso.Containers())+len(c.turns.byID) > 0 {
			t.Error("container state remains after Destroy")
		}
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
		if err := c.Signal(t.Context(), "c1", syscall.SIGKILL); (err == nil) != (isolators != nil) {
			t.Errorf("%s: SIGKILL: got %v", name, err)
		}
		if err := c.Signal(t.Context(), "none", syscall.SIGKILL); !errors.Is(err, errs.NotFound) {
			t.Errorf("%s: unknown container: got %v; want class %v", name, err, errs.NotFound)
		}
	}
}

// TestUnknownEnd checks that Wait reports a lost exit code as Unknown, and still returns the usage.
func TestUnknownEnd(t *testing.T) {
	c, e := newFake(t)
	s := fakeSpec(t, "c1")
	if _, err := c.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	e.end("c1", exit{unknown: true})
	end, err := c.Wait(t.Context(), "c1")
	if err != nil || !end.Unknown || end.Usage.Pids != 7 {
		t.Errorf("got %+v, %v", end, err)
	}
}

// TestOvertaken checks that while a Launch is pulling its image, a second Launch is rejected and
// Destroy cancels the first.
func TestOvertaken(t *testing.T) {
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
		if len(e.containers)+len(e.prepared)+len(c.turns.byID) > 0 {
			t.Error("container state remains after Destroy")
		}
	})
}

// TestDestroyLater checks that a failed Destroy can be retried, even with a canceled context.
func TestDestroyLater(t *testing.T) {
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
		t.Errorf("got %v", err)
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
	e.containers["unstarted"].state = created
	e.containers["waiting"].state = created // its start was requested but never happened
	for _, id := range []ids.ContainerID{"waiting", "begun"} {
		if err := c.marks.setRequested(id, "init"); err != nil {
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
	delete(e.containers, "aborted") // prepared, but never created
	stray := isolatortest.Container("stray")
	if err := iso.Prepare(t.Context(), stray, isolatortest.Spec()); err != nil {
		t.Fatal(err)
	}
	taken, got, err := c.Recover(t.Context(), []ids.ContainerID{
		"known", "unstarted", "waiting", "begun", "lost", "aborted", "died-unstarted", "nonexistent",
	})
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff([]ids.ContainerID{"begun", "known", "lost"}, slices.Sorted(slices.Values(taken))); d != "" {
		t.Errorf("taken (-want +got):\n%s", d)
	}
	if d := cmp.Diff([]ids.ContainerID{"aborted", "died-unstarted", "orphan", "stray", "unstarted", "waiting"}, got); d != "" {
		t.Errorf("orphans (-want +got):\n%s", d)
	}
	for _, id := range got {
		if err := c.Destroy(t.Context(), id); err != nil {
			t.Error(err)
		}
	}
	if d := cmp.Diff([]ids.ContainerID{"begun", "known", "lost"}, iso.Containers()); d != "" || len(e.containers) != 3 {
		t.Errorf("left (-want +got):\n%s", d)
	}
	if _, err := c.Wait(t.Context(), "nonexistent"); !errors.Is(err, errs.NotFound) {
		t.Errorf("got %v", err)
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
	if err := c.marks.setRequested("c1", "init"); err != nil {
		t.Fatal(err)
	}
	path, known := c.marks.path("c1"), []ids.ContainerID{"c1"}
	e.fail = func(call string) error {
		if call != "halt" {
			return nil
		}
		// Even root can't remove a directory that is not empty.
		return errors.Join(os.Remove(path), os.MkdirAll(path+"/child", 0o700))
	}
	if taken, _, err := c.Recover(t.Context(), known); len(taken) > 0 || !errors.Is(err, syscall.ENOTEMPTY) {
		t.Errorf("taken %v, %v; want none, and the error from removing the mark", taken, err)
	}

	e.fail = func(string) error { return nil }
	if err := errors.Join(os.RemoveAll(path), c.marks.setRequested("c1", "init")); err != nil {
		t.Fatal(err)
	}
	if _, orphans, err := c.Recover(t.Context(), known); !slices.Equal(orphans, known) || err != nil {
		t.Errorf("second Recover: orphans %v, %v; want %v", orphans, err, known)
	}
}

// TestWaitGivesUp checks that Wait returns when its context expires.
func TestWaitGivesUp(t *testing.T) {
	c, _ := newFake(t)
	if _, err := c.Launch(t.Context(), fakeSpec(t, "c1")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := c.Wait(ctx, "c1"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

// TestStartCut checks that Termination.Unstarted is set only if three conditions hold: the start was
// never confirmed, runc's start FIFO still exists, and the exit code is one that runc itself uses.
func TestStartCut(t *testing.T) {
	c, e := newFake(t)
	for _, row := range []struct {
		id                  ids.ContainerID
		confirmed, fifoLeft bool
		code                int
		unstarted           bool
	}{
		{"ran", true, false, 1, false},
		{"ran-fifo-left", true, true, 1, false},
		{"unconfirmed", false, false, 1, false},
		{"interrupted", false, true, 1, true},
		{"interrupted-newer-runc", false, true, 255, true},
		{"finished-fifo-left", false, true, 0, false},
		{"failed-fifo-left", false, true, 7, false},
	} {
		if _, err := c.Launch(t.Context(), fakeSpec(t, row.id)); err != nil {
			t.Fatal(err)
		}
		if !row.confirmed {
			if err := c.marks.setRequested(row.id, "init"); err != nil {
				t.Fatal(err)
			}
		}
		e.mu.Lock()
		if e.interrupted == nil {
			e.interrupted = map[ids.ContainerID]bool{}
		}
		e.interrupted[row.id] = row.fifoLeft
		e.mu.Unlock()
		e.end(row.id, exit{code: row.code, at: time.Now()})
		if end, err := c.Wait(t.Context(), row.id); err != nil || end.Unstarted != row.unstarted || end.Code != row.code {
			t.Errorf("%s: %+v, %v", row.id, end, err)
		}
	}
}

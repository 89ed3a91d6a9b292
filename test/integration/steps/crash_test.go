package steps

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/agent/volume/operation"
	"mezzo/agent/volume/quiesce"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
	"mezzo/isolator/freezer"
)

// cgroupOf returns the cgroup of the task whose command line has a word.
func cgroupOf(t *testing.T, word string) freezer.Cgroup {
	t.Helper()
	for _, pid := range testenv.Processes(word) {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		_, path, _ := strings.Cut(string(text), "0::")
		for _, top := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
			if c := freezer.Cgroup(top + strings.TrimSpace(path)); c.CanFreeze() {
				return c
			}
		}
	}
	t.Fatal("the task has no cgroup with a freezer")
	return ""
}

// catch begins a snapshot, and stops its worker while the task is frozen. It tries again if the pause was too short for that.
func catch(t *testing.T, a *agent, c freezer.Cgroup, take volumes.Take) (s *step, worker *os.Process) {
	t.Helper()
	testenv.Until(t, "a worker is stopped during a pause", func() bool {
		s = a.take(take, "a", "b")
		for worker = nil; worker == nil; worker = a.child(operation.Worker.Name) {
			if s.ask(t, "0s").Ended {
				return false
			}
		}
		for !c.Frozen() && worker.Signal(syscall.Signal(0)) == nil {
			<-time.After(100 * time.Microsecond) // testenv.Until would miss the pause
		}
		_ = worker.Signal(syscall.SIGSTOP)
		<-time.After(200 * time.Millisecond) // for a request to thaw that is on its way
		if c.Frozen() {
			return true
		}
		a.send(t, http.MethodDelete, s.id, nil)
		return false
	})
	return s, worker
}

// TestCrashes kills and stops the processes of a snapshot while its task is frozen, in an open cluster.
func TestCrashes(t *testing.T) {
	testenv.Long(t)
	a := start(t, "--insecure")
	mark := "# " + filepath.Base(a.Dir)
	writer := a.run(t, lockStep+" "+mark, "-v", "a:/a", "-v", "b:/b")
	a.awaitGrowth(t, "b")
	addFiles(t, a.dir(t, "a"), 10_000)
	c := cgroupOf(t, mark)
	// No test waits as long as this pause may last.
	endless := volumes.Take{Consistency: volumes.Frozen, MaxPause: 10 * time.Minute}
	short := volumes.Take{Consistency: volumes.Frozen, MaxPause: 3 * time.Second}
	isGone := func(pid int) bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || strings.Contains(string(stat), ") Z ")
	}
	restart := func(t *testing.T) {
		a.Daemon.Start()
		testenv.Until(t, "the agent answers at its new port", func() bool {
			var state struct{ Slaves []struct{ PID string } }
			if a.Get(t.Context(), "http://"+a.Master+"/slaves", &state) != nil || len(state.Slaves) == 0 {
				return false
			}
			_, addr, _ := strings.Cut(state.Slaves[0].PID, "@")
			a.url = "http://" + addr
			status, _ := a.send(t, http.MethodDelete, "none", nil)
			return status == http.StatusNoContent
		})
	}

	t.Run("the worker is killed", func(t *testing.T) {
		s, worker := catch(t, a, c, endless)
		_ = worker.Signal(syscall.SIGKILL)
		s.ends(t, volumes.Other)
		a.awaitGrowth(t, "b")
	})
	t.Run("the worker stays stopped", func(t *testing.T) {
		s, _ := catch(t, a, c, short)
		s.ends(t, volumes.LongPause)
		a.awaitGrowth(t, "b")
	})
	t.Run("a launch waits for the pause", func(t *testing.T) {
		s, worker := catch(t, a, c, endless)
		late := a.Command(t.Context(), "run", "--name=late", "-v", "a:/a", a.Image, "sh", "-c", "echo late >/a/late")
		if err := late.Start(); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "the agent has the task", func() bool { return strings.Contains(a.Daemon.Log(), "task_id=late-") })
		<-time.After(2 * time.Second) // for the task to run too early
		if a.read(t, "a", "late") != "" {
			t.Error("a new task has written during the pause")
		}
		_ = worker.Signal(syscall.SIGCONT)
		s.ends(t, "")
		if err := late.Wait(); err != nil || a.read(t, "a", "late") == "" {
			t.Errorf("the new task has not run after the pause: %v", err)
		}
	})
	t.Run("checks pause", func(t *testing.T) {
		// One failure kills this task, and its server can't answer while it is frozen.
		port := testenv.FreePort()
		checked := a.run(t, "echo >/tmp/index.html; httpd -f -h /tmp -p "+port, "-v", "a:/a",
			"--health-http="+port, "--health-interval=200ms", "--health-timeout=3s", "--health-failures=1", "--health-grace=1m")
		defer a.user.Must(t, "kill", "--grace=0s", checked)
		isHealthy := func() bool { return strings.Contains(a.user.Must(t, "ps"), "healthy") }
		testenv.Until(t, "the task is healthy", isHealthy)
		s, _ := catch(t, a, c, volumes.Take{Consistency: volumes.Frozen, MaxPause: 8 * time.Second})
		s.ends(t, volumes.LongPause)
		a.user.Must(t, "exec", checked, "true")
	})
	t.Run("the agent and the worker are stopped", func(t *testing.T) {
		s, worker := catch(t, a, c, short)
		a.Daemon.Signal(syscall.SIGSTOP)
		defer a.Daemon.Signal(syscall.SIGCONT)
		a.awaitGrowth(t, "b")
		_ = worker.Signal(syscall.SIGCONT)
		a.Daemon.Signal(syscall.SIGCONT)
		s.ends(t, volumes.LongPause)
	})
	t.Run("the agent is killed", func(t *testing.T) {
		hooked := endless
		hooked.Hooks = []volumes.Hook{{Task: writer, Before: []string{"sh", "-c", "echo 1 >/b/lock"}, After: []string{"rm", "/b/lock"}}}
		s, worker := catch(t, a, c, hooked)
		a.Daemon.Kill()
		a.awaitGrowth(t, "b")
		testenv.Until(t, "the worker has died", func() bool { return isGone(worker.Pid) })
		restart(t)
		testenv.Until(t, "the After hook has run, and the scratch room is gone", func() bool {
			scratch, _ := filepath.Glob(a.Dir + "/w/*/volumes/named/steps/*/*/*/scratch")
			return a.read(t, "b", "lock") == "" && len(scratch) == 0
		})
		s.ends(t, "")
	})
	t.Run("the watchdog is killed too", func(t *testing.T) {
		catch(t, a, c, endless)
		_ = a.child(quiesce.Watchdog.Name).Kill()
		a.Daemon.Kill()
		restart(t)
		a.awaitGrowth(t, "b")
	})
	t.Run("a restore is killed", func(t *testing.T) {
		all := a.take(frozen, "a", "b").ends(t, "").Snapshots
		a.restore(t, "b", all[1], "copy")
		old := a.lines(t, "copy")
		fetch := a.fetch("a", all[0], "copy")
		testenv.Until(t, "the worker has written a part", func() bool {
			fetch.ask(t, "0s")
			files, _ := filepath.Glob(a.Dir + "/w/*/volumes/named/steps/*/*/copy/incoming/data/z*")
			return len(files) > 0
		})
		a.Daemon.Kill()
		labels, _ := filepath.Glob(a.Dir + "/w/*/volumes/named/steps/*/*/copy/incoming/copy.json")
		restart(t)
		if len(labels) == 0 { // otherwise the worker was faster than this test
			a.install(all[0], "copy").ends(t, volumes.Missing)
		}
		fetch.ends(t, "")
		aside := a.install(all[0], "copy").ends(t, "").Aside
		if files, _ := filepath.Glob(a.dir(t, "copy") + "/z*"); len(files) != 10_000 || a.lines(t, aside.Name) != old {
			t.Errorf("the volume has %d files, and its former copy %d lines of %d", len(files), a.lines(t, aside.Name), old)
		}
	})
	t.Run("the frozen task is killed", func(t *testing.T) {
		s, worker := catch(t, a, c, endless)
		a.user.Must(t, "kill", "--grace=0s", writer)
		testenv.Until(t, "the container is gone", func() bool { return !c.CanFreeze() })
		_ = worker.Signal(syscall.SIGCONT)
		s.ends(t, volumes.Other)
	})
}

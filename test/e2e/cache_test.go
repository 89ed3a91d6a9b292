package e2e

import (
	"context"
	"fmt"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/internal/testenv"
)

// startSmallLender starts a cluster whose agent offers 500 MiB, and lends idle reservations after that many seconds.
func startSmallLender(t *testing.T, name string, seconds int) *suite {
	window := fmt.Sprintf("--slack_window=%dsecs", seconds)
	return startSecond(t, name, "--resources=mem:500", window, "--oversubscribed_resources_interval=1secs")
}

// mebibytes runs a script that prints a number of bytes.
func (s *suite) mebibytes(t *testing.T, script string) int {
	t.Helper()
	return int(parseFloat(t, s.sh(t, script))) >> 20
}

// awaitWorkingSet waits until the memory that `mezzo top` shows for a task is within two bounds.
func (s *suite) awaitWorkingSet(t *testing.T, task *usage.TaskUsage, leastMiB, mostMiB uint64) {
	t.Helper()
	s.await(t, fmt.Sprintf("%s uses %d to %d MiB", task.GetName(), leastMiB, mostMiB), func(c *usage.Cluster) *usage.TaskUsage {
		u := byName(c, task.GetName())
		if got := u.GetUsed().GetMemory().GetWorkingSetBytes() >> 20; got < leastMiB || got > mostMiB {
			return nil
		}
		return u
	})
}

// startHolder starts a borrower of 32 MiB that takes all memory below the cap of the owner's agent, except leftMiB.
func (s *suite) startHolder(t *testing.T, name string, owner *usage.TaskUsage, leftMiB int) *usage.TaskUsage {
	t.Helper()
	heldMiB := s.mebibytes(t, "cat "+s.cgroup(t, owner)+"/../memory.max") - leftMiB
	const hold = "until test -e $MESOS_SANDBOX/go; do sleep 1; done; " +
		"dd if=/dev/zero bs=%dM count=1 2>/dev/null | { head -c 1 >/dev/null; echo full; exec sleep 3600; }"
	flags := []string{"--preemptible", "--cpus=0.01", "--cpu-limit=2", "--mem=32", "--mem-limit=1900", "--kill-grace=1ms"}
	holder := s.startTask(t, name, flags, "sh", "-c", fmt.Sprintf(hold, heldMiB))
	s.sh(t, "touch "+s.sandbox(t, holder)+"/go")
	return holder
}

// expectPreemption waits for the end of a borrower's task, removes its job, and returns the task's last status.
func (s *suite) expectPreemption(t *testing.T, borrower *usage.TaskUsage) (end *v1.TaskStatus) {
	t.Helper()
	testenv.Until(t, borrower.GetName()+" has ended", func() bool {
		r, err := s.operator(t.Context(), `{"type":"GET_TASKS"}`)
		for _, task := range r.GetGetTasks().GetCompletedTasks() { // The job may have its next task already.
			if task.GetTaskId().GetValue() == borrower.GetTaskId().GetValue() {
				end = task.GetStatuses()[len(task.GetStatuses())-1]
			}
		}
		return err == nil && end != nil
	})
	if end.GetReason() != v1.TaskStatus_REASON_CONTAINER_PREEMPTED {
		t.Errorf("%s ended with %v, want a preemption", borrower.GetName(), end)
	}
	s.mezzo(t, "queue", "kill", borrower.GetName())
	return end
}

// TestColdCache lets an owner fill its reservation with a file that it reads three times, so that the kernel keeps it on the active
// list. That memory must become idle, and a borrower must get it.
func TestColdCache(t *testing.T) {
	testenv.Long(t)
	s := startSmallLender(t, "cold", 3)
	owner := s.startTask(t, "owner", []string{"--cpus=0.5", "--cpu-limit=2", "--mem=500", "--kill-grace=1ms"}, "sh", "-c",
		"truncate -s 400M /file; for i in 1 2 3; do dd if=/file of=/dev/null bs=1M 2>/dev/null; done; echo read; exec sleep 3600")
	s.awaitLine(t, owner, "read")
	s.awaitWorkingSet(t, owner, 0, 30)
	active := "awk '$1 == \"active_file\" {print $2}' " + s.cgroup(t, owner) + "/memory.stat"
	if got := s.mebibytes(t, active); got < 300 {
		t.Fatalf("the active list has only %d MiB, so the test would prove nothing", got)
	}
	large := []string{"--preemptible", "--cpus=0.01", "--cpu-limit=2", "--mem=400", "--kill-grace=1ms"}
	s.kill(t, s.startTask(t, "large", large, "sleep", "3600"))

	holder := s.startHolder(t, "holder", owner, 200)
	s.awaitLine(t, holder, "full")
	testenv.Until(t, "the agent has its headroom again", func() bool {
		return s.mebibytes(t, "cat "+s.cgroup(t, owner)+"/memory.current") < 160
	})
	s.sh(t, "sleep 5") // several samples
	s.awaitLine(t, holder, "full")
	if got := s.mebibytes(t, "cat "+s.cgroup(t, owner)+"/memory.current"); got < 30 {
		t.Errorf("the owner has kept only %d MiB, although nobody needs the rest", got)
	}
}

// TestDatabaseKeepsItsCache runs a PostgreSQL whose table fits into its reservation, but not into shared_buffers. Borrowers get the
// table's page cache only while nobody reads the table.
func TestDatabaseKeepsItsCache(t *testing.T) {
	testenv.Long(t)
	const tableMiB = 300
	s := startSmallLender(t, "cache", 15)
	db := s.startPostgres(t, "--cpus=1", "--cpu-limit=2", "--mem=500")
	conn := s.connectPostgres(t)
	const create = "set max_parallel_workers_per_gather = 0; create unlogged table t (x text); alter table t alter x set storage plain; " +
		"insert into t select repeat('x', 8000) from generate_series(1, %d)" // Each row fills a page.
	const scan = "select count(*) from t"
	if err := conn.Exec(t.Context(), fmt.Sprintf(create, tableMiB*128)+"; "+scan).Close(); err != nil {
		t.Fatal(err)
	}
	refaults := "awk '$1 == \"workingset_refault_file\" {printf \"%.0f\", 4096 * $2}' " + s.cgroup(t, db) + "/memory.stat"
	// rereadMiB scans the table, and returns how much of it came from the disk.
	rereadMiB := func() int {
		before := s.mebibytes(t, refaults)
		if err := conn.Exec(t.Context(), scan).Close(); err != nil {
			t.Fatal(err)
		}
		return s.mebibytes(t, refaults) - before
	}
	// scanDuring scans the table again and again while f runs.
	scanDuring := func(f func()) {
		done, stop := context.WithCancel(t.Context())
		failure := make(chan error, 1)
		go func() {
			var err error
			for err == nil && done.Err() == nil {
				err = conn.Exec(t.Context(), scan).Close()
			}
			failure <- err
		}()
		f()
		if stop(); <-failure != nil {
			t.Fatal("a scan has failed")
		}
	}
	expectCached := func(when string) {
		t.Helper()
		t.Logf("%s, PostgreSQL has read %d MiB again in all", when, s.mebibytes(t, refaults))
		rereadMiB()
		if got := rereadMiB(); got > 5 {
			t.Errorf("%s, a scan still reads %d MiB from the disk", when, got)
		}
	}

	scanDuring(func() {
		s.sh(t, "sleep 40") // more than two windows
		s.awaitWorkingSet(t, db, tableMiB*9/10, 500)
		s.expectPreemption(t, s.startHolder(t, "first", db, tableMiB/2))
	})
	expectCached("after a borrower beside the busy database")

	s.awaitWorkingSet(t, db, 0, 50)
	second := s.startHolder(t, "second", db, tableMiB/2)
	s.awaitLine(t, second, "full")
	scanDuring(func() { s.expectPreemption(t, second) })
	expectCached("after the database has woken up")
	s.awaitWorkingSet(t, db, tableMiB*9/10, 500)
}

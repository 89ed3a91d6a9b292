package eviction

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// caps has a headroom of 50 MiB, and 900 usable processes.
var caps = Caps{MemBytes: 1000 * mib, Pids: 1000}

// task returns a task that has reserved, needs and caches these numbers of MiB.
func task(id string, class Class, reserved, needed, cache int64) Task {
	used := (needed + cache) * mib
	return Task{
		ID: id, Class: class, ReservedBytes: reserved * mib, NeededBytes: needed * mib, WorkingSetBytes: used, UsedBytes: used, Pids: 1,
	}
}

// cold adds that many MiB of cold page cache to a task.
func cold(t Task, cache int64) Task {
	t.UsedBytes += cache * mib
	return t
}

// sampleOf returns a sample of these tasks, on a machine that has plenty of memory outside the cap.
func sampleOf(at time.Time, stalls float64, tasks ...Task) Sample {
	s := Sample{At: at, Tasks: tasks, Stalls: stalls, FreeBytes: 500 * mib, AvailableBytes: 5000 * mib}
	for _, t := range tasks {
		s.UsedBytes, s.NeededBytes, s.Pids = s.UsedBytes+t.UsedBytes, s.NeededBytes+t.NeededBytes, s.Pids+t.Pids
	}
	return s
}

// TestPolicy gives a new policy the same sample once a second, and compares its decisions with a history.
func TestPolicy(t *testing.T) {
	db := task("db", Service, 450, 400, 0)
	stalledDB := task("db", Service, 450, 300, 100)
	stalledDB.Stalls = 0.3
	lent := func(id string, needed, arrived int64) Task {
		t := task(id, Revocable, 0, needed, 0)
		t.Arrived, t.BorrowedBytes = time.Unix(arrived, 0), 300*mib
		return t
	}
	outgrown := lent("small", 20, 1)
	outgrown.BorrowedBytes = 10 * mib
	tmpfs := func(t Task) Task { t.SlowBytes = t.NeededBytes; return t }
	forks := func(t Task, pids int64) Task { t.Pids = pids; return t }
	for _, tt := range []struct {
		name      string
		stalls    float64
		available int64 // MiB of the machine; 0 for plenty
		tasks     []Task
		want      string
	}{
		{"borrowers may use what is idle", 0, 0, []Task{db, task("web", Service, 32, 560, 0)}, ""},
		{"stalls alone evict nothing", 0.9, 0, []Task{db, task("web", Service, 32, 500, 0)}, ""},
		{"page cache evicts nothing", 0.9, 0, []Task{db, task("scan", Job, 32, 10, 590)}, ""},
		{"a thrashing machine loses a borrower", 0.5, 0, []Task{db, task("web", Service, 32, 560, 0)}, "2s evict web"},
		{"a full machine loses one at once", 0, 0, []Task{db, task("web", Service, 32, 595, 0)}, "0s evict web"},
		{"reserved cache counts as taken", 0, 0, []Task{task("db", Service, 450, 100, 300), task("web", Service, 32, 595, 0)}, "0s evict web"},
		{"cold cache goes instead of a borrower", 0, 0, []Task{cold(task("db", Service, 900, 100, 100), 500), lent("a", 295, 1)},
			"0s reclaim 95 from db, 1s reclaim 95 from db, 2s reclaim 95 from db, 3s reclaim 95 from db"},
		{"it stays while nobody needs the room", 0, 0, []Task{cold(task("db", Service, 900, 100, 100), 500), lent("a", 200, 1)}, ""},
		{"an owner's working set evicts a borrower", 0, 0, []Task{task("db", Service, 900, 100, 600), lent("a", 295, 1)}, "0s evict a"},
		{"tasks within their reservations stay", 0.9, 0, []Task{db, task("web", Service, 600, 595, 0)}, ""},
		{"the largest excess pays, not the largest task", 0, 0,
			[]Task{task("db", Service, 590, 600, 0), task("web", Service, 32, 395, 0)}, "0s evict web"},
		{"jobs pay before services", 0, 0, []Task{db, task("web", Service, 32, 495, 0), task("job", Job, 90, 100, 0)}, "0s evict job"},
		{"a job within its reservation does not", 0, 0, []Task{db, task("web", Service, 32, 495, 0), task("job", Job, 100, 100, 0)},
			"0s evict web"},
		{"revocable tasks pay first, as many as it takes", 0, 0,
			[]Task{db, task("job", Job, 32, 505, 0),
				task("a", Revocable, 99, 30, 0), task("b", Revocable, 99, 40, 0), task("c", Revocable, 99, 20, 0)},
			"0s evict b, 0s evict a"},
		{"the youngest revocable task goes before anything stalls", 0, 0,
			[]Task{db, lent("old", 290, 1), lent("young", 20, 3), lent("middle", 250, 2)}, "0s evict young"},
		{"a young one stays if an older one must go anyway", 0, 0,
			[]Task{db, lent("old", 290, 1), lent("young", 20, 3), lent("middle", 270, 2)}, "0s evict middle"},
		{"one that uses more than it was lent goes first", 0, 0, []Task{db, lent("old", 400, 1), lent("young", 160, 2)}, "0s evict old"},
		{"even if it does not free enough", 0, 0,
			[]Task{task("db", Service, 990, 900, 0), lent("young", 290, 2), outgrown}, "0s evict small, 0s evict young"},
		{"a tmpfs may fill what nobody has reserved", 0, 0, []Task{task("db", Service, 700, 10, 0), tmpfs(lent("a", 240, 1))}, ""},
		{"but not an idle reservation", 0, 0,
			[]Task{task("db", Service, 700, 10, 0), tmpfs(lent("a", 240, 1)), tmpfs(lent("b", 50, 2)), lent("heap", 290, 3)}, "0s evict a"},
		{"nor may many small ones", 0, 0, []Task{task("db", Service, 920, 10, 0),
			tmpfs(lent("a", 12, 1)), tmpfs(lent("b", 12, 1)), tmpfs(lent("c", 12, 1)), tmpfs(lent("d", 12, 1))}, "0s evict a"},
		{"a little is always allowed", 0, 0, []Task{task("db", Service, 1000, 10, 0), tmpfs(lent("a", 12, 1)), tmpfs(lent("b", 2, 1))}, ""},
		{"other programs have taken the machine's memory", 0.5, 20, []Task{db, task("web", Service, 32, 100, 0)}, "2s evict web"},
		{"borrowed cache goes when a reservation stalls", 0.3, 0, []Task{stalledDB, task("scan", Job, 32, 10, 580)},
			"0s reclaim 90 from scan, 1s reclaim 90 from scan, 2s reclaim 90 from scan, 3s reclaim 90 from scan"},
		{"a fork bomb pays, not the task with the most processes", 0, 0,
			[]Task{forks(task("db", Service, 600, 10, 0), 500), forks(task("bomb", Service, 32, 10, 0), 450)}, "0s evict bomb"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := NewPolicy(caps)
			var history []string
			for second := range 4 {
				s := sampleOf(time.Unix(int64(second), 0), tt.stalls, tt.tasks...)
				if tt.available > 0 {
					s.AvailableBytes = tt.available * mib
				}
				for _, d := range p.Add(s) {
					if d.ReclaimBytes > 0 {
						history = append(history, fmt.Sprintf("%ds reclaim %d from %s", second, d.ReclaimBytes/mib, d.ID))
					} else {
						history = append(history, fmt.Sprintf("%ds evict %s", second, d.ID))
					}
				}
			}
			if got := strings.Join(history, ", "); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// TestLargeMachine checks that a small borrower may stay on a stalling machine whose memory is all reserved and full of page
// cache, but not if hardly any page cache is left.
func TestLargeMachine(t *testing.T) {
	for cache, want := range map[int64]int{30_000: 0, 100: 1} {
		p := NewPolicy(Caps{MemBytes: 64768 * mib, Pids: 750})
		tasks := []Task{task("db", Service, 64000, 64000-cache, cache), task("web", Service, 512, 600, 0)}
		p.Add(sampleOf(time.Unix(0, 0), 0.5, tasks...))
		s := sampleOf(time.Unix(9, 0), 0.5, tasks...)
		s.AvailableBytes += cache * mib
		if got := p.Add(s); len(got) != want {
			t.Errorf("with %d MiB of page cache: got %v, want %d evictions", cache, got, want)
		}
	}
}

// TestVictimThatDoesNotExit checks that the policy turns to the next borrower if an evicted task keeps its memory.
func TestVictimThatDoesNotExit(t *testing.T) {
	p, start := NewPolicy(caps), time.Unix(0, 0)
	tasks := []Task{task("stuck", Job, 32, 600, 0), task("web", Service, 32, 395, 0)}
	for _, step := range []struct {
		after time.Duration
		want  []Decision
	}{
		{0, []Decision{{ID: "stuck", Why: "the agent ran short of memory, and this task used 600MiB. It had reserved only 32MiB"}}},
		{exitTime - time.Second, nil},
		{exitTime, []Decision{{ID: "web", Why: "the agent ran short of memory, and this task used 395MiB. It had reserved only 32MiB"}}},
	} {
		if got := p.Add(sampleOf(start.Add(step.after), 0, tasks...)); !slices.Equal(got, step.want) {
			t.Errorf("after %v: got %v, want %v", step.after, got, step.want)
		}
	}
}

// TestInvariants checks the invariants of the package comment on random samples.
func TestInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p, now := NewPolicy(caps), time.Unix(0, 0)
		for round := range rapid.IntRange(1, 10).Draw(t, "samples") {
			now = now.Add(time.Duration(rapid.IntRange(0, 3000).Draw(t, "ms")) * time.Millisecond)
			size := rapid.Int64Range(0, 400)
			byID, spare := map[string]Task{}, caps.MemBytes
			var tasks []Task
			for n := range rapid.IntRange(0, 6).Draw(t, "tasks") {
				task := task(fmt.Sprint(round, "-", n), Class(rapid.IntRange(0, 2).Draw(t, "class")),
					size.Draw(t, "reserved"), size.Draw(t, "needed"), size.Draw(t, "cache"))
				task = cold(task, size.Draw(t, "cold cache"))
				task.Stalls = rapid.Float64Range(0, 0.2).Draw(t, "task's stalls")
				tasks, byID[task.ID], spare = append(tasks, task), task, spare-task.held()
			}
			for _, d := range p.Add(sampleOf(now, rapid.Float64Range(0, 0.2).Draw(t, "stalls"), tasks...)) {
				task := byID[d.ID]
				switch {
				case d.ReclaimBytes > 0 && task.UsedBytes-d.ReclaimBytes < min(task.reserved(), task.WorkingSetBytes):
					t.Fatalf("%+v takes reserved memory from %+v", d, task)
				case d.ReclaimBytes > 0:
				case task.Class != Revocable && task.NeededBytes <= task.ReservedBytes:
					t.Fatalf("evicted %+v within its reservation", task)
				case spare >= caps.Headroom():
					t.Fatalf("evicted %+v although %d bytes are spare", task, spare)
				default:
					spare += task.NeededBytes
				}
			}
		}
	})
}

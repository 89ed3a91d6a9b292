package sandbox

import (
	"context"
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unique"

	"golang.org/x/sys/unix"

	"mezzo/agent/sandbox/results"
	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
	"mezzo/internal/clock"
	"mezzo/internal/clock/clocktest"
	"mezzo/internal/tenantfs"
	"mezzo/internal/testenv"
)

// testDisk is a work_dir with a Collector. Only the files named "data" take space on it.
type testDisk struct {
	*Collector
	t     *testing.T
	dir   string
	store *results.Store
	now   time.Time
	clock clock.Watch
	reads int // how often the Collector has read a sandbox
}

func newTestDisk(t *testing.T) *testDisk {
	d := &testDisk{t: t, dir: t.TempDir(), now: time.Now()}
	if unix.Setxattr(d.dir, "user.test", []byte("x"), 0) != nil {
		testenv.Skip(t, "needs a temporary directory with extended attributes")
	}
	var err error
	d.store, err = results.Open(d.dir, "boot", func() time.Duration { return 1 })
	d.must(err)
	d.restart()
	return d
}

func (d *testDisk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// restart replaces the Collector, as a restart of the agent does. Each sandbox has a project.
func (d *testDisk) restart() {
	d.Collector = NewCollector(d.dir, func(string) bool { d.reads++; return true })
}

// runOf returns the run of the task "PRINCIPAL-NAME". Each task has a framework of its own.
func runOf(task string) workdir.Run {
	return workdir.Run{Agent: "a", Framework: ids.FrameworkID(task), Executor: ids.ExecutorID(task), Container: "c"}
}

// leave creates the sandbox of a task that has ended some hours ago. It is a result if the task's name contains "result".
func (d *testDisk) leave(task string, kib, hours int) string {
	d.t.Helper()
	run := runOf(task)
	d.Use(run.Dir())
	path, err := Make(d.dir, run, nil, nil)
	d.must(err)
	principal, _, _ := strings.Cut(task, "-")
	NotePrincipal(d.dir, run, principal)
	d.must(os.WriteFile(path+"/data", make([]byte, kib<<10), 0o600))
	d.must(os.Chtimes(path, time.Time{}, d.now.Add(-time.Duration(hours)*time.Hour)))
	if strings.Contains(task, "result") {
		d.must(d.store.Seal(path))
	}
	return path
}

// freeOf returns Rules.Free for a disk of a size.
func (d *testDisk) freeOf(kib int64) func() tenantfs.Use {
	return func() tenantfs.Use {
		free := tenantfs.Use{Bytes: kib << 10}
		d.must(filepath.Walk(d.dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && info.Name() == "data" {
				free.Bytes -= info.Size()
			}
			return err
		}))
		return free
	}
}

// wantKiB returns Rules.Want for a fixed amount.
func wantKiB(kib int64) func() tenantfs.Use {
	return func() tenantfs.Use { return tenantfs.Use{Bytes: kib << 10} }
}

// collect runs a collection while some tasks run. By default, sandboxes stay for 100 hours, and the disk has space.
func (d *testDisk) collect(r Rules, running ...string) Collected {
	d.t.Helper()
	inUse := map[string]bool{}
	for _, task := range running {
		inUse[runOf(task).Dir()] = true
	}
	d.Release(inUse, d.now)
	r.Now, r.Clock = d.now, d.clock
	if r.MaxAge == 0 {
		r.MaxAge = 100 * time.Hour
	}
	if r.Want == nil {
		r.Want = wantKiB(0)
	}
	if r.Low == (tenantfs.Use{}) {
		r.Low = r.Want()
	}
	if r.Free == nil {
		r.Free = func() tenantfs.Use { return tenantfs.Use{} }
	}
	if r.FreeCaches == nil {
		r.FreeCaches = func(func() bool) {}
	}
	c, err := d.Collect(d.t.Context(), r)
	d.must(err)
	return c
}

// want checks which tasks still have a directory.
func (d *testDisk) want(tasks ...string) {
	d.t.Helper()
	entries, _ := os.ReadDir(d.dir + "/slaves/a/frameworks") // it is missing without tasks
	var left []string
	for _, e := range entries {
		left = append(left, e.Name())
	}
	if slices.Sort(tasks); !slices.Equal(left, tasks) {
		d.t.Fatalf("left are %q, want %q", left, tasks)
	}
}

// TestCollectByAge checks that Collect removes old, unused sandboxes and their empty parents, keeps those that are in use, young or have
// recent output, and does not follow symlinks.
func TestCollectByAge(t *testing.T) {
	d, outside := newTestDisk(t), t.TempDir()
	d.must(os.WriteFile(outside+"/kept", nil, 0o600))
	backdate := func(path string) { d.must(os.Chtimes(path, time.Time{}, d.now.Add(-200*time.Hour))) }
	old, written := d.leave("a-old-result", 1, 0), d.leave("a-written", 1, 0)
	d.must(os.Symlink(outside, old+"/link"))
	d.must(os.WriteFile(written+"/stdout", nil, 0o600))
	backdate(old)
	backdate(written)
	d.leave("a-running", 1, 200)
	d.leave("a-young", 1, 99)
	d.leave("a-silent", 1, 200)
	NoteEnd(d.dir, runOf("a-silent"))
	d.must(MakeAt(d.dir, workdir.Standalone("s"), nil, workdir.Run{}, nil))
	d.restart()

	if c := d.collect(Rules{}, "a-running"); c != (Collected{Removed: 1, Pending: 4}) {
		t.Errorf("got %+v, want 1 removed and 4 pending", c)
	}
	d.want("a-running", "a-young", "a-written", "a-silent")
	d.now = d.now.Add(2 * time.Hour)
	d.collect(Rules{}) // The task that ran has just ended, although its files are old.
	d.want("a-running", "a-written", "a-silent")
	d.now = d.now.Add(101 * time.Hour)
	d.collect(Rules{})
	if left, _ := filepath.Glob(d.dir + "/s*/*"); len(left) > 0 {
		t.Errorf("left are %q", left)
	}
	_, err := os.Stat(outside + "/kept")
	d.must(err)
}

// TestCollectIgnoresFutureDates checks that a task can't keep its sandbox by postdating it.
func TestCollectIgnoresFutureDates(t *testing.T) {
	d := newTestDisk(t)
	d.leave("a-sly", 1, -50_000)
	d.restart()
	d.now = d.now.Add(101 * time.Hour)
	d.collect(Rules{})
	d.want()
}

// TestCollectAfterSlowClock ends a task under a clock that is a year behind. The correction of the clock does not age its sandbox.
func TestCollectAfterSlowClock(t *testing.T) {
	const year = 365 * 24
	d := newTestDisk(t)
	d.leave("a-result", 1, year)
	d.restart()
	start := clocktest.Reading(d.now, 0)
	d.clock.Observe(clocktest.Step(start, -year*time.Hour))
	d.clock.Observe(start.Add(time.Hour))
	d.now = start.Add(99 * time.Hour)
	d.collect(Rules{})
	d.want("a-result")
	d.now = start.Add(101 * time.Hour)
	d.collect(Rules{})
	d.want()
}

// TestMakeDuringPrune checks that the removal of an executor's old sandbox does not fail its next launch.
func TestMakeDuringPrune(t *testing.T) {
	work := t.TempDir()
	root, err := os.OpenRoot(work)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	run := workdir.Run{Agent: "a", Framework: "f", Executor: "e", Container: "new"}
	var pruner sync.WaitGroup
	defer pruner.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	pruner.Go(func() {
		for ctx.Err() == nil {
			prune(root, filepath.Join(run.Runs(), "old"))
		}
	})
	for range 50 {
		if _, err := Make(work, run, nil, nil); err != nil {
			t.Fatal(err)
		}
		_ = root.RemoveAll(run.Runs()) // the pruner may be faster
	}
}

// TestOrderOfRemoval lets a disk lack more and more, for each reason that removes sandboxes early.
func TestOrderOfRemoval(t *testing.T) {
	order := []string{"a-old-failure", "a-new-failure", "a-old-result", "a-new-result"}
	for name, rules := range map[string]func(d *testDisk, gone int) Rules{
		"disk": func(d *testDisk, gone int) Rules {
			return Rules{Free: d.freeOf(4 * 64), Want: wantKiB(int64(gone) * 64)}
		},
		"share": func(d *testDisk, gone int) Rules {
			return Rules{Free: d.freeOf(4 * 64), Spent: map[string]tenantfs.Use{"a": {Bytes: int64(gone) * 64 << 10}}}
		},
		"projects": func(_ *testDisk, gone int) Rules { return Rules{MissingProjects: min(gone, 1)} },
	} {
		t.Run(name, func(t *testing.T) {
			d := newTestDisk(t)
			for i, hours := range []int{2, 1, 4, 3} {
				d.leave(order[i], 64, hours)
			}
			for gone := range 5 {
				if gone == 2 {
					d.restart()
				}
				c := d.collect(rules(d, gone))
				d.want(slices.Clone(order[gone:])...)
				if wantEarly := gone > 2; c.Short || (c.Early == 1) != wantEarly {
					t.Errorf("got %+v after %d removals", c, gone)
				}
			}
		})
	}
}

// TestCachesGoFirst checks that no sandbox is removed if caches free enough, and that Collect reports a disk that stays short.
func TestCachesGoFirst(t *testing.T) {
	d := newTestDisk(t)
	d.leave("a-failure", 64, 1)
	d.must(os.WriteFile(d.dir+"/data", make([]byte, 64<<10), 0o600))
	r := Rules{Free: d.freeOf(128), Want: wantKiB(64), FreeCaches: func(enough func() bool) {
		if !enough() {
			_ = os.Remove(d.dir + "/data") // the second collection finds no cache
		}
	}}
	d.collect(r)
	d.want("a-failure")
	r.Want = wantKiB(1024)
	if c := d.collect(r); !c.Short || c.Removed != 1 {
		t.Errorf("got %+v, want one removal and a short disk", c)
	}
}

// TestImagesGoBeforeResults checks that BeforeResults can spare the results, and that it is called once and only for them.
func TestImagesGoBeforeResults(t *testing.T) {
	d := newTestDisk(t)
	d.leave("a-failure", 64, 3)
	d.leave("a-result1", 64, 2)
	d.leave("a-result2", 64, 1)
	d.must(os.WriteFile(d.dir+"/data", make([]byte, 64<<10), 0o600)) // an unused image
	calls := 0
	r := Rules{Free: d.freeOf(256), BeforeResults: func(enough func() bool) {
		calls++
		if !enough() {
			_ = os.Remove(d.dir + "/data") // the last collection finds no image
		}
	}}
	for i, left := range [][]string{{"a-result1", "a-result2"}, {"a-result1", "a-result2"}, nil} {
		r.Want = wantKiB(64 << i)
		d.collect(r)
		d.want(left...)
		if calls != i {
			t.Errorf("collection %d: got %d calls in all", i, calls)
		}
	}
}

// TestGarbageIsShared checks that a principal's sandboxes cost it its own when the disk or the project IDs run out, and not the older
// logs and results of another principal. Only large failed attempts go before the results of others.
func TestGarbageIsShared(t *testing.T) {
	for _, flood := range []string{"result", "failure"} {
		for _, short := range []string{"disk", "projects"} {
			d := newTestDisk(t)
			d.leave("modest-failure", 64, 50)
			d.leave("modest-result", 256, 50)
			for n := range 10 {
				d.leave(fmt.Sprint("greedy-", flood, n), 128, 10-n)
			}
			r := Rules{MissingProjects: 7}
			if short == "disk" {
				d.leave("sloppy-failure", 512, 1)
				r = Rules{Free: d.freeOf(64 + 256 + 3*128), Spared: tenantfs.Use{Bytes: 100 << 10}}
			}
			if flood == "failure" && short == "disk" { // Results go last, so the large failures go in the order of their tenants' sizes.
				r.Free = d.freeOf(64 + 256)
				d.collect(r)
				d.want("modest-failure", "modest-result")
				continue
			}
			d.collect(r)
			d.want("modest-failure", "modest-result", "greedy-"+flood+"7", "greedy-"+flood+"8", "greedy-"+flood+"9")
		}
	}
}

// TestSpaceForLaunch checks that sandboxes give way to the size of a task, but only if that size then fits.
func TestSpaceForLaunch(t *testing.T) {
	d := newTestDisk(t)
	d.leave("a-failure", 256, 1)
	d.leave("a-result", 256, 2)
	d.collect(Rules{Free: d.freeOf(1000), NeededBytes: 2000 << 10})
	d.want("a-failure", "a-result")
	if c := d.collect(Rules{Free: d.freeOf(1000), NeededBytes: 700 << 10}); c.Short {
		t.Error("the disk counts as short")
	}
	d.want("a-result")
}

// TestRunningTasksCostOnlyTheirTenant fills the disk with a running task. Only its own tenant loses sandboxes, until other files fill the
// disk too.
func TestRunningTasksCostOnlyTheirTenant(t *testing.T) {
	d := newTestDisk(t)
	d.leave("modest-failure", 64, 50)
	d.leave("modest-result", 64, 50)
	d.leave("greedy-result", 4, 1)
	d.leave("greedy-running", 1024, 0)
	r := Rules{Free: d.freeOf(1200), Want: wantKiB(500), Held: map[string]tenantfs.Use{"greedy": {Bytes: 1 << 20}}, IsLasting: true}
	d.collect(r, "greedy-running")
	d.want("modest-failure", "modest-result", "greedy-running")
	r.Want = wantKiB(2048)
	d.collect(r, "greedy-running")
	d.want("greedy-running")
}

// TestProjectsInUseLeaveGarbage lets a running task group of one principal hold all other project IDs. Another principal must keep its
// newest sandboxes, although IDs are still missing.
func TestProjectsInUseLeaveGarbage(t *testing.T) {
	d := newTestDisk(t)
	for n := range 5 {
		d.leave(fmt.Sprint("modest-", n), 0, 10-n)
	}
	d.leave("greedy-group", 0, 20)
	for range 2 {
		d.collect(Rules{MissingProjects: 750, KeepWithProject: 3}, "greedy-group")
		d.want("greedy-group", "modest-2", "modest-3", "modest-4")
	}
}

// TestCollectForShare checks that only a tenant that has used up its share loses young sandboxes, and that it keeps a few logs.
func TestCollectForShare(t *testing.T) {
	d := newTestDisk(t)
	for _, principal := range []string{"spent", "other"} {
		d.leave(principal+"-large", 2048, 2)
		d.leave(principal+"-small", 1, 1)
	}
	r := Rules{Spent: map[string]tenantfs.Use{"spent": {Bytes: 1 << 30}}, Spared: tenantfs.Use{Bytes: 1 << 20, Files: 100}}
	d.collect(r)
	r.FreeCaches = func(func() bool) { t.Error("the caches are emptied again") }
	d.collect(r)
	d.want("spent-small", "other-large", "other-small")
}

// TestRemovalIsAtomic stops a removal before its first deleted file, as a crash would. Readers must not find the sandbox, and the next
// process must finish the removal.
func TestRemovalIsAtomic(t *testing.T) {
	d := newTestDisk(t)
	path := d.leave("a-result", 1, 1)
	d.leave("a-other-result", 1, 0)
	root, err := os.OpenRoot(d.dir)
	d.must(err)
	defer root.Close()
	_, err = moveAway(root, runOf("a-result").Dir())
	d.must(err)
	if d.store.Check(path) == nil {
		t.Error("a reader takes the sandbox for complete")
	}
	d.restart()
	d.collect(Rules{})
	d.want("a-other-result")

	// The kernel reports the order of the changes.
	events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	d.must(err)
	defer unix.Close(events)
	_, err = unix.InotifyAddWatch(events, runOf("a-other-result").Path(d.dir), unix.IN_MOVE_SELF|unix.IN_DELETE)
	d.must(err)
	d.collect(Rules{MissingProjects: 1})
	buffer := make([]byte, 4096)
	_, err = unix.Read(events, buffer)
	d.must(err)
	if mask := binary.NativeEndian.Uint32(buffer[4:]); mask&unix.IN_MOVE_SELF == 0 {
		t.Errorf("the first change of the sandbox was %#x, want its rename", mask)
	}
}

// TestCostOfOldSandboxes counts the reads and the allocations of collections beside many old sandboxes, and measures their memory.
func TestCostOfOldSandboxes(t *testing.T) {
	const n = 2000
	d := newTestDisk(t)
	for i := range n {
		run := workdir.Run{Agent: "a", Framework: "f", Executor: ids.ExecutorID(fmt.Sprint("sweep-0123456789.", i))}
		d.must(os.MkdirAll(filepath.Join(d.dir, run.Runs(), fmt.Sprintf("%036d", i)), 0o700))
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	d.Collector = NewCollector(d.dir, func(string) bool { d.reads++; return false })
	before := heap()
	if c := d.collect(Rules{}); c.Pending != n {
		t.Fatalf("got %+v, want %d pending", c, n)
	}
	if each := (heap() - before) / n; each > 160 {
		t.Errorf("each old sandbox takes %d bytes", each)
	}
	d.reads = 0
	if allocations := testing.AllocsPerRun(5, func() { d.collect(Rules{}) }); allocations > 50 || d.reads > 0 {
		t.Errorf("an idle collection makes %v allocations, and reads %d sandboxes", allocations, d.reads)
	}
	d.leave("b-new", 1, 0)
	if c := d.collect(Rules{}); c.Pending != n+1 || d.reads != 1 {
		t.Errorf("after one task: got %+v and %d reads", c, d.reads)
	}
}

// TestSizesAreMeasuredOnce checks that a disk that stays nearly full costs one measurement for each new sandbox.
func TestSizesAreMeasuredOnce(t *testing.T) {
	x, measured := index{}, 0
	for i := range 100 {
		x.add("t", &unused{prefix: unique.Make(""), ended: int64(i)})
		x["t"][other].measure(func(*unused) tenantfs.Use { measured++; return tenantfs.Use{Bytes: 1024} })
	}
	x.delete("t", x.oldest("t"))
	if size := x["t"][other].size; measured != 100 || size.Bytes != 99*1024 {
		t.Errorf("%d measurements gave %+v", measured, size)
	}
}

// TestResultsAreNotRemovedInVain has a disk that other programs keep fuller than the agent wants.
func TestResultsAreNotRemovedInVain(t *testing.T) {
	d := newTestDisk(t)
	d.leave("ann-failed", 64, 1)
	d.leave("ann-result1", 64, 3)
	d.leave("ann-result2", 64, 2)
	r := Rules{Free: d.freeOf(1024), Want: wantKiB(2048), Low: wantKiB(512)()}
	d.collect(r)
	d.want("ann-result1", "ann-result2")

	r.Free = d.freeOf(600) // Tasks would suffer.
	d.collect(r)
	d.want("ann-result2")
}

// TestSparedTenantsDoNotCount has a disk that only the sandboxes of a tenant who need not help could relieve.
func TestSparedTenantsDoNotCount(t *testing.T) {
	d := newTestDisk(t)
	d.leave("ann-result", 64, 1)
	d.leave("bob-result", 640, 1)
	held := map[string]tenantfs.Use{"ann": {Bytes: 1 << 30}}
	d.collect(Rules{Free: d.freeOf(1704), Want: wantKiB(1500), Low: wantKiB(100)(), Held: held})
	d.want("ann-result", "bob-result")
}

// TestResultsOutlastPassingShortage has a disk that another program has filled so far that all results together would not end the shortage.
func TestResultsOutlastPassingShortage(t *testing.T) {
	d := newTestDisk(t)
	d.leave("ann-failed", 64, 1)
	d.leave("ann-result", 64, 2)
	r := Rules{Free: d.freeOf(256), Want: wantKiB(768)}
	if c := d.collect(r); !c.Patient || !c.Short {
		t.Errorf("got %+v, want a short disk and spared results", c)
	}
	d.want("ann-result")
	r.IsLasting = true
	if c := d.collect(r); c.Patient {
		t.Errorf("got %+v for a lasting shortage", c)
	}
	d.want()
}

// TestResultsStayAsPromised lowers gc_delay, and then raises it. A result stays for the longer one of its promise and the present delay.
func TestResultsStayAsPromised(t *testing.T) {
	d := newTestDisk(t)
	d.store.KeepFor = 100 * time.Hour
	d.leave("a-failure", 1, 50)
	d.leave("a-promised-result", 1, 50)
	d.store.KeepFor = time.Hour
	d.leave("a-later-result", 1, 2)
	d.restart()
	d.collect(Rules{MaxAge: time.Hour})
	d.want("a-promised-result")
	d.now = d.now.Add(51 * time.Hour)
	d.collect(Rules{MaxAge: 200 * time.Hour})
	d.want("a-promised-result")
	if c := d.collect(Rules{MaxAge: time.Hour}); c.Early > 0 {
		t.Errorf("got %+v, but the promise has ended", c)
	}
	d.want()
}

// TestResultsGiveUpTheirProjects checks that a lack of project IDs costs only the results that can't leave their project.
func TestResultsGiveUpTheirProjects(t *testing.T) {
	d := newTestDisk(t)
	d.leave("a-result1", 1, 3)
	stuck := d.leave("a-result2", 1, 2)
	d.leave("a-result3", 1, 1)
	var asked int
	d.collect(Rules{MissingProjects: 2, ShareProject: func(path, tenant string) bool {
		asked++
		return path != stuck && tenant == string(principalKey("a"))
	}})
	d.want("a-result1", "a-result3")
	if asked != 2 {
		t.Errorf("%d results were moved, want 2", asked)
	}
}

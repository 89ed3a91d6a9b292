package disk

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/qos/disk/space"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/internal/diskspace"
	"mezzo/internal/testenv"
)

const mib = 1 << 20

// start runs a Manager for one target, whose sandbox is workDir/sandbox. exceeded is set when it exceeds its limit.
func start(t *testing.T, workDir string, target Target, layerErr error) (m *Manager, exceeded *atomic.Bool) {
	exceeded = new(atomic.Bool)
	if err := os.MkdirAll(filepath.Join(workDir, "meta"), 0o700); err != nil {
		t.Fatal(err)
	}
	m = New(Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: workDir, Interval: 10 * time.Millisecond, Enforce: true,
		FindLayer: func(context.Context, ids.ContainerID) (string, error) { return "", layerErr },
		Exceeded:  func(ids.ContainerID, Use) { exceeded.Store(true) },
	})
	target.Container, target.Members, target.Dirs = "c", []Member{{Container: "c"}}, []string{filepath.Join(workDir, "sandbox")}
	m.Set([]Target{target})
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return m, exceeded
}

// allocate gives the file "data" in the sandbox blocks for its first bytes. mode is that of fallocate(2).
func allocate(t *testing.T, workDir string, mode uint32, bytes int64) {
	t.Helper()
	_ = os.Mkdir(filepath.Join(workDir, "sandbox"), 0o700) // it may exist
	f, err := os.OpenFile(filepath.Join(workDir, "sandbox", "data"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), mode, 0, bytes); err != nil {
		t.Fatal(err)
	}
}

// TestPartialMeasurement checks that a task is killed if the part of its files that can be measured exceeds its limit.
func TestPartialMeasurement(t *testing.T) {
	dir := t.TempDir()
	allocate(t, dir, 0, 2*mib)
	_, exceeded := start(t, dir, Target{LimitBytes: mib}, syscall.EIO)
	testenv.Until(t, "the task exceeds its limit", exceeded.Load)
}

// TestSpareBlocks checks that the blocks which the agent may have preallocated don't count, and that a task can't hide more
// beyond the ends of its files.
func TestSpareBlocks(t *testing.T) {
	dir := testenv.SmallDisk(t, 64)
	allocate(t, dir, 0, 16*mib-64<<10)
	allocate(t, dir, unix.FALLOC_FL_KEEP_SIZE, 17*mib-64<<10)
	m, exceeded := start(t, dir, Target{LimitBytes: 16 * mib, ReservedBytes: 16 * mib}, nil)
	testenv.Until(t, "the task is measured", func() bool { return m.Status().Containers["c"].Used.Bytes > 0 })
	if exceeded.Load() {
		t.Fatalf("a task within its limit is killed: %+v", m.Status().Containers)
	}
	allocate(t, dir, unix.FALLOC_FL_KEEP_SIZE, 18*mib)
	testenv.Until(t, "the task exceeds its limit", exceeded.Load)
}

// TestOvercommitted checks that the agent pledges a reservation as far as it fits, and ends the pledge with its task.
func TestOvercommitted(t *testing.T) {
	dir := testenv.SmallDisk(t, 64)
	m, _ := start(t, dir, Target{ReservedBytes: 100 * mib}, nil)
	free := func() uint64 {
		s, _ := m.Unreserved(dir)
		return s.FreeBytes
	}
	testenv.Until(t, "most of the disk is pledged", func() bool { return IsOvercommitted(dir) && free() < 12*mib })
	m.Set(nil)
	testenv.Until(t, "the disk is free", func() bool { return !IsOvercommitted(dir) && free() > 40*mib })
}

// TestLimitFallsDuringMeasurement checks that an executor is not killed for the volume of a task that has just ended.
func TestLimitFallsDuringMeasurement(t *testing.T) {
	dir, volumeDir := t.TempDir(), t.TempDir()
	allocate(t, volumeDir, 0, 2*mib)
	exceeded := false
	m := New(Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: dir, Enforce: true,
		FindLayer: func(context.Context, ids.ContainerID) (string, error) { return "", nil },
		Exceeded:  func(ids.ContainerID, Use) { exceeded = true },
	})
	alone := Target{Container: "c", Dirs: []string{filepath.Join(dir, "sandbox")}, LimitBytes: mib}
	withTask := alone
	withTask.Volumes, withTask.LimitBytes = []string{volumeDir}, 4*mib
	found := m.measure(t.Context(), withTask, time.Now())
	m.Set([]Target{alone})
	m.updateEntries(t.Context())
	if m.record(t.Context(), found); exceeded {
		t.Fatal("the executor is killed for a volume that it no longer has")
	}
	allocate(t, dir, 0, 2*mib)
	if m.record(t.Context(), m.measure(t.Context(), alone, time.Now())); !exceeded {
		t.Error("the new limit is not enforced")
	}
}

// TestThawIsRetried checks that a container still counts as frozen if the Manager could not even look up its cgroup.
func TestThawIsRetried(t *testing.T) {
	frozen := true
	m := New(Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: t.TempDir(), SetFrozen: func(_ ids.ContainerID, is bool, _ string) { frozen = is },
	})
	target := Target{Container: "c", Members: []Member{{Container: "c", PID: uint32(os.Getpid())}}}
	m.entries = []*entry{{Target: target, applied: true, stopped: true, reported: true}}
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	failed := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: files.Max})
	m.applyStates(time.Now())
	if err := errors.Join(failed, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files)); err != nil {
		t.Fatal(err)
	}
	if !frozen || !m.entries[0].stopped {
		t.Fatal("the container counts as thawed, although the Manager could open no file")
	}
	if m.applyStates(time.Now()); frozen || m.entries[0].stopped {
		t.Error("the Manager did not try again")
	}
}

// TestReasonChanges lets one call of fallocate first exceed the tenant's share, and then fill the disk.
func TestReasonChanges(t *testing.T) {
	var reasons []string
	m := New(Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: t.TempDir(),
		SetFrozen: func(_ ids.ContainerID, _ bool, why string) { reasons = append(reasons, why) },
	})
	m.entries = []*entry{{Target: Target{Container: "c", Principal: "ann", Dirs: []string{"sandbox"}}, applied: true, stopped: true}}
	m.decision = space.Decision{States: map[ids.ContainerID]space.State{"c": space.Frozen}, OverShare: map[string]bool{"ann": true}}
	for _, m.decision.Short = range []bool{false, false, true, true} {
		m.applyStates(time.Now())
	}
	if len(reasons) != 2 || !strings.Contains(reasons[1], "the agent's disk is nearly full") {
		t.Errorf("the framework got these reasons: %q", reasons)
	}
}

// TestLaunchIsStopped lets a launch write without end, like the download of an endless URI.
func TestLaunchIsStopped(t *testing.T) {
	for _, share := range []bool{false, true} {
		dir := testenv.SmallDisk(t, 64)
		synctest.Test(t, func(t *testing.T) {
			m := New(Config{WorkDir: dir, Enforce: true, Share: share})
			admit := func(principal, sandbox string) context.Context {
				grant, err := m.Admit(t.Context(), Request{Principal: principal, Purpose: space.ForLaunch, Launch: Launch{Dirs: []string{sandbox}}})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(grant.Release)
				return grant.Context
			}
			greedy, modest := admit("greedy", dir+"/sandbox"), admit("modest", dir+"/small")
			for n := int64(1); greedy.Err() == nil; n++ {
				allocate(t, dir, 0, n*mib) // fails the test on a full disk
				if err := os.WriteFile(dir+"/small", make([]byte, n<<10), 0o600); err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Second)
			}
			disk, _ := diskspace.Of(dir)
			if !errors.Is(context.Cause(greedy), errs.Exhausted) || modest.Err() != nil || disk.FreeBytes > 10*mib != share {
				t.Errorf("share %t: %d bytes are free; the launches ended with %v and %v", share, disk.FreeBytes, context.Cause(greedy), modest.Err())
			}
		})
	}
}

// TestMeasurementsAreShared checks that the containers of one principal can't take all turns of the measurer.
func TestMeasurementsAreShared(t *testing.T) {
	dir := t.TempDir()
	m := New(Config{WorkDir: dir})
	for range 10 * maxUrgent {
		m.entries = append(m.entries, &entry{Target: Target{Principal: "greedy", Dirs: []string{dir}}})
	}
	modest := &entry{Target: Target{Principal: "modest", Dirs: []string{dir}}}
	m.entries = append(m.entries, modest)
	t.Cleanup(m.workers.Wait)
	if m.startMeasurements(t.Context(), time.Now(), 0); modest.measuring.IsZero() {
		t.Error("the container of the second principal is not measured")
	}
}

// TestStoredSnapshotsCount checks that a team's snapshots are part of its share, also on an agent without its tasks.
func TestStoredSnapshotsCount(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "meta"), 0o700); err != nil {
		t.Fatal(err)
	}
	m := New(Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: dir, Interval: 10 * time.Millisecond, Enforce: true, Share: true,
		Stored: func() map[string]space.Use { return map[string]space.Use{"team:shop": {Bytes: 7 * mib}} },
	})
	m.Set(nil)
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	testenv.Until(t, "the team holds its snapshots", func() bool { return m.Status().held["team:shop"].Bytes == 7*mib })
}

// TestFilesOfStepsCount checks that all that steps keep is part of a team's share. A few sparse files make a huge listing.
func TestFilesOfStepsCount(t *testing.T) {
	dir := t.TempDir()
	v := volume.Open(volume.Config{WorkDir: dir}).Named(workdir.Owner{Role: "shop", Principal: "team:shop"}, "db")
	if err := os.Mkdir(filepath.Join(dir, "meta"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{volume.Incoming + "/data", volume.Taken, volume.Fetched} {
		if err := errors.Join(os.MkdirAll(v.Path(name), 0o700), os.WriteFile(v.Path(name+"/x"), make([]byte, mib), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	m := New(Config{Log: slog.New(slog.DiscardHandler), WorkDir: dir, Interval: 10 * time.Millisecond, Enforce: true, Share: true})
	m.Set(nil)
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	testenv.Until(t, "the team holds the copy and both listings", func() bool { return m.Status().held["team:shop"].Bytes/mib == 3 })
}

// TestLeftoversOfEarlierProcess starts on the files that a killed agent can leave: its preallocated file, and the marker
// for reservations that exceed that file.
func TestLeftoversOfEarlierProcess(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/meta", 0o700),
		os.WriteFile(dir+"/meta/set-aside", nil, 0o600), os.WriteFile(dir+"/meta/disk-overcommitted", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	start(t, dir, Target{ReservedBytes: mib, Adopted: true}, nil)
	testenv.Until(t, "the files are gone", func() bool {
		left, err := os.ReadDir(dir + "/meta")
		return err == nil && len(left) == 0
	})
}

// TestRetainedCopyCounts checks that the data of a deleted volume counts against its team until it is purged.
func TestRetainedCopyCounts(t *testing.T) {
	dir, owner := t.TempDir(), workdir.Owner{Role: "shop", Principal: "team:shop"}
	data := filepath.Join(workdir.NamedVolumesDir(dir, owner), "db@7", "data")
	if err := errors.Join(os.MkdirAll(data, 0o700), os.WriteFile(filepath.Join(data, "rows"), make([]byte, mib), 0o600)); err != nil {
		t.Fatal(err)
	}
	m := New(Config{WorkDir: dir, Interval: 10 * time.Millisecond, Enforce: true, Share: true})
	var running sync.WaitGroup
	running.Go(func() { m.watchIdleVolumes(t.Context()) })
	t.Cleanup(running.Wait)
	testenv.Until(t, "the copy counts", func() bool { return m.idle.byTenant()[owner.Principal].Bytes >= mib })
	if err := os.RemoveAll(filepath.Dir(data)); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "its room is free", func() bool { return m.idle.byTenant()[owner.Principal].Bytes == 0 })
}

// TestSleeperIsMeasuredRarely counts the measurements of a container in ten minutes.
func TestSleeperIsMeasuredRarely(t *testing.T) {
	for _, row := range []struct {
		name    string
		runs    time.Duration
		volumes []string
		want    int
	}{{"it sleeps", 0, nil, 2}, {"it runs", 1, nil, 40}, {"it has a volume", 0, []string{t.TempDir()}, 40}} {
		cpu := time.Second
		m := New(Config{
			Log: slog.New(slog.DiscardHandler), WorkDir: t.TempDir(), Interval: 15 * time.Second,
			FindLayer: func(context.Context, ids.ContainerID) (string, error) { return "", nil },
			CPUTime:   func(ids.ContainerID) (time.Duration, error) { return cpu, nil },
		})
		e := &entry{Target: Target{Container: "c", Members: []Member{{Container: "c"}}, Dirs: []string{t.TempDir()}, Volumes: row.volumes}}
		got := 0
		for second := range int64(600) {
			cpu += row.runs
			if now := time.Unix(second, 0); m.isDue(e, now, 0) {
				e.last = m.measure(t.Context(), e.Target, now)
				e.last.ended = now
				got++
			}
		}
		if got != row.want {
			t.Errorf("%s: %d measurements, want %d", row.name, got, row.want)
		}
	}
}

// TestLayerIsFoundOnce checks that later measurements cost no call of containerd, and still see the layer grow.
func TestLayerIsFoundOnce(t *testing.T) {
	dir, layer := t.TempDir(), t.TempDir()
	var calls atomic.Int64
	m := New(Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: dir, Interval: time.Millisecond,
		FindLayer: func(context.Context, ids.ContainerID) (string, error) {
			calls.Add(1)
			return layer, nil
		},
	})
	m.Set([]Target{{Container: "c", Members: []Member{{Container: "c"}}, Dirs: []string{dir}}})
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	testenv.Until(t, "the task is measured", func() bool { return len(m.Status().Containers) > 0 })
	allocate(t, layer, 0, mib)
	testenv.Until(t, "the layer has grown", func() bool { return m.Status().Containers["c"].Used.Bytes >= mib })
	if n := calls.Load(); n != 1 {
		t.Errorf("the layer was looked up %d times, want once", n)
	}
}

// TestManyContainersCostLittle runs 1,000 busy containers on a disk with room, and counts the work of five minutes.
func TestManyContainersCostLittle(t *testing.T) {
	const seconds, interval = 300, 15 * time.Second
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var (
			m        *Manager
			mu       sync.Mutex
			measured = map[ids.ContainerID]int{}
			statuses = map[*Status]bool{} // each has cost a step
		)
		m = New(Config{Log: slog.New(slog.DiscardHandler), WorkDir: dir, Interval: interval,
			FindLayer: func(_ context.Context, id ids.ContainerID) (string, error) {
				mu.Lock()
				defer mu.Unlock()
				measured[id]++
				statuses[m.Status()] = true
				return "", nil
			},
		})
		targets := make([]Target, 1000)
		for i := range targets {
			id := ids.ContainerID(strconv.Itoa(i))
			targets[i] = Target{Container: id, Members: []Member{{Container: id}}, Dirs: []string{dir}}
		}
		targets[0].LimitBytes = 1 << 50
		m.Set(targets)
		ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
		defer cancel()
		m.Run(ctx)
		if limited, other := measured["0"], measured["999"]; limited < 18 || other < 3 || other > 5 {
			t.Errorf("measured the container with a limit %d times and another %d times, want about 20 and 4", limited, other)
		}
		if most := len(targets) + seconds; len(statuses) > most {
			t.Errorf("published %d statuses, want at most %d", len(statuses), most)
		}
	})
}

package disk

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
	"mezzo/internal/testenv"
)

// TestAdmitOpensNoFileOfTenant checks a persistent volume in which a task has left something named "data". To open a FIFO would
// block the launch forever, and a symlink could lead to a device such as the machine's watchdog.
func TestAdmitOpensNoFileOfTenant(t *testing.T) {
	dir := t.TempDir()
	outside, volume := filepath.Join(dir, "outside"), t.TempDir()
	if err := unix.Mkfifo(outside, 0o600); err != nil {
		t.Fatal(err)
	}
	writer, err := os.OpenFile(outside, os.O_RDWR, 0) // so that the test fails, and does not hang
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	if err := os.Symlink(outside, filepath.Join(volume, "data")); err != nil {
		t.Fatal(err)
	}
	events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(events)
	if _, err := unix.InotifyAddWatch(events, outside, unix.IN_OPEN); err != nil {
		t.Fatal(err)
	}

	grant, err := New(Config{WorkDir: dir, Enforce: true}).Admit(t.Context(), Request{Launch: Launch{Volumes: []string{volume}}})
	if err != nil {
		t.Fatal(err)
	}
	grant.Release()
	if n, _ := unix.Read(events, make([]byte, 4096)); n > 0 {
		t.Error("the agent has opened the target of a tenant's symlink")
	}
}

func pull(principal string, bytes int64) Request {
	return Request{Principal: principal, Purpose: space.ForImage, Need: space.Use{Bytes: bytes}}
}

// TestResultsUseOnlyTheirOwnReservation covers the copy of an uploaded directory that a task has renamed.
func TestResultsUseOnlyTheirOwnReservation(t *testing.T) {
	m, _ := start(t, testenv.SmallDisk(t, 64), Target{ReservedBytes: 36 * mib}, nil)
	testenv.Until(t, "the reservation is pledged", func() bool { return m.Status().PromisedBytes > 0 })
	for _, c := range []struct {
		id    ids.ContainerID
		bytes int64
		want  error
	}{{"other", 5 * mib, nil}, {"other", 30 * mib, errs.Exhausted}, {"c", 40 * mib, nil}, {"c", 70 * mib, errs.Exhausted}} {
		release, err := m.AdmitResults(c.id, "", tenantfs.Use{Bytes: c.bytes, Files: 1})
		if !errors.Is(err, c.want) {
			t.Errorf("%d MiB for %s: got %v, want %v", c.bytes/mib, c.id, err, c.want)
		} else if err == nil {
			release()
		}
	}
}

// TestReservationsAreNotAdmitted checks that the agent's own work stays out of a reservation, although df shows that as free.
func TestReservationsAreNotAdmitted(t *testing.T) {
	dir := testenv.SmallDisk(t, 64)
	m, _ := start(t, dir, Target{ReservedBytes: 36 * mib}, nil)
	testenv.Until(t, "the reservation is pledged", func() bool { return m.Status().PromisedBytes > 0 })
	if disk, _ := diskspace.Of(dir); disk.FreeBytes < 45*mib {
		t.Errorf("df shows only %d MiB", disk.FreeBytes/mib)
	}
	if grant, err := m.Admit(t.Context(), Request{Purpose: space.ForCopy}); err != nil || grant.MinFree().Bytes < 36*mib {
		t.Errorf("a copy must leave %+v (%v)", grant.MinFree(), err)
	}
	first, err := m.Admit(t.Context(), pull("", 15*mib))
	if second := m.Check(t.Context(), pull("", 15*mib)); err != nil || !errors.Is(second, errs.Exhausted) {
		t.Fatalf("only one of two pulls fits, but they got %v and %v", err, second)
	}
	first.Release()
	if err := m.Check(t.Context(), pull("", 15*mib)); err != nil {
		t.Errorf("after the first pull: %v", err)
	}

	sized, err := m.Admit(t.Context(), Request{Purpose: space.ForLaunch, Launch: Launch{ReservedBytes: 30 * mib, Dirs: []string{dir + "/uri"}}})
	if err := errors.Join(err, os.WriteFile(dir+"/uri", make([]byte, 28*mib), 0o600)); err != nil {
		t.Fatal(err)
	}
	defer sized.Release()
	testenv.Until(t, "a launch whose size does not fit is stopped", func() bool { return sized.Context.Err() != nil })
}

// TestOneSum checks that each kind of a tenant's files counts for each kind of work.
func TestOneSum(t *testing.T) {
	dir := testenv.SmallDisk(t, 64)
	allocate(t, dir, 0, 44*mib)
	held := map[string]space.Use{"greedy": {Bytes: 100 * mib}}
	cache := func(_ context.Context, principal string) (tenantfs.Use, error) {
		return tenantfs.Use(held[principal]), nil
	}
	for kind, add := range map[string]func(*Manager){
		"tasks and volumes": func(m *Manager) { m.status.Store(&Status{held: held}) },
		"images":            func(m *Manager) { m.cfg.Images = cache },
		"uploaded files":    func(m *Manager) { m.cfg.Bundles = cache },
	} {
		m := New(Config{WorkDir: dir, Share: true})
		add(m)
		disk, _ := diskspace.Of(dir)
		for _, purpose := range []space.Purpose{space.ForImage, space.ForBundle, space.ForImport, space.ForCopy, space.ForSnapshot} {
			for _, principal := range []string{"greedy", "modest"} {
				grant, err := m.Admit(t.Context(), Request{Principal: principal, Purpose: purpose})
				if mayWrite := err == nil && grant.MinFree().Bytes < int64(disk.FreeBytes); mayWrite != (principal == "modest") {
					t.Errorf("%s, purpose %d: %s must leave %+v (%v)", kind, purpose, principal, grant.MinFree(), err)
				}
			}
		}
	}
}

// TestRefusedSpaceIsNeverReserved checks that a blob which exceeds its tenant's share takes nothing from others while it is being
// checked. A manifest can declare any size, and a tenant can repeat its pulls without a pause.
func TestRefusedSpaceIsNeverReserved(t *testing.T) {
	m := New(Config{WorkDir: t.TempDir(), Share: true})
	other := errors.New("the images were not added up")
	m.cfg.Images = func(ctx context.Context, principal string) (tenantfs.Use, error) {
		if principal == "greedy" {
			other = m.Check(ctx, pull("ann", 1000))
		}
		return tenantfs.Use{}, nil
	}
	if err := m.Check(t.Context(), pull("greedy", 1<<55)); !errors.Is(err, errs.Exhausted) || other != nil || len(m.work.needs) > 0 {
		t.Errorf("got %v and %v, and %d grants are left", err, other, len(m.work.needs))
	}
}

// TestCopiesShareOneFloor lets a team's first copy fill the disk with files that the Manager does not see.
func TestCopiesShareOneFloor(t *testing.T) {
	dir := testenv.SmallDisk(t, 64)
	synctest.Test(t, func(t *testing.T) {
		m := New(Config{WorkDir: dir, Share: true})
		admit := func(principal string) Grant {
			grant, err := m.Admit(t.Context(), Request{Principal: principal, Purpose: space.ForCopy})
			if err != nil {
				t.Fatal(err)
			}
			return grant
		}
		first := admit("hog")
		expect := func(principal string, same bool) {
			t.Helper()
			if got := admit(principal).MinFree(); (got == first.MinFree()) != same {
				t.Errorf("%s must leave %+v, and the first copy %+v", principal, got, first.MinFree())
			}
		}
		allocate(t, dir, 0, 20*mib)
		<-time.After(time.Hour) // on the clock of synctest
		expect("hog", true)
		expect("shop", false)
		first.Release()
		expect("hog", true)
		<-time.After(2 * floorCooldown)
		expect("hog", false)
	})
}

// TestSlowPullStopsNoSnapshot checks that a layer which a registry declares, and never sends, holds up only other pulls.
func TestSlowPullStopsNoSnapshot(t *testing.T) {
	m := New(Config{WorkDir: testenv.SmallDisk(t, 64), Share: true, Headroom: 0.5})
	if _, err := m.Admit(t.Context(), pull("greedy", 35*mib)); err != nil {
		t.Fatal(err)
	}
	for _, principal := range []string{"ann", ""} { // the masters' backups have none
		if err := m.Check(t.Context(), Request{Principal: principal, Purpose: space.ForSnapshot}); err != nil {
			t.Errorf("a snapshot of %q: %v", principal, err)
		}
	}
	if err := m.Check(t.Context(), pull("ann", 35*mib)); !errors.Is(err, errs.Exhausted) {
		t.Errorf("a second pull that does not fit beside the first: %v", err)
	}
}

// TestImportLeavesLaterReservations checks that a tenant gains nothing by beginning an import early, and sending its files late.
func TestImportLeavesLaterReservations(t *testing.T) {
	m := New(Config{WorkDir: t.TempDir()})
	grant, err := m.Admit(t.Context(), Request{Purpose: space.ForImport})
	if err != nil {
		t.Fatal(err)
	}
	for _, promised := range []int64{36 * mib, 0} {
		m.status.Store(&Status{PromisedBytes: promised})
		if got := grant.MinFree().Bytes; got != promised {
			t.Errorf("the import must leave %d bytes, but %d are reserved", got, promised)
		}
	}
}

// TestReservationsCountAsHeadroom checks that tasks with large sizes don't make an empty disk short, which would remove all results.
func TestReservationsCountAsHeadroom(t *testing.T) {
	m, disk := New(Config{WorkDir: t.TempDir(), Headroom: 0.1}), diskspace.Space{Bytes: 100_000 * mib}
	for promised, want := range map[int64]int64{0: 10_000, 4000: 6000, 95_000: 768} {
		m.status.Store(&Status{PromisedBytes: promised * mib})
		if got := m.Wanted(disk).Bytes / mib; got != want {
			t.Errorf("with %d MiB reserved, %d MiB must be free besides, want %d", promised, got, want)
		}
	}
}

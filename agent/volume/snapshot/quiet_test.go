package snapshot

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/kopia/kopia/repo/blob"
	"golang.org/x/sys/unix"

	"mezzo/agent/volume/snapshot/kopiarepo"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
)

// quietFixture has a volume with a few old files. change has ways to change it, of which most keep the times of modification.
func quietFixture(t *testing.T) (f *fixture, change map[string]func()) {
	f = newFixture(t)
	if !f.tracksWrites() {
		testenv.Skip(t, "needs ext4, XFS or btrfs")
	}
	f.write("dir/a", noise(1, 8192))
	f.write("dir/b", noise(2, 8192))
	f.check(os.Symlink("a", f.path("dir/link")))
	file, err := os.OpenFile(f.path("dir/b"), os.O_RDWR, 0)
	f.check(err)
	mapped, err := unix.Mmap(int(file.Fd()), 0, 8192, unix.PROT_WRITE|unix.PROT_READ, unix.MAP_SHARED)
	f.check(err, file.Close())
	t.Cleanup(func() { _ = unix.Munmap(mapped) })
	mapped[0]++
	age()
	return f, map[string]func(){
		"a write that hides its time": func() {
			info, err := os.Stat(f.path("dir/a"))
			f.check(err)
			f.patch(f.path("dir/a"), 0, []byte(time.Now().String()))
			f.check(os.Chtimes(f.path("dir/a"), info.ModTime(), info.ModTime()))
		},
		"a write through mmap": func() { mapped[0]++ },
		"a removal":            func() { f.check(os.Remove(f.path("dir/link"))) },
		"a directory's mode":   func() { f.check(os.Chmod(f.path("dir"), 0o700)) },
	}
}

func TestIdleVolumeCostsNothing(t *testing.T) {
	f, change := quietFixture(t)
	o := f.frozen(func() { t.Error("the writers were paused") }, nil)
	o.Default, o.SkipQuiet, o.ScratchDir = true, true, t.TempDir()
	unless := func(id string, in memory) volumes.Snapshot {
		source := f.source()
		source.Unless, source.Repository.Storage = id, in
		all, err := Take(t.Context(), []Source{source}, o)
		f.check(err)
		return all[0]
	}
	last := unless("", f.memory)
	if all, err := kopiarepo.List(t.Context(), f.repo); err != nil || !all[0].Default {
		t.Errorf("the repository does not know that the snapshot is a default one: %+v, %v", all, err)
	}
	closed := f.memory.with(func(op string, id blob.ID, _ int) error {
		t.Errorf("the repository got the request %s %s", op, id)
		return nil
	})
	for what, do := range change {
		if got := unless(last.ID, closed); !got.Unchanged || got.ID != last.ID {
			t.Fatalf("before %s: %+v", what, got)
		}
		do()
		age()
		if last = unless(last.ID, f.memory); last.Unchanged {
			t.Fatalf("%s went unnoticed", what)
		}
		f.wantCopy(last, f.look(f.dir))
	}
	if unless("another", f.memory).Unchanged {
		t.Error("the volume counts as equal to an unknown snapshot")
	}
}

// TestChangeBetweenPassesIsInTheSnapshot checks that only two equal passes replace the pause.
func TestChangeBetweenPassesIsInTheSnapshot(t *testing.T) {
	f, change := quietFixture(t)
	defer func(before time.Duration) { quietTime = before }(quietTime)
	for what, do := range change {
		quietTime = 30 * time.Millisecond
		age()
		paused := false
		o := f.frozen(func() { paused = true }, nil)
		o.SkipQuiet = true
		o.Prepare = func(context.Context) error {
			do()
			quietTime = time.Hour // the change stays recent, however slow this machine is
			return nil
		}
		f.wantCopy(f.take(o), f.look(f.dir))
		if !paused {
			t.Errorf("there was no pause after %s", what)
		}
	}
}

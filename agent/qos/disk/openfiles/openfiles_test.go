package openfiles

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

const mib = 1 << 20

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestDeleted checks that a deleted file counts once, whether it is open or only mapped, and that other files don't.
func TestDeleted(t *testing.T) {
	dir := testenv.SmallDisk(t, 16)
	create := func(name string, bytes int) *os.File {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, make([]byte, bytes), 0o600); err != nil {
			t.Fatal(err)
		}
		f := must(os.Open(path))
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	create("named", 4*mib)
	open, mapped := create("open", mib), create("mapped", 2*mib)
	defer unix.Munmap(must(unix.Mmap(int(open.Fd()), 0, mib, unix.PROT_READ, unix.MAP_SHARED)))
	defer unix.Munmap(must(unix.Mmap(int(mapped.Fd()), 0, mib, unix.PROT_READ, unix.MAP_SHARED)))
	if err := errors.Join(os.Remove(open.Name()), os.Remove(mapped.Name()), mapped.Close()); err != nil {
		t.Fatal(err)
	}
	_, disk, _ := stat(unix.AT_FDCWD, dir)
	if got := Deleted([]int{os.Getpid()}, dir)[disk.dev]; got.Bytes != 3*mib || got.Files != 2 {
		t.Errorf("got %+v, want 3 MiB in 2 files", got)
	}

	empty := must(os.Create(filepath.Join(dir, "empty")))
	defer empty.Close()
	if err := errors.Join(unix.Fallocate(int(empty.Fd()), 0, 0, mib/2), os.Remove(empty.Name())); err != nil {
		t.Fatal(err)
	}
	if got := DeletedUnwritten([]int{os.Getpid()}, dir, Devices{disk.dev: true}); got != mib/2 {
		t.Errorf("%d bytes count as preallocated, want only the 512 KiB that hold no data", got)
	}
}

// TestExtend checks that only a growing file that the process may write gets blocks, within the budget, and that appending to it
// then succeeds on a full disk.
func TestExtend(t *testing.T) {
	dir := testenv.SmallDisk(t, 16)
	on := make(Devices)
	on.Add(dir)
	log, idle := must(os.Create(dir+"/log")), must(os.Create(dir+"/idle"))
	defer log.Close()
	defer idle.Close()
	read := must(os.OpenFile(dir+"/read", os.O_RDONLY|os.O_CREATE, 0o600))
	defer read.Close()

	var x Extender
	x.Extend(time.Now(), []int{os.Getpid()}, on, mib)
	must(log.WriteString("commit"))
	if err := os.WriteFile(read.Name(), []byte("written by another"), 0o600); err != nil {
		t.Fatal(err)
	}
	const budget = 256 << 10
	if r := x.Extend(time.Now(), []int{os.Getpid()}, on, budget); !r.Growing || r.TakenBytes != budget {
		t.Errorf("got %+v, want the whole budget taken", r)
	}
	for _, f := range []*os.File{idle, read} {
		if st, _, _ := stat(int(f.Fd()), ""); st.Blocks*512 > 4096 {
			t.Errorf("%s has %d bytes of blocks", f.Name(), st.Blocks*512)
		}
	}
	if got := string(must(os.ReadFile(log.Name()))); got != "commit" {
		t.Errorf("the log has changed to %.20q", got)
	}
	testenv.FillDisk(t, dir)
	must(log.Write(make([]byte, budget/2)))
	if err := log.Sync(); err != nil {
		t.Error(err)
	}
}

// TestExtendSparse checks that a file which grows by holes gets no blocks, because they would count towards the limit.
func TestExtendSparse(t *testing.T) {
	dir := testenv.SmallDisk(t, 16)
	on := make(Devices)
	on.Add(dir)
	f := must(os.Create(dir + "/sparse"))
	defer f.Close()
	var x Extender
	for size := range int64(4) {
		if err := f.Truncate(size * 64 * mib); err != nil {
			t.Fatal(err)
		}
		x.Extend(time.Now(), []int{os.Getpid()}, on, mib)
	}
	if st, _, _ := stat(int(f.Fd()), ""); st.Blocks*512 > 64<<10 {
		t.Errorf("the file has %d bytes of blocks", st.Blocks*512)
	}
}

package containerizer

import (
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/diskspace"
	"mezzo/internal/testenv"
)

func TestLifelinesWithoutFreeInode(t *testing.T) {
	dir := t.TempDir()
	runtime.LockOSThread() // The thread has a mount namespace of its own, and ends with the test.
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		testenv.Skip(t, "a mount namespace needs root: "+err.Error())
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "nr_inodes=20"); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	spares := (&Config{StateDir: dir}).spareLifelines()
	spares.refill()
	for i := 0; os.WriteFile(fmt.Sprint(dir, "/file", i), nil, 0o600) == nil; i++ {
	}
	if _, err := spares.open(initDir(dir), "check", false /* mayTakeSpare */); !diskspace.IsFull(err) {
		t.Errorf("a command without input gets %v", err)
	}
	for i := range spareLifelineCount + 1 {
		f, err := spares.open(initDir(dir), fmt.Sprint("exec", i), true /* mayTakeSpare */)
		if isLast := i == spareLifelineCount; diskspace.IsFull(err) != isLast || err != nil && !isLast {
			t.Errorf("command %d gets %v", i, err)
		}
		_ = f.Close() // it may be nil
	}
}

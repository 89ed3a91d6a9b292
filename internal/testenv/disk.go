package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// SmallDisk mounts a new ext4 file system of this size until the test ends, and returns its directory.
// It passes options to mkfs.ext4.
func SmallDisk(t testing.TB, megabytes int, options ...string) string {
	t.Helper()
	NeedRoot(t, "mounts a file system")
	NeedProgram(t, "mkfs.ext4", "mount")
	parent, err := os.MkdirTemp("", "mezzo") // t.TempDir is too long for unix sockets
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(parent, "disk")
	t.Cleanup(func() {
		_ = exec.Command("umount", "-l", dir).Run() // fails if the mount did
		_ = os.RemoveAll(parent)
	})
	cmd := exec.Command("sh", "-ec",
		fmt.Sprintf("chmod 711 .; mkdir disk; mkfs.ext4 -qm0 -b4096 -N4000 -Elazy_journal_init %s image %dM; mount -o loop image disk",
			strings.Join(options, " "), megabytes))
	cmd.Dir = parent
	if out, err := cmd.CombinedOutput(); err != nil {
		Skip(t, fmt.Sprintf("can't mount a loop device: %v: %s", err, out))
	}
	return dir
}

// FillDisk takes all free blocks and inodes of a SmallDisk, until the caller calls free.
func FillDisk(t testing.TB, disk string) (free func()) {
	t.Helper()
	dir, err := os.MkdirTemp(disk, "filler")
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(filepath.Join(dir, "bytes"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for n := 0; err == nil; n++ {
		err = os.WriteFile(filepath.Join(dir, fmt.Sprint(n)), nil, 0o600)
	}
	for _, size := range []int{1 << 20, 4096, 4096} {
		for err = nil; err == nil; {
			_, err = f.Write(make([]byte, size))
		}
		_ = f.Sync() // returns blocks that the file system had reserved for the writes
	}
	return func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	}
}

package disk

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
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

	_, done, err := New(Config{WorkDir: dir, Enforce: true}).Admit(t.Context(), Launch{Volumes: []string{volume}})
	if err != nil {
		t.Fatal(err)
	}
	done()
	if n, _ := unix.Read(events, make([]byte, 4096)); n > 0 {
		t.Error("the agent has opened the target of a tenant's symlink")
	}
}

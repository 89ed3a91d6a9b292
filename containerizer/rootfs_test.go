package containerizer

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/errs"
)

// TestSpecialFileIsNotOpened: a socket stands in for a device. Opening it would fail with another error.
func TestSpecialFileIsNotOpened(t *testing.T) {
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err = errors.Join(err, unix.Mknod(dir+"/passwd", unix.S_IFSOCK|0o600, 0)); err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if _, err := readFile(root, "passwd"); !errors.Is(err, errs.Invalid) {
		t.Errorf("got %v, want that it is not a regular file", err)
	}
}

package containerizer

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// TestSpecialFileIsNotOpened checks that readFile rejects a special file, such as a device, without
// opening it. The test uses a socket, because opening one fails with a system error. Getting
// errs.Invalid instead proves that readFile checked the file's type first.
func TestSpecialFileIsNotOpened(t *testing.T) {
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err = errors.Join(err, unix.Mknod(dir+"/passwd", unix.S_IFSOCK|0o600, 0)); err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if _, err := readFile(root, "passwd", tenantAccounts); !errors.Is(err, errs.Invalid) {
		t.Errorf("got %v, want errs.Invalid (not a regular file)", err)
	}
}

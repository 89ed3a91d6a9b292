//go:build root && linux

package projquota

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs"
)

const (
	mib        = 1 << 20
	manyInodes = 1000 // an inode limit that the tests never reach
)

// mountQuota mounts a new ext4 file system with project quotas on a loop device, and returns the
// mount point.
func mountQuota(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)); err != nil { // for writeAsNobody
		t.Fatal(err)
	}
	img, mountPoint := filepath.Join(dir, "img"), filepath.Join(dir, "m")
	for _, c := range [][]string{
		{"modprobe", "-a", "loop", "quota_v2"}, {"truncate", "-s", "200M", img},
		{"mkfs.ext4", "-q", "-O", "project,quota", img},
		{"mkdir", mountPoint}, {"mount", "-o", "loop,prjquota", img, mountPoint},
	} {
		if out, err := exec.Command(c[0], c[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", c, err, out)
		}
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", mountPoint).CombinedOutput(); err != nil {
			t.Errorf("umount: %v\n%s", err, out)
		}
	})
	return mountPoint
}

// writeAsNobody writes a file of the given size as user nobody, because ext4 lets processes with
// CAP_SYS_RESOURCE exceed quotas. It returns EDQUOT if the quota is exceeded.
func writeAsNobody(path string, bytes int) error {
	cmd := exec.Command("dd", "if=/dev/zero", "of="+path, fmt.Sprintf("bs=%d", bytes), "count=1", "status=none")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	cmd.Env = []string{"LC_ALL=C", "PATH=/usr/bin:/bin"}
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), "quota exceeded") {
		return unix.EDQUOT
	}
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// newSandbox creates a world-writable directory that contains a subdirectory "sub" and a 1 MiB file.
func newSandbox(t *testing.T, root, name string) string {
	t.Helper()
	dir := filepath.Join(root, name)
	sub := filepath.Join(dir, "sub")
	if err := errors.Join(os.MkdirAll(sub, 0o777), os.Chmod(sub, 0o777), os.Chmod(dir, 0o777),
		writeAsNobody(filepath.Join(dir, "existing"), mib)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestRootLimit checks that byte and inode limits are enforced per directory and can be changed, and
// that the project ID of a removed directory is reused.
func TestRootLimit(t *testing.T) {
	root := mountQuota(t)
	p, err := Open(root, Range{First: 99, Last: 101})
	if err != nil {
		t.Fatal(err)
	}

	// Each limited directory needs a project ID of its own, and the range has only two beside the shared one.
	a := newSandbox(t, root, "a")
	b := newSandbox(t, root, "b")
	c := newSandbox(t, root, "c")
	limit := func(dir string, bytes, inodes int64) error {
		id, err := p.Of(dir)
		return errors.Join(err, p.Limit(id, tenantfs.Use{Bytes: bytes, Files: inodes}))
	}
	assignOwn := func(dir string) error {
		_, err := p.AssignFree(dir, true)
		return err
	}
	if err := errors.Join(assignOwn(a), assignOwn(b), limit(a, 4*mib, manyInodes), limit(b, 40*mib, manyInodes)); err != nil {
		t.Fatal(err)
	}
	if err := assignOwn(c); !errors.Is(err, errs.Exhausted) {
		t.Errorf("a project for a third directory with only two IDs: got %v, want errs.Exhausted", err)
	}

	// Directory "a" already contains 1 MiB of its 4 MiB, so 2 MiB fit and another 3 MiB don't.
	if err := writeAsNobody(filepath.Join(a, "sub", "fits"), 2*mib); err != nil {
		t.Error(err)
	}
	if err := writeAsNobody(filepath.Join(a, "sub", "more"), 3*mib); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("over the limit: got %v, want EDQUOT", err)
	}
	if err := writeAsNobody(filepath.Join(b, "large"), 30*mib); err != nil {
		t.Errorf("write within the other directory's limit: %v", err)
	}

	// After an agent restart, "a" keeps its ID and its limit can be raised.
	p, err = Open(root, Range{First: 99, Last: 101})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(limit(a, 20*mib, manyInodes), writeAsNobody(filepath.Join(a, "sub", "more"), 3*mib)); err != nil {
		t.Errorf("write after raising the limit: %v", err)
	}

	// Removing "b" frees its ID for "c", which must not inherit the limit of 40 MiB. It already
	// contains 1 MiB of its 3 MiB, so another 3 MiB don't fit.
	if err := errors.Join(os.RemoveAll(b), assignOwn(c), limit(c, 3*mib, manyInodes)); err != nil {
		t.Errorf("reuse the ID of a removed directory: %v", err)
	}
	if err := writeAsNobody(filepath.Join(c, "large"), 3*mib); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("over the new limit of a reused ID: got %v, want EDQUOT", err)
	}

	// Limit "a" to 10 inodes, and try to create 11 files.
	if err := limit(a, 20*mib, 10); err != nil {
		t.Fatal(err)
	}
	for n := range 11 {
		if err = writeAsNobody(filepath.Join(a, "sub", fmt.Sprint("small", n)), 1); err != nil {
			break
		}
	}
	if !errors.Is(err, unix.EDQUOT) {
		t.Errorf("more than 10 files: got %v, want EDQUOT", err)
	}
	if err := limit(a, mib, 0); !errors.Is(err, errs.Invalid) {
		t.Errorf("limit of 0 inodes: got %v, want errs.Invalid", err)
	}
	if err := limit(a, 0, manyInodes); !errors.Is(err, errs.Invalid) {
		t.Errorf("limit of 0 bytes: got %v, want errs.Invalid", err)
	}
}

// TestRootCommon checks that the directories of a common project draw on one quota.
func TestRootCommon(t *testing.T) {
	root := mountQuota(t)
	p, err := Open(root, DefaultRange)
	if err != nil {
		t.Fatal(err)
	}
	a, b, joined := newSandbox(t, root, "a"), newSandbox(t, root, "b"), newSandbox(t, root, "joined")
	id, err := p.AssignFree(a, false)
	if err != nil || p.IsOwn(id) {
		t.Fatalf("got the project %d and the error %v, want a common project", id, err)
	}
	want := tenantfs.Use{Bytes: 6 * mib, Files: manyInodes}
	if err := errors.Join(p.Assign(b, id), p.Assign(joined, id), p.Limit(id, want)); err != nil {
		t.Fatal(err)
	}
	if used, quota, err := p.Get(id); err != nil || used.Bytes/mib != 3 || quota != want {
		t.Errorf("the project uses %v of %v (%v), want 3 MiB of %v", used, quota, err, want)
	}
	if err := writeAsNobody(filepath.Join(b, "sub", "fits"), 2*mib); err != nil {
		t.Error(err)
	}
	if err := writeAsNobody(filepath.Join(joined, "sub", "more"), 2*mib); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("over the allowance: got %v, want EDQUOT", err)
	}
}

// TestRootUnsupported checks that Open rejects a file system without project quotas, and a zero
// Range.
func TestRootUnsupported(t *testing.T) {
	if _, err := Open("/proc", DefaultRange); !errors.Is(err, errs.Unsupported) {
		t.Errorf("file system without project quotas: got %v, want errs.Unsupported", err)
	}
	if _, err := Open(t.TempDir(), Range{}); !errors.Is(err, errs.Invalid) {
		t.Errorf("zero Range: got %v, want errs.Invalid", err)
	}
}

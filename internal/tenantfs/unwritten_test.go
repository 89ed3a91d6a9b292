package tenantfs_test

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/tenantfs"
	"mezzo/internal/testenv"
)

// TestReleaseUnwritten writes pieces into a preallocated file, by write calls and through a mapping, and syncs none of them.
func TestReleaseUnwritten(t *testing.T) {
	const mib = 1 << 20
	dir := testenv.SmallDisk(t, 64)
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Create(dir + "/file")
	check(err)
	want := make([]byte, 16*mib)
	check(unix.Fallocate(int(f.Fd()), 0, 0, 16*mib), unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 16*mib, 8*mib))
	for offset := 100; offset < 8*mib; offset += 64 << 10 { // more extents than one call lists
		_, err := f.WriteAt([]byte("data"), int64(offset))
		check(err)
		copy(want[offset:], "data")
	}
	mapped, err := unix.Mmap(int(f.Fd()), 0, 16*mib, unix.PROT_WRITE, unix.MAP_SHARED)
	check(err, f.Close(), os.Link(dir+"/file", dir+"/link"))

	if tenantfs.ReleaseUnwritten(t.Context(), dir) == nil {
		t.Error("no error names the file that is mapped")
	}
	if n, err := tenantfs.Unwritten(t.Context(), dir); err != nil || n < 16*mib || n > 24*mib {
		t.Errorf("%d bytes of the mapped file are unwritten (%v), want nearly 24 MiB", n, err)
	}

	mapped[12*mib], want[12*mib] = 1, 1
	modified := time.Unix(1e9, 0)
	check(unix.Munmap(mapped), os.Chtimes(dir+"/file", modified, modified), tenantfs.ReleaseUnwritten(t.Context(), dir))
	got, err := os.ReadFile(dir + "/file")
	st, statErr := os.Stat(dir + "/file")
	check(err, statErr)
	if !bytes.Equal(got, want) || !st.ModTime().Equal(modified) {
		t.Errorf("the file has changed: it has %d bytes, and was modified at %v", len(got), st.ModTime())
	}
	if n, err := tenantfs.Unwritten(t.Context(), dir); err != nil || n != 0 {
		t.Errorf("%d bytes are still unwritten (%v)", n, err)
	}
}

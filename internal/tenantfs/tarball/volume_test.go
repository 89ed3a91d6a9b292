package tarball

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

func sh(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// TestVolumeRoundTrip copies a volume, and compares both trees with find and sha256sum. It also checks the archive with GNU tar.
func TestVolumeRoundTrip(t *testing.T) {
	testenv.NeedRoot(t, "gives files to other users")
	from, to, gnu, outside := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	sh(t, from, `mkdir -p base/1 empty; echo row >base/1/table; ln base/1/table twin; ln -s /etc/passwd absolute; ln -s ../twin base/up
		truncate -s 3M sparse; echo end >>sparse; echo x >"$(printf 'odd\n\377')"; mkfifo pipe
		chown -hR 999:70000 .; chmod 700 .; chmod 3770 empty; chmod 400 twin; touch -d 2001-02-03 base base/1`)
	var archive bytes.Buffer
	if err := PackVolume(&archive, openRoot(t, from), true /* live */); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(outside+"/a.tgz", archive.Bytes(), 0o600), UnpackVolume(t.Context(), &archive, to, leaving(0))); err != nil {
		t.Fatal(err)
	}
	sh(t, gnu, "tar xpzf "+outside+"/a.tgz --numeric-owner")
	const list = `{ find . ! -type p ! -type l -printf '%p %y %m %U:%G %n %T@\n'; find . -type l -printf '%p %U %l\n'
		find . -type f -exec sha256sum {} +; } | sort`
	want := sh(t, from, list)
	for _, dir := range []string{to, gnu} {
		if got := sh(t, dir, list); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
	sh(t, to, "test $(du -k sparse | cut -f1) -lt 1024")
}

// onWrite is a writer that calls a function.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

// TestChangeDuringExport changes a file that a running PackVolume has not read yet.
func TestChangeDuringExport(t *testing.T) {
	dir := t.TempDir()
	sh(t, dir, "echo 1 >table")
	w := onWrite(func() {
		began := time.Now()
		testenv.Until(t, "the kernel's coarse clock has moved on", func() bool {
			_ = os.WriteFile(dir+"/table", []byte("2"), 0o600)
			info, err := os.Stat(dir + "/table")
			return err == nil && info.ModTime().After(began)
		})
	})
	if err := PackVolume(w, openRoot(t, dir), false); !errors.Is(err, errs.Conflict) {
		t.Errorf("got %v, want a conflict", err)
	}
	if err := PackVolume(w, openRoot(t, dir), true); err != nil {
		t.Errorf("live: %v", err)
	}
}

func compress(t *testing.T, archive []byte) io.Reader {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write(archive)
	must(t, err, w.Close())
	return &b
}

// TestVolumeOfGNUTar imports an archive that GNU tar has written.
func TestVolumeOfGNUTar(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	from, to := t.TempDir(), t.TempDir()
	archive := sh(t, from, `mkdir -p late implied/d; chmod 751 late; touch late/su implied/d/f; chmod 6755 late/su; truncate -s 1M sparse
		ln -s late l; ln -P l l2; mkfifo pipe
		tar czS --no-recursion late/su implied/d/f sparse l l2 pipe late late/su`)
	must(t, UnpackVolume(t.Context(), strings.NewReader(archive), to, leaving(0)))
	got := sh(t, to, "stat -c %a late late/su implied; stat -c %s sparse; stat -c %h l2; ls")
	if want := "751 755 755 1048576 2 implied l l2 late sparse"; strings.Join(strings.Fields(got), " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func leaving(free int64) func() Cost { return func() Cost { return Cost{Bytes: free} } }

func TestVolumeErrors(t *testing.T) {
	archive := archiveOf(t, "a, b")
	whole, _ := io.ReadAll(compress(t, archive))
	unpack := func(r io.Reader) error { return UnpackVolume(t.Context(), r, t.TempDir(), leaving(0)) }
	if err := UnpackVolume(t.Context(), bytes.NewReader(whole), t.TempDir(), leaving(1<<60)); !errors.Is(err, errs.Exhausted) {
		t.Errorf("without room: got %v", err)
	}
	for n := range len(whole) {
		if err := unpack(bytes.NewReader(whole[:n])); !errors.Is(err, errs.Invalid) {
			t.Fatalf("cut at %d of %d: got %v", n, len(whole), err)
		}
	}
	if err := unpack(compress(t, archive[:1024])); !errors.Is(err, errs.Invalid) {
		t.Errorf("in `tar c | gzip`, tar was killed after the first file: got %v", err)
	}
	broken := io.MultiReader(bytes.NewReader(whole[:20]), iotest.ErrReader(syscall.EIO))
	if err := unpack(broken); !errors.Is(err, syscall.EIO) || errors.Is(err, errs.Invalid) {
		t.Errorf("an error of the machine must not blame the archive: got %v", err)
	}
}

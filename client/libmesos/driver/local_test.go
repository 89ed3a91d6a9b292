package driver

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/errs"
)

// TestLocal checks that the master "local" resolves to the address that `mezzo local` prints, that
// cleanup leaves no files behind, and that a startup error includes the child's log. A shell script
// stands in for mezzo.
func TestLocal(t *testing.T) {
	bin, tmp := t.TempDir(), t.TempDir()
	t.Setenv("PATH", bin)
	t.Setenv("TMPDIR", tmp) // the cluster's work_dir is created here
	if _, _, err := newDetector(t.Context(), "local"); !errors.Is(err, errs.NotFound) {
		t.Errorf("without mezzo in PATH: got %v, want errs.NotFound", err)
	}
	fakeMezzo := func(script string) {
		if err := os.WriteFile(filepath.Join(bin, "mezzo"), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	fakeMezzo("echo 'no containerd' >&2; exit 1")
	if _, _, err := newDetector(t.Context(), "local"); err == nil || !strings.Contains(err.Error(), "no containerd") {
		t.Errorf("after mezzo exited: got %v, want an error with its log", err)
	}
	fakeMezzo("trap 'exit 0' TERM; echo Hello; echo '  export MEZZO_MASTER=127.0.0.1:4321'; while :; do /bin/sleep 0.1; done")
	d, cleanup, err := newDetector(t.Context(), "local")
	if err != nil {
		t.Fatal(err)
	}
	if addr, err := d.Detect(t.Context(), ""); addr != "127.0.0.1:4321" || err != nil {
		t.Errorf("detected %q, %v", addr, err)
	}
	cleanup()
	if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

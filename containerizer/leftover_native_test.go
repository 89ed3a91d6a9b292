package containerizer_test

import (
	"os"
	"path/filepath"
	"testing"
)

// TestLeftoverOfRunc launches a container whose earlier launch ended while runc was creating it.
func TestLeftoverOfRunc(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "echo ran")
	if err := os.MkdirAll(filepath.Join(b.daemon.RuncRoot(), "mezzo", string(s.ID)), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, stdout, _ := b.run(t, s); stdout != "ran\n" {
		t.Errorf("stdout %q", stdout)
	}
}

package shim

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestEachChildHasNewKeyring(t *testing.T) {
	current := func() (int, error) { return unix.KeyctlGetKeyringID(unix.KEY_SPEC_SESSION_KEYRING, false) }
	inherited, err := current()
	if err != nil {
		t.Fatal(err)
	}
	seen := map[int]bool{inherited: true}
	for range 3 {
		id, err := withNewKeyring(current)
		if err != nil || seen[id] {
			t.Fatalf("a child would get the keyring %d, and %v were in use: %v", id, seen, err)
		}
		seen[id] = true
	}
}

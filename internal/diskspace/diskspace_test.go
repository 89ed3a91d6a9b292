package diskspace

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
)

// TestPreallocateTooMuch checks that a reserve that does not fit leaves the free space to others.
func TestPreallocateTooMuch(t *testing.T) {
	path := filepath.Join(testenv.SmallDisk(t, 16), "file")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Preallocate(path, 32<<20); !IsFull(err) {
		t.Errorf("got %v, want a full disk", err)
	}
	if space, err := Of(path); err != nil || space.Free() < 0.5 {
		t.Errorf("afterwards: %+v, %v", space, err)
	}
}

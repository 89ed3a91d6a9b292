package checkpoint

import (
	"fmt"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
)

// TestReserve checks that a store can be opened, and can grow, on a disk without a free block.
func TestReserve(t *testing.T) {
	disk := testenv.SmallDisk(t, 16)
	path := filepath.Join(disk, "tasks.db")
	s, err := Open(path)
	if err != nil || s.Close() != nil {
		t.Fatal(err)
	}
	testenv.FillDisk(t, disk)
	if s, err = Open(path); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for n := range 20 {
		if err := s.Commit([]Change{{Key: fmt.Sprint(n), Value: make([]byte, 40<<10)}}); err != nil {
			t.Fatalf("commit %d: %v", n, err)
		}
	}
}

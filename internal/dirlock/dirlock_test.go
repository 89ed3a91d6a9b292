package dirlock_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/internal/dirlock"
)

// TestTake checks that a directory can't be locked twice, that closing the file releases the lock,
// and that the directory must exist.
func TestTake(t *testing.T) {
	dir := t.TempDir()
	lock, err := dirlock.Take(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dirlock.Take(dir); !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), dir) {
		t.Errorf("second Take: got %v; want class %v", err, errs.Conflict)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := dirlock.Take(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if _, err := dirlock.Take(dir + "/none"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no directory: got %v", err)
	}
}

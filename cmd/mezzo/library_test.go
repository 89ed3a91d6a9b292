package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"mezzo/internal/errs"
)

// TestFindLibrary checks that an explicit --libmesos must be a regular file, and that the automatic
// search skips a libmesos.so that was not built from mezzo.
func TestFindLibrary(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "libmesos.so")
	if err := os.WriteFile(file, []byte("\x7fELF of Mesos"), 0o600); err != nil {
		t.Fatal(err)
	}
	for flagValue, want := range map[string]string{"": "", file: file} {
		if got, err := findLibrary(flagValue); got != want || err != nil {
			t.Errorf("--libmesos=%s is %q, %v", flagValue, got, err)
		}
	}
	if _, err := findLibrary(dir); !errors.Is(err, errs.Invalid) {
		t.Errorf("findLibrary(directory) = %v, want errs.Invalid", err)
	}
	if got := firstMezzoLibrary([]string{filepath.Join(dir, "none"), dir}); got != "" {
		t.Errorf("the search found %q, want no library", got)
	}
}

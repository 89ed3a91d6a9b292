package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"mezzo/api/errs"
)

// TestFindLibrary checks that an explicit --libmesos must be a regular file, and that the automatic
// search skips a libmesos.so that was not built from mezzo.
func TestFindLibrary(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "libmesos.so")
	// The file has no Go build information, like the libmesos.so of Mesos itself.
	if err := os.WriteFile(file, []byte("\x7fELF of Mesos"), 0o600); err != nil {
		t.Fatal(err)
	}
	// An empty value means no library. An explicit file is accepted whatever it contains.
	for flagValue, want := range map[string]string{"": "", file: file} {
		if got, err := findLibrary(flagValue); got != want || err != nil {
			t.Errorf("findLibrary(%q) = %q, %v; want %q", flagValue, got, err, want)
		}
	}
	if _, err := findLibrary(dir); !errors.Is(err, errs.Invalid) {
		t.Errorf("findLibrary(directory) = %v, want errs.Invalid", err)
	}
	// The search recognizes mezzo's library by its Go build information. The first directory does
	// not exist.
	if got := firstMezzoLibrary([]string{filepath.Join(dir, "none"), dir}); got != "" {
		t.Errorf("the search found %q, want no library", got)
	}
}

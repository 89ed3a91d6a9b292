package main

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"

	"mezzo/internal/errs"
)

// libraryFound is the value of --libmesos that makes the agent search for the library.
const libraryFound = "auto"

// findLibrary returns the path of the libmesos.so that the value of --libmesos selects, or "" for none.
//
// Errors: errs.Invalid if the value names a file that does not exist.
func findLibrary(named string) (string, error) {
	switch named {
	case "":
		return "", nil
	case libraryFound:
		dirs := []string{"/usr/local/lib", "/usr/lib"}
		if self, err := os.Executable(); err == nil {
			dir := filepath.Dir(self)
			dirs = append([]string{dir, filepath.Join(dir, "../lib")}, dirs...)
		}
		return ourLibrary(dirs), nil
	}
	file, err := filepath.Abs(named)
	if err != nil {
		return "", err
	}
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return "", fmt.Errorf("--libmesos=%s: no such file: build it with `make libmesos`, or run without it with --libmesos=: %w",
			named, errs.Invalid)
	}
	return file, nil
}

// ourLibrary returns the first libmesos.so in dirs that was built from mezzo. It skips Mesos's own
// libmesos.so, which may be installed too and can't connect to mezzo.
func ourLibrary(dirs []string) string {
	for _, dir := range dirs {
		file := filepath.Join(dir, "libmesos.so")
		if info, err := buildinfo.ReadFile(file); err == nil && info.Path == "mezzo/libmesos" {
			return file
		}
	}
	return ""
}

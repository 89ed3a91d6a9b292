package main

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"

	"mezzo/api/errs"
)

// libraryAuto is the value of --libmesos that makes the agent search for the library.
const libraryAuto = "auto"

// findLibrary resolves the value of --libmesos to the path of libmesos.so, the native library that
// executors on the JVM load. It returns "" if the value is empty, or if "auto" finds nothing.
//
// Errors: errs.Invalid if the value names a file that does not exist.
func findLibrary(flagValue string) (string, error) {
	switch flagValue {
	case "":
		return "", nil
	case libraryAuto:
		dirs := []string{"/usr/local/lib", "/usr/lib/mezzo", "/usr/lib"}
		if self, err := os.Executable(); err == nil {
			dir := filepath.Dir(self)
			dirs = append([]string{dir, filepath.Join(dir, "../lib")}, dirs...)
		}
		return firstMezzoLibrary(dirs), nil
	}
	file, err := filepath.Abs(flagValue)
	if err != nil {
		return "", err
	}
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return "", fmt.Errorf("--libmesos=%s: no such file: build it with `make libmesos`, or run without it with --libmesos=: %w",
			flagValue, errs.Invalid)
	}
	return file, nil
}

// firstMezzoLibrary returns the first libmesos.so in dirs that was built from mezzo. It skips Mesos's own
// libmesos.so, which may be installed too and can't connect to mezzo.
func firstMezzoLibrary(dirs []string) string {
	for _, dir := range dirs {
		file := filepath.Join(dir, "libmesos.so")
		if info, err := buildinfo.ReadFile(file); err == nil && info.Path == "mezzo/client/libmesos" {
			return file
		}
	}
	return ""
}

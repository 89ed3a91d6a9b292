package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Conda returns the path of a program from some packages of conda-forge. It installs them once into the user's cache, and skips
// the test if it can't. Call it before netns.Run, because no registry is reachable from there.
func Conda(tb testing.TB, program string, packages ...string) string {
	tb.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		tb.Fatal(err)
	}
	dir := filepath.Join(cache, "mezzo", "test", program)
	path := filepath.Join(dir, "bin", program)
	if _, err := os.Stat(path); err != nil {
		args := append([]string{"create", "-qy", "-p", dir, "-c", "conda-forge"}, packages...)
		if out, err := exec.Command("micromamba", args...).CombinedOutput(); err != nil {
			tb.Skipf("needs micromamba to install %s: %v %s", program, err, out)
		}
	}
	return path
}

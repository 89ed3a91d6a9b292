package native

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// Python is the path of Debian's interpreter. Tests use it because they need Debian's
// python3-http-parser: the http-parser package on PyPI does not build with Python 3.11 or later.
const Python = "/usr/bin/python3"

// PythonPackages installs packages, each given as "name==version", from PyPI and returns a cached
// directory for PYTHONPATH. Dependencies are not resolved, so the caller must list those that
// Debian does not provide.
func PythonPackages(tb testing.TB, packages ...string) string {
	tb.Helper()
	return cachedPip(tb, strings.Join(packages, "-"), "install", "--target", packages...)
}

// PythonWheels returns a cached directory with the wheels that a requirements file lists, for Python. The file must list their
// dependencies too.
func PythonWheels(tb testing.TB, requirements string) string {
	tb.Helper()
	text, err := os.ReadFile(requirements)
	if err != nil {
		tb.Fatal(err)
	}
	name := fmt.Sprintf("wheels-%.6x", sha256.Sum256(text))
	return cachedPip(tb, name, "download", "--dest", "--only-binary=:all:", "--requirement="+requirements)
}

// cachedPip returns the directory with a name in Cache. If it is missing, a command of pip fills it, and gets its path in dirFlag.
func cachedPip(tb testing.TB, name, command, dirFlag string, args ...string) string {
	tb.Helper()
	testenv.NotShort(tb, "runs Python")
	dir := filepath.Join(Cache(tb), name)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	NeedPyPI(tb)
	tmp, err := os.MkdirTemp(filepath.Dir(dir), "packages") // renamed when complete, so dir is never partial
	if err != nil {
		tb.Fatal(err)
	}
	defer os.RemoveAll(tmp)
	runTool(tb, Python, append([]string{"-m", "pip", command, "--quiet", "--no-deps", dirFlag, tmp}, args...)...)
	if err := os.Rename(tmp, dir); err != nil {
		tb.Fatal(err)
	}
	return dir
}

package native

import (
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
	testenv.NotShort(tb, "runs Python")
	dir := filepath.Join(Cache(tb), strings.Join(packages, "-"))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	NeedPyPI(tb)
	tmp, err := os.MkdirTemp(filepath.Dir(dir), "packages") // renamed when complete, so dir is never partial
	if err != nil {
		tb.Fatal(err)
	}
	defer os.RemoveAll(tmp)
	runTool(tb, Python, append([]string{"-m", "pip", "install", "--quiet", "--no-deps", "--target=" + tmp}, packages...)...)
	if err := os.Rename(tmp, dir); err != nil {
		tb.Fatal(err)
	}
	return dir
}

package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// testName matches the name of a test with its package, such as `master/core.TestRoles`.
var testName = regexp.MustCompile("`([a-z0-9/]+)\\.(Test\\w+)`")

// TestLimitsHaveTests checks that each test that docs/design/limits.md names exists. A table whose last column is "test" must
// name one in each row.
func TestLimitsHaveTests(t *testing.T) {
	page, err := os.ReadFile("../../docs/design/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	needsTest, found := false, 0
	for line := range strings.Lines(string(page)) {
		line = strings.TrimSpace(line)
		names := testName.FindAllStringSubmatch(line, -1)
		switch {
		case !strings.HasPrefix(line, "|"):
			needsTest = false
		case strings.HasSuffix(line, "| test |"):
			needsTest = true
		case needsTest && len(names) == 0 && !strings.HasPrefix(line, "|-"):
			t.Errorf("this row names no test, such as `master/core.TestRoles`: %s", line)
		}
		for _, name := range names {
			found++
			if !hasTest(t, name[1], name[2]) {
				t.Errorf("docs/design/limits.md names %s, which does not exist", name[0])
			}
		}
	}
	if found == 0 {
		t.Error("docs/design/limits.md names no test: has its format changed?")
	}
}

// hasTest reports whether the package in a directory of the module has a test.
func hasTest(t *testing.T, dir, name string) bool {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join("../..", dir, "*_test.go"))
	for _, f := range files {
		source, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(source), "\nfunc "+name+"(") {
			return true
		}
	}
	return false
}

package lint

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestGuaranteesNameTests checks that each section of docs/guarantees.md names a test, and that those tests exist.
func TestGuaranteesNameTests(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	exists := func(dir, test string) bool {
		return slices.ContainsFunc(packages(t), func(p pkg) bool {
			return p.relPath() == dir && slices.ContainsFunc(p.files(slices.Concat(p.TestGoFiles, p.XTestGoFiles)), func(path string) bool {
				return strings.Contains(read(path), "\nfunc "+test+"(")
			})
		})
	}
	for section := range strings.SplitSeq(read("../../docs/guarantees.md"), "\n## ") {
		heading, _, _ := strings.Cut(section, "\n")
		named := regexp.MustCompile("`([a-z/]+)\\.(Test\\w+)").FindAllStringSubmatch(section, -1)
		if len(named) == 0 {
			t.Errorf("the guarantee %q names no test in the form `PACKAGE.TestName`", heading)
		}
		for _, m := range named {
			if !exists(m[1], m[2]) {
				t.Errorf("the guarantee %q names %s, which is not in %s", heading, m[2], m[1])
			}
		}
	}
}

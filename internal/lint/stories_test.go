package lint

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// TestStories checks that the table of capabilities in test/README.md names exactly the tests that begin with
// testenv.Story. A capability thus can't lose its story unnoticed, and `make test` can't grow unnoticed.
func TestStories(t *testing.T) {
	find := func(path, pattern string) [][]string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)
	}
	var listed, marked []string
	for _, m := range find("../../test/README.md", "`(test/\\S+\\.Test\\w+)`") {
		listed = append(listed, m[1])
	}
	for _, p := range packages(t) {
		for _, path := range p.files(slices.Concat(p.TestGoFiles, p.XTestGoFiles)) {
			for _, m := range find(path, `(?m)^func (Test\w+)\(.*\n\ttestenv\.Story\(t\)`) {
				marked = append(marked, p.relPath()+"."+m[1])
			}
		}
	}
	for _, name := range marked {
		if !slices.Contains(listed, name) {
			t.Errorf("the table of stories in test/README.md lacks `%s`", name)
		}
	}
	for _, name := range listed {
		if !slices.Contains(marked, name) {
			t.Errorf("test/README.md lists the story %s, but no such test begins with testenv.Story(t)", name)
		}
	}
}

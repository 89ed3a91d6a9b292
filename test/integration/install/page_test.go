package install

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// readPage returns the named code blocks of the first guide and of the operators' pages that the steps follow.
func readPage(t *testing.T) map[string]string {
	blocks := testenv.Blocks(t, "../../../docs/guides/first-week/1-cluster.md")
	for _, page := range []string{"install.md", "configuration.md", "backup.md"} {
		maps.Copy(blocks, testenv.Blocks(t, "../../../docs/operation/"+page))
	}
	return blocks
}

// TestPageHasTheBlocks checks without a VM that the page has each block that the steps use, and no other.
func TestPageHasTheBlocks(t *testing.T) {
	files, err := filepath.Glob("*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	page := readPage(t)
	// test/e2e.TestGuideSetsUpQuotas and test/integration/join.TestDefaultsSurviveLostMachines run these.
	used := map[string]bool{"quotas": true, "find-backup": true}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`s\.page\["([^"]+)"\]`).FindAllStringSubmatch(string(source), -1) {
			used[m[1]] = true
			if strings.TrimSpace(page[m[1]]) == "" {
				t.Errorf("%s uses the block %q, which no page has", file, m[1])
			}
		}
	}
	for name := range page {
		if !used[name] && !strings.HasSuffix(name, ".out") { // TestFirstWeek checks the output
			t.Errorf("no step uses the block %q", name)
		}
	}
}

package httpapi

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestMetricsDocumented checks that docs/operation/monitoring.md lists exactly the metrics that the agent
// serves, with the same help texts.
func TestMetricsDocumented(t *testing.T) {
	doc, err := os.ReadFile("../../docs/operation/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(doc), "\n## Agent\n")
	if !found {
		t.Fatal("docs/operation/monitoring.md has no section Agent")
	}
	// Map names to kinds and help texts. A table row is "| `name` | kind | help |", so cells[0] is empty.
	listed := make(map[string]string)
	for line := range strings.Lines(section) {
		if cells := strings.Split(line, "|"); len(cells) > 3 && strings.HasPrefix(cells[1], " `") {
			for name := range strings.SplitSeq(strings.Trim(cells[1], " `"), "`, `") { // metrics with one meaning share a row
				listed[name] = strings.TrimSpace(cells[2] + "|" + cells[3])
			}
		}
	}
	served := getJSON(t, newTestServer(t), "/metrics/snapshot").(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(served)) {
		kind, help := describeMetric(name)
		switch got, ok := listed[name]; {
		case !ok:
			t.Errorf("%s is served, but not in docs/operation/monitoring.md", name)
		case got != kind+" | "+help:
			t.Errorf("%s is %q in docs/operation/monitoring.md, want %q", name, got, kind+" | "+help)
		}
		delete(listed, name)
	}
	for name := range listed {
		t.Errorf("%s is in docs/operation/monitoring.md, but not served", name)
	}
}

package httpapi

import (
	"strings"
	"testing"
)

// TestMetricsDescribed checks that each metric has a help text. /metrics shows it, and the docs refer to that.
func TestMetricsDescribed(t *testing.T) {
	served := getJSON(t, newTestServer(t), "/metrics/snapshot").(map[string]any)
	for name := range served {
		if _, help := describeMetric(name); strings.TrimSuffix(help, ", revocable") == "" {
			t.Errorf("%s has no help text", name)
		}
	}
	for _, name := range counters {
		if _, ok := served[name]; !ok {
			t.Errorf("the counter %s is not served", name)
		}
	}
}

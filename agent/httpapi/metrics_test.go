package httpapi

import (
	"net/http/httptest"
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

func TestPrometheusGetsNoConstantZeros(t *testing.T) {
	w := httptest.NewRecorder()
	newTestServer(t).ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/metrics", nil))
	if body := w.Body.String(); !strings.Contains(body, "mezzo_agent_registered") || strings.Contains(body, "always 0") {
		t.Errorf("got\n%s", body)
	}
}

package spec

import "testing"

// TestMetricsLabelsBelongToTasks checks that tasks are replaced exactly if their agents need other labels.
func TestMetricsLabelsBelongToTasks(t *testing.T) {
	with := func(key, value string, site int) *Service {
		return &Service{Labels: map[string]string{key: value}, Task: Task{Ports: []Port{{Host: "a.example", Target: site}}}}
	}
	if with("traefik.port", "1", 80).Hash() != with("traefik.port", "2", 80).Hash() {
		t.Error("another program's label replaces the tasks")
	}
	if a, b := with("prometheus.io/port", "1", 80), with("prometheus.io/port", "2", 80); a.Hash() == b.Hash() || a.FixedHash() == b.FixedHash() {
		t.Error("the tasks keep a port that the service has withdrawn")
	}
	if with("prometheus.io/scrape", "true", 80).FixedHash() == with("prometheus.io/scrape", "true", 81).FixedHash() {
		t.Error("the tasks keep a default port that has changed")
	}
}

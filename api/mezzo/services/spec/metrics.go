package spec

import (
	"maps"
	"strconv"
	"strings"

	"mezzo/api/mesos/labels"
)

// DefaultPort returns the lowest TCP port in the container that the task publishes, or else 80.
func (t *Task) DefaultPort() string {
	lowest := 0
	for _, p := range t.Ports {
		if !p.UDP && (lowest == 0 || p.Target < lowest) {
			lowest = p.Target
		}
	}
	if lowest == 0 {
		return "80"
	}
	return strconv.Itoa(lowest)
}

// TaskLabels returns the labels with which the service's tasks start: Task.Labels, and the labels of the service that declare
// metrics, with the default port filled in. The caller must not change the result.
func (s *Service) TaskLabels() map[string]string {
	all := s.declaredTaskLabels()
	if all[labels.MetricsPort] == "" && all[labels.MetricsScrape] == "true" {
		all = maps.Clone(all)
		all[labels.MetricsPort] = s.Task.DefaultPort()
	}
	return all
}

// declaredTaskLabels is TaskLabels without the default port.
func (s *Service) declaredTaskLabels() map[string]string {
	var merged map[string]string
	for key, value := range s.Labels {
		if !strings.HasPrefix(key, labels.MetricsPrefix) {
			continue
		}
		if merged == nil {
			merged = map[string]string{}
			maps.Copy(merged, s.Task.Labels)
		}
		merged[key] = value
	}
	if merged == nil {
		return s.Task.Labels
	}
	return merged
}

// HasMetrics reports whether the service asks to be scraped. The labels that say where may be invalid.
func (s *Service) HasMetrics() bool {
	all := s.TaskLabels()
	return all[labels.MetricsPort] != "" && all[labels.MetricsScrape] != "false"
}

// Package export describes services to the programs that send traffic to them, Traefik and Prometheus, in the
// formats of their HTTP providers. It is pure.
package export

import (
	"maps"
	"net"
	"strconv"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// Service is one service with its tasks.
type Service struct {
	Project string
	Spec    *spec.Service // its current version
	Tasks   []api.Task
	// Tenant has the labels that tell its owner from the others in a list for Prometheus. It is nil if there are no others.
	Tenant map[string]string
}

// labels returns the labels of the service and of its tasks. Compose files have them in either place.
func (s Service) labels() map[string]string {
	all := map[string]string{}
	maps.Copy(all, s.Spec.Task.Labels)
	maps.Copy(all, s.Spec.Labels)
	return all
}

// maxRepeatedBytes limits the text of labels that an answer repeats for each task.
const maxRepeatedBytes = 256

// isPort reports whether text is the number of a port.
func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

// Targets is one entry of Prometheus's http_sd.
type Targets struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// Prometheus returns one entry for each running task of the services that have the label prometheus.io/scrape=true
// or prometheus.io/port. The labels prometheus.io/path and prometheus.io/scheme apply too. The result is not nil.
func Prometheus(services []Service) []Targets {
	all := []Targets{}
	for _, s := range services {
		labels := s.Spec.TaskLabels()
		port := labels["prometheus.io/port"]
		if !s.Spec.HasMetrics() || !isPort(port) || len(labels["prometheus.io/path"])+len(labels["prometheus.io/scheme"]) > maxRepeatedBytes {
			continue
		}
		for _, t := range s.Tasks {
			if t.State != "TASK_RUNNING" && !t.WasReady || t.Address == "" {
				continue
			}
			entry := Targets{Targets: []string{net.JoinHostPort(t.Address, port)}, Labels: map[string]string{
				"project": s.Project, "service": s.Spec.Name, "slot": strconv.Itoa(t.Slot),
				"__meta_mezzo_task": t.ID, "__meta_mezzo_host": t.Host, "__meta_mezzo_version": strconv.FormatUint(t.Version, 10),
			}}
			for from, to := range map[string]string{"prometheus.io/path": "__metrics_path__", "prometheus.io/scheme": "__scheme__"} {
				if value := labels[from]; value != "" {
					entry.Labels[to] = value
				}
			}
			maps.Copy(entry.Labels, s.Tenant)
			all = append(all, entry)
		}
	}
	return all
}

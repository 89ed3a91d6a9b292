package master

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/flags"
	"mezzo/internal/prom"
	"mezzo/master/core"
	"mezzo/master/metrics"
)

// metricsSnapshot serves GET /metrics/snapshot[?timeout=100ms]. The timeout parameter of Mesos is
// validated but otherwise ignored, because no individual metric can block.
func (m *Master) metricsSnapshot(w http.ResponseWriter, r *http.Request) {
	if text := r.URL.Query().Get("timeout"); text != "" {
		if _, err := flags.ParseDuration(text); err != nil {
			fail(w, fmt.Errorf("timeout %q: %w", text, err))
			return
		}
	}
	s, err := m.snapshot()
	if err != nil {
		fail(w, err)
		return
	}
	respondJSON(w, r, m.metricValues(s))
}

// snapshot returns the state for metrics. It is empty if this master is a follower.
func (m *Master) snapshot() (*core.Snapshot, error) {
	if l := m.loop(); l.leads() {
		return l.read()
	}
	return &core.Snapshot{}, nil
}

// prometheus serves GET /metrics.
func (m *Master) prometheus(w http.ResponseWriter, r *http.Request) {
	s, err := m.snapshot()
	if err != nil {
		fail(w, err)
		return
	}
	known := map[string]metrics.Metric{}
	for _, d := range metrics.Declared() {
		known[d.Name] = d
	}
	var samples []prom.Sample
	for name, value := range m.metricValues(s) {
		samples = append(samples, prom.Sample{Name: name, Value: value, Help: known[name].Help, Kind: known[name].Kind})
	}
	prom.Serve(w, r, samples)
}

// metricList returns the metrics for GET_METRICS, sorted by name.
func (m *Master) metricList(s *core.Snapshot) []*v1.Metric {
	var list []*v1.Metric
	for name, value := range m.metricValues(s) {
		list = append(list, &v1.Metric{Name: &name, Value: proto.Float64(value)})
	}
	slices.SortFunc(list, func(a, b *v1.Metric) int { return strings.Compare(a.GetName(), b.GetName()) })
	return list
}

// metricValues returns the values of all metrics, by name.
func (m *Master) metricValues(s *core.Snapshot) map[string]float64 {
	l := m.loop()
	sources := metrics.Sources{
		Snapshot: s, Started: m.started, Now: time.Now(), Leads: l.leads(), LoadTime: l.loadTime,
		Inbox: len(l.inbox) + len(l.agentInbox), Watchers: l.watchers.count.Load(),
		Cycles: &l.cycles, Delays: &l.delays, Commits: &l.commits,
		Calls: m.limiter.counts(),
	}
	if l.leads() {
		sources.QueuedStores = l.gate.Queued()
		sources.RegistryBytes = l.term.SizeBytes()
	}
	if m.contender != nil {
		// The number of voters in the replicated log, and whether this master's replica is one of them.
		sources.Replicas, sources.Recovered = m.contender.Replicas()
	}
	return metrics.Read(sources)
}

// systemStats serves GET /system/stats: the machine's load, processors and memory.
//
// Source: 3rdparty/libprocess/include/process/system.hpp.
func (m *Master) systemStats(w http.ResponseWriter, r *http.Request) {
	values, out := make(map[string]float64), make(map[string]float64)
	metrics.System(values)
	for name, v := range values {
		name = strings.TrimPrefix(name, "system/")
		if strings.HasPrefix(name, "load_") {
			name = "avg_" + name
		}
		out[name] = v
	}
	respondJSON(w, r, out)
}

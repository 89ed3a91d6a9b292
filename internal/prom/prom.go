// Package prom serves metrics in Prometheus's format. It bounds the number of series, and converts Mesos's
// path-like names to names that follow Prometheus's conventions (see FromMesos).
package prom

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"mezzo/internal/httpserve"
)

// The kinds of metrics.
const (
	Counter   = "counter"
	Gauge     = "gauge"
	Histogram = "histogram"
)

// Labels are the labels of one series. The values may come from tenants. Prometheus ignores an empty one.
type Labels map[string]string

// Series is the current value of one metric with one set of labels.
type Series struct {
	Name   string // such as "mezzo_master_tasks_running"; all series with one name have the same Kind and Help
	Kind   string // Counter, Gauge or Histogram
	Help   string
	Labels Labels
	Value  float64 // for a Histogram, the sum of its observations
	Owner  string  // the tenant that causes this series; may be empty
	// Bounded exempts a name from MaxSeries, because the caller limits its series. All series with one name have the same value.
	Bounded bool

	// Only a Histogram has these: the number of observations, and how many of them are at most each upper bound.
	Count   uint64
	Buckets map[float64]uint64
}

// Limits of a response.
const (
	// MaxSeries is the number of series that one name can have. Beyond it, each Owner gets an equal share.
	MaxSeries = 1000
	// maxLabelBytes is the length of a label's value.
	maxLabelBytes = 128
)

// Serve responds to a Prometheus scrape with series, and with the metrics of the process and of Go's runtime.
func Serve(w http.ResponseWriter, r *http.Request, series []Series) {
	liveHeap := collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/gc/heap/live:bytes$`)}
	serve(w, r, collector(series), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewGoCollector(collectors.WithGoCollectorRuntimeMetrics(liveHeap)))
}

// ServeOnly is like Serve, without the metrics of the process and of Go's runtime.
func ServeOnly(w http.ResponseWriter, r *http.Request, series []Series) {
	serve(w, r, collector(series))
}

func serve(w http.ResponseWriter, r *http.Request, all ...prometheus.Collector) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(all...) // can't fail: the names differ, and collector describes none
	// Tenants can cause equal series. The first of them is served.
	whole := &bufferedWriter{ResponseWriter: w}
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(whole, r)
	httpserve.Send(w, whole.body)
}

// bufferedWriter collects a body, so that a slow client keeps neither the series nor the compressor in memory.
type bufferedWriter struct {
	http.ResponseWriter
	body []byte
}

func (b *bufferedWriter) Write(p []byte) (int, error) {
	b.body = append(b.body, p...)
	return len(p), nil
}

// collector is a prometheus.Collector for a list of series. Its Describe method is empty (an
// "unchecked" collector), because the metrics of frameworks and roles come and go.
type collector []Series

func (collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(out chan<- prometheus.Metric) {
	families := map[string][]Series{}
	for _, s := range c {
		families[s.Name] = append(families[s.Name], s)
	}
	omitted := 0
	for _, family := range families {
		kept := fairShare(family)
		omitted += len(family) - len(kept)
		for _, s := range kept {
			out <- s.metric(family[0].Kind, family[0].Help)
		}
	}
	out <- Series{Name: "mezzo_omitted_series", Value: float64(omitted)}.metric(Gauge, "series that this response leaves out")
}

// fairShare returns at most MaxSeries series, which it takes from their owners in turn. So a tenant with very many
// objects can't push out those of another. It chooses by the labels, so that each scrape has the same series.
func fairShare(family []Series) []Series {
	if len(family) <= MaxSeries || family[0].Bounded {
		return family
	}
	type ranked struct {
		*Series
		key  string
		turn int // the number of its owner's series before it
	}
	all := make([]ranked, len(family))
	for i := range family {
		all[i] = ranked{Series: &family[i], key: fmt.Sprint(family[i].Labels)} // Sprint sorts the names
	}
	slices.SortFunc(all, func(a, b ranked) int { return strings.Compare(a.key, b.key) })
	taken := map[string]int{}
	for i := range all {
		all[i].turn = taken[all[i].Owner]
		taken[all[i].Owner]++
	}
	slices.SortStableFunc(all, func(a, b ranked) int { return cmp.Compare(a.turn, b.turn) })
	kept := make([]Series, MaxSeries)
	for i := range kept {
		kept[i] = *all[i].Series
	}
	return kept
}

func (s Series) metric(kind, help string) prometheus.Metric {
	var names, values []string
	for _, name := range slices.Sorted(maps.Keys(s.Labels)) {
		if value := s.Labels[name]; value != "" {
			names, values = append(names, name), append(values, labelValue(value))
		}
	}
	desc := prometheus.NewDesc(s.Name, help, names, nil)
	var metric prometheus.Metric
	var err error
	switch kind {
	case Histogram:
		metric, err = prometheus.NewConstHistogram(desc, s.Count, s.Value, s.Buckets, values...)
	case Counter:
		metric, err = prometheus.NewConstMetric(desc, prometheus.CounterValue, s.Value, values...)
	default:
		metric, err = prometheus.NewConstMetric(desc, prometheus.GaugeValue, s.Value, values...)
	}
	if err != nil {
		return prometheus.NewInvalidMetric(desc, err)
	}
	return metric
}

// labelValue returns text as valid UTF-8 of at most maxLabelBytes. A shortened text ends with a hash, which keeps it unique.
func labelValue(text string) string {
	valid := strings.ToValidUTF8(text, "?")
	if len(valid) <= maxLabelBytes {
		return valid
	}
	sum := sha256.Sum256([]byte(text))
	end := fmt.Sprintf("~%x", sum[:6])
	return strings.ToValidUTF8(valid[:maxLabelBytes-len(end)], "") + end
}

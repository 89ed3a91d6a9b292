// Package prom serves metrics in Prometheus's format. It converts Mesos's path-like metric names to
// Prometheus names with labels (see Series).
package prom

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Sample is one metric.
type Sample struct {
	Name  string // as in Mesos, such as "master/tasks_running"
	Help  string // may be empty
	Kind  string // "counter", "gauge", or empty if that is not known
	Value float64
}

// Serve responds to a Prometheus scrape with samples. It sorts the slice in place.
func Serve(w http.ResponseWriter, r *http.Request, samples []Sample) {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collector(samples)) // can't fail: collector describes no metric
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

// collector is a prometheus.Collector for a list of samples. Its Describe method is empty (an
// "unchecked" collector), because the metrics of frameworks and roles come and go.
type collector []Sample

func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect sends each series once, dropping duplicates. Prometheus requires all series with the same
// name to share their help text and type, so these are taken from the first sample.
func (c collector) Collect(out chan<- prometheus.Metric) {
	// A family is all series with the same Prometheus name.
	type family struct {
		help string
		kind prometheus.ValueType
		seen map[string]bool // label values of the series that were sent
	}
	families := make(map[string]*family)
	slices.SortFunc(c, func(a, b Sample) int { return strings.Compare(a.Name, b.Name) })
	for _, s := range c {
		name, labels := Series(s.Name)
		keys := slices.Sorted(maps.Keys(labels))
		values := make([]string, len(keys))
		for i, key := range keys {
			values[i] = labels[key]
		}
		f := families[name]
		if f == nil {
			f = &family{help: s.Help, kind: kinds[s.Kind], seen: make(map[string]bool)}
			// A family with labels covers many samples, so it is described by the pattern of their
			// Mesos names rather than by one sample's help text.
			if len(labels) > 0 || f.help == "" {
				f.help = "Mesos: " + pattern(s.Name, labels)
			}
			families[name] = f
		}
		key := strings.Join(keys, "\x00") + "\x01" + strings.Join(values, "\x00")
		if f.seen[key] {
			continue
		}
		f.seen[key] = true
		desc := prometheus.NewDesc(name, f.help, keys, nil)
		metric, err := prometheus.NewConstMetric(desc, f.kind, s.Value, values...)
		if err != nil {
			metric = prometheus.NewInvalidMetric(desc, err)
		}
		out <- metric
	}
}

// kinds maps Sample.Kind to the Prometheus value type.
var kinds = map[string]prometheus.ValueType{"": prometheus.UntypedValue, "counter": prometheus.CounterValue, "gauge": prometheus.GaugeValue}

// prefix is prepended to every metric name.
const prefix = "mezzo_"

// Series converts a Mesos metric name to a Prometheus name and labels. Path segments that identify a
// principal, framework, role, resource, source, reason or percentile become labels:
//
//	master/frameworks/web/F1/calls → mezzo_master_framework_calls{framework="web",framework_id="F1"}
func Series(name string) (string, map[string]string) {
	parts := strings.Split(name, "/")
	labels := make(map[string]string)
	var kept []string // the segments that form the Prometheus name
	for i := 0; i < len(parts); i++ {
		p := parts[i]
		// takeLabel consumes the next segment as the value of label.
		takeLabel := func(label string) {
			i++
			if i < len(parts) {
				labels[label] = unescape(parts[i])
			}
		}
		switch {
		case p == "frameworks" && i == 0 && len(parts) > 2: // frameworks/<principal>/…
			kept = append(kept, "framework")
			takeLabel("principal")
		case p == "frameworks" && i > 0 && len(parts) > i+2: // …/frameworks/<name>/<id>/…
			kept = append(kept, "framework")
			takeLabel("framework")
			takeLabel("framework_id")
		case p == "roles" && i > 0 && len(parts) > i+2: // …/roles/<role>/…
			kept = append(kept, "role")
			takeLabel("role")
		case p == "resources" && slices.Contains(kept, "role") && len(parts) > i+2: // …/<role>/resources/<resource>/…
			kept = append(kept, "resource")
			takeLabel("resource")
		case strings.HasPrefix(p, "source_") && i > 0 && strings.HasPrefix(parts[i-1], "task_"): // …/task_lost/source_master
			labels["source"] = strings.TrimPrefix(p, "source_")
		case strings.HasPrefix(p, "reason_") && labels["source"] != "": // …/source_master/reason_slave_removed
			labels["reason"] = strings.TrimPrefix(p, "reason_")
		case len(p) > 1 && p[0] == 'p' && strings.Trim(p[1:], "0123456789") == "": // …/p99
			labels["percentile"] = p[1:]
			kept = append(kept, "percentile")
		default:
			kept = append(kept, p)
		}
	}
	return prefix + sanitizeName(strings.Join(kept, "_")), labels
}

// pattern returns Mesos's name with placeholders for the parts that became labels.
func pattern(name string, labels map[string]string) string {
	parts := strings.Split(name, "/")
	for i, p := range parts {
		for key, value := range labels {
			switch {
			case unescape(p) == value && (key == "framework" || key == "framework_id" || key == "principal" || key == "role" || key == "resource"):
				parts[i] = "<" + key + ">"
			case key == "percentile" && p == "p"+value:
				parts[i] = "p<NN>"
			case (key == "source" || key == "reason") && p == key+"_"+value:
				parts[i] = key + "_<" + key + ">"
			}
		}
	}
	return strings.Join(parts, "/")
}

// unescape decodes a URL-escaped segment into a label value, which must be valid UTF-8.
func unescape(p string) string {
	if u, err := url.QueryUnescape(p); err == nil {
		return strings.ToValidUTF8(u, "�")
	}
	return strings.ToValidUTF8(p, "�")
}

// sanitizeName replaces everything but ASCII letters and digits with underscores, so that s is valid
// in a Prometheus name.
func sanitizeName(s string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
			return r
		}
		return '_'
	}, s)
}

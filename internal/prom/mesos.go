package prom

import (
	"net/url"
	"slices"
	"strings"
)

// FromMesos converts a metric of /metrics/snapshot to a series. It returns false for a name without words.
// The names follow Prometheus's conventions: counters end with _total, units are bytes and seconds, and objects are labels.
//
//	master/frameworks/web/F1/calls → mezzo_master_framework_calls_total{framework="web",framework_id="F1"}
//	slave/mem_used, in MiB         → mezzo_agent_mem_allocated_bytes
func FromMesos(name, kind, help string, value float64) (Series, bool) {
	path, labels := splitLabels(name)
	words := strings.FieldsFunc(path, func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	if len(words) == 0 {
		return Series{}, false
	}
	last := len(words) - 1
	has := func(word string) bool { return slices.Contains(words, word) }
	switch {
	case has("ms") && words[last] == "count":
		words = append(words[:last-1], "samples")
	case has("ms"): // the unit must come last
		words = append(slices.DeleteFunc(words, func(w string) bool { return w == "ms" }), "seconds")
		value /= 1000
		help = strings.TrimSuffix(help, ", in milliseconds")
	case words[last] == "percent":
		words[last] = "ratio"
	case words[last] == "total", words[last] == "used", words[last] == "allocated": // amounts of a resource
		words[last] = map[string]string{"total": "capacity", "used": "allocated", "allocated": "allocated"}[words[last]]
		if (has("mem") || has("disk")) && !has("ids") {
			words = append(words, "bytes")
			value *= 1 << 20
		}
	}
	for i, word := range words {
		if better, ok := renamed[word]; ok {
			words[i] = better
		}
	}
	if kind == Counter {
		words = append(words, "total")
	}
	return Series{Name: "mezzo_" + strings.Join(words, "_"), Kind: kind, Help: help, Labels: labels, Value: value}, true
}

var renamed = map[string]string{"slave": "agent", "slaves": "agents", "secs": "seconds"}

// Pattern returns a name of Mesos without the parts that become labels, such as "master/framework/calls".
func Pattern(name string) string {
	path, _ := splitLabels(name)
	return path
}

// splitLabels takes the segments out of a name that identify a principal, framework, role, resource, state, source,
// reason or percentile.
func splitLabels(name string) (path string, labels Labels) {
	parts := strings.Split(name, "/")
	labels = Labels{}
	var kept []string
	for i := 0; i < len(parts); i++ {
		p, left := parts[i], len(parts)-1-i
		// take consumes the next segments as the values of labels.
		take := func(word string, names ...string) {
			kept = append(kept, word)
			for _, label := range names {
				i++
				labels[label] = parts[i]
				if label != "framework_id" { // IDs are not escaped. Decoded, one that a tenant has chosen could equal another's.
					labels[label] = unescape(parts[i])
				}
			}
		}
		switch {
		case p == "frameworks" && i == 0 && left >= 2: // frameworks/<principal>/…
			take("framework", "principal")
		case p == "frameworks" && left >= 3: // …/frameworks/<name>/<id>/…
			take("framework", "framework", "framework_id")
		case p == "roles" && left >= 2: // …/roles/<role>/…
			take("role", "role")
		case p == "resources" && labels["role"] != "" && left >= 2: // …/<role>/resources/<resource>/…, which may contain a slash
			kept = append(kept, "resource")
			labels["resource"] = strings.Join(parts[i+1:len(parts)-1], "/")
			i = len(parts) - 2
		case strings.HasPrefix(p, "task_") && left == 2: // …/task_lost/source_master/reason_slave_removed
			kept = append(kept, "task_ends")
			for _, label := range []string{"task", "source", "reason"} {
				value := strings.ReplaceAll(strings.TrimPrefix(parts[i], label+"_"), "slave", "agent")
				labels[strings.Replace(label, "task", "state", 1)] = value
				i++
			}
		case strings.HasPrefix(p, "task_") && labels["framework_id"] != "": // …/tasks/active/task_running
			labels["state"] = strings.TrimPrefix(p, "task_")
		case len(p) > 1 && p[0] == 'p' && strings.Trim(p[1:], "0123456789") == "": // …/p99, …/p999
			kept = append(kept, "percentile")
			labels["percentile"] = p[1:]
			if len(p) > 3 {
				labels["percentile"] = p[1:3] + "." + p[3:]
			}
		default:
			kept = append(kept, p)
		}
	}
	return strings.Join(kept, "/"), labels
}

// unescape decodes a URL-escaped segment.
func unescape(p string) string {
	if u, err := url.QueryUnescape(p); err == nil {
		return u
	}
	return p
}

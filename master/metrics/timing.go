package metrics

import (
	"slices"
	"sync"
	"time"
)

// timingWindow is the number of runs that a Timing remembers.
//
// Source: libprocess timeseries.hpp, TIME_SERIES_CAPACITY.
const timingWindow = 1000

// Timing records the durations of the most recent runs of an operation, such as an allocation cycle,
// for computing percentiles. The zero value is ready to use, and it is safe for concurrent use.
type Timing struct {
	mu    sync.Mutex
	ring  []time.Duration // ring buffer of the last timingWindow durations
	last  time.Duration
	total uint64 // runs since the start
}

// Add adds a run that took d.
func (t *Timing) Add(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.ring) < timingWindow {
		t.ring = append(t.ring, d)
	} else {
		t.ring[t.total%timingWindow] = d
	}
	t.last = d
	t.total++
}

// timings is a snapshot of a Timing.
type timings struct {
	sorted []time.Duration // shortest first
	last   time.Duration
	total  uint64
}

func (t *Timing) read() timings {
	t.mu.Lock()
	defer t.mu.Unlock()
	return timings{sorted: slices.Sorted(slices.Values(t.ring)), last: t.last, total: t.total}
}

// percentile returns the duration at a quantile between 0 and 1, or 0 if there are no runs.
func (t *timings) percentile(quantile float64) time.Duration {
	if len(t.sorted) == 0 {
		return 0
	}
	return t.sorted[int(quantile*float64(len(t.sorted)-1)+0.5)] // round to the nearest index
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

// timingMetrics returns the metrics of one Timing: "<name>" is the latest duration, "<name>/count"
// the number of runs, and "<name>/p50" and so on the percentiles. The get function picks the
// Timing's snapshot from the tally, the data from which all metrics are computed.
func timingMetrics(name, help string, get func(*tally) *timings) []Metric {
	list := []Metric{
		gauge(name, help+": latest sample, in milliseconds", func(t *tally) float64 { return millis(get(t).last) }),
		{
			Name: name + "/count", Kind: "counter", Help: help + ": number of samples",
			value: func(t *tally) float64 { return float64(get(t).total) },
		},
	}
	// The percentiles share one help text, because Prometheus exports them as one metric with a label.
	percentileHelp := help + ": minimum, maximum or percentile of the last 1000 samples, in milliseconds"
	for _, p := range []struct {
		name     string
		quantile float64
	}{{"min", 0}, {"max", 1}, {"p50", 0.5}, {"p90", 0.9}, {"p95", 0.95}, {"p99", 0.99}, {"p999", 0.999}, {"p9999", 0.9999}} {
		list = append(list, gauge(name+"/"+p.name, percentileHelp, func(t *tally) float64 {
			return millis(get(t).percentile(p.quantile))
		}))
	}
	return list
}

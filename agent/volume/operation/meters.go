package operation

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"mezzo/internal/prom"
)

// meters counts the operations of each principal since the agent's start. The zero value is empty.
type meters struct {
	mu  sync.Mutex
	all map[string]*meter
}

type meter struct {
	unfinished, succeeded, failed int
	pauses, longPauses            int
	paused, lastPause, cpu        time.Duration
	peakBytes                     int64
}

func (m *meters) change(principal string, f func(*meter)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.all == nil {
		m.all = map[string]*meter{}
	}
	if m.all[principal] == nil {
		m.all[principal] = &meter{}
	}
	f(m.all[principal])
}

func (m *meters) begin(principal string) (end func(failed, canceled bool)) {
	m.change(principal, func(one *meter) { one.unfinished++ })
	return func(failed, canceled bool) {
		m.change(principal, func(one *meter) {
			one.unfinished--
			if !failed {
				one.succeeded++
			} else if !canceled {
				one.failed++
			}
		})
	}
}

func (m *meters) paused(principal string, took time.Duration, tooLong bool) {
	m.change(principal, func(one *meter) {
		one.pauses++
		one.paused += took
		one.lastPause = took
		if tooLong {
			one.longPauses++
		}
	})
}

// worked adds what a worker has used.
func (m *meters) worked(principal string, p *os.ProcessState) {
	if p == nil {
		return
	}
	m.change(principal, func(one *meter) {
		one.cpu += p.UserTime() + p.SystemTime()
	})
}

// sample notes the peak of a running worker's memory. The usage of an exited process would include the agent's own peak.
func (m *meters) sample(principal string, pid int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // an exited process has no peak
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib int64
	if _, err := fmt.Sscan(rest, &kib); err == nil {
		m.change(principal, func(one *meter) { one.peakBytes = max(one.peakBytes, kib<<10) })
	}
}

// Metrics returns the series of each principal that has had an operation.
func (r *Manager) Metrics() (series []prom.Series) {
	r.meters.mu.Lock()
	defer r.meters.mu.Unlock()
	for principal, m := range r.meters.all {
		add := func(name, help string, value float64) {
			kind := prom.Gauge
			if strings.HasSuffix(name, "_total") {
				kind = prom.Counter
			}
			series = append(series, prom.Series{
				Name: "mezzo_agent_volume_" + name, Kind: kind, Help: help, Value: value, Labels: prom.Labels{"principal": principal}, Owner: principal,
			})
		}
		add("steps_unfinished", "steps of snapshots, restores and moves that wait or run", float64(m.unfinished))
		add("steps_succeeded_total", "steps that have succeeded", float64(m.succeeded))
		add("steps_failed_total", "steps that have failed", float64(m.failed))
		add("worker_cpu_seconds_total", "CPU time of the workers that have ended", m.cpu.Seconds())
		add("worker_memory_peak_bytes", "the most memory that one worker has had, without page cache", float64(m.peakBytes))
		add("pauses_total", "times that tasks were frozen for a snapshot", float64(m.pauses))
		add("pauses_too_long_total", "pauses that reached their limit, so that the snapshot failed", float64(m.longPauses))
		add("pause_seconds_total", "time for which tasks were frozen for snapshots", m.paused.Seconds())
		add("last_pause_seconds", "length of the latest pause", m.lastPause.Seconds())
	}
	return series
}

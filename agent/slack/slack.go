package slack

import "time"

// buckets is the number of parts of a window, each with a peak. A peak may count for one part longer
// than the window.
const buckets = 6

// stepMilli is the step, in 1/1000 CPU, to which estimates are rounded down, so that small changes of
// use don't change them.
const stepMilli = 100

// Config says how careful an Estimator is.
type Config struct {
	Window time.Duration // how far back the estimator looks for peaks of usage
	Margin float64       // share of the machine's CPUs that stays free, from 0 to 1
}

// Task is a task on guaranteed resources, in one sample. CPUs are in 1/1000.
type Task struct {
	ID         string
	GivenMilli int64 // allocated CPUs
	UsedMilli  int64
}

// Sample is what was used at one time. CPUs are in 1/1000.
type Sample struct {
	CPUsMilli     int64 // CPUs of the machine
	UsedMilli     int64 // CPUs used on the whole machine
	RevocableUsed int64 // the part of UsedMilli that tasks on revocable resources use
	Tasks         []Task
}

// Estimator has the peaks of a window.
//
// Concurrency: none; one owner.
type Estimator struct {
	cfg     Config
	tasks   map[string]*history // peaks of each task, by ID
	machine *history            // the machine's peaks without revocable tasks; nil before the first sample
	milli   int64               // the newest estimate
}

// New returns an Estimator without samples.
func New(cfg Config) *Estimator {
	return &Estimator{cfg: cfg, tasks: make(map[string]*history)}
}

// Milli returns the newest estimate, in 1/1000 CPU.
func (e *Estimator) Milli() int64 { return e.milli }

// Add adds a sample and returns the new estimate. Tasks that are not in the sample have ended.
func (e *Estimator) Add(now time.Time, s Sample) int64 {
	if e.machine == nil {
		e.machine = &history{since: now}
	}
	part := e.cfg.Window / buckets
	e.machine.add(now, part, max(0, s.UsedMilli-s.RevocableUsed))
	seen := make(map[string]bool, len(s.Tasks))
	var slack int64
	for _, t := range s.Tasks {
		seen[t.ID] = true
		h := e.tasks[t.ID]
		if h == nil {
			h = &history{since: now}
			e.tasks[t.ID] = h
		}
		h.add(now, part, t.UsedMilli)
		if now.Sub(h.since) >= e.cfg.Window {
			slack += max(0, t.GivenMilli-h.peak())
		}
	}
	for id := range e.tasks {
		if !seen[id] {
			delete(e.tasks, id)
		}
	}
	margin := int64(e.cfg.Margin * float64(s.CPUsMilli))
	slack = min(slack, s.CPUsMilli-e.machine.peak()) - margin
	if now.Sub(e.machine.since) < e.cfg.Window {
		slack = 0
	}
	e.milli = max(0, slack/stepMilli*stepMilli)
	return e.milli
}

// history has the peaks of the parts of a window, the newest first.
type history struct {
	since time.Time // time of the first sample
	begun time.Time // beginning of the newest part
	peaks [buckets + 1]int64
}

func (h *history) add(now time.Time, part time.Duration, used int64) {
	if h.begun.IsZero() {
		h.begun = now
	}
	for range len(h.peaks) { // more would only repeat
		if now.Sub(h.begun) < part {
			break
		}
		copy(h.peaks[1:], h.peaks[:])
		h.peaks[0] = 0
		h.begun = h.begun.Add(part)
	}
	if now.Sub(h.begun) >= part {
		h.begun = now // after a gap of more than the window
	}
	h.peaks[0] = max(h.peaks[0], used)
}

func (h *history) peak() int64 {
	most := h.peaks[0]
	for _, p := range h.peaks {
		most = max(most, p)
	}
	return most
}

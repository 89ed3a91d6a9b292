package pipeline

import (
	"sync"
	"time"
)

// Progress is called with the current phase, a few times per second. total is 0 while it is unknown. It may be nil.
type Progress func(phase string, done, total int64)

// Meter counts the bytes of a phase, and reports them.
type Meter struct {
	Report Progress

	mu          sync.Mutex
	phase       string
	done, total int64
	reported    time.Time
}

// Begin begins a phase.
func (m *Meter) Begin(phase string, total int64) {
	m.mu.Lock()
	m.phase, m.done, m.total, m.reported = phase, 0, total, time.Time{}
	m.mu.Unlock()
	m.Add(0)
}

// Add counts bytes that are done.
func (m *Meter) Add(bytes int64) {
	if m.Report == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done += bytes
	if time.Since(m.reported) > 200*time.Millisecond {
		m.reported = time.Now()
		m.Report(m.phase, m.done, m.total)
	}
}

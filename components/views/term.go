package views

import (
	"context"
	"sync"
	"time"

	"mezzo/api/history"
	"mezzo/api/mesos/v1/master"
	"mezzo/components/views/catalog"
)

// The pace of updates. Each task and agent adds the …PerRow to an interval. Updating a row takes about 0.3 µs.
const (
	// A request makes the catalog current if it is older than this.
	minAge    = 20 * time.Millisecond
	agePerRow = 20 * time.Microsecond
	// While a watch is open, the catalog is updated at that pace too, but not more often than this.
	minWatchedInterval = time.Second
	// Otherwise it is updated for the history alone.
	minIdleInterval    = 2 * time.Second
	maxIdleInterval    = time.Minute
	idleIntervalPerRow = 500 * time.Microsecond
)

// term has the state of the API for one term of leadership.
type term struct {
	*Server
	ctx     context.Context // ends with the term
	began   time.Time
	callers callers
	woken   chan struct{} // has a value if the first watch has been opened

	// mu protects the catalog, which even a read may change, and the fields below it.
	mu      sync.Mutex
	catalog *catalog.Catalog
	updated time.Time     // when the catalog was last updated; zero before the first time
	version uint64        // counts these updates
	ticked  chan struct{} // closed and replaced after each round of run

	answers      memo[*answer]                     // by request, and by caller unless they are shared
	records      memo[*master.Response_GetHistory] // the archive, by caller and filter
	taskRecords  memo[*history.Record]             // nil if no agent has the task
	explanations memo[*master.Response_Explain]
	explaining   *lane // for EXPLAIN, which the master's loop answers by looking at each agent
	askingAll    *lane // for a GET_HISTORY that is sent to each agent
	outside      outside
}

func newTerm(ctx context.Context, s *Server) *term {
	now := time.Now()
	return &term{
		Server: s, ctx: ctx, began: now, catalog: catalog.New(now, s.cfg.Roles),
		woken: make(chan struct{}, 1), ticked: make(chan struct{}),
		explaining: newLane(explainRest), askingAll: newLane(askingAllRest),
	}
}

// run updates the catalog and wakes the watches, until the term ends.
func (t *term) run() {
	for {
		t.mu.Lock()
		rows := time.Duration(t.catalog.Size())
		t.mu.Unlock()
		interval := min(max(minIdleInterval, rows*idleIntervalPerRow), maxIdleInterval)
		if t.callers.watching() {
			interval = max(minWatchedInterval, rows*agePerRow)
		}
		select {
		case <-t.ctx.Done():
			return
		case <-t.woken:
			continue
		case <-time.After(interval):
		}
		if err := t.refresh(); err != nil {
			t.log.Debug("can't read the state of the cluster", "err", err)
		}
		t.answers.sweep()
		t.records.sweep()
		t.taskRecords.sweep()
		t.explanations.sweep()
		t.mu.Lock()
		close(t.ticked)
		t.ticked = make(chan struct{})
		t.mu.Unlock()
	}
}

// refresh updates the catalog, unless it is recent.
//
// Errors: those of Master.Snapshot.
func (t *term) refresh() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Sub(t.updated) < max(minAge, time.Duration(t.catalog.Size())*agePerRow) {
		return nil
	}
	s, err := t.master.Snapshot()
	if err != nil {
		return err
	}
	t.catalog.Update(now, s)
	t.updated = now
	t.version++
	return nil
}

// nextTick returns a channel that is closed when answers may have changed.
func (t *term) nextTick() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ticked
}

// perAgent returns d for each agent of the cluster.
func (t *term) perAgent(d time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Duration(t.catalog.AgentCount()) * d
}

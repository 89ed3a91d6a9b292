package master

import (
	"time"

	"mezzo/master/core"
	"mezzo/master/documents"
)

// view is an immutable snapshot of the core's state. The loop creates views on demand and caches the
// latest, so that many readers share one snapshot and encode it on their own goroutines.
type view struct {
	*documents.View
	step       uint64    // loop.steps when the snapshot was taken
	reuseUntil time.Time // until then, readers get this view even if it is stale
}

// viewReuseFactor limits the time that the loop spends on snapshots. A view that took d to create is
// reused for viewReuseFactor*d, so snapshots for readers take at most a tenth of the loop's time.
const viewReuseFactor = 10

// recentView returns the last view if it is recent enough, or else a new one.
func (l *loop) recentView() *view {
	if v := l.cached.Load(); v != nil && (v.step == l.steps.Load() || time.Now().Before(v.reuseUntil)) {
		return v
	}
	return l.newView()
}

func (l *loop) newView() *view {
	start := time.Now()
	// The snapshot is taken here, on the loop. Sort is passed as a method value, so that the first
	// reader runs it on its own goroutine.
	v := &view{View: documents.NewView(l.core.Snapshot().Sort), step: l.steps.Load()}
	v.reuseUntil = start.Add(viewReuseFactor * time.Since(start))
	return v
}

// read returns a recent snapshot of the whole state; use Master.read to filter it for a caller. It
// may be called from any goroutine.
func (l *loop) read() (*core.Snapshot, error) {
	v, err := l.readView()
	if err != nil {
		return nil, err
	}
	return v.Snapshot(), nil
}

// readView returns a recent view. If the cached view is still current, the loop is not involved. It
// may be called from any goroutine.
func (l *loop) readView() (*view, error) {
	if v := l.cached.Load(); v != nil && v.step == l.steps.Load() {
		return v, nil
	}
	answer := make(chan *view, 1)
	select {
	case l.inbox <- request{view: answer}:
	default:
		return nil, errBusy
	}
	select {
	case v := <-answer:
		return v, nil
	case <-l.done:
		return nil, errStopped
	}
}

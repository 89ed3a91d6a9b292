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
	step       uint64    // how many events the core had applied; the view is stale after the next one
	reuseUntil time.Time // until then, readers get this view even if it is stale
}

// viewReuseFactor limits the time that the loop spends on snapshots. A view that took d to create is
// reused for viewReuseFactor*d, so snapshots for readers take at most a tenth of the loop's time.
const viewReuseFactor = 10

// recentView returns the cached view if it is current or may still be reused, or else a new one. It
// must run on the loop, which caches the result when it hands it to the reader.
func (l *loop) recentView() *view {
	if v := l.cached.Load(); v != nil && (v.step == l.steps.Load() || time.Now().Before(v.reuseUntil)) {
		return v
	}
	return l.newView()
}

func (l *loop) newView() *view {
	start := time.Now()
	// The snapshot is taken here, but not sorted yet. The first reader calls Sort on its own
	// goroutine, which keeps that work off the loop.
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
	default: // the inbox is full
		return nil, errBusy
	}
	select {
	case v := <-answer:
		return v, nil
	case <-l.done:
		return nil, errStopped
	}
}

package loop

import (
	"sync"
	"time"

	"mezzo/master/core"
)

// View is an immutable snapshot of the core's state. The loop creates views on demand and caches the
// latest, so that many readers share one snapshot and encode it on their own goroutines.
type View struct {
	// Snapshot returns the state, which must not be changed.
	Snapshot func() *core.Snapshot

	memo       any       // see Memo
	memoOnce   sync.Once // sets memo
	step       uint64    // how many events the core had applied; the view is stale after the next one
	reuseUntil time.Time // until then, readers get this view even if it is stale
}

// Memo returns a value that the readers of v share, such as its encodings. The first reader's create
// function makes it.
func (v *View) Memo(create func(*View) any) any {
	v.memoOnce.Do(func() { v.memo = create(v) })
	return v.memo
}

// viewReuseFactor limits the time that the loop spends on snapshots. A view that costs d is reused for
// viewReuseFactor*d, so snapshots for readers take about a tenth of the loop's time.
const viewReuseFactor = 10

// viewPace decides how long each view is reused. The zero value has seen no view.
type viewPace struct {
	previous time.Duration // how long the previous view took to create
}

// reuse returns how long a view that took d to create is reused. The cost of a view is the shorter of the last two durations.
// A garbage collection can stretch one of them from 30 ms to 3 s, and CurrentView would then wait for half a minute.
func (p *viewPace) reuse(d time.Duration) time.Duration {
	cost := min(d, p.previous)
	p.previous = d
	return viewReuseFactor * cost
}

// recentView returns the cached view if it is current or may still be reused, or else a new one. It
// must run on the loop, which caches the result when it hands it to the reader.
func (l *Loop) recentView() *View {
	if v := l.cached.Load(); v != nil && (v.step == l.steps.Load() || time.Now().Before(v.reuseUntil)) {
		return v
	}
	return l.newView()
}

func (l *Loop) newView() *View {
	start := time.Now()
	// The snapshot is taken here, but not sorted yet. The first reader calls Sort on its own
	// goroutine, which keeps that work off the loop.
	v := &View{Snapshot: sync.OnceValue(l.core.Snapshot().Sort), step: l.steps.Load()}
	v.reuseUntil = start.Add(l.pace.reuse(time.Since(start)))
	return v
}

// View returns a recent view. If the cached view is still current, the loop is not involved.
func (l *Loop) View(account string) (*View, error) {
	if v := l.cached.Load(); v != nil && v.step == l.steps.Load() {
		return v, nil
	}
	return l.askForView(account, nil)
}

// CurrentView returns a view with all changes that were made before the call. It waits while an older view is reused,
// so its callers share the next one, and don't add to the loop's work.
func (l *Loop) CurrentView() (*View, error) {
	for step := l.steps.Load(); ; {
		v, err := l.View(OwnAccount)
		if err != nil || v.step >= step {
			return v, err
		}
		select {
		case <-time.After(time.Until(v.reuseUntil)):
		case <-l.done:
			return nil, ErrStopped
		}
	}
}

// DropView drops the cached view, so that the next reader sees all changes made so far.
func (l *Loop) DropView() { l.cached.Store(nil) }

// askForView gets a view from the loop, and subscribes watcher, if any, to the changes that follow it.
func (l *Loop) askForView(account string, watcher *WatcherQueue) (*View, error) {
	answer := make(chan *View, 1)
	if err := l.submit(account, request{view: answer, watcher: watcher}); err != nil {
		return nil, err
	}
	select {
	case v := <-answer:
		return v, nil
	case <-l.done:
		return nil, ErrStopped
	}
}

package images

import (
	"context"
	"sync"
)

// flights deduplicates concurrent fetches of the same image, like singleflight.Group. In addition,
// it reports progress to all waiting callers, and cancels a fetch when the last of them gives up.
// The zero value is ready to use.
type flights struct {
	mu   sync.Mutex         // locked before flight.mu
	byID map[string]*flight // fetches under way, by the full reference and the credentials
}

// flight is one fetch in progress.
type flight struct {
	cancel context.CancelFunc // aborts the fetch
	done   chan struct{}      // closed once img and err are set
	img    Image
	err    error

	mu      sync.Mutex // guards waiters; held while their report functions run
	waiters map[*waiter]struct{}
}

// waiter is a caller that waits for a fetch. report may be nil.
type waiter struct{ report func(Progress) }

// do runs fetch and returns its result. If a fetch with this id is already in progress, do waits for
// its result instead.
//
// Cancelling ctx makes do return, but the fetch continues as long as another caller waits for it.
func (fs *flights) do(ctx context.Context, id string, report func(Progress),
	fetch func(context.Context, func(Progress)) (Image, error),
) (Image, error) {
	w := &waiter{report: report}
	f := fs.join(ctx, id, w, fetch)
	defer fs.leave(id, f, w)
	select {
	case <-f.done:
		return f.img, f.err
	case <-ctx.Done():
		return Image{}, ctx.Err()
	}
}

// join adds w to the waiters of the fetch with this id, starting the fetch if necessary.
func (fs *flights) join(ctx context.Context, id string, w *waiter,
	fetch func(context.Context, func(Progress)) (Image, error),
) *flight {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if f := fs.byID[id]; f != nil {
		f.mu.Lock()
		f.waiters[w] = struct{}{}
		f.mu.Unlock()
		return f
	}
	// Detach the fetch from the first caller, which may give up while others still wait.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	f := &flight{cancel: cancel, done: make(chan struct{}), waiters: map[*waiter]struct{}{w: {}}}
	if fs.byID == nil {
		fs.byID = make(map[string]*flight)
	}
	fs.byID[id] = f
	go func() {
		f.img, f.err = fetch(ctx, f.report)
		cancel()
		fs.remove(id, f)
		close(f.done)
	}()
	return f
}

// leave removes w from the fetch. The last caller to leave cancels it; a later caller then starts a
// new fetch.
func (fs *flights) leave(id string, f *flight, w *waiter) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.mu.Lock()
	delete(f.waiters, w)
	empty := len(f.waiters) == 0
	f.mu.Unlock()
	if empty {
		f.cancel()
		if fs.byID[id] == f { // a newer fetch may have replaced f
			delete(fs.byID, id)
		}
	}
}

// remove forgets a fetch that has ended.
func (fs *flights) remove(id string, f *flight) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.byID[id] == f { // a newer fetch may have replaced f
		delete(fs.byID, id)
	}
}

// report passes the progress on to every caller that waits.
func (f *flight) report(p Progress) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for w := range f.waiters {
		if w.report != nil {
			w.report(p)
		}
	}
}

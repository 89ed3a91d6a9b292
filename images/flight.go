package images

import (
	"context"
	"sync"
)

// flights makes callers that want the same image at the same time share one fetch.
type flights struct {
	mu   sync.Mutex         // locked before flight.mu
	byID map[string]*flight // fetches under way, by the full reference and the login
}

// flight is one fetch.
type flight struct {
	cancel context.CancelFunc // ends the fetch
	done   chan struct{}      // closed at the end; img and err are set before that
	img    Image
	err    error

	mu      sync.Mutex // guards waiters; held while their report functions run
	waiters map[*waiter]struct{}
}

// waiter is a caller that waits for a fetch. report may be nil.
type waiter struct{ report func(Progress) }

// do runs fetch and returns its result. If a fetch with this id is under way, it waits for that
// one instead.
//
// The end of the first caller's context does not end the fetch, since others may wait for it. It
// is cancelled when the last caller gives up.
func (fs *flights) do(ctx context.Context, id string, report func(Progress),
	fetch func(context.Context, func(Progress)) (Image, error),
) (Image, error) {
	w := &waiter{report: report}
	f := fs.board(ctx, id, w, fetch)
	defer fs.leave(id, f, w)
	select {
	case <-f.done:
		return f.img, f.err
	case <-ctx.Done():
		return Image{}, ctx.Err()
	}
}

// board adds w to the fetch with this id, which it starts if there is none.
func (fs *flights) board(ctx context.Context, id string, w *waiter,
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

// leave removes w from the fetch. The last caller to leave cancels it; a later one then starts a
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
		if fs.byID[id] == f {
			delete(fs.byID, id)
		}
	}
}

// remove forgets a fetch that has ended.
func (fs *flights) remove(id string, f *flight) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.byID[id] == f {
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

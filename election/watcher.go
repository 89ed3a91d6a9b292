package election

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"mezzo/internal/errs"
	"mezzo/internal/pause"
)

const (
	// lingering is how long the session is kept after the last caller has left. It is longer than
	// the longest pause of an agent between two attempts.
	lingering = 2 * time.Minute
	// retryAfter is the pause before ZooKeeper is asked again after an error.
	retryAfter = time.Second
)

// watcher is the Detector for ZooKeeper. It watches the leader as long as there are callers, and
// shares one session among them. While ZooKeeper does not answer, it returns the last known leader:
// if that is wrong, the master itself tells its callers.
type watcher struct {
	of      ensemble
	cfg     Config
	connect func(ensemble, Config) session // opens a session; tests replace it

	mu      sync.Mutex         // guards the following fields
	callers int                // number of goroutines in Detect or Watch
	idle    *time.Timer        // calls stopIfIdle; armed when the last caller has left
	stop    context.CancelFunc // ends follow; nil while it does not run
	leader  string             // "host:port"; "" if none is known
	problem error              // why ZooKeeper names no leader, or does not answer; nil if it does
	news    chan struct{}      // closed and replaced when leader changes
}

var _ Detector = (*watcher)(nil)

func newWatcher(e ensemble, cfg Config) *watcher {
	return &watcher{of: e, cfg: cfg, connect: connect, news: make(chan struct{})}
}

// Detect implements Detector. It may return the previous master again, because ZooKeeper notices
// only after the session timeout that a master has died.
func (w *watcher) Detect(ctx context.Context, _ string) (string, error) { return w.await(ctx, "") }

// Watch implements Detector.
func (w *watcher) Watch(ctx context.Context, addr string) (string, error) { return w.await(ctx, addr) }

// await returns the leader as soon as it is known and not at the address `not`.
func (w *watcher) await(ctx context.Context, not string) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.enter()
	defer w.leave()
	for ctx.Err() == nil {
		if w.leader != "" && w.leader != not {
			return w.leader, nil
		}
		news := w.news
		w.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-news:
		}
		w.mu.Lock()
	}
	if w.problem == nil {
		return "", context.Cause(ctx)
	}
	return "", fmt.Errorf("find the leading master at %v: %w: %w", w.of, context.Cause(ctx), w.problem)
}

// enter begins to watch with the first caller. The caller holds w.mu.
func (w *watcher) enter() {
	w.callers++
	if w.idle != nil {
		w.idle.Stop()
	}
	if w.stop == nil {
		ctx, stop := context.WithCancel(context.Background())
		w.stop, w.leader, w.problem = stop, "", fmt.Errorf("no answer yet: %w", errs.Unavailable)
		go w.follow(ctx)
	}
}

// leave stops watching some time after the last caller has left. The caller holds w.mu.
func (w *watcher) leave() {
	if w.callers--; w.callers == 0 {
		w.idle = time.AfterFunc(lingering, w.stopIfIdle)
	}
}

// stopIfIdle stops watching unless there are callers again.
func (w *watcher) stopIfIdle() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.callers == 0 && w.stop != nil {
		w.stop()
		w.stop = nil
	}
}

// set records the result of a look at ZooKeeper. If known is false, the last known leader stays.
func (w *watcher) set(ctx context.Context, leader string, known bool, problem error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil {
		return // another follow may run by now
	}
	if known && leader != w.leader {
		w.cfg.Log.Info("leading master changed", "from", w.leader, "to", leader)
		w.leader = leader
		close(w.news)
		w.news = make(chan struct{})
	}
	if problem != nil && (w.problem == nil || problem.Error() != w.problem.Error()) {
		w.cfg.Log.Warn("leading master not found", "ensemble", w.of.String(), "err", problem)
	}
	w.problem = problem
}

// follow finds out who leads, again after each change, until ctx ends.
func (w *watcher) follow(ctx context.Context) {
	s := w.connect(w.of, w.cfg)
	defer context.AfterFunc(ctx, s.close)()
	for ctx.Err() == nil {
		leader, changed, err := w.look(s)
		known := err == nil || !errors.Is(err, errs.Unavailable)
		w.set(ctx, leader, known, err)
		if changed == nil {
			_ = pause.For(ctx, retryAfter) // if ctx ends, the loop does too
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

// look returns the leader's address, and a channel that is closed when the leader may have changed.
// There can be a channel with an error too, if no master leads. Without a channel, ZooKeeper did
// not answer.
func (w *watcher) look(s session) (leader string, changed <-chan struct{}, err error) {
	names, changed, err := s.children(w.of.path, true)
	if errors.Is(err, errs.NotFound) {
		found, appeared, lost := s.exists(w.of.path)
		switch {
		case lost != nil:
			return "", nil, lost
		case found:
			return w.look(s)
		}
		return "", appeared, err
	}
	if err != nil {
		return "", nil, err
	}
	for _, name := range contenders(names) {
		body, err := s.read(w.of.path + "/" + name)
		switch {
		case errors.Is(err, errs.NotFound):
			continue // it has gone meanwhile, and changed is closed
		case errors.Is(err, errs.Unavailable):
			return "", nil, err
		case err == nil:
			leader, err = address(body)
		}
		if err != nil {
			err = fmt.Errorf("znode %s: %w", name, err)
		}
		return leader, changed, err
	}
	return "", changed, fmt.Errorf("no master contends: %w", errs.NotFound)
}

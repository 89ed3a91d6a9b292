package tenant

import (
	"slices"
	"sync"
)

// teamWatches tells waiting clients that their team has changed. It belongs to the Set, because a tenant ends with its team's last
// record, and a client may wait for just that. The zero value is ready to use.
type teamWatches struct {
	mu     sync.Mutex
	byTeam map[string][]chan struct{} // has no empty list
}

// WatchTeam returns a channel that has a value after the team's state may have changed. A read that follows sees the change. The
// caller must call stop.
func (set *Set) WatchTeam(team string) (changed <-chan struct{}, stop func()) {
	w, own := &set.watches, make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byTeam == nil {
		w.byTeam = map[string][]chan struct{}{}
	}
	w.byTeam[team] = append(w.byTeam[team], own)
	return own, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.byTeam[team] = slices.DeleteFunc(w.byTeam[team], func(c chan struct{}) bool { return c == own })
		if len(w.byTeam[team]) == 0 {
			delete(w.byTeam, team)
		}
	}
}

// notify wakes the watches of a team. It does not block.
func (w *teamWatches) notify(team string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.byTeam[team] {
		signal(c)
	}
}

package state

// This file implements log cleaning (compaction). The leader copies the oldest live variables into
// new entries, and then truncates the entries that are no longer needed. See "How the log stays
// short" in the package documentation.

import (
	"context"
	"sort"

	api "mezzo/api/replog"
)

// minRewriteBytes is the minimum budget for rewritten variables in an entry, so that cleaning also
// makes progress when changes are small.
const minRewriteBytes = 4 << 10

// rewriteOldest returns changes that copy the oldest live variables into the next entry, or nil if
// the log is small enough. bytes is the size of the entry's own changes. The result is about twice
// that size, but the first variable is included whatever its size. Variables with pending changes
// are skipped, because they are about to move to the end of the log anyway. The caller holds t.order
// and t.state.mu.
func (t *Term) rewriteOldest(bytes int) (rewrites []*api.Change) {
	s := t.state
	s.pruneExtents()
	// s.sum-s.base is the current size of the log. s.ring lists the live variables, oldest first.
	if s.sum-s.base <= 2*s.liveBytes+s.cfg.SpareBytes {
		return nil
	}
	budget := int64(min(2*bytes+minRewriteBytes, t.maxTxnBytes()))
	for n := s.ring.next; n != &s.ring && (budget >= n.bytes()+overhead || len(rewrites) == 0); n = n.next {
		if t.pending[n.name] == 0 {
			rewrites = append(rewrites, put(n.name, n.version, n.value))
			budget -= n.bytes() + overhead
		}
	}
	return rewrites
}

// truncate truncates the log before the oldest live variable, if that removes enough to be worth
// an entry. The caller holds t.state.mu.
func (t *Term) truncate() {
	s, to := t.state, t.state.applied
	if first := s.ring.next; first != &s.ring {
		to = first.position
	}
	s.pruneExtents()
	if t.truncating || s.sumBelow(to)-s.base <= s.cfg.SpareBytes/8 {
		return
	}
	t.truncating = true
	done := func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if t.truncating = false; err == nil { // after an error, the next change tries again
			t.truncate()
		}
	}
	// Truncate can block on the log's goroutine, which may be the one that is running this function.
	go func() {
		if err := t.log.Truncate(context.Background(), to, done); err != nil {
			done(err)
		}
	}()
}

// pruneExtents removes the extents of truncated entries. The caller holds s.mu.
func (s *State) pruneExtents() {
	begin := s.log.Begin()
	s.base = max(s.base, s.sumBelow(begin))
	n := sort.Search(len(s.extents), func(i int) bool { return s.extents[i].position >= begin })
	s.extents = s.extents[n:]
}

// sumBelow returns the total size of the entries below position that were applied since Open.
func (s *State) sumBelow(position uint64) int64 {
	n := sort.Search(len(s.extents), func(i int) bool { return s.extents[i].position >= position })
	if n == 0 {
		return s.base
	}
	return s.extents[n-1].sum
}

package replog

import (
	"strings"
	"testing"
	"time"

	api "mezzo/api/replog"
)

// TestChangeLease shortens the lease of one replica after the other, as docs/replog.md describes.
func TestChangeLease(t *testing.T) {
	t.Parallel()
	const before, after = 110 * time.Millisecond, 100 * time.Millisecond
	e := newEnsemble(t, 3, Config{Tick: before})
	leader, _ := e.elect()
	first := (leader + 1) % 3

	e.cfg.Tick = after
	e.stop(first)
	stopped := time.Now()
	e.start(first)
	if waited := time.Since(stopped); waited < leaseOf(before) {
		t.Errorf("the replica took part again after %v, while its old lease of %v could still be valid", waited, leaseOf(before))
	}
	e.awaitStatus(first, "it refuses the others", func(s *api.StatusReply) bool {
		return strings.Contains(s.GetProblem(), "has a lease of 1.32s, and this one of 1.2s")
	})

	for _, i := range []int{(leader + 2) % 3, leader} {
		e.stop(i)
		e.start(i)
	}
	e.elect()
	e.awaitProblem(first, "")
}

func TestOlderReleasesHaveTheDefaultTick(t *testing.T) {
	if err := checkTick(&api.Message{}, defaultTick); err != nil {
		t.Error(err)
	}
	if checkTick(&api.Message{}, 2*defaultTick) == nil {
		t.Error("a replica with a longer lease accepts an older release")
	}
}

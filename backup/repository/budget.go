package repository

// This file deletes backups of the masters from agents that need their disk space. An agent deletes none by itself: it can't know
// which backups are good, nor which ones are all that is left of a lost cluster.

import (
	"context"
	"slices"

	"mezzo/internal/liveness"
)

// shed deletes the oldest backups that exceed the budgets of their agents.
func (s *Server) shed(ctx context.Context, all *settings) {
	agents, _ := s.deps.Masters.Agents() // the next call tries again
	for _, a := range agents {
		older := all.expendable(a, agents)
		if len(older) == 0 {
			continue
		}
		for _, b := range oldestWithin(older, s.excessOf(ctx, all, a)) {
			if s.deleteBackup(ctx, all, b) != nil {
				break
			}
			s.deps.Log.Info("deleted an old backup of the masters, because its agent needs the disk space", "where", b.where())
			_, _ = s.update(ctx, func(all *settings) error { // a second deletion does no harm
				all.Backups = slices.DeleteFunc(all.Backups, func(old backup) bool { return old.Name == b.Name })
				return nil
			})
		}
	}
}

// expendable returns the good backups on an agent that may go, the oldest first. The newest backup stays. So does the newest one
// that would survive the loss of the only master's machine, and the newest such one that a connected agent or a bucket has.
func (s *settings) expendable(a Agent, connected []Agent) (all []backup) {
	good := s.good()
	safe := slices.IndexFunc(good, func(b backup) bool { return !b.Exposed })
	atHand := slices.IndexFunc(good, func(b backup) bool {
		return !b.Exposed && (b.Store.S3 != "" || slices.ContainsFunc(connected, func(other Agent) bool { return isAt(other, b.Store) }))
	})
	for i, b := range slices.Backward(good) {
		stays := i == 0 || i == safe || i == atHand
		if !stays && b.Store.S3 == "" && isAt(a, b.Store) {
			all = append(all, b)
		}
	}
	return all
}

// oldestWithin returns as few of the first backups as free bytes.
func oldestWithin(all []backup, bytes int64) []backup {
	n := 0
	for ; n < len(all) && bytes > 0; n++ {
		bytes -= all[n].Bytes
	}
	return all[:n]
}

// excessOf returns how many bytes of backups an agent wants deleted, or 0 if it does not answer.
func (s *Server) excessOf(ctx context.Context, all *settings, a Agent) int64 {
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	place, err := s.openBackups(all, a)
	if err != nil {
		return 0
	}
	defer place.Close(ctx)
	bytes, _ := place.Excess(ctx)
	return bytes
}

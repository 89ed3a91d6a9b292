package services

import (
	"context"
	"sync"
	"time"

	api "mezzo/api/services"
)

// Waiting returns the one-off jobs and the replicas of all teams that have no agent yet. For a team that does not answer before
// ctx ends, it returns those of its last answer. The caller must not change the elements.
func (s *Scheduler) Waiting(ctx context.Context) (all []api.WaitingTask) {
	current := s.current.Load()
	if current == nil {
		return nil
	}
	tenants := current.list(func(string) bool { return true })
	var asked sync.WaitGroup
	for _, one := range tenants {
		if one.mayWait.Load() {
			asked.Go(func() { _ = one.do(ctx, (*tenant).listWaiting) }) // after an error, the last list counts
		}
	}
	asked.Wait()
	for _, one := range tenants {
		if list := one.waiting.Load(); list != nil && one.mayWait.Load() {
			all = append(all, *list...)
		}
	}
	return all
}

// listWaiting sets t.waiting.
func (t *tenant) listWaiting() error {
	list := t.core.Waiting(time.Now())
	for i := range list {
		list[i].Team, list[i].Framework = t.team, t.header.Framework
	}
	t.waiting.Store(&list)
	return nil
}

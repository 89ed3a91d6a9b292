package core

import "mezzo/orchestrator/core/sitehandover"

// SkipsDrain reports whether a task may get its signal before it has left routing. That is so if its whole project is removed, because
// no replica is left to which a drain could move its clients. A host name is the exception: another project may be taking it over.
func (c *Core) SkipsDrain(task string) bool {
	t := c.store.Tasks[task]
	if t == nil || !t.Service().Removed || t.Service().OneOff != nil {
		return false
	}
	for _, s := range t.Service().Parent.Services {
		if !s.Removed {
			return false
		}
	}
	return !sitehandover.HasHeir(t)
}

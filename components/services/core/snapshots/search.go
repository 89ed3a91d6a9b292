package snapshots

import (
	"slices"
	"time"

	"mezzo/api/volumes"
)

// After a restore of the masters, any agent may have snapshots that the catalog lacks. The first scan asks only some of the
// agents that answer at that moment. The search asks all the others, each one when it answers.

const (
	searchKey = Prefix + "search"
	// searchFor is how long the search waits for further agents, and maxSearched limits the agents that it asks.
	searchFor   = 30 * 24 * time.Hour
	maxSearched = 5000
)

// search is the progress of the search that all catalogs share.
type search struct {
	// Stores has each agent that has answered since the pause, without its ID. It only grows, because catalog.Asked is an index into it.
	Stores []volumes.Store `json:"stores,omitempty"`
}

func (c *Controller) setSearch(x *search) {
	if x != nil {
		c.cluster.Save(searchKey, x)
	} else if c.search != nil {
		c.cluster.Save(searchKey, nil)
	}
	c.search = x
}

// hasBegun reports whether the search has any progress.
func (x *search) hasBegun() bool { return len(x.Stores) > 0 }

// resetSearch replaces the backup's search with one that has not begun. A team with neither a search nor a catalog needs none.
func (c *Controller) resetSearch() {
	needsNew := len(c.catalogs) > 0
	if c.search != nil {
		needsNew = c.search.hasBegun()
	}
	if needsNew {
		c.setSearch(&search{})
	}
}

// Searching reports whether the masters were restored lately, so that a machine may have snapshots that the catalogs lack.
func (c *Controller) Searching() bool { return c.paused || c.cluster.Now().Before(c.searchEnd()) }

// searchEnd returns when the search ends. That is long ago if there was no restore.
func (c *Controller) searchEnd() time.Time { return c.lastRestore.Add(searchFor) }

// Asked reports whether the search has added the repository of a volume on a machine.
func (c *Controller) Asked(volume, host string) bool {
	cat := c.catalogs[volume]
	if cat == nil || c.search == nil {
		return false
	}
	return slices.ContainsFunc(c.search.Stores[:min(cat.Asked, len(c.search.Stores))], func(s volumes.Store) bool { return s.Host == host })
}

// extendSearch adds the agents that answer for the first time, or ends the search.
func (s *syncPass) extendSearch() {
	c, x := s.controller, s.controller.search
	if x == nil {
		return
	}
	if !s.waitUntil(c.searchEnd()) {
		c.setSearch(nil)
		return
	}
	if len(c.catalogs) == 0 {
		return
	}
	known := map[string]bool{}
	for _, store := range x.Stores {
		known[keyOf(store)] = true
	}
	for _, a := range s.agents {
		if store := (volumes.Store{Host: a.Host, Port: a.Port}); a.usable() && !known[keyOf(store)] && len(x.Stores) < maxSearched {
			known[keyOf(store)] = true
			x.Stores = append(x.Stores, store)
			c.setSearch(x)
		}
	}
}

// continueSearch makes a catalog list its repository on the next agents of the search, up to maxScanned at a time.
func (s *syncPass) continueSearch(cat *catalog) {
	x := s.controller.search
	if !cat.Searches {
		return
	}
	if x == nil {
		cat.Searches, cat.Asked = false, 0
		for _, r := range cat.Repositories {
			r.Owed = false
		}
		cat.save()
		return
	}
	busy := func(r *repository) bool { return r.Owed && r.Trouble.Count == 0 && s.controller.reachable(r.Store) }
	if cat.Asked >= maxScanned && slices.ContainsFunc(cat.Repositories, busy) {
		return
	}
	for end := min(len(x.Stores), cat.Asked+maxScanned); cat.Asked < end; cat.Asked++ {
		cat.addRepository(x.Stores[cat.Asked])
		r := cat.repository(keyOf(x.Stores[cat.Asked]))
		// In a large cluster, recoveries must not wait until all agents were asked.
		r.Listed, r.Owed, r.Sought = false, true, r.Sought || cat.Asked < maxScanned
		cat.save()
	}
}

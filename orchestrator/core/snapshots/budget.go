package snapshots

// This file deletes default snapshots from agents that need their disk space. Such an agent only says how much must go. It has no key,
// and only the catalogs know which snapshots a user has asked for, and which one is the last of its volume.

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

const (
	// settleTime is how long an agent may need to report the space that a Prune has freed.
	settleTime = 20 * time.Second
	// maxLeftovers is how many failed Takes may leave their uploads in a repository, as a head start for the next one.
	maxLeftovers = 8
)

// crowding is what the Controller knows about an agent that wants snapshots deleted. It is not stored, because the agent repeats it to
// each new leader.
type crowding struct {
	volumes.Excess
	freeing bool      // the Prunes of a round have not all ended
	next    time.Time // before this time, Excess may not reflect the latest round
}

// SetExcess records how much of the team's snapshots an agent wants deleted. The zero value withdraws that.
func (c *Controller) SetExcess(agent string, e volumes.Excess) {
	switch old := c.crowded[agent]; {
	case e.Bytes > 0:
		if c.crowded == nil {
			c.crowded = map[string]*crowding{}
		}
		c.crowded[agent] = cmp.Or(old, &crowding{})
		c.crowded[agent].Excess = e
		c.Changed()
	case old != nil:
		delete(c.crowded, agent)
	}
}

// holding is a repository on a crowded agent.
type holding struct {
	*catalog
	repo *repository
}

// shed frees disk space on each agent that has asked for it. It can only estimate what a deletion frees, so it works in rounds.
func (s *syncPass) shed() {
	c := s.controller
	for _, id := range sorted.Keys(c.crowded) {
		i := slices.IndexFunc(s.agents, func(a Agent) bool { return a.Agent == id })
		if i < 0 || !s.agents[i].Answers {
			continue
		}
		var all []holding
		for _, name := range sorted.Keys(c.catalogs) {
			if r := c.catalogs[name].repository(keyOf(s.agents[i].Store())); r != nil && !s.held[name] && r.Trouble.Count == 0 {
				all = append(all, holding{c.catalogs[name], r})
			}
		}
		state := c.crowded[id]
		if slices.ContainsFunc(all, holding.isFreeing) {
			state.freeing = true
			continue
		}
		if state.freeing || state.next.Sub(s.now) > settleTime {
			state.freeing, state.next = false, s.now.Add(settleTime)
		}
		if s.waitUntil(state.next) {
			continue
		}
		if state.freeing = deleteOldest(all, state.Bytes); !state.freeing && state.Urgent {
			s.moveLargest(all)
		}
	}
}

// isFreeing reports whether a Prune of the repository is due or under way.
func (h holding) isFreeing() bool { return h.repo.sweep || len(h.deletions(h.repo)) > 0 }

// expendable returns the default snapshots of a repository that may go, the oldest first. Each either belongs to a volume that a user has
// deleted, or has a newer good snapshot of the same data, which would survive the loss of the volume's machine. The retention of a
// policy that a user has chosen is never cut short.
func (h holding) expendable() (all []*entry) {
	chosen := h.volume().scheduled() && !h.volume().byDefault()
	replaced := map[string]bool{} // by data ID
	for _, e := range h.entries {
		mayGo := h.ending(e) != nil || replaced[e.Data.ID] && !chosen
		if mayGo && e.Default && wanted(e) && e.Store == keyOf(h.repo.Store) {
			all = append(all, e)
		}
		if e.State == api.Good && h.safe(e) && !h.discarded(e) {
			replaced[e.Data.ID] = true
		}
	}
	slices.Reverse(all)
	return all
}

// deleteOldest frees about bytes, and reports whether it has found anything to delete. The leftovers of failed Takes go first, then
// the snapshots of deleted volumes, and then the oldest of all volumes.
func deleteOldest(all []holding, bytes int64) (found bool) {
	type candidate struct {
		holding
		*entry
		live int64 // 0 for a deleted volume
	}
	var candidates []candidate
	for _, h := range all {
		if h.repo.leftovers > 0 {
			h.repo.sweep, found = true, true
		}
		for _, e := range h.expendable() {
			candidates = append(candidates, candidate{h, e, one(h.ending(e) == nil)})
		}
	}
	if found {
		return true
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.live, b.live), a.asOf().Compare(b.asOf())) })
	for _, c := range candidates {
		if bytes <= 0 {
			break
		}
		bytes -= c.frees(c.entry)
		c.markDeleting(c.entry)
	}
	return len(candidates) > 0
}

// frees estimates the disk space that only the oldest snapshot e needs: what the next snapshot has replaced, or else all of it.
func (h holding) frees(e *entry) int64 {
	in := h.in(h.repo)
	if i := slices.Index(in, e); i > 0 {
		return max(in[i-1].SentBytes, 1)
	}
	return max(e.Bytes, 1)
}

// moveLargest sends the snapshots of one volume to another agent, if one is fit. The last snapshot on the crowded agent then becomes
// expendable. It waits for a volume that is on its way already.
func (s *syncPass) moveLargest(all []holding) {
	var largest holding
	var most int64 = -1
	for _, h := range all {
		v, in, key := h.volume(), h.in(h.repo), keyOf(h.repo.Store)
		if !v.byDefault() || !s.readable(v) || len(in) == 0 || !in[0].Default {
			continue
		}
		staying := h.Current == key && !s.now.Before(h.Avoid[key])
		if !staying && h.Trouble.Count == 0 {
			return
		}
		hasOther := slices.ContainsFunc(s.agents, func(a Agent) bool { return keyOf(a.Store()) != key && h.rank(&a, v) == fit })
		if staying && hasOther && in[0].Bytes > most {
			largest, most = h, in[0].Bytes
		}
	}
	if most >= 0 {
		largest.avoid(keyOf(largest.repo.Store))
		largest.save()
	}
}

// tidyAfter handles what a failed default Take has uploaded to a repository. If the agent's budget has refused it, the older half of the
// volume's own snapshots goes too, and the next attempt follows soon.
func (cat *catalog) tidyAfter(r *repository, failure volumes.Failure) {
	r.leftovers++
	r.sweep = r.sweep || failure == volumes.Full || r.leftovers >= maxLeftovers
	if all := (holding{cat, r}).expendable(); failure == volumes.Full && len(all) > 0 {
		for _, e := range all[:(len(all)+1)/2] {
			cat.markDeleting(e)
		}
		cat.Trouble.Retry = cat.now().Add(time.Minute)
	}
}

package snapshots

import (
	"cmp"
	"hash/fnv"
	"slices"
	"strconv"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
)

const (
	// patience is how long a store may be silent or inactive before snapshots go elsewhere. An agent's restart or an election takes less.
	patience = time.Minute
	// avoidFor is how long other stores are preferred to a store that was full, damaged or unreachable.
	avoidFor = 6 * time.Hour
	// leastBytes is the minimum size at which a repository counts against its agent's disk space, so that new,
	// empty repositories spread over the agents.
	leastBytes = 1 << 30
)

// keyOf returns the key that identifies a store in the records: the bucket's URL, or the agent's "host:port".
// See disk.go.
func keyOf(s volumes.Store) string {
	if s.S3 != "" {
		return s.S3
	}
	return s.Host + ":" + strconv.Itoa(int(s.Port))
}

// where returns the name of a store for messages: the bucket's URL, or the agent's host.
func where(s volumes.Store) string { return cmp.Or(s.S3, s.Host) }

// reachable reports whether it is worth trying a step on a store. An agent must answer. A bucket always counts
// as reachable, even one that is no longer configured, because the masters keep the credentials of earlier
// buckets.
func (c *Controller) reachable(s volumes.Store) bool {
	return s.S3 != "" || c.view().answering(s) != nil
}

// reachable reports whether a restore can expect to read a snapshot. It is stricter than Controller.reachable:
// an earlier bucket counts as unreachable while its steps fail, because the bucket may be gone, or its
// credentials forgotten.
func (cat *catalog) reachable(e *entry) bool {
	r := cat.repository(e.Store)
	earlier := r.Store.S3 != "" && r.Store.S3 != cat.controller.bucket
	return cat.controller.reachable(r.Store) && (!earlier || r.Trouble.Count == 0)
}

// safe reports whether a snapshot is reachable, and would survive the loss of its volume's machine.
func (cat *catalog) safe(e *entry) bool {
	return cat.reachable(e) && !sameMachine(cat.repository(e.Store).Store, cat.volume())
}

func (cat *catalog) avoid(key string) {
	if cat.Avoid == nil {
		cat.Avoid = map[string]time.Time{}
	}
	cat.Avoid[key] = cat.now().Add(avoidFor)
}

// rank says how suitable an agent is as the store for a volume. Lower is better.
type rank int

const (
	// fit is the rank of an agent on another machine against which nothing speaks.
	fit     rank = iota
	avoided      // it failed recently as this volume's store; see avoidFor
	leaving      // it is drained, deactivated or close to a maintenance
	own          // it stores the volume, so its snapshots protect only against mistakes
	unfit
)

func (cat *catalog) rank(a *Agent, v *volume) rank {
	switch key := keyOf(a.Store()); {
	case !a.Answers:
		return unfit
	case v.Home.Is(a.Place):
		return own
	case sameMachine(a.Store(), v) || !a.Open:
		return unfit
	case !a.Accepts:
		return leaving
	case cat.now().Before(cat.Avoid[key]):
		return avoided
	}
	return fit
}

// chooseStore returns the store for the next snapshot of a volume, and records it in cat.Current. The volume's
// agent must answer. The store is the bucket if one is set, or else an agent. chooseStore returns false while
// it waits for the current store's agent to come back.
func (s *syncPass) chooseStore(cat *catalog, v *volume) (store volumes.Store, ok bool) {
	if s.controller.bucket != "" {
		store = volumes.Store{S3: s.controller.bucket}
	} else if a := s.chooseAgent(cat, v); a != nil {
		store = a.Store()
	} else {
		return store, false
	}
	if key := keyOf(store); key != cat.Current {
		if cat.Current != "" && !v.byDefault() {
			cat.report(api.SeverityInfo, "the snapshots of %s go to %s from now on", cat.currentName(), where(store))
		}
		cat.Current = key
		cat.missed = time.Time{}
		cat.Trouble.Retry = time.Time{}
		cat.save()
		s.stored()[key] += leastBytes
	}
	return store, true
}

// chooseAgent returns the agent that should store a volume's next snapshot. It keeps the current agent while
// that is fit, and uses the volume's own agent only as a last resort. It returns nil for up to patience after
// the current agent became silent or inactive.
func (s *syncPass) chooseAgent(cat *catalog, v *volume) *Agent {
	current := s.byStore[cat.Current]
	inactive := current != nil && current.Inactive
	if r := cat.repository(cat.Current); r != nil && !sameMachine(r.Store, v) && (inactive || !s.controller.reachable(r.Store)) {
		cat.missed = cmp.Or(cat.missed, s.now)
		if s.waitUntil(cat.missed.Add(patience)) {
			return nil
		}
	} else {
		cat.missed = time.Time{}
	}
	if current != nil && cat.rank(current, v) == fit {
		return current
	}
	return cmp.Or(s.bestAgent(cat, v, own), s.answering(v.Home.Store()))
}

// bestAgent returns the best store for a volume among the agents whose rank is better than limit, or nil. It
// prefers, in this order: a better rank, the current store, the store of another volume of the group, another
// zone than the volume's, an existing repository, and more disk space. A hash breaks ties.
func (s *syncPass) bestAgent(cat *catalog, v *volume, limit rank) (best *Agent) {
	current, home := s.byStore[cat.Current], cmp.Or(s.answering(v.Home.Store()), &Agent{})
	// A later merit decides only between agents that are equal in all earlier ones.
	merits := func(a *Agent) []int64 {
		key := keyOf(a.Store())
		hasMate := slices.ContainsFunc(v.group[:min(len(v.group), maxGroup)], func(mate *volume) bool {
			return s.controller.catalogs[mate.Name] != nil && s.controller.catalogs[mate.Name].Current == key
		})
		return []int64{
			-int64(cat.rank(a, v)), one(a == current), one(hasMate), one(a.Zone != home.Zone), one(cat.repository(key) != nil),
			a.DiskBytes - s.stored()[key], int64(hash(v.Name + " " + key)),
		}
	}
	var bestMerits []int64
	for i := range s.agents {
		if a := &s.agents[i]; cat.rank(a, v) < limit {
			if m := merits(a); slices.Compare(m, bestMerits) > 0 {
				best, bestMerits = a, m
			}
		}
	}
	return best
}

// stored estimates how many bytes the team keeps in each store, by the store's key. It counts each volume's
// newest snapshot against the volume's current store.
func (s *syncPass) stored() map[string]int64 {
	if s.bytes == nil {
		s.bytes = map[string]int64{}
		for _, cat := range s.controller.catalogs {
			bytes := int64(leastBytes)
			if len(cat.entries) > 0 {
				bytes = max(bytes, cat.entries[0].Bytes)
			}
			s.bytes[cat.Current] += bytes
		}
	}
	return s.bytes
}

// one returns 1 for true, and 0 for false.
func one(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

func hash(text string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(text))
	sum := h.Sum64() * 0x9e3779b97f4a7c15 // FNV alone hardly spreads names that differ in their last letter
	return sum ^ sum>>32
}

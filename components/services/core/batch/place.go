package batch

import (
	"mezzo/api/resources"
	"mezzo/components/services/core/placement"
	"mezzo/components/services/core/sizing"
	"mezzo/components/services/core/state"
)

// UseOffers gives the ordinary offers to the jobs.
func (q *Queue) UseOffers() { q.place(func(*job) bool { return true }) }

// place gives the offers to the eligible jobs, in their order. A job may pass one of the same priority that does not fit.
func (q *Queue) place(eligible func(*job) bool) {
	type kind struct {
		hash, array string
		size        sizing.Size
	}
	tried := map[kind]bool{} // One search answers for all elements of an array, and for equal tasks that may run anywhere.
	var unplaced []*job      // all have the same priority
	room := reservation{cluster: &q.store.Cluster}
	for _, o := range q.jobs {
		s := o.Service
		if !q.store.Wanting[s] || o.array().Full() || !eligible(o) {
			continue
		}
		if len(unplaced) > 0 && unplaced[0].OneOff.Shown.Priority > o.OneOff.Shown.Priority {
			for _, higher := range unplaced {
				room.keepFor(higher)
			}
			unplaced = nil
		}
		k := kind{s.Current.Hash, o.OneOff.Entry.Array, s.Slots[0].Want.Size}
		if tried[k] {
			continue
		}
		q.placer.PlaceNow(s)
		if o.task() == nil {
			tried[k] = k.array != "" || placement.FollowsFromHash(s.Current)
			unplaced = append(unplaced, o)
		} else if o.keepsRoom { // Other jobs may use the rest of that room now.
			o.keepsRoom = false
			q.store.ReviveOffers()
		}
	}
}

// reservation withholds offers from jobs of lower priority, which could otherwise starve a large job.
type reservation struct {
	cluster *state.Cluster
	held    map[*state.Node]resources.Quantities // by the tenant's one-off jobs; filled on demand
}

// keepFor withholds the offers of each agent on which a job will fit once the tenant's other jobs there have ended.
func (r *reservation) keepFor(o *job) {
	sl := o.Slots[0]
	if !sl.Wants() {
		return
	}
	needs := sl.Want.Version.Needs(sl.Want.Size)
	for _, n := range r.cluster.Offered {
		if len(n.Free) > 0 && n.Free.Add(r.heldOn(n)).Contains(needs) && !o.queue.placer.Check(sl, sl.Want, n).Rejects() {
			n.Take(n.Free)
			o.keepsRoom = true
		}
	}
}

func (r *reservation) heldOn(n *state.Node) resources.Quantities {
	held, known := r.held[n]
	if known {
		return held
	}
	for t := range n.Tasks {
		if t.Service().OneOff != nil {
			held = held.Add(t.Needs)
		}
	}
	if r.held == nil {
		r.held = map[*state.Node]resources.Quantities{}
	}
	r.held[n] = held
	return held
}

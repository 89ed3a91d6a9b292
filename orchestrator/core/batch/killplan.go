package batch

import (
	"cmp"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// PlanKill returns what Kill would do, without the job's Team and FrameworkID, and whether the core knows the ID. It assumes that no
// task succeeds in its grace period.
func (q *Queue) PlanKill(id string) (plan api.KillPlan, known bool) {
	if o := q.job(id); o != nil && o.gang() != nil {
		id = o.OneOff.Entry.Array
	}
	if plan.Job, known = q.Get(id); !known || !q.active(id) {
		return plan, known
	}
	switch a, o := &plan.Job.Array, q.job(id); {
	case a.Count > 0:
		plan.Running, plan.Waiting = a.Launched, a.Count-a.Launched-a.Succeeded-a.FailedCount
	case o != nil && o.OneOff.Launched:
		plan.Running = 1
	default:
		plan.Waiting = 1
	}
	k := killing{queue: q, ended: map[string]bool{}, gone: map[*job]bool{}, lost: map[string]int{}}
	if m := q.members[id]; m != nil {
		for _, i := range sorted.Keys(m.jobs) {
			k.endJob(m.jobs[i])
		}
	} else { // The followers of the job's range stay.
		k.endID(id)
		first, _ := q.firstFor(id)
		k.endElements(cmp.Or(q.job(id), first), 1)
	}
	k.follow()
	plan.Dropped, plan.MoreDropped = followersOf(k.dropped)
	plan.Released, plan.MoreReleased = followersOf(slices.DeleteFunc(k.released, func(w waiter) bool {
		return k.gone[w.job] || !k.endsNow(w.after)
	}))
	return plan, true
}

// killing follows the end of a job through the jobs that wait for it, as dropIfHopeless would. It changes nothing in the queue.
type killing struct {
	queue   *Queue
	ended   map[string]bool // the IDs of the jobs and arrays that would end without success
	pending []string        // those of them whose waiters have yet to be visited
	gone    map[*job]bool   // the jobs that would end, each with the followers of its range
	lost    map[string]int  // by array: how many of its elements would end

	dropped, released []waiter
}

// waiter is a job with the ID for which it waits.
type waiter struct {
	*job
	after string
}

func (k *killing) endID(id string) {
	if !k.ended[id] {
		k.ended[id] = true
		k.pending = append(k.pending, id)
	}
}

// endJob ends a job with the followers of its range.
func (k *killing) endJob(o *job) {
	k.gone[o] = true
	k.endID(o.Name)
	for _, id := range o.awaitedFollowers() {
		k.endID(id)
	}
	k.endElements(o, 1+o.followers())
}

// endElements counts n elements of the array of o as ended, if o has one. Such an array can't succeed, so the jobs that need its
// success are lost from now on, although they are dropped only when its last element ends.
func (k *killing) endElements(o *job, n int) {
	if a := o.array(); a != nil {
		k.endID(a.Shown.ID)
		k.lost[a.Shown.ID] += n
	}
}

// endsNow reports whether an ID in k.ended would end at once. An array goes on while it has other elements.
func (k *killing) endsNow(id string) bool {
	a := k.queue.arrays[id]
	return a == nil || k.lost[id] >= a.Shown.Array.Count-a.Shown.Array.Succeeded-a.Shown.Array.FailedCount
}

// follow visits the waiters of everything that ends.
func (k *killing) follow() {
	for i := 0; i < len(k.pending); i++ {
		id := k.pending[i]
		for _, s := range state.SortedServices(k.queue.waiters[id]) {
			o := jobOf(s)
			needsSuccess := slices.Contains(o.OneOff.Entry.After, api.Prerequisite{ID: id})
			switch {
			case k.gone[o]:
			case needsSuccess:
				k.dropped = append(k.dropped, waiter{o, id})
				k.endJob(o)
			default:
				k.released = append(k.released, waiter{o, id})
			}
		}
	}
}

// followersOf returns an entry for each job, array or gang among the waiters, and the number of those that don't fit.
func followersOf(waiters []waiter) (all []api.Follower, more int) {
	rows, seen := map[string]int{}, map[*job]bool{} // rows has the index in all, by ID
	for _, w := range waiters {
		if seen[w.job] {
			continue
		}
		seen[w.job] = true
		id := cmp.Or(w.OneOff.Entry.Array, w.Name)
		if _, known := rows[id]; !known {
			rows[id] = len(all)
			all = append(all, api.Follower{ID: id, User: w.OneOff.Shown.User, After: w.after})
		}
		if w.array() != nil {
			all[rows[id]].Elements += 1 + w.followers()
		}
	}
	shown := min(len(all), api.MaxFollowersShown)
	return all[:shown], len(all) - shown
}

package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/components/services/queue"
	"mezzo/components/services/sizing"
)

// line is the queue of a tenant's one-off jobs. Package queue has the rules.
type line struct {
	jobs    []*service                   // all that wait or run, sorted by compareServices
	arrays  map[string]*queue.Array      // by ID: those that have an element in jobs
	waiters map[string]map[*service]bool // by the ID of a job or an array: the jobs that wait for its end
	gangs   gathering                    // the gangs that wait for offers
	results results                      // of the jobs and arrays that have ended
}

// enter adds a job. Its array must be known.
func (l *line) enter(o oneOff) {
	i, _ := slices.BinarySearchFunc(l.jobs, o.service, compareServices)
	l.jobs = slices.Insert(l.jobs, i, o.service)
	if a := o.array(); a != nil && o.OneOff.Launched {
		a.Launched++
	}
	for _, p := range o.OneOff.Entry.After {
		if l.waiters[p.ID] == nil {
			l.waiters[p.ID] = map[*service]bool{}
		}
		l.waiters[p.ID][o.service] = true
	}
}

// leave removes a job that has ended, and ends its array if it was the last element.
func (l *line) leave(o oneOff, ended *api.OneOff) {
	c, e := o.core, &o.OneOff.Entry
	i := slices.Index(l.jobs, o.service)
	l.jobs = slices.Delete(l.jobs, i, i+1)
	c.compaction.removed += len(e.After)
	for _, p := range e.After {
		if delete(l.waiters[p.ID], o.service); len(l.waiters[p.ID]) == 0 {
			delete(l.waiters, p.ID)
		}
	}
	o.setLaunched(false)
	c.stale = c.stale || o.OneOff.keepsRoom
	switch a := o.array(); {
	case a == nil:
	case a.End(c.now, e.Index, ended):
		delete(l.arrays, e.Array)
		c.store.put(arrayKey(e.Array), nil)
		c.OneOffs().addResult(&result{Shown: a.Show()})
	default:
		c.store.put(arrayKey(e.Array), a)
	}
}

// wake has the next Flush settle the jobs that wait for the end of id.
func (l *line) wake(id string) {
	for _, s := range sortedServices(l.waiters[id]) {
		s.unsettle()
	}
	delete(l.waiters, id)
}

func arrayKey(id string) string { return "array/" + id }

// array returns the array of an element, or nil.
func (o oneOff) array() *queue.Array { return o.core.line.arrays[o.OneOff.Entry.Array] }

// setLaunched sets oneOffRecord.Launched, and keeps the count of its array.
func (o oneOff) setLaunched(launched bool) {
	switch a := o.array(); {
	case a == nil || launched == o.OneOff.Launched:
	case launched:
		a.Launched++
	default:
		a.Launched--
	}
	o.OneOff.Launched = launched
}

// dropIfHopeless forgets the prerequisites that are met. It ends a job that has expired or whose prerequisite has failed, and
// reports whether it has. The job must not be launched.
//
// A result is still there when a job looks for it: expireResults comes after the settling, and waits if that was postponed.
func (o oneOff) dropIfHopeless() bool {
	c, r := o.core, o.OneOff
	drop := func(reason, why string) bool {
		r.Shown.Reason = reason
		o.end(v1.TaskState_TASK_DROPPED, why)
		return true
	}
	if c.cfg.paused() && o.blocked() != "" { // It may have started after the backup.
		return false
	}
	var pending []api.Prerequisite
	for _, p := range r.Entry.After {
		switch ended := c.line.results.byID[p.ID]; {
		case c.oneOffs.services[p.ID] != nil || c.line.arrays[p.ID] != nil:
			pending = append(pending, p)
		case ended == nil:
			return drop(api.ReasonPrerequisiteFailed, "it waits for "+p.ID+", whose result is not known")
		case queue.Unmet(p, &ended.Shown) != "":
			return drop(api.ReasonPrerequisiteFailed, queue.Unmet(p, &ended.Shown))
		}
	}
	if len(pending) < len(r.Entry.After) {
		r.Entry.After = pending
		o.save()
	}
	if at := r.Entry.Expires; !at.IsZero() && o.reached(at) {
		return drop(api.ReasonExpired, fmt.Sprintf("it has not started within %v", at.Sub(r.Shown.Submitted).Round(time.Millisecond)))
	}
	return false
}

// place gives the offers to the eligible jobs, in their order. A job may pass one of the same priority that does not fit.
func (l *line) place(c *Core, eligible func(oneOff) bool) {
	type kind struct {
		hash, array string
		size        sizing.Size
	}
	tried := map[kind]bool{} // One search answers for all elements of an array, and for equal tasks that may run anywhere.
	var unplaced []oneOff    // all have the same priority
	room := roomKeeper{cluster: &c.cluster}
	for _, s := range l.jobs {
		o := oneOff{s}
		if !c.wanting[s] || o.array().Full() || !eligible(o) {
			continue
		}
		if len(unplaced) > 0 && unplaced[0].OneOff.Shown.Priority > o.OneOff.Shown.Priority {
			for _, higher := range unplaced {
				room.keepFor(higher)
			}
			unplaced = nil
		}
		k := kind{s.current.hash, o.OneOff.Entry.Array, s.slots[0].want.size}
		if tried[k] {
			continue
		}
		if s.place(); o.task() == nil {
			tried[k] = k.array != "" || len(s.current.volumes)+len(s.current.spec.Placement.Constraints) == 0
			unplaced = append(unplaced, o)
		} else if o.OneOff.keepsRoom { // Other jobs may use the rest of that room now.
			o.OneOff.keepsRoom, c.stale = false, true
		}
	}
}

// roomKeeper withholds offers from jobs of lower priority, which could otherwise starve a large job.
type roomKeeper struct {
	cluster *cluster
	held    map[*node]resources.Quantities // by the tenant's one-off jobs; filled on demand
}

// keepFor withholds the offers of each agent on which a job will fit once the tenant's other jobs there have ended.
func (k *roomKeeper) keepFor(o oneOff) {
	sl := o.slots[0]
	if sl.want.kind == nothing {
		return
	}
	needs := needsOf(sl.want.version, sl.want.size)
	for _, n := range k.cluster.offered {
		if len(n.free) > 0 && n.free.Add(k.heldOn(n)).Contains(needs) && sl.obstacle(sl.want, n) == "" {
			n.free = nil
			o.OneOff.keepsRoom = true
		}
	}
}

func (k *roomKeeper) heldOn(n *node) resources.Quantities {
	held, known := k.held[n]
	if known {
		return held
	}
	for t := range n.tasks {
		if t.slot.service.OneOff != nil {
			held = held.Add(t.needs)
		}
	}
	if k.held == nil {
		k.held = map[*node]resources.Quantities{}
	}
	k.held[n] = held
	return held
}

// heldBy returns the term that keeps a job without a task from starting, or "".
func (o oneOff) heldBy() string {
	switch r, a := o.OneOff, o.array(); {
	case len(r.Entry.After) > 0:
		return r.Entry.WaitsFor()
	case o.isRank():
		return gangWaitsFor(o)
	case a.Full():
		return fmt.Sprintf("another element to end: its array runs %d at a time", a.Parallel)
	case o.retriesUsed() > 0 && o.slots[0].NotBefore.After(o.core.now):
		return fmt.Sprintf("retry %d of %d, in %v", o.retriesUsed(), r.Entry.Retries, o.slots[0].NotBefore.Sub(o.core.now).Round(time.Second))
	}
	return ""
}

// Unknown returns the text of the error for an ID that Get does not know. Users often give the name of a job instead.
func (jobs OneOffs) Unknown(id string) string {
	for _, s := range jobs.core.line.jobs {
		if r := s.OneOff; r.Shown.Name == id {
			return fmt.Sprintf("%q is a name, and not an ID; did you mean %s?", id, cmp.Or(r.Entry.Array, s.Name))
		}
	}
	return fmt.Sprintf("the team has no job %.130q, or it ended more than %v ago; `mezzo queue` lists the jobs", id, api.OneOffRetention)
}

// Queue returns the jobs and arrays that wait or run, without Team and FrameworkID. If array is not empty, it returns the
// elements of that array instead, or the job with that ID.
func (jobs OneOffs) Queue(now time.Time, array string) api.Queue {
	c := jobs.core
	c.now = now
	c.cluster.effort = 0
	q := api.Queue{Jobs: []api.OneOff{}}
	rows := map[string]int{} // by ID: the index in q.Jobs, or -1 if it is omitted
	add := func(id string) (row *api.OneOff) {
		if _, known := rows[id]; !known && len(q.Jobs) < api.MaxQueueShown {
			job, _ := jobs.Get(id)
			rows[id], q.Jobs = len(q.Jobs), append(q.Jobs, job)
		} else if !known {
			rows[id] = -1
			q.Omitted++
		}
		if rows[id] < 0 {
			return nil
		}
		return &q.Jobs[rows[id]]
	}
	whole, known := jobs.Get(array)
	if known && whole.Array.Count == 0 {
		add(array)
	}
	for i := range whole.Array.Count {
		if _, known := jobs.Get(api.ElementID(array, i)); known {
			add(api.ElementID(array, i))
		}
	}
	place := 0
	var first *api.OneOff // of the jobs that wait for room
	for _, s := range c.line.jobs {
		o, r := oneOff{s}, s.OneOff
		var row *api.OneOff
		if array == "" {
			row = add(cmp.Or(r.Entry.Array, s.Name))
		} else if r.Entry.Array == array || s.Name == array {
			row = add(s.Name)
		}
		if t := o.task(); row != nil && t != nil && (t.unknown() || t.unreachable()) { // The counts of an array would hide that.
			row.WaitsFor = "agent " + t.Host + ", which does not answer and may still run " + o.taskID()
		}
		if r.Launched {
			continue
		}
		place++
		if first == nil && c.wanting[s] && !o.array().Full() {
			first = &r.Shown
		}
		if row != nil && row.Place == 0 {
			row.Place, row.WaitsFor = place, cmp.Or(row.WaitsFor, o.waitsFor(first))
		}
	}
	return q
}

// waitsFor returns the value of api.OneOff.WaitsFor. first is the first job that waits for room, and may be nil.
func (o oneOff) waitsFor(first *api.OneOff) string {
	if term := o.heldBy(); term != "" {
		return term
	}
	if why := (&slot{service: o.service}).waiting().Why; why != "" {
		return "an agent: " + why
	}
	if first != nil && first.Priority > o.OneOff.Shown.Priority {
		return "room, after " + first.ID + " with a higher priority"
	}
	return api.WaitsForRoom
}

package core

import (
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/components/services/sizing"
	"mezzo/internal/timers"
)

// maxResults limits each of a tenant's two lists of results: one for array elements, and one for other jobs and whole arrays.
const maxResults = 10_000

// result is what remains of a one-off job for api.OneOffRetention after its end. It is stored as JSON.
type result struct {
	Shown   api.OneOff `json:"shown"`
	Element bool       `json:"element,omitempty"` // the job was in an array
	// Profile is the measured usage of the task with this Hash. The next job with the same task starts from it.
	Hash    string         `json:"hash"`
	Profile sizing.Profile `json:"profile,omitzero"`
}

// results has the kept results of one tenant.
type results struct {
	jobs, elements []*result          // the oldest first; jobs also has the arrays
	byID           map[string]*result // both
	byHash         map[string]*result // the newest for each task
}

func (all *results) add(r *result) {
	if all.byID == nil {
		all.byID, all.byHash = map[string]*result{}, map[string]*result{}
	}
	if r.Element {
		all.elements = append(all.elements, r)
	} else {
		all.jobs = append(all.jobs, r)
	}
	all.byID[r.Shown.ID] = r
	all.byHash[r.Hash] = r
}

// addResult records the end of a job or an array, and reports it to its clients and to the jobs that wait for it.
func (jobs OneOffs) addResult(r *result) {
	c := jobs.core
	c.line.results.add(r)
	c.store.put("result/"+r.Shown.ID, r)
	c.effects.OneOffs = append(c.effects.OneOffs, r.Shown)
	c.line.wake(r.Shown.ID)
}

// end replaces a job that has no task with its result.
func (o oneOff) end(state v1.TaskState, message string) {
	c, r := o.core, &result{Shown: o.OneOff.Shown, Element: o.array() != nil, Hash: o.current.hash, Profile: o.Profile}
	if killed := o.OneOff.Killed; killed != "" && killed != killedByUser && !strings.Contains(message, killed) {
		message += "; " + killed
	}
	r.Shown.State, r.Shown.Message, r.Shown.Ended = stateName(state), message, c.now
	c.OneOffs().addResult(r)
	c.line.leave(o, &r.Shown)

	volumes := o.volumes
	o.Removed = true
	o.claimVolumes()
	for _, v := range volumes {
		if v.Project == "" && v.Agent == "" && len(v.users)+len(v.tasks) == 0 { // No agent has created it.
			forgetVolume(c, v)
		}
	}
	for _, sl := range o.slots {
		if sl.stored {
			c.store.put(sl.key, nil)
		}
	}
	delete(c.wanting, o.service)
	o.delete()
}

// ForgetResults makes all results expire at the next Flush, for a team that is removed.
func (jobs OneOffs) ForgetResults() {
	for _, r := range jobs.core.line.results.byID {
		r.Shown.Ended = time.Time{}
	}
}

// KnowsAllSince reports whether the core still knows each job that was submitted at a time or later, apart from array elements.
// The core drops a result early only from a full list, and that list stays full until its oldest result expires.
func (jobs OneOffs) KnowsAllSince(now, since time.Time) bool {
	kept := jobs.core.line.results.jobs
	return now.Sub(since) < api.OneOffRetention && (len(kept) < maxResults || kept[0].Shown.Ended.Before(since))
}

// expireResults forgets the results that are too old or too many, and sets the time of the next Flush.
func (jobs OneOffs) expireResults() {
	all := &jobs.core.line.results
	all.jobs, all.elements = jobs.expire(all.jobs), jobs.expire(all.elements)
}

// expire does that for one list, and returns the rest of it.
func (jobs OneOffs) expire(list []*result) []*result {
	c := jobs.core
	all := &c.line.results
	for len(list) > 0 {
		r := list[0]
		if expiry := r.Shown.Ended.Add(api.OneOffRetention); len(list) <= maxResults && expiry.After(c.now) || c.store.full() {
			c.effects.Wake = timers.Earliest(c.effects.Wake, latest(expiry, c.now))
			return list
		}
		list[0] = nil
		list = list[1:]
		delete(all.byID, r.Shown.ID)
		c.compaction.removed++
		if all.byHash[r.Hash] == r {
			delete(all.byHash, r.Hash)
		}
		c.store.put("result/"+r.Shown.ID, nil)
		c.releaseAbandoned()
	}
	return nil
}

package batch

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/queue"
	"mezzo/orchestrator/core/state"
)

// Of the elements that wait in a queue.Range, only the first is a job. The others are its followers: they have its task, its terms
// and its place in the queue. So whatever holds, changes, protects or ends that job applies to the whole range. Before something
// happens to the first element alone, such as its launch, the next one becomes a job and takes over the range.
// See docs/design/jobs.md#arrays.

const (
	// arrayJobsBytes limits the records of an array's jobs, so that one transaction can change or kill them all.
	arrayJobsBytes = 5600 << 10
	// maxElementJobs limits the jobs that the ranges of a team create, apart from the first element of each range.
	maxElementJobs = 10_000
	// maxRanges limits the ranges of one array that wait. Each retry by a user adds one.
	maxRanges = 100
)

// members has the jobs of an array or a gang that has not ended.
type members struct {
	jobs    map[int]*job // by index
	firsts  []*job       // those that have followers
	awaited map[int]bool // the indexes of the elements that Queue.waiters has
	trial   *state.Task  // the latest task that has tried for the array while its launches were blocked, or nil
}

// addArray adds an array or a gang that has no job yet.
func (q *Queue) addArray(id string, a *queue.Array) {
	q.arrays[id], q.members[id] = a, &members{jobs: map[int]*job{}, awaited: map[int]bool{}}
	if a.Table != nil {
		q.tabled += a.Shown.Array.Count
	}
}

// removeArray undoes addArray, and deletes the array's record.
func (q *Queue) removeArray(a *queue.Array) {
	delete(q.arrays, a.Shown.ID)
	delete(q.members, a.Shown.ID)
	q.store.Journal.Put(queue.ArrayKey(a.Shown.ID), nil)
	if a.Table != nil {
		q.tabled -= a.Shown.Array.Count
	}
}

// join adds a job to the members of its array, if it has one.
func (o *job) join() {
	if o.array() == nil {
		return
	}
	m := o.members()
	m.jobs[o.index()] = o
	if o.waitingRange() != nil {
		m.firsts = append(m.firsts, o)
	} else if o.array().Table != nil {
		o.count()
	}
}

// count adds an element that has no followers to Queue.elementJobs and Queue.elementBytes.
func (o *job) count() {
	o.countedBytes = o.recordBytes()
	o.queue.elementJobs++
	o.queue.elementBytes += o.countedBytes
}

// quit undoes join for an element. Its followers end as it has.
func (o *job) quit(ended *api.OneOff) {
	q, a, m := o.queue, o.array(), o.members()
	if r := o.waitingRange(); r != nil {
		for _, id := range o.awaitedFollowers() {
			q.wake(id)
		}
		q.editArray(a).EndRange(r, o.index()+1, ended)
		o.dropRange()
		q.publish(a.Show()) // This tells the clients of the followers.
	}
	delete(m.jobs, o.index())
	q.store.Compaction.Removed(1)
	if a.Table != nil {
		q.elementJobs--
		q.elementBytes -= o.countedBytes
	}
}

func (o *job) members() *members { return o.queue.members[o.OneOff.Entry.Array] }

func (o *job) index() int { return o.OneOff.Entry.Index }

// waitingRange returns the range whose first element the job is, or nil. It has at least one follower.
func (o *job) waitingRange() *queue.Range {
	if n := o.OneOff.Entry.Range; n != 0 && o.array() != nil {
		return o.array().Table.Range(n)
	}
	return nil
}

// dropRange makes the first element of a range an ordinary job.
func (o *job) dropRange() {
	m := o.members()
	m.firsts = slices.DeleteFunc(m.firsts, func(other *job) bool { return other == o })
	o.edit().Entry.Range = 0
	o.count()
}

// followers returns how many elements wait in the job's range after it.
func (o *job) followers() int {
	if r := o.waitingRange(); r != nil {
		return r.Indexes.Len() - r.Indexes.Below(o.index()+1)
	}
	return 0
}

// firstFor returns the job of which an element is a follower, or nil. m may be nil.
func (m *members) firstFor(index int) *job {
	if m != nil {
		for _, o := range m.firsts {
			if index > o.index() && o.waitingRange().Indexes.Has(index) {
				return o
			}
		}
	}
	return nil
}

// firstFor returns the job of which the element with an ID is a follower, or nil, and the element's index.
func (q *Queue) firstFor(id string) (first *job, index int) {
	array, index, ok := api.SplitElementID(id)
	if !ok {
		return nil, 0
	}
	return q.members[array].firstFor(index), index
}

// showFollower returns the state of one of the job's followers.
func (o *job) showFollower(index int) api.OneOff {
	shown := o.OneOff.Shown
	shown.ID, shown.Retried = api.ElementID(o.OneOff.Entry.Array, index), new(o.array().Table.Reader().End(index)).NextRetried()
	return shown
}

// awaitedFollowers returns the IDs of the job's followers for which other jobs wait.
func (o *job) awaitedFollowers() (ids []string) {
	if o.waitingRange() == nil {
		return nil
	}
	for _, i := range sorted.Keys(o.members().awaited) {
		if o.members().firstFor(i) == o {
			ids = append(ids, api.ElementID(o.OneOff.Entry.Array, i))
		}
	}
	return ids
}

// noteAwaited keeps members.awaited in step with q.waiters[id].
func (q *Queue) noteAwaited(id string) {
	array, index, ok := api.SplitElementID(id)
	switch m := q.members[array]; {
	case !ok || m == nil:
	case len(q.waiters[id]) > 0:
		m.awaited[index] = true
	default:
		delete(m.awaited, index)
	}
}

// create adds the job for one of the job's followers. inRange is its Entry.Range.
func (o *job) create(index, inRange int) *job {
	r, v := *o.OneOff, o.Current
	r.Shown = o.showFollower(index)
	r.Entry.Index, r.Entry.Range, r.Entry.Preemptions = index, inRange, r.Shown.Retried
	s := o.Store.NewService("", r.Shown.ID)
	record := s.Edit()
	record.OneOff, record.Profile = &r, o.Profile
	record.Profile.Days = slices.Clone(o.Profile.Days)
	s.SetCurrent(s.AddVersion(state.Author{Name: v.User, Grant: v.Grant()}, v.SpecJSON, v.Digest, v.Patterns, false))
	return jobOf(s)
}

// handOver makes the job's first follower a job, which takes over the others. It returns that job, or nil if there is no follower.
func (o *job) handOver() *job {
	r, left := o.waitingRange(), o.followers()
	if r == nil {
		return nil
	}
	index, inRange := r.Indexes.At(r.Indexes.Len()-left), r.Number
	o.dropRange()
	if left == 1 {
		o.array().Table.SetIndexes(r, api.IndexSet{})
		inRange = 0
	}
	return o.create(index, inRange)
}

// separate returns the job with an ID, after it has taken that job out of its range. It returns nil unless the job waits or runs.
func (q *Queue) separate(id string) *job {
	if o := q.job(id); o != nil {
		o.handOver()
		return o
	}
	first, index := q.firstFor(id)
	if first == nil {
		return nil
	}
	r := first.waitingRange()
	rest := r.Indexes.From(first.index() + 1)
	rest.Remove(index)
	if rest.IsZero() {
		first.dropRange()
	}
	first.array().Table.SetIndexes(r, rest)
	return first.create(index, 0)
}

// recordBytes estimates the stored size of a job like o.
func (o *job) recordBytes() int {
	return jobBytes(&o.Current.VersionRecord, o.OneOff.Entry.After)
}

func jobBytes(v *state.VersionRecord, after []api.Prerequisite) int {
	const fields = 1500 // of a service and a version
	return fields + len(v.SpecJSON) + 2*proto.Size(v.Grant()) + state.PrerequisiteBytes*len(after)
}

// crowded reports whether the job must wait because its launch would create a further job, of which there are too many. Elements
// that wait for a retry count too, so they can't pile up.
func (o *job) crowded() bool {
	if o.OneOff.Entry.Range == 0 {
		return false
	}
	q, m, memory := o.queue, o.members(), o.Store.Config.MemoryBytes
	// The jobs take at most half of the team's memory, and about four times their records. That limit is the same for all arrays, so
	// the fair order decides which one gets the room that an element leaves.
	teamIsFull := q.elementJobs >= maxElementJobs || memory > 0 && int64(q.elementBytes) >= memory/8
	others := len(m.jobs) - len(m.firsts)
	return others > 0 && (teamIsFull || others >= arrayJobsBytes/o.recordBytes())
}

// checkMoreJobs refuses a request that adds a job to the array of o, if that has far more than its ranges would create.
func (o *job) checkMoreJobs(p *proposal.Proposal) {
	m, id := o.members(), o.OneOff.Entry.Array
	if len(m.jobs) > arrayJobsBytes*5/4/o.recordBytes() {
		p.Refuse(errs.Exhausted, "", "%d elements of %s run, or wait with terms of their own; name the whole array, or try again later",
			len(m.jobs), id)
	}
}

// describeRange names the job, and its followers if it has some.
func (o *job) describeRange() string {
	if n := o.followers(); n > 0 {
		return fmt.Sprintf("%s and %d later elements", o.Name, n)
	}
	return o.Name
}

// Footprint returns the bytes that are reserved for the ends of the arrays that wait or run.
func (q *Queue) Footprint() int64 { return int64(q.tabled) * queue.ReservedBytes }

package batch

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/proposal"
)

// maxNamesakes limits the IDs in the error for an ambiguous name.
const maxNamesakes = 8

// Resolve returns the ID of the job, the array or the gang that a user means by ref. It takes the first rule that applies:
//
//  1. ref is the ID of one of the user's jobs, or of its task.
//  2. ref is the name of one of the user's jobs, or NAME.INDEX for one of its elements or ranks.
//  3. The same two rules apply to the jobs of colleagues. They come last, because a colleague can choose any ID.
//
// USER/NAME and USER/NAME.INDEX mean only the jobs of that member. Among several jobs, a name means the one that waits or runs, and
// it is an error if several do. If all have ended, it means the one that was submitted last.
//
// Requests that change a job take only its ID. A client may repeat them, and a name could mean another job by then.
//
// Errors: errs.NotFound; errs.Conflict.
func (q *Queue) Resolve(ref, user string) (string, error) {
	asID, _ := api.JobOf(ref)
	job, isID := q.Get(asID)
	if isID && job.User == user {
		return asID, nil
	}
	name, explicit := ref, false
	if slash := strings.LastIndexByte(ref, '/'); slash > 0 { // No name has a slash.
		user, name, explicit = ref[:slash], ref[slash+1:], true
	}
	id, err := q.namedOrElement(name, func(owner string) bool { return owner == user })
	if id == "" && err == nil && isID {
		return asID, nil
	}
	if id == "" && err == nil && !explicit {
		id, err = q.namedOrElement(name, func(owner string) bool { return owner != user })
	}
	if id == "" && err == nil {
		err = fmt.Errorf("%s: %w", q.Unknown(ref), errs.NotFound)
	}
	return id, err
}

// namedOrElement is like named, but also takes NAME.INDEX.
func (q *Queue) namedOrElement(ref string, of func(owner string) bool) (string, error) {
	if id, err := q.named(ref, of); id != "" || err != nil {
		return id, err
	}
	dot := strings.LastIndexByte(ref, '.')
	index, err := strconv.Atoi(ref[dot+1:])
	if dot <= 0 || err != nil {
		return "", nil
	}
	whole, err := q.named(ref[:dot], of)
	if whole == "" {
		return "", err
	}
	id := api.ElementID(whole, index)
	if _, known := q.Get(id); !known { // A colleague's array with more elements is not meant.
		return "", fmt.Errorf("%s has no element %d; `mezzo queue %[1]s` shows it: %[3]w", whole, index, errs.NotFound)
	}
	return id, nil
}

// named returns the ID that a name means among the jobs of some members, or "" if none of those jobs has the name.
func (q *Queue) named(name string, of func(owner string) bool) (string, error) {
	active := slices.DeleteFunc(q.activeNamed(name), func(n namedJob) bool { return !of(n.owner) })
	if len(active) == 1 {
		return active[0].id, nil
	}
	if len(active) > 1 {
		return "", errAmbiguous(name, active)
	}
	var latest api.OneOff
	for _, r := range q.results.jobs {
		if r.Shown.Name == name && of(r.Shown.User) && !r.Shown.Submitted.Before(latest.Submitted) {
			latest = r.Shown
		}
	}
	for s := range q.Summaries.All() {
		if s.Shown.Name == name && of(s.Shown.User) && s.Shown.Submitted.After(latest.Submitted) {
			latest = s.Shown
		}
	}
	return latest.ID, nil
}

// errAmbiguous returns the error for a name that several waiting or running jobs have.
func errAmbiguous(name string, active []namedJob) error {
	form := "an ID"
	shared := slices.ContainsFunc(active, func(n namedJob) bool { return n.owner != active[0].owner })
	if shared {
		form = "USER/" + name + " or an ID"
	}
	var ids []string
	for _, n := range active[:min(len(active), maxNamesakes)] {
		if shared {
			n.id += " (of " + n.owner + ")"
		}
		ids = append(ids, n.id)
	}
	return failure.Invalid.Errorf("%d jobs with the name %s wait or run; use %s, such as %s: %w",
		len(active), name, form, strings.Join(ids, ", "), errs.Conflict)
}

// namedJob is a job, an array or a gang that waits or runs.
type namedJob struct{ id, owner string }

// activeNamed returns the jobs, arrays and gangs with a name that wait or run, sorted by their IDs.
func (q *Queue) activeNamed(name string) (all []namedJob) {
	for o := range q.names[name] {
		all = append(all, namedJob{cmp.Or(o.OneOff.Entry.Array, o.Name), o.OneOff.Shown.User})
	}
	slices.SortFunc(all, func(a, b namedJob) int { return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.owner, b.owner)) })
	return slices.Compact(all)
}

// CheckName refuses a submission with UniqueName if a job of the same user has that name. Colleagues may use the same names.
//
// Errors: *proposal.Refusal.
func (q *Queue) CheckName(sub *api.OneOffSubmission, user string) error {
	if !sub.UniqueName {
		return nil
	}
	p := proposal.New(q.store, "")
	if other := q.namesake(user, sub.Job.Name, sub.ID); other != "" {
		p.Refuse(failure.Exists.Wrap(errs.Conflict), "",
			"--name %s: your job %s has this name: choose another one, or end that job with `mezzo queue kill %[2]s`",
			sub.Job.Name, other)
	}
	_, err := p.Result()
	return err
}

// namesake returns the ID of a user's job, array or gang other than id that has a name, or "". A job on an unreachable agent does not
// count, so that it can be replaced.
func (q *Queue) namesake(user, name, id string) (first string) {
	for o := range q.names[name] { // The order does not affect the smallest ID.
		r, t := o.OneOff, o.task()
		if r.Shown.User == user && r.Entry.Array != id && (t == nil || !t.Lost()) {
			other := cmp.Or(r.Entry.Array, o.Name)
			first = min(cmp.Or(first, other), other)
		}
	}
	return first
}

func (q *Queue) addName(o *job) {
	name := o.OneOff.Shown.Name
	if q.names[name] == nil {
		q.names[name] = map[*job]bool{}
	}
	q.names[name][o] = true
}

func (q *Queue) removeName(o *job) {
	name := o.OneOff.Shown.Name
	delete(q.names[name], o)
	if len(q.names[name]) == 0 {
		delete(q.names, name)
	}
}

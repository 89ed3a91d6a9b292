package batch

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
)

// Search returns the jobs, arrays and gangs whose ID or name contains each of the words, which are in lower case. As in commands,
// USER/NAME means the jobs of one member. If the first word is NAME.INDEX or ID.INDEX, that element matches. The result has no Team.
//
// It has at most limit jobs: first those that have the first word as their ID or name, then those that wait or run, and among equals
// the latest.
func (q *Queue) Search(words []string, limit int) []api.OneOff {
	user, first, hasUser := strings.Cut(words[0], "/")
	if !hasUser {
		first = user
	}
	first, _ = api.JobOf(first)
	words = slices.Concat([]string{first}, words[1:])
	array, index, isElement := api.SplitElementID(first)
	var best []match
	for job := range q.wholeJobs() {
		if hasUser && !strings.EqualFold(job.User, user) {
			continue
		}
		id, name := strings.ToLower(job.ID), strings.ToLower(job.Name)
		lacks := func(word string) bool { return !strings.Contains(id, word) && !strings.Contains(name, word) }
		m := match{job: job, id: job.ID}
		switch {
		case isElement && (array == id || array == name) && job.Array.Has(index):
			m.id = api.ElementID(job.ID, index)
		case slices.ContainsFunc(words, lacks):
			continue
		case first != id && first != name:
			m.rank = 2
		}
		if !job.Ended.IsZero() {
			m.rank++
		}
		if i, _ := slices.BinarySearchFunc(best, m, compareMatches); i < limit {
			best = slices.Insert(best[:min(len(best), limit-1)], i, m)
		}
	}
	found := make([]api.OneOff, 0, len(best))
	for _, m := range best {
		if job, known := q.Get(m.id); known {
			found = append(found, job)
		}
	}
	return found
}

// match is a result of Search.
type match struct {
	job  *api.OneOff
	id   string // that of job, or of one of its elements
	rank int    // the lower, the better
}

func compareMatches(a, b match) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), b.job.Submitted.Compare(a.job.Submitted), strings.Compare(a.id, b.id))
}

// wholeJobs returns each single job, array and gang that the queue knows, once. The caller must not change them.
func (q *Queue) wholeJobs() iter.Seq[*api.OneOff] {
	return func(yield func(*api.OneOff) bool) {
		for _, o := range q.jobs {
			if o.array() == nil && !yield(&o.OneOff.Shown) {
				return
			}
		}
		for _, id := range sorted.Keys(q.arrays) {
			if !yield(&q.arrays[id].Shown) {
				return
			}
		}
		for s := range q.Summaries.All() {
			if !q.active(s.Shown.ID) && !yield(&s.Shown) {
				return
			}
		}
		for _, r := range q.results.jobs { // A full list of summaries may have lost a recent job.
			if id := r.Shown.ID; q.Summaries.Get(id) == nil && !q.active(id) && !yield(&r.Shown) {
				return
			}
		}
	}
}

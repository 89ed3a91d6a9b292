//mezzo:pure file
package history

import (
	"cmp"
	"slices"
	"time"

	pb "mezzo/api/wire/history"
)

// Select returns the container IDs of the records that match q's task, framework and time filters,
// the best matches first, and among those the newest. It also reports whether the list was truncated to q's limit.
func (x *Index) Select(q *pb.Query) (containers []string, truncated bool) {
	var found []*Entry
	// visit appends the matching entries of one framework or account to found. g is nil for a framework
	// without records.
	visit := func(g *group) {
		if g == nil {
			return
		}
		since := time.Unix(0, q.GetSince().GetNanoseconds())
		g.entries.Reverse(func(e *Entry) bool { // newest first
			if q.Since != nil && e.Ended.Before(since) {
				return false // the remaining entries are older still
			}
			if q.Match(e.Task, e.Name) != pb.NoMatch && (q.FrameworkId == nil || e.Framework == q.GetFrameworkId().GetValue()) {
				found = append(found, e)
			}
			return true
		})
	}
	if q.FrameworkId != nil {
		visit(x.frameworks[q.GetFrameworkId().GetValue()])
	} else {
		for _, r := range x.accounts { // every entry belongs to exactly one account
			visit(r)
		}
	}
	slices.SortFunc(found, func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(q.Match(a.Task, a.Name), q.Match(b.Task, b.Name)), compareEnded(b, a))
	})
	if limit := q.EffectiveLimit(); len(found) > limit {
		found, truncated = found[:limit], true
	}
	for _, e := range found {
		containers = append(containers, e.Container)
	}
	return containers, truncated
}

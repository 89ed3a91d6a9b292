package batch

import (
	"fmt"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/queue"
)

// Ends returns how the elements of a known array or gang have ended, beginning at the index from. Whole has no Team.
//
// Errors: errs.Invalid for a single job; errs.NotFound if the array has lost its summary.
func (q *Queue) Ends(id string, from int) (api.ArrayEnds, error) {
	out := api.ArrayEnds{Ends: []api.ElementEnds{}}
	out.Whole, _ = q.Get(id)
	var ends queue.Ends
	switch a, s := q.arrays[id], q.Summaries.Get(id); {
	case out.Whole.Array.Count == 0:
		return out, fmt.Errorf("%s is neither an array nor a gang; `mezzo queue %[1]s` shows it: %w", id, errs.Invalid)
	case a != nil:
		ends = a.Ends
	case s != nil:
		ends = s.Ends
	default:
		return out, fmt.Errorf("the team has forgotten the elements of %s; `mezzo ps -a` may still list their tasks: %w", id, errs.NotFound)
	}
	groups := map[*int]int{}
	for i := range out.Whole.Array.All().From(from).All() {
		switch o := q.job(api.ElementID(id, i)); {
		case o != nil && o.OneOff.Launched:
			out.Running.Add(i)
		case o != nil:
			out.Waiting.Add(i)
		default:
			e := ends.Of(&out.Whole.Array, i)
			var key *int
			if len(e.Indexes) > 0 {
				key = &e.Indexes[0]
			}
			if _, known := groups[key]; !known || key == nil {
				groups[key] = len(out.Ends)
				out.Ends = append(out.Ends, api.ElementEnds{
					State: e.State, Reason: e.Reason, ExitCode: e.ExitCode, Retried: e.Retried, AgentID: e.AgentID, Host: e.Host,
				})
			}
			out.Ends[groups[key]].Indexes.Add(i)
		}
	}
	return out, nil
}

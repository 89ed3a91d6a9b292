package batch

import (
	"encoding/json"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/queue"
	"mezzo/orchestrator/core/state"
)

// discardMessage is the message of a job that PlanDiscard has removed.
const discardMessage = "an admin has removed it while the scheduler of its team was suspended"

// PlanDiscard returns the removal of a single job, an array or a gang from the records of a suspended team, or of all of them if id is
// api.AnyOneOff. It also returns their last states. Each job leaves a result, so that no client submits it again.
func PlanDiscard(now time.Time, records map[string][]byte, id string) (d state.Discard, ended []api.OneOff) {
	jobs := state.StoredJobs(records)
	tables := map[string][]effect.Record{} // the deletions, by array
	for _, key := range sorted.Keys(records) {
		if path := strings.Split(key, "/"); path[0] == queue.TableKind && len(path) > 2 {
			tables[path[1]] = append(tables[path[1]], effect.Record{Key: key})
		}
	}
	for _, other := range sorted.Keys(jobs) {
		if other != id && id != api.AnyOneOff {
			continue
		}
		r := &result{Shown: jobs[other].Parts[0].OneOff.Shown, Recorded: now}
		if a := new(queue.Array); json.Unmarshal(records[queue.ArrayKey(other)], a) == nil {
			counts := &a.Shown.Array
			for _, element := range jobs[other].Parts {
				counts.Failed = append(counts.Failed, element.OneOff.Entry.Index)
			}
			counts.Failed, counts.FailedCount = counts.Failed[:min(len(counts.Failed), api.MaxListed)], counts.Count-counts.Succeeded
			r.Shown = a.Show()
		}
		r.Shown.ID, r.Shown.State, r.Shown.Message, r.Shown.Ended = other, stateName(v1.TaskState_TASK_KILLED), discardMessage, now
		result := effect.Record{Key: "result/" + other, Value: state.Encode(r)}
		d.DeleteJob(records, jobs[other], append(tables[other], effect.Record{Key: queue.ArrayKey(other)}, result)...)
		ended = append(ended, r.Shown)
	}
	return d, ended
}

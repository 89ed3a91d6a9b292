package admission

import (
	"cmp"
	"strconv"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// preemptibleNote says in a plan that a job is preemptible.
const preemptibleNote = "preemptible: it runs only on idle capacity"

// takeChoices returns, for each of a project's specs, whether its user has made it a preemptible job. The result is nil for a service.
//
// It also takes Job.Preemptible out of the specs, because the choice is stored beside the spec. An existing job keeps its
// Size.Revocable, which the choice overrides, because a new spec would start the job's run again, and repeat its finished tasks.
func takeChoices(store *state.Store, project string, specs []spec.Service) []*bool {
	choices := make([]*bool, len(specs))
	for i := range specs {
		s := &specs[i]
		if s.Job == nil {
			continue
		}
		choices[i] = new(*cmp.Or(s.Job.Preemptible, &s.Task.Size.Revocable))
		s.Job = new(*s.Job)
		s.Job.Preemptible = nil
		s.Task.Size.Revocable = *choices[i]
		if old := store.Service(project, s.Name); old.Exists() {
			s.Task.Size.Revocable = old.Current.Spec.Task.Size.Revocable
		}
	}
	return choices
}

// changesPreemptible reports whether a job with an unchanged spec needs a new version for a result of takeChoices.
func changesPreemptible(s *state.Service, choice *bool) bool {
	return choice != nil && s.Current.ChosePreemptible() != *choice
}

// describePreemptible shows in a change whether the new version is preemptible, or why it is not. s may be nil.
func describePreemptible(change *api.Change, s *state.Service, next nextVersion) {
	chosen := *cmp.Or(next.preemptible, &next.spec.Task.Size.Revocable)
	if s.Exists() && changesPreemptible(s, next.preemptible) {
		d := api.Difference{Field: "preemptible", Old: strconv.FormatBool(!chosen), New: strconv.FormatBool(chosen)}
		change.Differences = append(change.Differences, d)
	}
	switch need := state.Unborrowable(next.spec); {
	case chosen && need != "":
		change.Notes = append(change.Notes, state.WhyOrdinary(need))
	case chosen && next.spec.Job != nil:
		change.Notes = append(change.Notes, preemptibleNote)
	}
}

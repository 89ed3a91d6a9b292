package admission

import (
	"strconv"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/preemptible"
	"mezzo/orchestrator/core/state"
)

// preemptibleNote says in a plan that a job is preemptible.
const preemptibleNote = "preemptible: it may borrow idle capacity"

// consent is the result of package preemptible for a job of a project.
type consent struct {
	preemptible bool
	implied     bool // only its retries make the job preemptible
}

// stored returns the value for VersionRecord.IsPreemptible. c is nil for a service.
func (c *consent) stored() *bool {
	if c == nil {
		return nil
	}
	return new(c.preemptible)
}

// decidePreemptible returns, for each of a project's specs, whether it is a preemptible job. The result is nil for a service.
// others are the team's services that the submission leaves as they are.
//
// It also takes Job.Preemptible out of the specs. The result is stored beside the spec instead, so that an unchanged file
// gives the same spec as before release 0.3.0. An existing job also keeps its Size.Revocable, which the result overrides, because a
// new spec would start the job's run again, and repeat its finished tasks.
func decidePreemptible(store *state.Store, project string, specs []spec.Service, others []*state.Service) []*consent {
	awaited := map[string]bool{}
	note := func(s *spec.Service) {
		for _, d := range s.DependsOn {
			awaited[d.Service] = true
		}
	}
	for i := range specs {
		note(&specs[i])
	}
	for _, s := range others {
		if s.Project == project {
			note(s.Current.Spec)
		}
	}
	results := make([]*consent, len(specs))
	for i := range specs {
		s := &specs[i]
		if s.Job == nil {
			continue
		}
		answer := preemptible.Decide(preemptible.Job{Spec: s, Stated: s.Job.Preemptible, Awaited: awaited[s.Name]})
		is := answer.For(s.Job.Retries)
		results[i] = &consent{preemptible: is, implied: is && answer == preemptible.WithRetries}
		s.Job = new(*s.Job)
		s.Job.Preemptible = nil
		s.Task.Size.Revocable = answer == preemptible.Yes
		if old := store.Service(project, s.Name); old.Exists() {
			s.Task.Size.Revocable = old.Current.Spec.Task.Size.Revocable
		}
	}
	return results
}

// changesPreemptible reports whether a job with an unchanged spec needs a new version for the result of decidePreemptible. The
// retries of a job that was stored without a result imply nothing.
func changesPreemptible(s *state.Service, next *consent) bool {
	if next == nil || next.implied && s.Current.IsPreemptible == nil {
		return false
	}
	return s.Current.Preemptible() != next.preemptible
}

// describePreemptible shows in the change of a job whether its new version is preemptible. s may be nil.
func describePreemptible(change *api.Change, s *state.Service, next *consent) {
	if next == nil {
		return
	}
	if s.Exists() && s.Current.Preemptible() != next.preemptible {
		d := api.Difference{Field: "preemptible", Old: strconv.FormatBool(!next.preemptible), New: strconv.FormatBool(next.preemptible)}
		change.Differences = append(change.Differences, d)
	}
	if next.preemptible {
		change.Notes = append(change.Notes, preemptibleNote)
	}
}

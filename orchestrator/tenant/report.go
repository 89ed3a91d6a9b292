package tenant

import (
	"context"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/webhooks"
)

// Report is the state of one team at one moment.
type Report struct {
	Projects []api.Project
	Volumes  []api.Volume // without their sizes
	Failed   api.FailedJobs
	Shims    []api.ShimFault
	Reverted []api.RevertedDisk
	Sick     []webhooks.Alert // about the conditions of agents
	Avoided  []webhooks.Alert // about the agents that its workloads avoid
	Blocked  []webhooks.Alert // about its workloads that can't start
}

// Report returns the state of a team, with the one-off jobs that have failed after the one with a serial number. It asks no agent,
// and waits for no other team.
//
// Errors: errs.Unavailable.
func (set *Set) Report(ctx context.Context, team string, failedAfter uint64) (r Report, err error) {
	isTeam := func(name string) bool { return name == team }
	if set.unreadable != nil && len(set.list(isTeam)) == 0 { // The unreadable tenant may be this team.
		return r, set.unreadable
	}
	err = set.each(ctx, isTeam, func(one *tenant) error {
		r = Report{
			Projects: one.projectsOf(api.Scope{}), Volumes: one.volumesOf(api.Scope{}), Failed: one.core.FailedJobs(failedAfter),
			Shims: one.core.ShimFaults(), Reverted: one.core.RevertedDisks(), Sick: one.core.SickAgents(),
			Avoided: one.core.AvoidedAgents(time.Now()), Blocked: one.core.BlockedLaunches(),
		}
		return nil
	})
	return r, err
}

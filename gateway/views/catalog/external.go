package catalog

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/internal/supervise"
)

// ExternalState has what the master's snapshots lack, for all tenants. The catalog filters it for each caller.
type ExternalState struct {
	Services []Service    // nil if they are not known
	Volumes  []api.Volume // those of projects
	Masters  []api.Master

	BlockedJobs []services.BlockedJobs

	Failures  []supervise.Failure // of the leader's components
	Suspended []string            // the teams whose schedulers an admin has suspended
	Pause     *backup.Restore     // nil unless the cluster is paused
	// Repository has the warnings about backups and the recovery key. It is nil if they are not known.
	Repository *repository.Status
	// AccessProblems are about accounts and webhooks. The Target of each is a team's role, or else the masters.
	AccessProblems []api.Problem
}

// Service is a service or job.
type Service struct {
	api.Ref
	Framework string // the ID of the framework that runs its tasks
	State     string // as in the API for services
	Message   string
	Reason    reasons.Code
	Detail    string

	Release      uint64    // as in that API
	Restarts     int       // likewise
	NotListening bool      // a ready task does not listen on a published port
	Well         bool      // it is healthy or has completed, or its last run has succeeded
	Changed      time.Time // when its latest rollout began

	ShouldRun, Serves bool                 // it has desired replicas; and ready ones, and not all are in a crash loop
	Outage            *services.Outage     // as in the API for services
	CrashLoop         *services.CrashLoop  // likewise
	FailedRun         *services.FailedRun  // likewise
	Overdue           *services.OverdueJob // likewise
	HasNextRun        bool                 // it has a schedule, and is not stopped
	FailedRelease     *services.Release    // of its project, with a Failure; only one of a project's services has it
	Sites             []sites.Site         // those of its sites that have no valid certificate, or whose renewal fails
}

// ServiceUsage returns the sums over the live tasks of each service and job.
func (c *Catalog) ServiceUsage(vis *Visibility, q *Query) api.List[api.ServiceUsage] {
	type names struct{ team, project, service string }
	sums, unknown := map[names]*sum{}, map[names]bool{}
	for t := range c.visibleTasks(vis, q) {
		if t.inService && t.live && t.passes(q) {
			key := names{team: teams.Of(t.account.principal)}
			key.project, key.service = t.service()
			if sums[key] == nil {
				sums[key] = &sum{}
			}
			sums[key].addTask(t)
			unknown[key] = unknown[key] || t.isUnconfirmed()
			vis.Work++
		}
	}
	list := api.List[api.ServiceUsage]{Items: []api.ServiceUsage{}, Total: len(sums), States: map[string]int{}}
	for key, all := range sums {
		u := api.ServiceUsage{Team: key.team, Project: key.project, Service: key.service}
		u.Tasks, u.Allocated = all.live, rounded(all.allocated)
		u.Borrowed = all.borrowed.show()
		if !unknown[key] {
			u.Used = new(all.usage())
		}
		list.Items = append(list.Items, u)
	}
	slices.SortFunc(list.Items, func(a, b api.ServiceUsage) int {
		return cmp.Or(cmp.Compare(a.Team, b.Team), cmp.Compare(a.Project, b.Project), cmp.Compare(a.Service, b.Service))
	})
	vis.Work += parseWork * len(sums)
	return list
}

// masters returns what vis may see of all masters.
func masters(vis *Visibility, all []api.Master) []api.Master {
	if vis.all || vis.allows(access.ViewFlags, "", "") {
		return all
	}
	out := make([]api.Master, len(all))
	for i, m := range all {
		out[i] = api.Master{Address: m.Address, State: "unknown"}
		if m.Leads {
			out[i].Leads, out[i].State = true, m.State
		}
	}
	return out
}

// Masters returns a page of masters.
//
// Errors: errs.Invalid.
func Masters(vis *Visibility, q *Query, all []api.Master) (api.List[api.Master], error) {
	o := order[api.Master]{
		usual:    "address",
		keys:     map[string]func(api.Master) key{"address": func(m api.Master) key { return text(m.Address) }},
		identify: func(m api.Master) identity { return identity{ID: m.Address} },
	}
	states := []string{"leader", "follows", "learns", "empty", "unreachable", "unknown"}
	return listOf(vis, q, o, masters(vis, all), states,
		func(m api.Master) (string, bool) {
			return cmp.Or(m.State, "unknown"), q.matches(strings.ToLower(m.Address), m.State)
		},
		func(m api.Master) api.Master { return m })
}

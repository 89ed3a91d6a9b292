package export

import (
	"maps"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/prom"
)

// measured is one service with what its metrics need.
type measured struct {
	*api.Service
	labels  prom.Labels
	blocked bool
	ended   api.Run // the latest run of a job that has ended; zero if there is none
}

// gauge is a metric that each service has, or each job. docs/reference/services.md lists them.
type gauge struct {
	name, help string
	onlyJobs   bool
	value      func(*measured) int64
}

func flag(set bool) int64 {
	if set {
		return 1
	}
	return 0
}

var gauges = []gauge{
	{"service_down", "1 if it has been ready, should run, and has no ready replica", false, func(m *measured) int64 {
		return flag(m.State == api.IsDown)
	}},
	{"service_replicas_desired", "replicas that should run", false, func(m *measured) int64 { return int64(m.Desired) }},
	{"service_replicas_ready", "tasks that run and are healthy", false, func(m *measured) int64 { return int64(m.Ready) }},
	{"service_replicas_up_to_date", "ready tasks with the current version", false, func(m *measured) int64 { return int64(m.UpToDate) }},
	{"service_replicas_failing", "replicas that are in a crash loop, wait to restart, or have given up", false, func(m *measured) int64 {
		return int64(m.Failing)
	}},
	{"service_replicas_not_listening", "ready tasks that don't listen on a published port", false, func(m *measured) int64 {
		return int64(m.NotListening)
	}},
	{"service_restarts", "restarts of the present replicas", false, func(m *measured) int64 { return int64(m.Restarts) }},
	{"service_release", "the release that the tasks should have, or 0", false, func(m *measured) int64 { return int64(m.Release) }},
	{"service_version", "the API's version number, which counts restarts too", false, func(m *measured) int64 { return int64(m.Version) }},
	{"service_rollout_failed", "1 if the latest start or update has failed or was rolled back", false, func(m *measured) int64 {
		return flag(m.Rollout != nil && (m.Rollout.Outcome == api.GaveUp || m.Rollout.Outcome == api.RolledBack))
	}},
	{"service_blocked", "1 if the team can launch no task", false, func(m *measured) int64 { return flag(m.blocked) }},
	{"job_last_run_failed", "1 if the latest run that has ended has failed", true, func(m *measured) int64 {
		return flag(m.ended.Outcome == api.GaveUp)
	}},
	{"job_last_success_timestamp_seconds", "when a run last succeeded; 0 if none has", true, func(m *measured) int64 {
		return max(m.LastSuccess.Unix(), 0)
	}},
	{"job_overdue", "1 if a scheduled job has not succeeded for two of its periods", true, func(m *measured) int64 {
		return flag(m.Overdue != nil)
	}},
}

// Metrics returns the state of services as series for Prometheus. The runs of each job must be sorted, the newest first.
func Metrics(projects []api.Project, runs []api.Run) (series []prom.Series) {
	var all []*measured
	byScope := map[api.Scope]*measured{}
	for _, p := range projects {
		for i := range p.Services {
			s := &p.Services[i]
			labels := prom.Labels{"team": p.Team, "project": p.Name, "service": s.Name}
			m := &measured{Service: s, blocked: p.Blocked != "", labels: labels}
			all = append(all, m)
			byScope[api.Scope{Team: p.Team, Project: p.Name, Service: s.Name}] = m
		}
	}
	for _, r := range runs {
		m := byScope[r.Scope]
		if m != nil && m.ended.Number == 0 && (r.Outcome == api.Succeeded || r.Outcome == api.GaveUp) {
			m.ended = r
		}
	}
	add := func(name, help string, labels prom.Labels, value int64) {
		series = append(series, prom.Series{
			Name: "mezzo_" + name, Kind: prom.Gauge, Help: help, Labels: labels, Value: float64(value), Owner: labels["team"],
		})
	}
	for _, m := range all {
		withState := maps.Clone(m.labels)
		withState["state"] = string(m.State)
		add("service_state", "1, with the service's state as a label", withState, 1)
		for _, g := range gauges {
			if !g.onlyJobs || m.IsJob() {
				add(g.name, g.help, m.labels, g.value(m))
			}
		}
	}
	return series
}

package export

import (
	"strconv"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/web"
	"mezzo/internal/prom"
)

// This file lists the targets that Prometheus scrapes through an agent or a master. Prometheus sends its credentials to each of them,
// so no address, path or scheme may come from a service's description.

// AtAgent returns the target for a replica at the address of its agent.
func AtAgent(r api.ScrapedReplica, addr string) Targets {
	t := replicaTarget(r.ReplicaName, addr, web.MetricsPath)
	// Prometheus keeps the last list of a dead master. A replica that has moved since must not share its series with that old target.
	t.Labels["host"] = r.Host
	return t
}

// AtMaster returns the target for a replica at the address of a master. It stays the same wherever the replica runs.
func AtMaster(r api.ScrapedReplica, addr string) Targets {
	return replicaTarget(r.ReplicaName, addr, api.ScrapePath)
}

// Unplaced returns a target that is always down, for a replica that has no agent. addr is that of a master.
func Unplaced(r api.ScrapedReplica, addr string) Targets {
	t := AtMaster(r, addr)
	t.Labels["__param_"+api.UnplacedParameter] = "true"
	return t
}

// UnknownTeam returns a target that is always down, for a team whose replicas are unknown. addr is that of a master.
func UnknownTeam(team, addr string) Targets {
	return Targets{Targets: []string{addr}, Labels: map[string]string{
		"__metrics_path__": api.ScrapePath, "__param_" + api.UnplacedParameter: "true", "instance": team, "team": team,
	}}
}

// TargetMetrics returns a series for each replica that is a target now. Prometheus keeps the last list of a dead master, and only these
// series tell a replica that is down from one that was removed since.
func TargetMetrics(replicas []api.ScrapedReplica) (series []prom.Series) {
	for _, r := range replicas {
		// An omitted series would silence an alert. There are only as many as the list of targets has entries.
		series = append(series, prom.Series{
			Name: "mezzo_replica_scrape_target", Kind: prom.Gauge, Help: "1 for each replica in the current list of scrape targets",
			Labels: prom.Labels{"team": r.Team, "project": r.Project, "service": r.Service, "replica": strconv.Itoa(r.Number)},
			Value:  1, Owner: r.Team, Bounded: true,
		})
	}
	return series
}

func replicaTarget(n api.ReplicaName, addr, path string) Targets {
	labels := map[string]string{
		"__metrics_path__": path, "instance": n.String(),
		"team": n.Team, "project": n.Project, "service": n.Service, "replica": strconv.Itoa(n.Number),
	}
	for key, values := range n.Query() {
		labels["__param_"+key] = values[0]
	}
	return Targets{Targets: []string{addr}, Labels: labels}
}

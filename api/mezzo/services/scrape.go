package services

import (
	"fmt"
	"net/url"
	"strconv"

	"mezzo/api/errs"
	"mezzo/api/mezzo/teams"
)

// The paths with which Prometheus reaches the metrics of replicas. Both need the permission scrape_metrics.
const (
	ScrapeTargetsPath = "/services/scrape-targets" // GET ?team&via: the targets for Prometheus's http_sd
	ScrapePath        = "/services/scrape"         // GET ?ReplicaName: what web.MetricsPath answers on the replica's agent
)

// ViaLeader is a value of the parameter via of ScrapeTargetsPath. It lets Prometheus scrape through the leading master.
const ViaLeader = "leader"

// UnplacedParameter makes a request for ScrapePath fail. It marks a target that stands for a replica without a known agent.
const UnplacedParameter = "unplaced"

// ReplicaName names a replica of a service or job, whichever task it has now.
type ReplicaName struct {
	Team, Project, Service string
	Number                 int
}

// String returns a text such as "shop/store/web.2".
func (n ReplicaName) String() string {
	return fmt.Sprintf("%s/%s/%s.%d", n.Team, n.Project, n.Service, n.Number)
}

// Query returns the parameters of a URL that name the replica.
func (n ReplicaName) Query() url.Values {
	return url.Values{"team": {n.Team}, "project": {n.Project}, "service": {n.Service}, "replica": {strconv.Itoa(n.Number)}}
}

// ParseReplicaName undoes ReplicaName.Query.
//
// Errors: errs.Invalid.
func ParseReplicaName(q url.Values) (ReplicaName, error) {
	const maxNameBytes = 255
	number, err := strconv.ParseUint(q.Get("replica"), 10, 31)
	n := ReplicaName{Team: q.Get("team"), Project: q.Get("project"), Service: q.Get("service"), Number: int(number)}
	if err != nil || min(len(n.Team), len(n.Project), len(n.Service)) == 0 || max(len(n.Project), len(n.Service)) > maxNameBytes {
		return n, fmt.Errorf("expecting ?team=TEAM&project=PROJECT&service=SERVICE&replica=NUMBER: %w", errs.Invalid)
	}
	return n, teams.CheckName(n.Team)
}

// ScrapedReplica is a replica that declares metrics, and should be running.
type ScrapedReplica struct {
	ReplicaName
	// AgentID and Host are those of its task, or of its last one. They are empty if it has never had a task.
	AgentID, Host string
	Expected      bool // that task has not ended, and the leader has no reason yet to doubt its agent
}

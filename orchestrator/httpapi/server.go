// Package httpapi has the HTTP handlers of the orchestrator: the API for services, jobs and volumes that
// docs/reference/api.md describes, and the exports for Traefik and Prometheus.
//
// A handler decodes and bounds the request, finds its team, and checks that the caller may view or manage that team's services. It then
// calls package tenant, writes the audit line of a change, and encodes the answer. It keeps no state of any team, and can't change a
// team's core itself: a change is a method of tenant.Set, and a read gets a tenant.View. Checks that depend on what a team runs, such
// as who may replace a privileged service, belong to package tenant.
//
// To add a path, list it in endpointAt. serveReleases is a short example of a read, and serveOneOffRetry of a change.
// The path's constant and its JSON types belong in api/mezzo/services. The master already routes all paths below /services here.
// CONTRIBUTING.md#add-a-request-to-the-api-of-services has the other steps. Lists of the whole cluster's tasks or agents belong
// in gateway/views instead.
package httpapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/lanes"
	"mezzo/orchestrator/budget"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/eventlog"
	"mezzo/orchestrator/hostnames"
	"mezzo/orchestrator/tenant"
)

// Deps holds what a Server needs.
type Deps struct {
	Guard   *guard.Guard
	Budget  budget.Budget
	Cluster *cluster.Client
	Roles   []string // the master's --roles; empty: all
	// Leader returns the address of the leading master, or "" if it is unknown.
	Leader func() string
	// Masters returns the addresses of all masters.
	Masters func() []string
	// Master is the whole API of this master, whose relay takes scrapes to the agents.
	Master http.Handler
	// MasterTLS is for calls to the leader. It is nil without certificates.
	MasterTLS *tls.Config
}

// Term is what the handlers need from one period in which this master leads.
type Term struct {
	Done     <-chan struct{} // closed at the end of the term
	Tenants  *tenant.Set
	Observer Observer
	Events   *eventlog.Log
	Names    *hostnames.Registry
}

// Observer is what the handlers need from a cluster.Observer, which documents the methods.
type Observer interface {
	Agents(ctx context.Context) *master.Response_GetAgents
	ReadAgents(ctx context.Context) (*cluster.Observation, error)

	RefreshInventories(ctx context.Context)
	TeamsWithCopies() []string
	CopiesOf(team string) []api.OldCopy

	AddSizes(volumes []api.Volume) <-chan struct{}
	AwaitSizes(ctx context.Context, volumes []api.Volume)
}

// Server serves the API on one master, whether that leads or not. It is safe for concurrent use.
type Server struct {
	deps    Deps
	bodies  *lanes.Lanes // limits the requests of each account that are in memory
	masters *http.Client // calls the leader for a client that follows no redirects
	scrapes scrapeTurns
}

// New returns a Server.
func New(d Deps) *Server {
	return &Server{deps: d, bodies: lanes.New(maxBodiesInMemory), masters: cluster.MasterClient(d.MasterTLS), scrapes: newScrapeTurns()}
}

// handler serves one request on the leader.
type handler struct {
	*Server
	*Term
}

// checkTeam returns an errs.Invalid if the master would refuse the role of a team.
func (s *Server) checkTeam(team string) error {
	if len(s.deps.Roles) > 0 && !slices.Contains(s.deps.Roles, team) {
		return fmt.Errorf("the team %s can't run anything until an admin adds it to the masters' --roles: %w", team, errs.Invalid)
	}
	return nil
}

// peerURL returns the URL of a path on another machine of the cluster.
func (s *Server) peerURL(addr, path string) string {
	if s.deps.MasterTLS != nil {
		return "https://" + addr + path
	}
	return "http://" + addr + path
}

package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/web"
	"mezzo/internal/lanes"
	"mezzo/internal/liveness"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/export"
	"mezzo/orchestrator/tenant"
)

// This file lets one Prometheus scrape the replicas of all teams. See docs/design/observability.md#scraping-replicas.

// mayScrape returns an errs.Forbidden unless the caller of r may scrape the replicas of a team.
func (h *handler) mayScrape(r *http.Request, team string) error {
	if d := h.deps.Guard.Policy().Decide(guard.Caller(r.Context()), access.OnTeam(access.ScrapeMetrics, team)); !d.Allowed {
		return fmt.Errorf("%s: %w", d.Refusal(), errs.Forbidden)
	}
	return nil
}

// scrapedTeams returns a function that matches the team that r names, or else all teams that its caller may scrape.
//
// Errors: errs.Forbidden if it would match none, because an empty list would hide a missing permission.
func (h *handler) scrapedTeams(r *http.Request) (match func(team string) bool, _ error) {
	if named := r.URL.Query().Get("team"); named != "" && named != api.AllTeams {
		return func(team string) bool { return team == named }, h.mayScrape(r, named)
	}
	policy, c := h.deps.Guard.Policy(), guard.Caller(r.Context())
	match = func(team string) bool {
		return team != "" && policy.Allows(c, access.OnTeam(access.ScrapeMetrics, team))
	}
	if d := policy.Decide(c, access.Need{Action: access.ScrapeMetrics}); !d.Allowed && !slices.ContainsFunc(policy.AllTeams(), match) {
		return nil, fmt.Errorf("%s: %w", d.Refusal(), errs.Forbidden)
	}
	return match, nil
}

// serveScrapeTargets serves api.ScrapeTargetsPath.
func (h *handler) serveScrapeTargets(_ http.ResponseWriter, r *http.Request) (any, error) {
	match, err := h.scrapedTeams(r)
	if err != nil {
		return nil, err
	}
	all := []export.Targets{}
	route := r.URL.Query().Get("via")
	masterAddr := cmp.Or(h.deps.Leader(), r.Host)
	switch {
	case route == api.ViaLeader && r.Header.Get("Via") != via && len(h.deps.Masters()) > 1:
		// Prometheus keeps the last list of a dead master, so only the followers may name the leader.
		return all, nil
	case isHostPort(route):
		masterAddr = route
	case route != "" && route != api.ViaLeader:
		return nil, fmt.Errorf("via must be %s, or the HOST:PORT at which Prometheus reaches a master: %w", api.ViaLeader, errs.Invalid)
	}
	parts, unknown, err := tenant.Gather(r.Context(), h.Tenants, match, tenant.View.ScrapedReplicas)
	if err != nil {
		return nil, err
	}
	var replicas []api.ScrapedReplica
	for _, p := range parts {
		replicas = append(replicas, p.Value...)
	}
	for _, team := range unknown {
		all = append(all, export.UnknownTeam(team, masterAddr))
	}
	if route == "" {
		direct, err := targetsAtAgents(replicas, h.Observer.Agents(r.Context()), masterAddr)
		return append(all, direct...), err
	}
	for _, replica := range replicas {
		all = append(all, export.AtMaster(replica, masterAddr))
	}
	return all, nil
}

// isHostPort reports whether text is a host and a port, and nothing else.
func isHostPort(text string) bool {
	const maxBytes = 260
	host, port, _ := net.SplitHostPort(text) // both are empty after an error
	u, err := url.Parse("//" + text)
	return err == nil && u.Host == text && min(len(host), len(port)) > 0 && len(text) <= maxBytes
}

var errReconnecting = fmt.Errorf("the agents are reconnecting to a new leader; try again in a few seconds: %w", errs.Unavailable)

// targetsAtAgents returns a target for each replica, at the address of its agent. agents is nil if they are unknown.
//
// Errors: errReconnecting, after which Prometheus goes on with its previous list.
func targetsAtAgents(replicas []api.ScrapedReplica, agents *master.Response_GetAgents, masterAddr string) (all []export.Targets, _ error) {
	addresses, reconnecting := map[string]string{}, map[string]bool{}
	for _, a := range agents.GetAgents() {
		addresses[cluster.PlaceOf(a).Agent] = cluster.EndpointOf(a).Addr
	}
	for _, info := range agents.GetRecoveredAgents() {
		reconnecting[info.GetId().GetValue()] = true
	}
	for _, r := range replicas {
		switch addr := addresses[r.AgentID]; {
		case addr != "":
			all = append(all, export.AtAgent(r, addr))
		case r.Expected && (agents == nil || reconnecting[r.AgentID]):
			return nil, errReconnecting
		default:
			all = append(all, export.Unplaced(r, masterAddr))
		}
	}
	return all, nil
}

// scrapeTurns bounds the scrapes that one account has in the master's relay. Prometheus uses one account for all teams, so without
// these bounds, the hung replicas of one service or team could take all of that account's ledger.Relays.
type scrapeTurns struct{ byService, byTeam *lanes.Lanes }

const maxScrapesOfService, maxScrapesOfTeam = 32, 96

func newScrapeTurns() scrapeTurns {
	return scrapeTurns{byService: lanes.New(maxScrapesOfService), byTeam: lanes.New(maxScrapesOfTeam)}
}

// enter waits until an account may scrape a replica.
//
// Errors: errs.Unavailable if ctx ends.
func (t scrapeTurns) enter(ctx context.Context, account string, n api.ReplicaName) (leave func(), _ error) {
	errBusy := fmt.Errorf("other replicas of team %s answer too slowly: %w", n.Team, errs.Unavailable)
	leaveService, err := t.byService.Enter(ctx, fmt.Sprintf("%q", []string{account, n.Team, n.Project, n.Service}))
	if err != nil {
		return nil, errBusy
	}
	leaveTeam, err := t.byTeam.Enter(ctx, fmt.Sprintf("%q", []string{account, n.Team}))
	if err != nil {
		leaveService()
		return nil, errBusy
	}
	return func() {
		leaveTeam()
		leaveService()
	}, nil
}

// serveScrape serves api.ScrapePath. It finds the replica's agent, and passes the request to the master's relay. The agent checks the
// caller's permission again, and chooses the port and the path.
func (h *handler) serveScrape(w http.ResponseWriter, r *http.Request) (any, error) {
	if r.URL.Query().Has(api.UnplacedParameter) {
		return nil, fmt.Errorf("the leader knew no agent for this target when it listed it; `mezzo services` says why: %w", errs.Unavailable)
	}
	name, err := api.ParseReplicaName(r.URL.Query())
	if err == nil {
		err = h.mayScrape(r, name.Team)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), liveness.CallTimeout)
	defer cancel()
	leave, err := h.scrapes.enter(ctx, guard.Account(ctx), name)
	if err != nil {
		return nil, err
	}
	defer leave()
	var agent string
	isTeam := func(team string) bool { return team == name.Team }
	if err := h.Tenants.ReadEach(ctx, isTeam, func(one tenant.View) { agent = one.AgentOfReplica(name) }); err != nil {
		return nil, err
	}
	if agent == "" {
		return nil, fmt.Errorf("replica %q has no task that declares metrics: %w", name, errs.NotFound)
	}
	relayed := r.Clone(ctx)
	relayed.URL = &url.URL{Path: web.RelayPath + "/" + agent + web.MetricsPath, RawQuery: name.Query().Encode()}
	h.deps.Master.ServeHTTP(w, relayed)
	return nil, nil
}

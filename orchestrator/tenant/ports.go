package tenant

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/routes"
	"mezzo/orchestrator/cluster"
	corestate "mezzo/orchestrator/core/state"
	"mezzo/orchestrator/messages"
	"mezzo/replog/state"
)

// KeptPorts returns the ports that the services of all teams own, by the teams' frameworks. stored reads the variables with a prefix,
// and prefix is Config.Prefix. It loads no core, because a team may be suspended for what its core does to the master.
func KeptPorts(stored func(prefix string) []state.Variable, prefix string) map[ids.FrameworkID][]*v1.Port {
	all := map[ids.FrameworkID][]*v1.Port{}
	for _, v := range stored(prefix + headerPrefix) {
		h, err := decodeHeader(v.Value())
		if err != nil || h.Framework == "" { // Set.Start reports a damaged header.
			continue
		}
		core, services := prefix+corePrefix+hashOf(h.Team)+"/", map[string][]byte{}
		for _, record := range stored(core + corestate.ServicePrefix) {
			services[strings.TrimPrefix(record.Name(), core)] = record.Value()
		}
		all[ids.FrameworkID(h.Framework)] = messages.Ports(corestate.StoredPorts(services))
	}
	return all
}

// reviewPorts adds a problem for each port that a service newly publishes although it is reserved or held. The core
// compares the tenant's own services. The master has the last word at the launch, also about ports of single agents.
func (t *tenant) reviewPorts(ctx context.Context, c access.Caller, project string, services []*spec.Service, found *problems) {
	var listing *routes.Listing // read only if it is needed, because it lists all tasks too
	for _, s := range services {
		current := t.core.Spec(project, s.Name)
		for _, p := range s.Task.Ports {
			if p.Published == 0 || current != nil && slices.Contains(current.Task.Ports, p) {
				continue
			}
			if listing == nil {
				listing = &routes.Listing{}
				text, err := t.set.deps.Cluster.Own().Get(ctx, cluster.Viewer, "/network")
				if err != nil || json.Unmarshal(text, listing) != nil {
					return // the launch will show a conflict
				}
			}
			if p.Host != "" {
				found.add(s.Name, t.siteConflict(c, listing.Ports))
				continue
			}
			found.add(s.Name, cmp.Or(reservedPort(p, listing.Reserved), t.proxyConflict(project, p), t.portConflict(c, p, listing.Ports)))
		}
	}
}

// reservedPort returns an errs.Conflict if the master would refuse p at each launch.
func reservedPort(p spec.Port, reserved []routes.ReservedPorts) error {
	number, protocol := uint64(p.Published), "tcp"
	if p.UDP {
		protocol = "udp"
	}
	for _, r := range reserved {
		switch {
		case number < r.First || number > r.Last || cmp.Or(r.Protocol, protocol) != protocol:
		case r.For != routes.ForOffers:
			return fmt.Errorf("port %d/%s is reserved for %s; publish %d on another one: %w", number, protocol, r.For, p.Target, errs.Conflict)
		case !p.Local:
			return fmt.Errorf("port %d is among those that agents offer to other tasks, %d to %d; publish %d on another one: %w",
				number, r.First, r.Last, p.Target, errs.Conflict)
		}
	}
	return nil
}

// portConflict returns an errs.Conflict if p is among the held ports.
func (t *tenant) portConflict(c access.Caller, p spec.Port, held []routes.ListedPort) error {
	for _, h := range held {
		samePort := int(h.Port) == p.Published && (h.Protocol == "udp") == p.UDP && h.Site == ""
		bothLocal := p.Local && h.AgentID != ""
		if !samePort || t.isOwnService(h) || bothLocal {
			continue
		}
		return fmt.Errorf("port %d/%s is published by %s; choose another one: %w", h.Port, h.Protocol, t.holderOf(c, h), errs.Conflict)
	}
	return nil
}

// siteConflict returns an errs.Conflict if one of the held ports keeps all agents from serving sites.
func (t *tenant) siteConflict(c access.Caller, held []routes.ListedPort) error {
	for _, h := range held {
		p := spec.Port{Published: int(h.Port), UDP: h.Protocol == "udp", Host: h.Site}
		if p.TakesProxyPort() && h.AgentID == "" && !t.isOwnService(h) {
			return fmt.Errorf("sites need the ports 80 and 443 of all agents, but port %d is published by %s; that team must first "+
				"replace its own reverse proxy, as docs/guides/https.md shows: %w", h.Port, t.holderOf(c, h), errs.Conflict)
		}
	}
	return nil
}

// proxyConflict returns an errs.Conflict if the agents' reverse proxies need the plain port p. A one-off job has no project.
func (t *tenant) proxyConflict(project string, p spec.Port) error {
	names := t.set.deps.Names
	if !p.TakesProxyPort() || p.Local && names.SomeAgentIsExempt() {
		return nil
	}
	for _, record := range names.All() {
		coreCompares := record.Team == t.team && project != "" && !p.Local
		if record.Service != "" && !coreCompares {
			return fmt.Errorf("port %d belongs to the agents' reverse proxies, because the cluster serves sites; "+
				"give a service a host name with x-mezzo.https, or choose another port: %w", p.Published, errs.Conflict)
		}
	}
	return nil
}

func (t *tenant) isOwnService(h routes.ListedPort) bool {
	return h.Team == t.team && h.Role == t.team && (h.Service != "" || h.Kept)
}

// holderOf names the holder of a port, but only if c may see it.
func (t *tenant) holderOf(c access.Caller, h routes.ListedPort) string {
	if t.require(c, access.Need{Action: access.ViewServices, Object: access.Services(h.Principal)}) != nil {
		return "another team"
	}
	return h.Holder + " of " + teams.Describe(h.Principal)
}

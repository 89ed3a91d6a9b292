package admission

import (
	"fmt"
	"hash/fnv"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/workload"
)

// A port without a number is published on one of this range, which is below the ports of tasks and of outgoing
// connections.
const firstPort, portCount = 20000, 10000

// assignPorts returns a shallow copy of specs in which each published port has a number. A service keeps the number
// that it has. It refuses ports that other services of the tenant hold.
func assignPorts(p *proposal.Proposal, specs []spec.Service, others []*state.Service, hint portHint) []spec.Service {
	type holder struct {
		service *state.Service // nil for a service of the submission
		local   bool
	}
	type key struct {
		port int
		udp  bool
	}
	checkSites(p, specs, others, hint)
	held := map[key]holder{}
	for _, s := range others {
		for _, port := range portsOf(s) {
			if k := (key{port.Published, port.UDP}); port.Host == "" && (held[k].service == nil || held[k].local) {
				held[k] = holder{s, port.Local}
			}
		}
	}
	for i := range specs {
		for _, port := range specs[i].Task.Ports {
			if port.Host != "" {
				continue
			}
			k := key{port.Published, port.UDP}
			h := held[k]
			clashes := h.service != nil && (!h.local || !port.Local)
			if clashes && !publishes(p.Store.Service(p.Plan.Project, specs[i].Name), port) {
				p.Refuse(errs.Conflict, specs[i].Name, "service %s of project %s publishes port %d already; choose another%s",
					h.service.Name, h.service.Project, port.Published, hint(h.service))
			} else if h.service == nil {
				held[k] = holder{}
			}
		}
	}
	specs = slices.Clone(specs)
	for i := range specs {
		next := &specs[i]
		if !slices.ContainsFunc(next.Task.Ports, func(port spec.Port) bool { return port.Published == 0 }) {
			continue
		}
		var had []spec.Port
		var attempt uint64
		if s := p.Store.Service(p.Plan.Project, next.Name); s.Exists() {
			attempt = s.LastVersion
			if s.StableNumber != 0 || !workload.HasFailed(s) { // If it has never started, another tenant may hold its port.
				had = s.Current.Spec.Task.Ports
			}
		}
		next.Task.Ports = slices.Clone(next.Task.Ports)
		for j := range next.Task.Ports {
			port := &next.Task.Ports[j]
			if port.Published != 0 {
				continue
			}
			try := func(number int) {
				if _, taken := held[key{number, port.UDP}]; !taken && port.Published == 0 {
					port.Published = number
					held[key{number, port.UDP}] = holder{}
				}
			}
			for _, old := range had {
				assigned := old.Published >= firstPort && old.Published < firstPort+portCount
				if old.Target == port.Target && old.UDP == port.UDP && assigned {
					try(old.Published)
				}
			}
			// Other tenants choose from the same range, and the core does not see them. A random start makes a clash rare.
			h := fnv.New64a()
			fmt.Fprint(h, p.Store.Config.Seed, p.Plan.Project, next.Name, port.Target, attempt)
			for n := 0; n < portCount && port.Published == 0; n++ {
				try(firstPort + (int(h.Sum64()%portCount)+n)%portCount)
			}
			if port.Published == 0 {
				p.Refuse(errs.Exhausted, next.Name, "no free port is left to publish port %d; name one", port.Target)
				return specs
			}
		}
	}
	return specs
}

// checkSites refuses a new host name that another service of the tenant has. It also refuses a new name while another service
// publishes port 80 or 443 on all agents, and the reverse.
func checkSites(p *proposal.Proposal, specs []spec.Service, others []*state.Service, hint portHint) {
	named := map[string]*state.Service{}
	var site, proxy *state.Service // one that has a host name, and one that publishes port 80 or 443
	for _, s := range others {
		for _, port := range portsOf(s) {
			if port.Host != "" {
				named[port.Host], site = s, s
			} else if port.TakesProxyPort() && !port.Local {
				proxy = s
			}
		}
	}
	for i := range specs {
		name := specs[i].Name
		for _, port := range specs[i].Task.Ports {
			switch {
			case publishes(p.Store.Service(p.Plan.Project, name), port):
			case named[port.Host] != nil:
				p.Refuse(errs.Conflict, name, "%s has the host name %s already; remove it there first, or choose another name%s",
					named[port.Host].Title(), port.Host, hint(named[port.Host]))
			case port.Host != "" && proxy != nil:
				p.Refuse(errs.Conflict, name, "sites need the ports 80 and 443 of all agents, but %s publishes one of them; "+
					"docs/guides/https.md shows how to replace your own reverse proxy", proxy.Title())
			case port.TakesProxyPort() && !port.Local && site != nil:
				p.Refuse(errs.Conflict, name, "port %d belongs to the agents' reverse proxies while %s has a host name; "+
					"use x-mezzo.https here too, or choose another port", port.Published, site.Title())
			}
		}
	}
}

// portHint returns the end of a refusal, which says how to get a port or a host name from the service that holds it. It may be "".
type portHint func(holder *state.Service) string

// hintFor returns the portHint for a submission, whose user may be swapping ports or renaming the holder.
func hintFor(sub *api.Submission) portHint {
	return func(holder *state.Service) string {
		switch {
		case holder.Project != sub.Project.Name:
			return ""
		case slices.Contains(sub.Keep, holder.Name):
			return ". If your file changes " + holder.Name + " too, include it in this `mezzo up`"
		}
		return ". To replace " + holder.Name + ", use `mezzo up --prune`"
	}
}

// portsOf returns the ports of all versions with which the service may launch a task. Some may be equal.
func portsOf(s *state.Service) (ports []spec.Port) {
	for _, v := range s.Launchable() {
		ports = append(ports, v.Spec.Task.Ports...)
	}
	return ports
}

// publishes reports whether a service exists, and its current version publishes a port in the same way.
func publishes(s *state.Service, port spec.Port) bool {
	same := func(own spec.Port) bool {
		return own.Published == port.Published && own.UDP == port.UDP && own.Local == port.Local && own.Host == port.Host
	}
	return s.Exists() && slices.ContainsFunc(s.Current.Spec.Task.Ports, same)
}

package network

import (
	"net/netip"
	"slices"

	"mezzo/api/mesos/network/request"
	"mezzo/api/wire/reach"
	"mezzo/network/datapath"
)

// Limits say what tasks may reach outside the cluster network.
type Limits struct {
	// Rules returns the current rules for the tasks of a principal in a role. The network asks for a task when it connects, and for all
	// in each period. If Rules is nil, tasks reach everything.
	Rules func(role, principal string) reach.Rules
	// AgentPort is the TCP port of the agent's API, which all tasks reach.
	AgentPort uint16
}

// Restrict sets the limits of tasks. Call it before Recover, so that tasks that have outlived an agent stay restricted.
func (n *Network) Restrict(l Limits) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.limits = l
	n.restrict(n.kernel)
}

// restrict writes the current rules of all endpoints to k, unless k is nil. If that fails, the next commit reloads everything.
func (n *Network) restrict(k *kernel) {
	if k == nil {
		return
	}
	byTenant := map[string][]netip.Addr{}
	for _, a := range n.endpoints {
		if n.owns(a.Address) && !a.Confined { // the others reach nothing outside
			byTenant[a.Tenant] = append(byTenant[a.Tenant], a.Address)
		}
	}
	e := datapath.Egress{APIs: n.apis()}
	for tenant, tasks := range byTenant {
		e.Tenants = append(e.Tenants, datapath.Reach{Tasks: tasks, Rules: n.rulesOf(tenant)})
	}
	n.noteEgress(k, k.host.SetEgress(e))
}

// restrictNew is restrict for one endpoint that has just got its address.
func (n *Network) restrictNew(a *Attachment) {
	if !a.Confined {
		n.noteEgress(n.kernel, n.kernel.host.AddEgress(a.Address, n.rulesOf(a.Tenant)))
	}
}

func (n *Network) rulesOf(tenant string) reach.Rules {
	if n.limits.Rules == nil || tenant == trialTenant {
		return reach.Rules{Open: true}
	}
	return n.limits.Rules(request.SplitTenant(tenant))
}

// noteEgress makes the next commit reload everything if a change of the rules has failed.
func (n *Network) noteEgress(k *kernel, err error) {
	if err != nil && !k.reload {
		n.log.Warn("a change of what tasks may reach failed; building the cluster network again", "err", err)
		k.reload = true
	}
}

// apis returns the IPv4 addresses of the masters and of this agent. The gateway is a further address of this machine.
func (n *Network) apis() []netip.AddrPort {
	n.names.mu.Lock()
	all := slices.Concat(n.names.masters.All, []netip.AddrPort{n.names.masters.Leader, netip.AddrPortFrom(n.place.Host, n.limits.AgentPort)})
	n.names.mu.Unlock()
	all = slices.DeleteFunc(all, func(a netip.AddrPort) bool { return !a.Addr().Is4() || a.Port() == 0 })
	for _, a := range all {
		if a.Addr() == n.place.Host {
			all = append(all, netip.AddrPortFrom(n.place.Gateway, a.Port()))
		}
	}
	return all
}

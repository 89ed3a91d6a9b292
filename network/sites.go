package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/wire/ingress"
	"mezzo/api/wire/routes"
	"mezzo/internal/prom"
	"mezzo/network/proxy"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// ProxyDir returns the directory of the HTTPS proxy's files, given Config.Dir.
func ProxyDir(dir string) string { return filepath.Join(dir, "proxy") }

// sites has the published ports with a host name. The proxy serves them, so they need neither NAT nor a relay.
type sites struct {
	keeper *proxy.Keeper
	ports  map[string]view.Port        // by host name
	peers  map[netip.Prefix]netip.Addr // the machines of the other agents that this one knows, by their subnets
	// inUse has the backends that the proxy may still pick: those of the keeper's last two rounds. The firewall admits the proxy to
	// them too, or a request could be refused while the routes change.
	inUse [2][]netip.AddrPort
}

// apply notes the named ports of a change, and reports whether they may have changed.
func (s *sites) apply(c view.Change) (changed bool) {
	if c.All {
		clear(s.ports)
	}
	if c.All || s.peers == nil {
		s.peers = map[netip.Prefix]netip.Addr{}
	}
	for _, subnet := range c.RemovedPeers {
		delete(s.peers, subnet)
	}
	for _, p := range c.Peers {
		s.peers[p.Subnet] = p.Host
	}
	for _, port := range c.Ports {
		if port.Host != "" {
			s.ports[port.Host] = port
			changed = true
		}
	}
	for _, port := range c.RemovedPorts {
		if port.Host != "" {
			delete(s.ports, port.Host)
			changed = true
		}
	}
	return changed || c.All
}

// replan lets all proxies reach the local backends, and this agent's proxy reach all.
func (s *sites) replan(plan *wiring.Plan) {
	reachable := slices.Concat(s.inUse[:]...)
	for _, port := range s.ports {
		reachable = append(reachable, port.Backends...)
		plan.SetOwner(port.PortID, port.Principal, port.Backends)
		for _, b := range port.Backends {
			plan.Expose(wiring.TCP, b)
		}
	}
	var listening []uint16
	if s.keeper.HoldsPorts() {
		listening = proxy.Ports[:]
	}
	plan.SetProxy(listening, reachable)
}

func isProxyPort(f wiring.Frontend) bool {
	return f.Protocol == wiring.TCP && slices.Contains(proxy.Ports[:], f.Port)
}

// forProxy implements proxy.Config.Network.
func (n *Network) forProxy() proxy.Network {
	n.mu.Lock()
	defer n.mu.Unlock()
	s, result := &n.ports.sites, proxy.Network{Routes: map[string]proxy.Route{}}
	if n.kernel == nil {
		result.Unready = errors.New("the HTTPS proxy waits for the cluster network: an admin sees why with `mezzo doctor`")
		if n.plan == nil {
			result.Unready = errors.New("the HTTPS proxy waits for the agent's subnet, which the agent gets when a site's first task starts")
		}
		if n.inherited { // the previous agent's network still carries requests; without one, they would go to the default route
			result.Routes = nil
		}
		return result
	}
	s.inUse = [2][]netip.AddrPort{nil, s.inUse[0]}
	for name, port := range s.ports {
		result.Routes[name] = proxy.Route{Principal: port.Principal, Backends: n.plan.Usable(port.Backends), Tasks: port.Tasks}
		s.inUse[0] = append(s.inUse[0], port.Backends...)
	}
	for _, machine := range s.peers { // any of them will do
		if result.Peers = append(result.Peers, netip.AddrPortFrom(machine, proxy.Ports[0])); len(result.Peers) == proxy.MaxPeers {
			break
		}
	}
	if !s.keeper.HasSites() { // no further round follows
		s.inUse = [2][]netip.AddrPort{}
	}
	for id, c := range n.ports.claims {
		if isProxyPort(id.Frontend) {
			result.Rival = max(result.Rival, cmp.Or(c.holder, "a task")) // the same one in each round
		}
	}
	s.replan(n.plan)
	_ = n.commit() // an error is one of the problems
	return result
}

// SyncSites stores the table of sites, unless it is nil, and returns the state of the HTTPS proxy once that uses the table. A table
// without sites ends the proxy, and deletes the keys. Call it after Recover.
//
// Errors: those of proxy.Keeper.Store.
func (n *Network) SyncSites(table *ingress.Table) (ingress.Report, error) {
	keeper := n.ports.sites.keeper
	// In `mezzo local`, several agents share a machine, and only the one with the cluster network can serve sites.
	starting.Lock()
	isOff := n.cfg.NoHTTPS || errors.Is(n.checkOwner(), errs.Conflict)
	starting.Unlock()
	if isOff {
		table = &ingress.Table{}
	}
	if table != nil {
		if err := keeper.Store(table); err != nil {
			return ingress.Report{}, err
		}
		n.mu.Lock()
		n.startIfNeeded()
		n.mu.Unlock()
	}
	report := keeper.Sync()
	report.Off = isOff
	if report.Serving && report.Problem == "" {
		report.Problem = firewallProblem(n.ClosedPorts())
	}
	return report, nil
}

// SiteLog returns a part of a site's log.
//
// Errors: errs.Unavailable.
func (n *Network) SiteLog(ctx context.Context, q ingress.LogQuery) (ingress.Report, error) {
	log, err := n.ports.sites.keeper.ReadLog(ctx, q)
	return ingress.Report{Log: log}, err
}

// SiteMetrics returns the counters of this agent's HTTPS proxy. The Owner of a site's series is its team's principal.
func (n *Network) SiteMetrics() []prom.Series { return n.ports.sites.keeper.Metrics() }

// firewallProblem explains that the machine's firewall keeps visitors from the proxy, or returns "". The agent opens no port itself,
// because only the operator knows who may connect.
func firewallProblem(closed []*routes.PortRange) string {
	for _, port := range proxy.Ports {
		closes := func(r *routes.PortRange) bool {
			return !r.GetUdp() && r.GetFirst() <= uint32(port) && uint32(port) <= r.GetLast()
		}
		if slices.ContainsFunc(closed, closes) {
			return fmt.Sprintf("the firewall of this machine closes port %d to visitors: allow TCP ports 80 and 443 there, for example with "+
				"`ufw allow 80,443/tcp` or `firewall-cmd --permanent --add-service=http --add-service=https && firewall-cmd --reload`", port)
		}
	}
	return ""
}

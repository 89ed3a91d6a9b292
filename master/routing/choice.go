package routing

import (
	"net/netip"
	"slices"
	"time"

	"mezzo/master/registry"
)

// candidates returns the ranges from which a cluster without --network_range gets the first that no machine uses.
// They are disjoint.
func candidates() []netip.Prefix {
	return []netip.Prefix{
		DefaultRange(),
		netip.MustParsePrefix("10.192.0.0/10"),
		netip.MustParsePrefix("10.128.0.0/10"),
		netip.MustParsePrefix("100.64.0.0/10"), // RFC 6598
		netip.MustParsePrefix("172.24.0.0/13"), // Docker begins at 172.17
		netip.MustParsePrefix("198.18.0.0/15"), // RFC 2544
	}
}

// FirstChoice returns the range that a new cluster takes, as long as its machines use only these networks.
func FirstChoice(networks []netip.Prefix) netip.Prefix {
	return New(time.Time{}, Config{Avoid: networks}, registry.Network{}).Range()
}

// avoid takes the candidates that overlap these networks out of the choice, and moves the plan to the first that is left.
// If none is, agents refuse their tasks with an error that names the flag. avoid does nothing once the range is fixed.
func (t *Table) avoid(networks []netip.Prefix) {
	if t.hasPlan || len(t.choice) == 0 {
		return
	}
	t.choice = slices.DeleteFunc(t.choice, func(r netip.Prefix) bool { return slices.ContainsFunc(networks, r.Overlaps) })
	if len(t.choice) > 0 {
		t.moveTo(t.choice[0])
	}
}

// chooseFor revises the choice for an agent that has connected. An agent that already has a subnet decides it, because the
// masters have then lost their registry, and tasks may be running.
func (t *Table) chooseFor(a Agent) {
	if t.hasPlan || t.choice == nil {
		return
	}
	all := candidates()
	if i := slices.IndexFunc(all, a.Resume.GetSubnet().Net().Overlaps); i >= 0 {
		t.moveTo(all[i])
		return
	}
	t.avoid(a.networks())
}

// networks returns the networks that the agent's machine uses, with its own address.
func (a Agent) networks() []netip.Prefix {
	ip, _ := netip.ParseAddr(a.IP)
	networks := []netip.Prefix{netip.PrefixFrom(ip, ip.BitLen())}
	for _, p := range a.Networks {
		networks = append(networks, p.Net())
	}
	return networks
}

// moveTo changes the range of a table that has handed out no address.
func (t *Table) moveTo(r netip.Prefix) {
	if r != t.Range() {
		t.plan = newPlan(r, t.Encryption())
		t.services.plan = t.plan
		t.firstFree = 0
		t.restoreUsed()
	}
}

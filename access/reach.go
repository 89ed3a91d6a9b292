package access

import (
	"net/netip"
	"slices"
	"strings"

	"mezzo/api/mezzo/shares"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/reach"
)

// Reach returns the addresses that the tasks of a principal in a role may connect to. A team's rules hold for all tasks in
// its role, so a member can't evade them with a framework of its own. Its denials also hold in a member's own role. Access
// levels have no effect here.
func (p *Policy) Reach(role, principal string) reach.Rules {
	r := reach.Rules{Subject: principal, Open: p.open, NFS: p.otherNFSPorts()}
	if p.HasTeam(role) {
		r.Subject = teams.Principal(role)
	}
	for _, rule := range p.rules.lists[ReachAddresses] {
		allows := func(name string) bool { return rule.principals.allows(name, false) && rule.objects.typ != entityNone }
		denies := func(team string) bool {
			return rule.principals.matches(teams.Principal(team), false) && !allows(teams.Principal(team))
		}
		if !rule.principals.matches(r.Subject, false) && !slices.ContainsFunc(p.teams.ByLogin[r.Subject], denies) {
			continue
		}
		allow := allows(r.Subject)
		if rule.objects.typ != entitySome {
			r.List = append(r.List, reach.Rule{Allow: allow, Name: rule.name})
			continue
		}
		for _, object := range rule.objects.values {
			if target, err := reach.Parse(object); err == nil { // a newer release may know more
				r.List = append(r.List, reach.Rule{Target: target, Allow: allow, Name: rule.name})
			}
		}
	}
	return r
}

// otherNFSPorts returns the NFS servers that a rule for use_host names by an address and a port other than the standard one.
func (p *Policy) otherNFSPorts() (all []reach.Target) {
	for _, rule := range p.rules.lists[UseHost] {
		for _, object := range rule.objects.values {
			if !strings.HasPrefix(object, shares.NFSPrefix) {
				continue
			}
			share, _ := shares.Parse(object) // an invalid one has no server
			addr, err := netip.ParseAddr(share.Server)
			server := reach.Target{Range: netip.PrefixFrom(addr, addr.BitLen()), Port: share.Port}
			if err == nil && share.Port != shares.NFSPort && !slices.Contains(all, server) {
				all = append(all, server)
			}
		}
	}
	return all
}

// decideReach answers `mezzo acl test` for one address, or for the task's own machine.
func (p *Policy) decideReach(d *Decision) {
	target, err := reach.Parse(d.need.Object.Value)
	if err != nil || !target.Host && !target.Range.IsSingleIP() {
		d.why = "the answer depends on the destination: name one address or host, with or without a port"
		return
	}
	rule := p.Reach("", d.caller.nameInRules()).Decide(netip.AddrPortFrom(target.Range.Addr(), target.Port), target.Host)
	d.Allowed = rule.Allow
	d.rule = rule.Name
	switch {
	case rule.Name != "":
	case p.open:
		d.why = whyOpen
	case rule.Allow:
		d.why = "no rule matches, and tasks reach other machines by default"
	case rule.Port != 0:
		d.why = "no rule names this port or this one address, and tasks reach no NFS server by default"
	default:
		d.why = "no rule matches, and tasks reach neither their own machine nor a metadata service by default"
	}
}

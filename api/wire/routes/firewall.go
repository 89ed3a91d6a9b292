package routes

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// MaxClosedRanges is how many ranges of closed ports an agent reports, and a master keeps.
const MaxClosedRanges = 128

// ListedFirewall is a group of agents whose firewalls close the same ports to strangers. Those rules don't apply to a
// published port.
type ListedFirewall struct {
	Agents []string      `json:"agents"` // their host names, sorted
	Closed []ClosedPorts `json:"closed"`
}

// ClosedPorts is a range of ports that a firewall closes.
type ClosedPorts struct {
	First    uint16 `json:"first"`
	Last     uint16 `json:"last"`
	Protocol string `json:"protocol"` // "tcp" or "udp"
}

// FirewallFix tells a user what to do about a result of PassedFirewalls.
const FirewallFix = "Publish it on 127.0.0.1 or not at all; if it is meant to be public, allow it in that firewall. " +
	"docs/guides/network.md shows how to filter it."

// FirewallWarnings returns the results of PassedFirewalls for all of l's ports that are not empty.
func (l *Listing) FirewallWarnings() (warnings []string) {
	for _, p := range l.Ports {
		if text := l.PassedFirewalls(p); text != "" {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

// PassedFirewalls returns a sentence about the agents on which a published port is open although their firewall closes it,
// or "" if there are none. It reads only the fields Port, Protocol, IP, Site, Kept, Hostname and Holder of p.
func (l *Listing) PassedFirewalls(p ListedPort) string {
	if ip, _ := netip.ParseAddr(p.IP); ip.IsLoopback() || p.Kept || p.Site != "" { // a firewall applies to the agents' reverse proxies
		return ""
	}
	closes := func(c ClosedPorts) bool { return c.Protocol == p.Protocol && c.First <= p.Port && p.Port <= c.Last }
	var agents []string
	for _, f := range l.Firewalls {
		if slices.ContainsFunc(f.Closed, closes) {
			agents = append(agents, f.Agents...)
		}
	}
	agents = slices.DeleteFunc(agents, func(name string) bool { return p.Hostname != "" && name != p.Hostname })
	if len(agents) == 0 {
		return ""
	}
	slices.Sort(agents)
	const most = 3
	where := strings.Join(agents[:min(len(agents), most)], ", ")
	if len(agents) > most {
		where += fmt.Sprintf(" and %d more", len(agents)-most)
	}
	return ProblemText(fmt.Sprintf("port %d/%s of %s passes the firewall of %s: it is open to all, although the rules there block it",
		p.Port, p.Protocol, p.Holder, where))
}

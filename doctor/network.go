package doctor

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"mezzo/api/wire/routes"
)

// destinations describes the values of TaskPath.Destination.
var destinations = map[string]string{
	"names": "its name server", "task": "a task on the same machine", "machine": "another machine of the cluster",
	"outside": "the machine's name server or gateway",
}

// taskNetwork judges what a task reaches on one agent.
func (j *judge) taskNetwork(name string, n TaskNetwork) {
	for _, p := range n.Paths {
		if p.Error == "" {
			continue
		}
		cause := "no rule of nftables has stopped its packets: look at `iptables-legacy -S`, at `ip rule`, and at firewalls along the route"
		if p.DroppedBy != "" {
			cause = fmt.Sprintf("%s stops its packets, with %s", cmp.Or(p.Firewall, "the machine's firewall"), p.DroppedBy)
		}
		j.add(Failure, "network.blocked", name, p.Destination, "a task can't reach %s at %s (%s); %s",
			cmp.Or(destinations[p.Destination], p.Destination), p.To, p.Error, cause)
	}
	if len(n.Paths) > 0 {
		j.saw("network", "tried from inside")
	}
}

// closedNote returns the end of a finding's detail if the firewall of a machine closes a port to strangers, and otherwise "".
func closedNote(firewalls []routes.ListedFirewall, machine, protocol string, port uint16) string {
	closes := func(c routes.ClosedPorts) bool { return c.Protocol == protocol && c.First <= port && port <= c.Last }
	for _, f := range firewalls {
		if slices.Contains(f.Agents, machine) && slices.ContainsFunc(f.Closed, closes) {
			return fmt.Sprintf("; the firewall of %s closes %d/%s", machine, port, protocol)
		}
	}
	return ""
}

// closedNoteFor is closedNote for the port of a daemon.
func closedNoteFor(c *Cluster, d Daemon) string {
	a, _ := netip.ParseAddrPort(d.Addr) // no firewall closes port 0
	return closedNote(c.Firewalls, d.Name, "tcp", a.Port())
}

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/views"
	"mezzo/api/wire/routes"
)

// A clock is skewed if it surely differs by slightSkew. At brokenSkew, short-lived tokens expire too early.
const (
	slightSkew = time.Second
	brokenSkew = 5 * time.Minute
)

// cluster applies the rules that compare machines.
func (j *judge) cluster(c *Cluster) {
	for _, why := range c.Unchecked {
		j.add(Warning, "check.incomplete", "", why, "%s", why)
	}
	for _, d := range c.Daemons {
		if d.Machine != nil {
			j.machine(d.Name, *d.Machine)
		}
		if d.Unchecked != "" {
			j.add(Warning, "check.incomplete", d.Name, string(d.Role), "the %s: %s", d.Role, d.Unchecked)
		}
	}
	for _, p := range c.SetAside {
		j.add(Warning, "record.set_aside", "", p.Title, "%s: %s", p.Title, p.Detail)
	}
	for _, p := range c.Components {
		j.add(severity(p.Critical), "daemon.component", "", p.Title, "%s: %s (%s)", p.Title, p.Detail, p.Next)
	}
	for _, p := range c.OldDisks {
		if p.Kind == views.PausedCluster {
			j.add(Failure, "daemon.paused", "", "", "the cluster is paused, because %s", p.Detail)
		} else {
			j.add(Warning, "volume.reverted", p.Target.Name, "", "%s; the agent noticed it at %s", p.Detail, p.Since.Format(time.RFC3339))
		}
	}
	for _, p := range c.DeadShims {
		j.add(Warning, "shim.died", "", p.Title, "%s. %s", p.Title, p.Detail)
	}
	for _, p := range c.Access {
		j.add(Warning, "daemon.accounts", "", p.Title, "%s: %s (%s)", p.Title, p.Detail, p.Next)
	}
	j.repository(c.Repository)
	j.addresses(c)
	j.ports(c)
	j.tunnels(c)
	j.encryption(c)
	j.clocks(c.Daemons)
	j.agents(c)
	j.replicas(c)
	j.versions(c.Daemons)
	j.volumes(c.Volumes, c.Repository)
}

// repository reports a key for snapshots that nobody keeps, and backups of the masters that don't work. s may be nil.
func (j *judge) repository(s *repository.Status) {
	if s == nil {
		return
	}
	for _, w := range s.Warnings {
		if w.Kind == repository.KeyWarning {
			j.add(Warning, "repository.key", "", "", "%s", w.Message)
		} else {
			j.add(Warning, "repository.backup", "", "", "%s", w)
		}
	}
	if len(s.Keys) > 0 && !s.Keys[0].Kept.IsZero() {
		j.saw("repository", "the key is kept")
	}
	if s.Backups != nil && len(s.Backups.Stored) > 0 {
		j.saw("repository", "a backup of the masters from %s", s.Backups.Stored[0].Taken.Format(time.RFC3339))
	}
}

// ports tells dead daemons from blocked paths. A daemon is alive if any machine gets an answer from it, or if it is an
// agent that is connected to the leader.
func (j *judge) ports(c *Cluster) {
	pathsTo := map[string][]Path{}
	for _, p := range c.Paths {
		pathsTo[p.To] = append(pathsTo[p.To], p)
	}
	answering := map[Role]int{}
	for _, d := range c.Daemons {
		paths, target := pathsTo[d.Addr], fmt.Sprintf("the %s on %s (%s)", d.Role, d.Name, d.Addr)
		if d.Name == d.Addr {
			target = fmt.Sprintf("the %s at %s", d.Role, d.Addr)
		}
		some := func(r ...Reach) bool {
			return slices.ContainsFunc(paths, func(p Path) bool { return slices.Contains(r, p.Reach) })
		}
		switch {
		case d.Addr == "", d.Expired, j.lacksAddress(d): // another finding names the cause
			continue
		case d.Error == "":
			answering[d.Role]++
		case some(Reached, SmallsOnly) && d.Accepted:
			j.add(Warning, "daemon.slow", "", d.Addr, "this command connects to %s, but gets %s", target, d.Error)
		case some(Reached, SmallsOnly):
			j.add(Warning, "port.blocked", "", d.Addr, "this command gets no answer from %s, although other machines do: %s", target, d.Error)
		case some(NoAnswer):
			j.add(Failure, "daemon.frozen", d.Name, string(d.Role), "the %s accepts connections at %s, but does not answer", d.Role, d.Addr)
			continue
		case d.Role == Master || d.Absent != "":
			j.add(Failure, "daemon.down", d.Name, string(d.Role), "the %s at %s does not answer: %s", d.Role, d.Addr, d.Error)
			continue
		default:
			j.add(Failure, "port.blocked", d.Name, d.Addr, "the leader lists the agent as connected, but no machine reaches it at %s: %s%s",
				d.Addr, d.Error, closedNoteFor(c, d))
			continue
		}
		for _, p := range paths {
			if p.Reach == NoConnect {
				p.Error += closedNoteFor(c, d)
			}
			j.path(p, target, true)
		}
	}
	j.saw("daemon", "answers from %s and %s", count(answering[Master], "master"), count(answering[Agent], "agent"))
	if len(c.Paths) > 0 {
		j.saw("port", "%s", count(len(c.Paths), "path"))
		j.saw("mtu", "ports")
	}
}

// path judges a probe. isAlive says that the daemon has answered another machine, or this command.
func (j *judge) path(p Path, target string, isAlive bool) {
	switch p.Reach {
	case Reached:
	case SmallsOnly:
		j.add(Failure, "mtu.path", p.From, p.To, "small packets reach %s, but large ones get lost", target)
	case NoConnect, NoAnswer:
		if p.Reach == NoAnswer && isAlive {
			j.add(Warning, "daemon.slow", p.From, p.To, "%s answers others, but not this machine: %s", target, p.Error)
			return
		}
		j.add(Failure, "port.blocked", p.From, p.To, "can't reach %s: %s", target, p.Error)
	}
}

func (j *judge) tunnels(c *Cluster) {
	byPort := map[string][]string{}
	for _, d := range c.Daemons {
		if d.Machine != nil && d.Machine.Tunnel != nil {
			port := fmt.Sprint(d.Machine.Tunnel.Port)
			byPort[port] = append(byPort[port], d.Name)
		}
	}
	if len(byPort) > 1 {
		j.add(Failure, "tunnel.ports", "", "", "the agents use different UDP ports: %s", groups(byPort))
	}
	for _, t := range c.Tunnels {
		switch {
		case t.Largest == 0:
			j.add(Failure, "tunnel.blocked", t.From, t.To, "no packet arrives at UDP port %d of %s (%v)%s", t.Port, t.To, t.Address,
				closedNote(c.Firewalls, t.To, "udp", t.Port))
		case t.Largest < t.Needed:
			j.add(Failure, "mtu.tunnel", t.From, t.To, "the tunnel sends packets of %d bytes, but the largest that reached %s had %d",
				t.Needed, t.To, t.Largest)
		}
	}
	if len(c.Tunnels) > 0 {
		j.saw("tunnel", "%s", count(len(c.Tunnels), "path"))
		j.saw("mtu", "tunnel")
	}
	for _, p := range c.Problems {
		j.add(Failure, "network.problem", someOf(p.Agents), p.Text, "%s", p.Text)
	}
	for _, text := range c.PassedFirewalls {
		j.add(Warning, "network.firewall", "", text, "%s", text)
	}
}

// encryption warns of clear text, unless no agent can have a peer on another machine.
func (j *judge) encryption(c *Cluster) {
	isOnNetwork := func(d Daemon) bool {
		a, _ := netip.ParseAddrPort(d.Addr) // a host name counts
		return d.Role == Agent && !a.Addr().IsLoopback()
	}
	const clearText = "traffic between tasks on different agents is clear text"
	switch {
	case c.Encryption == routes.Encryption_ON.Word():
		j.saw("network", "encrypted")
	case c.Encryption == "" || !slices.ContainsFunc(c.Daemons, isOnNetwork):
	case c.Encryption == routes.Encryption_OFF.Word():
		j.add(Warning, "network.clear", "", "", clearText+" (--network_encryption=off)")
	case c.Encryption == routes.Encryption_UNAVAILABLE.Word():
		j.add(Warning, "network.clear", "", "", clearText+", because the cluster's first agent had no WireGuard")
	default:
		j.add(Warning, "network.clear", "", "", clearText)
	}
}

func (j *judge) clocks(all []Daemon) {
	skews := Skews(all)
	for _, s := range skews {
		j.skew(s.Name, s.Offset, s.Reference)
	}
	if len(skews) > 0 {
		j.saw("clock", "%d compared", len(skews))
	}
}

// HasBrokenClock reports whether a clock differs by so much that logins can fail.
func HasBrokenClock(all []Daemon) bool {
	return slices.ContainsFunc(Skews(all), func(s Skew) bool {
		least, _ := s.Offset.Least()
		return least >= brokenSkew
	})
}

// Skew is the Offset of one daemon's clock from that of another, the reference.
type Skew struct {
	Name, Reference string
	Offset          Offset
}

// Skews compares each known clock with the median one, so that the machine with the wrong clock stands out, even if
// it is the leader or runs the command.
func Skews(all []Daemon) (skews []Skew) {
	all = slices.DeleteFunc(slices.Clone(all), func(d Daemon) bool { return d.Offset == nil })
	if len(all) < 2 {
		return nil
	}
	slices.SortStableFunc(all, func(a, b Daemon) int {
		return cmp.Compare(a.Offset.Min/2+a.Offset.Max/2, b.Offset.Min/2+b.Offset.Max/2)
	})
	median := all[len(all)/2]
	if other := all[(len(all)-1)/2]; other.Role == Master {
		median = other
	}
	// The saturated differences of absurd times must not overflow.
	bounded := func(d time.Duration) time.Duration { return max(-100*365*day, min(d, 100*365*day)) }
	for _, d := range all {
		skews = append(skews, Skew{Name: d.Name, Reference: median.Name, Offset: Offset{
			Min: bounded(d.Offset.Min) - bounded(median.Offset.Max), Max: bounded(d.Offset.Max) - bounded(median.Offset.Min),
		}})
	}
	return skews
}

// Least returns by how much the clock surely differs, which may be negative, and "ahead of" or "behind".
func (o Offset) Least() (least time.Duration, direction string) {
	if o.Max < 0 {
		return -o.Max, "behind"
	}
	return o.Min, "ahead of"
}

// skew judges the offset of a machine's clock from that of reference.
func (j *judge) skew(name string, o Offset, reference string) {
	if least, direction := o.Least(); least >= slightSkew {
		j.add(severity(least >= brokenSkew), "clock.skew", name, "", "the clock is at least %v %s that of %s",
			least.Truncate(100*time.Millisecond), direction, reference)
	}
}

func (j *judge) agents(c *Cluster) {
	if c.LeaderError != "" {
		return
	}
	total, connected := 0, 0
	for _, d := range c.Daemons {
		if d.Role != Agent {
			continue
		}
		total++
		if d.Expired {
			j.add(Failure, "cert.expired", d.Name, "", "the agent runs, but can't connect, because its certificate has expired")
			continue
		}
		if d.Absent != "" {
			j.add(Failure, "agent.absent", d.Name, "", "the agent is %s", d.Absent)
			continue
		}
		connected++
		for _, message := range d.Conditions {
			j.add(Failure, "agent.sick", d.Name, message, "%s", message)
		}
	}
	if total == 0 {
		j.add(Warning, "agent.none", "", "", "no agent has joined")
	}
	j.saw("agent", "%d of %d connected", connected, total)
}

//mezzo:readstext of Go's TLS
func (j *judge) replicas(c *Cluster) {
	// A master that the others refuse sees no leader, although the cluster may have one.
	refuses := func(r Replica) bool { return strings.Contains(r.Problem, "remote error: tls: bad certificate") }
	if c.LeaderError != "" && !slices.ContainsFunc(c.Replicas, refuses) {
		j.add(Failure, "replica.leaderless", "", "", "%s", c.LeaderError)
	}
	names := map[string]string{}
	for _, d := range c.Daemons {
		names[d.Addr] = d.Name
	}
	// Replicas report at different moments, so on a busy cluster their ends always differ. A replica lags if it still
	// lacks what the leader had some seconds ago.
	var earlierEnd uint64
	for _, r := range c.Earlier {
		if r.Role == "leads" {
			earlierEnd = r.End
		}
	}
	voters := 0
	for _, r := range c.Replicas {
		name := cmp.Or(names[r.Addr], r.Addr)
		if r.Role == "leads" {
			voters = len(r.Voters)
		}
		switch {
		case refuses(r):
			j.add(Failure, "replica.refused", name, r.Addr, "it runs, but refuses the certificate of the master that was asked")
		case r.Role == "unreachable":
			j.add(Failure, "replica.down", name, r.Addr, "%s", r.Problem)
		case r.Problem != "":
			j.add(Failure, "replica.problem", name, r.Addr, "%s", r.Problem)
		case r.End < earlierEnd:
			j.add(Warning, "replica.lagging", name, r.Addr, "its log ends at position %d, and the leader's had reached %d some seconds before",
				r.End, earlierEnd)
		}
	}
	if voters > 0 {
		j.saw("replica", "%s", count(voters, "voter"))
		if voters == 2 {
			j.add(Warning, "replica.even", "", "", "2 masters vote, and both must run: the cluster has no leader if either fails")
		} else if voters%2 == 0 {
			j.add(Warning, "replica.even", "", "", "%d masters vote, and %d of them must run", voters, voters/2+1)
		}
	}
}

func (j *judge) versions(all []Daemon) {
	byRelease := map[string][]string{}
	for _, d := range all {
		if d.Release != "" {
			byRelease[d.Release] = append(byRelease[d.Release], string(d.Role)+" "+d.Name)
			j.saw("version", "%s", d.Release)
		}
	}
	if len(byRelease) > 1 {
		j.add(Warning, "version.mixed", "", "", "%s", groups(byRelease))
	}
}

// groups describes which machines have which value: "4789 on a1, a2; 4790 on a3".
func groups(byValue map[string][]string) string {
	var parts []string
	for _, value := range slices.Sorted(maps.Keys(byValue)) {
		parts = append(parts, value+" on "+someOf(byValue[value]))
	}
	return strings.Join(parts, "; ")
}

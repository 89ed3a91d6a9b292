package cli

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/services"
	"mezzo/api/teams"
	"mezzo/api/views"
)

// removal is what `mezzo agents rm` removes of one machine, and what is lost with it. It is also the command's JSON.
type removal struct {
	Machine      string         `json:"machine"`      // as the user has named it
	Agents       []views.Agent  `json:"agents"`       // the agents that the leader still lists
	Masters      []string       `json:"masters"`      // the addresses of the masters that still have a vote or a certificate
	Certificates []string       `json:"certificates"` // the IDs of the agents' certificates that are still valid
	Volumes      []views.Volume `json:"volumes"`      // of projects and runs
	Tasks        []views.Task   `json:"tasks"`        // the tasks that were last seen running on the machine
	Removed      bool           `json:"removed"`      // false if the command has changed nothing

	// Snapshots lists the volumes whose last snapshot is stored on the machine.
	Snapshots []services.Volume `json:"snapshots"`

	voters  []string  // the addresses of all masters that have a vote before the removal
	silent  []string  // the voters that don't answer
	standby bool      // a standby master on another machine answers, and can take a free vote
	revoked bool      // a certificate of the machine was revoked earlier
	seen    time.Time // when one of the certificates to revoke was last used; zero if the leader has not seen that
	// awaited lists the machine's agents that are not unreachable yet, including any without an address that may be on it.
	awaited []views.Agent
}

// members is what the masters know of all machines.
type members struct {
	agents       []views.Agent
	replicas     []logReplica
	certificates []*master.Response_GetAuthority_Machine // empty in an open cluster
}

// logReplica is a row of `mezzo replog status`.
type logReplica struct {
	Addr, Role string
	Voters     []string // as this replica knows them
	Learners   []string // the standby masters; only the leader knows them
}

// answers reports whether the leader has reached the master at an address.
func (m *members) answers(address string) bool {
	return slices.ContainsFunc(m.replicas, func(x logReplica) bool { return x.Addr == address && x.Role != "unreachable" })
}

// hostOf returns the host of "host:port" in lower case. It accepts a host without a port too.
func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(address)
}

// isReused reports whether an agent with another name has had the IP address of an unreachable agent more recently.
func (m *members) isReused(dead *views.Agent) bool {
	return slices.ContainsFunc(m.agents, func(a views.Agent) bool {
		isNewer := a.Address != "" || a.Since.After(dead.Since)
		return isNewer && hostOf(cmp.Or(a.Address, a.LastAddress)) == hostOf(dead.LastAddress) && !strings.EqualFold(a.Host, dead.Host)
	})
}

// find returns the parts of the machine that ref names: by a host name, an IP address, the address of its master, or the
// whole ID of its agent. Only an exact match counts. The result lacks the volumes and the tasks.
func (m *members) find(ref string, keepMaster bool) *removal {
	r := &removal{
		Machine: ref, Agents: []views.Agent{}, Masters: []string{}, Certificates: []string{}, Volumes: []views.Volume{}, Tasks: []views.Task{},
		Snapshots: []services.Volume{},
	}
	hosts := []string{hostOf(ref)} // the names and addresses of the machine
	if i := slices.IndexFunc(m.agents, func(a views.Agent) bool { return a.ID == ref }); i >= 0 {
		hosts[0] = strings.ToLower(m.agents[i].Host)
	}
	for _, a := range m.agents {
		if !strings.EqualFold(a.Host, hosts[0]) && hostOf(cmp.Or(a.Address, a.LastAddress)) != hosts[0] {
			continue
		}
		if m.isReused(&a) {
			a.LastAddress = ""
		}
		own := []string{strings.ToLower(a.Host), hostOf(cmp.Or(a.Address, a.LastAddress))}
		if ref != "" && slices.Contains(own, hosts[0]) {
			r.Agents = append(r.Agents, a)
			hosts = append(hosts, own...)
		}
	}
	isHere := func(host string) bool { return host != "" && slices.Contains(hosts, host) }
	addMaster := func(address string) {
		if !keepMaster && isHere(hostOf(address)) && !slices.Contains(r.Masters, address) {
			r.Masters = append(r.Masters, address)
		}
	}
	if i := slices.IndexFunc(m.replicas, func(x logReplica) bool { return x.Role == "leads" }); i >= 0 {
		r.voters = m.replicas[i].Voters
		r.standby = slices.ContainsFunc(m.replicas[i].Learners, func(address string) bool {
			return m.answers(address) && !isHere(hostOf(address))
		})
	}
	for _, address := range r.voters {
		addMaster(address)
		if !m.answers(address) {
			r.silent = append(r.silent, address)
		}
	}
	for _, c := range m.certificates {
		isMaster := c.GetKind() == "master"
		if !isHere(hostOf(c.GetName())) || isMaster && keepMaster {
			continue
		}
		if c.GetRevoked() {
			r.revoked = true
			continue
		}
		if isMaster {
			addMaster(c.GetName())
		} else {
			r.Certificates = append(r.Certificates, c.GetId())
		}
		if seen := c.GetLastSeen(); seen != nil && timeFromInfo(seen).After(r.seen) {
			r.seen = timeFromInfo(seen)
		}
	}
	r.awaited = slices.DeleteFunc(slices.Clone(r.Agents), func(a views.Agent) bool { return a.State == views.AgentUnreachable })
	if len(r.Agents) == 0 && len(r.Masters) > 0 {
		r.awaited = slices.DeleteFunc(slices.Clone(m.agents), func(a views.Agent) bool { return a.State != views.AgentReconnecting })
	}
	return r
}

// recentReport is how long after its last use a certificate shows that its machine is alive.
const recentReport = time.Minute

// hasReported reports whether the machine has used a certificate recently, and after its agents became unreachable.
func (r *removal) hasReported(now time.Time) bool {
	return len(r.awaited) == 0 && now.Sub(r.seen) < recentReport &&
		!slices.ContainsFunc(r.Agents, func(a views.Agent) bool { return a.Since.After(r.seen) })
}

// equal reports whether two removals have the same parts.
func (r *removal) equal(other *removal) bool {
	return slices.Equal(r.Masters, other.Masters) && slices.Equal(r.Certificates, other.Certificates) &&
		slices.EqualFunc(r.Agents, other.Agents, func(a, b views.Agent) bool { return a.ID == b.ID && a.State == b.State })
}

// addTasksOf adds the tasks that a project has on the machine. A leader that was elected after the loss does not know them.
func (r *removal) addTasksOf(p *services.Project) {
	for _, s := range p.Services {
		for _, t := range s.Tasks {
			isLost := t.State == "TASK_UNREACHABLE" || t.State == "TASK_UNKNOWN" || t.Ended.IsZero()
			if isLost && slices.ContainsFunc(r.Agents, func(a views.Agent) bool { return a.ID == t.AgentID }) &&
				!slices.ContainsFunc(r.Tasks, func(known views.Task) bool { return known.ID == t.ID }) {
				r.Tasks = append(r.Tasks, views.Task{
					ID: t.ID, Name: p.Name + "/" + s.Name, State: views.TaskUnreachable, Agent: t.AgentID, Host: t.Host, Addresses: []string{},
					Team: p.Team, Role: p.Team, Principal: teams.Principal(p.Team), Project: p.Name, Service: s.Name, Slot: t.Slot,
				})
			}
		}
	}
}

func (r *removal) isEmpty() bool { return len(r.Agents)+len(r.Masters)+len(r.Certificates) == 0 }

// remainingVoters returns how many masters vote after the removal, and those of them that don't answer.
func (r *removal) remainingVoters() (n int, silent []string) {
	isRemoved := func(address string) bool { return slices.Contains(r.Masters, address) }
	return len(slices.DeleteFunc(slices.Clone(r.voters), isRemoved)), slices.DeleteFunc(slices.Clone(r.silent), isRemoved)
}

// maxTasksShown limits the tasks that removal.print names.
const maxTasksShown = 20

// print shows what the removal would do.
func (r *removal) print(w io.Writer, now time.Time) {
	var parts, losses [][2]string
	for _, address := range r.Masters {
		parts = append(parts, [2]string{"master", oneLine(address) + orEmpty(slices.Contains(r.voters, address), ", with its vote")})
	}
	for _, a := range r.Agents {
		parts = append(parts, [2]string{"agent", fmt.Sprintf("%s (%s), unreachable for %s", oneLine(a.Host), a.ID, age(now, a.Since))})
	}
	for _, id := range r.Certificates {
		parts = append(parts, [2]string{"certificate", oneLine(id)})
	}
	fmt.Fprintf(w, "This removes %s for good:\n%s", oneLine(r.Machine), indented(parts))
	for _, v := range r.Volumes {
		var users []string
		for _, user := range v.UsedBy {
			users = append(users, user.Name)
		}
		text := v.Name + " of team " + v.Team + orEmpty(len(users) > 0, ", used by "+abridged(users, 5))
		losses = append(losses, [2]string{"volume", oneLine(text)})
	}
	for _, v := range r.Snapshots {
		losses = append(losses, [2]string{"snapshots", oneLine("of volume " + v.Name + " of team " + v.Team)})
	}
	for _, t := range r.Tasks[:min(len(r.Tasks), maxTasksShown)] {
		losses = append(losses, [2]string{"task", oneLine(fmt.Sprintf("%s (%s) of %s", t.Name, t.ID, tenantText(t.Principal, t.Role)))})
	}
	if more := len(r.Tasks) - maxTasksShown; more > 0 {
		losses = append(losses, [2]string{"", fmt.Sprintf("and %d more; -o json shows all", more)})
	}
	if len(losses) > 0 {
		fmt.Fprintf(w, "Lost with it:\n%s", indented(losses))
	} else if len(r.Agents) > 0 {
		fmt.Fprintln(w, "The masters know of no volume and no task on it.")
	}
}

// printNextSteps prints advice for the admin after the removal.
func (r *removal) printNextSteps(w io.Writer) {
	n, silent := r.remainingVoters()
	switch isVoteFree := len(r.Masters) > 0 && n%2 == 0; {
	case isVoteFree && r.standby:
		fmt.Fprintln(w, "A standby master now gets the free vote. Check that with `mezzo replog status`.")
	case isVoteFree:
		fmt.Fprintf(w, "%d masters remain, and %d of them must run. Join another: `sudo mezzo token master` prints the command.\n", n, n/2+1)
	}
	for _, address := range silent {
		fmt.Fprintf(w, "The master at %s does not answer either. If it is lost too, run `mezzo agents rm %[1]s`.\n", oneLine(address))
	}
	if len(r.Volumes) > 0 {
		fmt.Fprintf(w, "Services wait for the lost volumes, and don't start empty. `mezzo recover %s` restores their last snapshots.\n"+
			"For a volume without a snapshot, run `mezzo down PROJECT/SERVICE`, then `mezzo volumes import AGENT VOLUME FILE --force`\n"+
			"or `mezzo volumes rm VOLUME --force`, and then `mezzo up`.\n", oneLine(r.Volumes[0].Host))
	}
	if len(r.Snapshots) > 0 {
		fmt.Fprintln(w, "Some volumes have lost snapshots. Check with `mezzo volumes snapshots` that they get new ones.")
	}
}

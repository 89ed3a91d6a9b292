package enroll

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mezzo/access/authority"
)

// Member is a machine that belongs to the cluster according to the replicated log.
type Member struct {
	Kind authority.Kind
	ID   string // the ID in an agent's certificate; empty for masters
	// Name is the host name of an agent, or the "host:port" of a master's replica of the log.
	Name string
}

// MachineState is what the leader knows about a machine.
type MachineState struct {
	authority.Machine
	Name    string    // as in Member; empty if the machine is not a member
	Seen    time.Time // when it last reported to this leader; zero: never
	Behind  bool      // a rotation of the authority has to wait for it
	Revoked bool
	member  bool
}

// roll is the leader's record of the last report of each machine. Callers pass in the time, and hold Registrar.mu.
type roll struct {
	shortest time.Duration       // between two reports of a machine, in a small cluster
	since    time.Time           // when this master began to lead; zero: it does not
	seen     map[string]reported // by the ID of the machine
}

// reported is the last report of a machine.
type reported struct {
	authority.Machine
	authority.Report
	at time.Time
}

// Machines report every reportInterval, unless RegistrarConfig says otherwise. In large clusters they
// report less often, so that all of them together make at most maxReportsPerSecond connections.
const (
	reportInterval      = 10 * time.Second
	maxReportsPerSecond = 100
)

// interval returns how often each machine reports.
func (l *roll) interval() time.Duration {
	return max(l.shortest, time.Duration(len(l.seen))*time.Second/maxReportsPerSecond)
}

// put notes a report.
func (l *roll) put(r reported) {
	if l.seen == nil {
		l.seen = map[string]reported{}
	}
	l.seen[r.ID] = r
}

// forgetAfter is the number of report intervals after which a machine's last report is forgotten. From then on,
// the machine is listed only if it is a member or revoked.
const forgetAfter = 30

// states returns the state of all members, all revoked machines, and other machines that reported recently. It
// also deletes outdated reports.
func (l *roll) states(a *authority.Authority, members []Member, now time.Time) []MachineState {
	byID := map[string]*MachineState{}
	for id, r := range l.seen {
		if now.Sub(r.at) > forgetAfter*l.interval() {
			delete(l.seen, id)
			continue
		}
		byID[id] = &MachineState{Machine: r.Machine, Seen: r.at, Behind: a.Behind(r.Report), Revoked: a.Revoked(id)}
	}
	seated := map[string]string{}
	for _, s := range l.seats() {
		seated[s.Address] = s.ID
	}
	var all []MachineState
	for _, m := range members {
		if m.Kind == authority.Master {
			m.ID = cmp.Or(seated[m.Name], a.MasterAt(m.Name))
		}
		s := byID[m.ID]
		if s == nil {
			s = &MachineState{Machine: authority.Machine{Kind: m.Kind, ID: m.ID}, Behind: true, Revoked: m.ID != "" && a.Revoked(m.ID)}
			if m.ID != "" {
				byID[m.ID] = s
			}
		} else if s.member {
			continue // several agents on one machine
		}
		s.Name, s.member = m.Name, true
		all = append(all, *s)
	}
	for _, s := range byID {
		if !s.member {
			all = append(all, *s)
		}
	}
	for _, r := range a.Revocations() {
		if !slices.ContainsFunc(all, func(s MachineState) bool { return s.ID == r.ID }) {
			all = append(all, MachineState{Machine: authority.Machine{ID: r.ID}, Revoked: true})
		}
	}
	slices.SortFunc(all, func(x, y MachineState) int {
		return cmp.Or(-cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Name, y.Name), cmp.Compare(x.ID, y.ID))
	})
	return all
}

// silent reports whether a machine has sent no report for more than three intervals.
func (l *roll) silent(s MachineState, now time.Time) bool { return now.Sub(s.Seen) > 3*l.interval() }

// seats returns which master is at which address. If two machines reported the same address, the later report
// wins. That happens when a master gets a new work_dir, and with it a new ID.
func (l *roll) seats() []authority.Seat {
	newest := map[string]reported{}
	for _, r := range l.seen {
		if r.Kind == authority.Master && r.Address != "" && !r.at.Before(newest[r.Address].at) {
			newest[r.Address] = r
		}
	}
	var all []authority.Seat
	for _, address := range slices.Sorted(maps.Keys(newest)) {
		all = append(all, authority.Seat{Address: address, ID: newest[address].ID})
	}
	return all
}

// due reports whether enough time has passed for the next step of a rotation. Unlike ready, it does not check the machines.
func (l *roll) due(a *authority.Authority, now time.Time) bool {
	// Machines that joined a moment ago, and all of them after a failover, need time for a report.
	settled := l.interval() * 3 / 2
	return a.Step() != authority.Stable && !now.Before(a.NextStep()) &&
		!l.since.IsZero() && now.Sub(l.since) >= settled && now.Sub(a.Stepped()) >= settled
}

// ready reports whether a rotation of the authority can make its next step.
func (l *roll) ready(a *authority.Authority, members []Member, now time.Time) bool {
	if !l.due(a, now) {
		return false
	}
	return !slices.ContainsFunc(l.states(a, members, now), func(s MachineState) bool {
		silent := l.silent(s, now)
		skipped := silent && (a.Skipping() || !s.member)
		return !s.Revoked && s.Behind && !skipped
	})
}

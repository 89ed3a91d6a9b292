package setup

import (
	"cmp"
	"slices"
)

// Replica is what one master reports about the replicated log.
type Replica struct {
	Addr     string
	Role     string   // as in `mezzo admin replog status`: "leads", "follows", "learns", "empty" or "unreachable"
	End      uint64   // the position after the last entry that it has
	Voters   []string // the masters that vote
	Learners []string // the masters that copy the log without a vote; only the leader knows them
}

// replicaProgress follows one master on its way into the cluster.
type replicaProgress struct {
	addr   string
	goal   uint64   // the leader's End when it was first seen, which a busy log never stops passing
	voters []string // as the leader last reported them
}

// missing returns what the master still lacks, or "" if it votes or is a standby.
func (p *replicaProgress) missing(all []Replica) string {
	own := slices.IndexFunc(all, func(r Replica) bool { return r.Addr == p.addr })
	leads := slices.IndexFunc(all, func(r Replica) bool { return r.Role == "leads" })
	switch {
	case own < 0 || all[own].Role == "unreachable":
		return "the master is starting"
	case all[own].Role == "empty":
		return "the other masters must reach this one at " + p.addr
	case leads < 0:
		return "the masters are electing a leader, which needs a majority of them"
	}
	leader, learns := all[leads], all[own].Role == "learns"
	p.goal = cmp.Or(p.goal, leader.End)
	p.voters = leader.Voters
	if leads == own && len(p.voters) == 1 { // Just after a move, the log still has its old address.
		p.voters = []string{p.addr}
	}
	// The leader fills a free vote at once, and otherwise adds two masters together.
	isVoteFree := len(leader.Voters)%2 == 0 && len(leader.Learners) > 0
	switch {
	case all[own].End < p.goal:
		return "the master is copying the log"
	case isVoteFree, learns && (len(leader.Learners) > 1 || !slices.Contains(leader.Learners, p.addr)):
		return "the new masters are getting their votes"
	}
	return ""
}

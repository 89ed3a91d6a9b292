package core

import "time"

// A gang with constraints needs the list of the agents that suit it, and so does a job of a higher priority that waits before a
// gang. Each such survey goes through all agents, so one Flush may have effort for only some of them. The surveyor therefore works
// in rounds. It surveys each job at most once in a round, and a round lasts for as many calls of Flush as it needs. So the last
// job gets its turn, however often the agents change. Until then the job keeps its previous result, because a gang that withdraws
// its request loses what it has gathered.

// surveyor spreads the surveys over several calls of Flush.
type surveyor struct {
	latest  map[*service]*survey // the results for the jobs that the last Flush asked about
	changes int                  // counts the changes of agents
	round   int

	// These fields are used only between begin and end.
	previous map[*service]*survey
	skipped  bool // a survey is due, but the effort is spent
}

// survey is the result for one job.
type survey struct {
	agents         []string // their IDs
	changes, round int      // the surveyor's counters when this survey was made
}

// begin starts the surveys of one Flush. It resets the effort counter, so that placements can't starve them.
func (v *surveyor) begin(k *cluster) {
	k.effort = 0
	v.previous = v.latest
	v.latest = map[*service]*survey{}
	v.skipped = false
}

// agents returns the result of find for a job, which may be that of an earlier call. known is false if there is none yet.
// volatile means that the result can change although no agent does. If the result is outdated, agents requests another Flush.
func (v *surveyor) agents(s *service, volatile bool, find func(*service) []string) (ids []string, known bool) {
	found := v.previous[s]
	due := found == nil || found.round != v.round && (volatile || found.changes != v.changes)
	if due && !s.core.cluster.effort.spent() {
		found = &survey{agents: find(s), changes: v.changes, round: v.round}
		due = false
	}
	v.skipped = v.skipped || due
	if due || found.changes != v.changes {
		s.reached(s.core.now.Add(time.Millisecond))
	}
	if found == nil {
		return nil, false
	}
	v.latest[s] = found
	return found.agents, true
}

// end begins the next round, unless a job still waits for its turn.
func (v *surveyor) end() {
	v.previous = nil
	if !v.skipped {
		v.round++
	}
}

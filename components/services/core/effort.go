package core

// effort counts the steps of one Flush or one read, in the searches whose cost is a product of several limits:
//
//   - slot.group, for each task that waits, goes through all services that share volumes with it, and through their volumes.
//   - slot.whyUnplaced, for each task that waits, goes through all agents, and through the constraints of those services.
//   - The surveyor, for each gang and each job before one, goes through all agents. It has an effort of its own.
//
// A team could make these take hours, and nobody could read or remove its services meanwhile. So once a call has spent its
// effort, further tasks get a general reason, and those that share a volume without an agent wait for a later Flush.
type effort int

const (
	// maxEffort takes about a quarter of a second.
	maxEffort = 10_000_000
	// memberEffort is the cost of sorting one service of a group, and of adding up its resources.
	memberEffort = 20
)

// unexplained is the reason shown for a waiting task once the call has exceeded maxEffort.
const unexplained = "too many tasks of the team wait to explain each; `mezzo describe SERVICE` explains one"

func (e *effort) add(steps int) { *e += effort(steps) }

func (e *effort) spent() bool { return *e > maxEffort }

// groupTurns shares the effort of slot.group among the slots that wait. The core places slots in a fixed order, so groups that fit
// nowhere could otherwise spend it all in each Flush. A slot searches once in a round, and the core asks for offers again until
// all slots have had their turn.
type groupTurns struct {
	rounds  int  // how many have ended
	open    bool // the core is placing tasks with ordinary offers; gap offers are only for some jobs, and take no turns
	skipped bool // a slot still waits for its turn in this round
}

// mayGrow reports whether a slot may search for its group now. If so, that is its turn.
func (t *groupTurns) mayGrow(sl *slot) bool {
	if sl.service.core.cluster.effort.spent() || t.open && t.hadTurn(sl) {
		return false
	}
	if t.open {
		sl.searchedIn = t.rounds + 1
	}
	return true
}

func (t *groupTurns) hadTurn(sl *slot) bool { return sl.searchedIn > t.rounds }

// noteGaveUp records that slot.group has given up for a slot.
func (t *groupTurns) noteGaveUp(sl *slot) { t.skipped = t.skipped || t.open && !t.hadTurn(sl) }

// end ends the placements of one Flush, and reports whether the round needs further offers.
func (t *groupTurns) end() (unfinished bool) {
	unfinished = t.skipped
	t.open, t.skipped = false, false
	if !unfinished {
		t.rounds++
	}
	return unfinished
}

// effortOn estimates the steps of slot.whyNot for an agent.
func effortOn(n *node, v *version, members []*service) int {
	steps := 1 + len(v.volumes) + len(v.constraints) + v.patterns.Cost.Steps
	for _, m := range members {
		steps += 1 + len(m.current.constraints) + m.current.patterns.Cost.Steps
	}
	if v.spec.Placement.MaxPerAgent+len(v.localPorts)+len(v.volumes) > 0 {
		steps += len(n.tasks) * (1 + len(v.volumes) + len(v.localPorts)*len(v.localPorts))
	}
	return steps
}

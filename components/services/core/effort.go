package core

// effort counts the steps of one Flush or one read, in the two searches whose cost is a product of several limits:
//
//   - slot.group, for each task that waits, goes through all services that share volumes with it, and through their volumes.
//   - slot.whyUnplaced, for each task that waits, goes through all agents, and through the constraints of those services.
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

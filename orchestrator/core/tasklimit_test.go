package core

import (
	"strconv"

	"mezzo/orchestrator/core/state"
)

// This verb limits the number of tasks.
//
//	max_tasks HOST N   its offers allow the team N tasks with a reservation, and N borrowers
func init() {
	addVerbs(map[string]verb{
		"max_tasks": func(w *world, args []string) {
			w.machine(args[0]).maxTasks = new(uint32(must(strconv.Atoi(args[1]))))
		},
	})
}

// checkTaskLimit fails if the master would refuse a launch, because its agent has too many tasks.
func (w *world) checkTaskLimit(p *process) {
	borrows := func(p *process) bool { return p.needs.Get(state.RevocableMem) > 0 }
	has := uint32(0)
	for _, other := range w.tasks {
		if other.agent == p.agent && borrows(other) == borrows(p) {
			has++
		}
	}
	if most := p.agent.maxTasks; most != nil && has >= *most {
		w.fatalf("%s is beyond the limit of %d tasks", p.name(), *most)
	}
}

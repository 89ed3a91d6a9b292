package core

import (
	"slices"

	"mezzo/api/mesos/labels"
	"mezzo/orchestrator/core/effect"
)

// checkWait fails if the agent would hold a new task back for a task that nobody is going to stop. Like an agent, it knows only the
// claims of the two launches.
func (w *world) checkWait(p *process) {
	for _, other := range w.on(p.agent) {
		known := w.core.store.Tasks[other.Task]
		if other.killed || other.orphan || known == nil || known.Stopping || known.Lost() {
			continue
		}
		for _, held := range other.Volumes {
			waits := func(wanted effect.Volume) bool {
				allowed := slices.Contains(wanted.Writers, other.Writer) || slices.Contains(wanted.Writers, labels.AnyWriter)
				return wanted.Name == held.Name && wanted.Writers != nil && !allowed
			}
			if held.Writers != nil && !slices.Contains(held.Writers, labels.AnyWriter) && slices.ContainsFunc(p.Volumes, waits) {
				w.fatalf("%s would wait forever for %s, which claims %s", p.name(), other.name(), held.Name)
			}
		}
	}
}

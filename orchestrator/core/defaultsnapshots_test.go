package core

import "mezzo/orchestrator/core/event"

// upgraded   the present core learns that the whole cluster runs this release, so default snapshots begin
func init() {
	addVerbs(map[string]verb{"upgraded": func(w *world, _ []string) {
		w.core.Handle(w.now, event.Upgraded{})
		w.wake = w.now
	}})
}

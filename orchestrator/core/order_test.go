package core

import (
	"slices"
	"strings"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
)

// These verbs serve the stories about full clusters:
//
//	allocated                    the core learns what all frameworks use, as it does before each plan
//	agree SERVICE up SERVICE…    like up, with that service in StopFirst
//	agree SERVICE restart        likewise for a restart of that service
func init() {
	addVerbs(map[string]verb{
		"allocated": func(w *world, _ []string) {
			allocated := map[string]resources.Quantities{}
			for _, m := range w.agents {
				allocated[m.id] = m.total.Minus(w.free(m))
			}
			w.core.Handle(w.now, event.Allocated{ByAgent: allocated})
		},
		"agree": func(w *world, args []string) {
			if args[1] == "restart" {
				w.printPlan(w.command(api.Command{Scope: api.Scope{Service: args[0]}, Verb: api.Restart, StopFirst: args[:1]}))
				return
			}
			sub := api.Submission{StopFirst: args[:1]}
			for text := range strings.SplitSeq(strings.Join(args[2:], " "), ",") {
				sub.Project.Services = append(sub.Project.Services, parseService(text))
			}
			w.printPlan(w.up(sub))
		},
	})
}

// checkWait fails if the agent would hold a new task back for a task that nobody is going to stop. Like an agent, it knows only the
// claims of the two launches. It also logs a launch that the master would refuse, because another service still has its port.
func (w *world) checkWait(p *process) {
	for _, other := range w.tasks {
		isHeld := func(port spec.Port) bool {
			same := func(held spec.Port) bool {
				return held.Published == port.Published && held.UDP == port.UDP && held.Host == ""
			}
			return port.Host == "" && !port.Local && slices.ContainsFunc(other.Spec.Task.Ports, same)
		}
		isRival := other.Spec.Name != p.Spec.Name && !other.Pull && !p.Pull
		if isRival && !other.agent.lost && slices.ContainsFunc(p.Spec.Task.Ports, isHeld) {
			w.logf("REFUSED %s: %s has its port", p.name(), other.name())
		}
	}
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

package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// The master judges silent agents (package master/presence), and this file acts on its verdicts. They are not stored in a
// task's record, because the next leader knows the verdicts too.
//
//	suspect   the agent gets no task, and its tasks count as unknown
//	lost      its tasks also count as lost, and so are replaced, if they may run twice
//	back      after some minutes without a loss, the replicas that have left it spread again

// verdict is the master's judgement of an agent.
type verdict int

const (
	present verdict = iota
	suspect
	missing // the master considers the agent lost
	unreachable
)

// An agent is steady when it has been back for steadyTime. That time doubles with each loss that follows soon after the
// last, up to maxDoublings times.
const (
	steadyTime   = 5 * time.Minute
	maxDoublings = 4
)

// presence is what the core knows of an agent's silences.
type presence struct {
	verdict verdict
	back    time.Time // when it last stopped being missing, or when the core first heard of it
	losses  int       // in a row: each came before it had been back for twice its steadyTime
}

// verdictsOf returns the verdicts other than present, by agent ID.
func verdictsOf(list *master.Response_GetAgents) map[string]verdict {
	all := map[string]verdict{}
	for _, a := range list.GetSuspectAgents() {
		if all[a.GetAgentId().GetValue()] = suspect; a.GetLost() {
			all[a.GetAgentId().GetValue()] = missing
		}
	}
	for _, a := range list.GetUnreachableAgents() {
		all[a.GetAgentId().GetValue()] = unreachable
	}
	return all
}

// awaitingKey names a record that exists while the leader waits for an agent with tasks, and has not judged it yet.
const awaitingKey = "awaiting/agents"

// noteAwaited keeps the record awaitingKey. If the last leader has left it, the agents that are still missing count as
// suspect at once. Otherwise each of a series of brief leaders would show the tasks of a dead machine as ready.
func noteAwaited(c *Core, list *master.Response_GetAgents, verdicts map[string]verdict) {
	k, awaiting := &c.cluster, false
	for _, info := range list.GetRecoveredAgents() {
		if n := k.nodes[info.GetId().GetValue()]; verdicts[n.ID] == present && len(n.tasks) > 0 {
			awaiting = true
			if k.wasAwaiting {
				verdicts[n.ID] = suspect
			}
		}
	}
	if awaiting && !k.awaiting {
		c.store.put(awaitingKey, true)
	} else if !awaiting && k.awaiting {
		c.store.put(awaitingKey, nil)
	}
	k.awaiting = awaiting
}

// judge records a verdict, and reports whether it is new.
func (a *presence) judge(now time.Time, v verdict) bool {
	before := a.verdict
	a.verdict = v
	switch {
	case v >= missing && before < missing:
		if now.Sub(a.back) >= 2*a.steadyAt().Sub(a.back) {
			a.losses = 0
		}
		a.losses++
	case v < missing && (before >= missing || a.back.IsZero()):
		a.back = now
	}
	return v != before
}

// steadyAt returns the time from which replicas may move back to the agent.
func (a *presence) steadyAt() time.Time {
	return a.back.Add(steadyTime << min(max(a.losses-1, 0), maxDoublings))
}

// flaps reports whether the agent has gone missing repeatedly, and is not steady yet.
func (a *presence) flaps(now time.Time) bool { return a.losses > 1 && now.Before(a.steadyAt()) }

// unknown reports whether nobody can confirm the task's state.
func (t *task) unknown() bool { return t.node.verdict != present }

// available reports whether the task is known to be ready, and is not about to stop.
func (t *task) available() bool { return t.serving() && !t.unknown() }

// lost reports whether the core no longer waits for the task's agent. The task may still run.
func (t *task) lost() bool {
	if t.unreachable() || t.node.verdict < missing {
		return t.unreachable()
	}
	s, own := t.slot.service, t.version.spec
	// A global job can't move, but its next run must not wait.
	repeats := s.current.mayRunTwice || own.Global && own.Job != nil && !own.IsAtMostOnce() && !own.Task.HostPaths()
	return repeats && s.OneOff == nil && len(t.version.volumes) == 0 && t.Kept == "" && !t.atMostOnce()
}

// atMostOnce reports whether a version with which the task's slot may launch again forbids a second copy.
func (t *task) atMostOnce() bool {
	s := t.slot.service
	stable := s.version(s.Stable)
	return s.current.atMostOnce || s.Rollout.held() && stable != nil && stable.atMostOnce ||
		t.slot.Run != 0 && !t.slot.Retired && t.version.atMostOnce
}

// binding reports whether a lost task must be remembered until it is known to have ended, because no other may run beside it.
func (t *task) binding() bool { return len(t.version.writes) > 0 || t.Kept != "" || t.atMostOnce() }

// giveUp forgets a lost task. The master kills it when its agent returns, or else the core does.
func (t *task) giveUp() {
	if !t.unreachable() && !t.Stopping {
		c := t.slot.service.core
		c.effects.Kill = append(c.effects.Kill, t.ref())
	}
	t.forget()
}

// noteSilence reports the tasks of a service whose agents have just fallen silent, and finds its binding tasks (see binding).
func noteSilence(s *service) {
	s.binders = removedShareWriters(s)
	for _, sl := range s.slots {
		for _, t := range sl.Tasks {
			if t.unknown() && !t.wasUnknown && !t.unreachable() {
				t.report("is in an unknown state: its agent does not answer")
			}
			t.wasUnknown = t.unknown()
			if (t.lost() || sl.Retired && sl.Run == 0) && t.atMostOnce() {
				s.binders = append(s.binders, t)
			}
		}
	}
}

// twin returns the task that the slot's next task would duplicate, if the service forbids a second copy. Otherwise it returns nil.
// That task is lost, or it still stops after the service was scaled down or renamed.
func (sl *slot) twin() *task {
	for _, t := range sl.service.binders {
		if t.slot == sl || t.slot.service != sl.service || t.slot.Retired && (t.slot.Number == sl.Number || sl.Run != 0) {
			return t
		}
	}
	return nil
}

// stranded reports whether the slot has tasks, and all of them are on missing agents.
func (sl *slot) stranded() bool {
	return len(sl.Tasks) > 0 && !slices.ContainsFunc(sl.Tasks, func(t *task) bool { return t.node.verdict < missing })
}

// spreadAgain moves replicas to the agents that they once had to leave, when those are steady.
func spreadAgain(s *service) {
	k := &s.core.cluster
	if !k.known || s.Rollout.Outcome == api.InProgress || s.blocked() != "" {
		return
	}
	due := false
	s.displaced = false
	for _, sl := range s.slots {
		if sl.Left == "" {
			continue
		}
		n := k.nodes[sl.Left]
		isBack := n != nil && n.state == active && n.verdict == present && s.reached(n.steadyAt())
		if (isBack || n == nil || n.state == unlisted) && !s.postponed() {
			due = due || isBack
			sl.Left = ""
			sl.save()
		}
		s.displaced = s.displaced || sl.Left != ""
	}
	// A move that stops first would take a working replica away.
	if !due || s.current.spec.Update.Order == spec.StopFirst || slices.ContainsFunc(liveTasks(s), hasAnonymous) {
		return
	}
	if tasks, receivers := s.unbalanced(); len(tasks) > 0 {
		s.report(api.ServiceEvent, "moves %s, because an agent is back", replicasText(len(tasks)))
		rebalance(s, tasks, receivers)
	}
}

// showSilence tells the clients of a one-off job while the state of its task is unknown.
func (o oneOff) showSilence(t *task) {
	shown, unknown := &o.OneOff.Shown, stateName(v1.TaskState_TASK_UNKNOWN)
	switch silent := t.unknown() && !t.unreachable(); {
	case silent && shown.State != unknown:
		shown.State, shown.Reason, shown.Message, shown.Healthy = unknown, "", "its agent does not answer", nil
	case !silent && shown.State == unknown:
		shown.State, shown.Message = stateName(t.State), ""
	default:
		return
	}
	o.changed()
}

// noteRunTwice tells the user which of the services that a plan starts may run two copies of a task.
func noteRunTwice(p *proposal, specs []spec.Service) {
	started := map[string]bool{}
	for _, c := range p.plan.Changes {
		started[c.Service] = c.Action == api.Create || c.Action == api.Update
	}
	var names []string
	for i := range specs {
		s := &specs[i]
		repeats := s.Job == nil || s.Job.Retries > 0 || s.Job.Schedule != ""
		if started[s.Name] && repeats && s.AtMostOnce == nil && s.MayRunTwice() && !hasKept(p, s) {
			names = append(names, s.Name)
		}
	}
	const most = 5
	if len(names) > most {
		names = append(names[:most-1], fmt.Sprintf("%d more", len(names)-most+1))
	}
	if len(names) > 0 {
		p.plan.Notes = append(p.plan.Notes,
			"if a machine falls silent, "+strings.Join(names, ", ")+" may briefly run twice; x-mezzo.at_most_once forbids that")
	}
}

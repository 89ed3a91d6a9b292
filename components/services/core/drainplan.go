package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/transfer"
	"mezzo/internal/sorted"
)

// A drain waits for drainNotice while the core moves a task, and for moveNotice if the core must copy its volumes first.
const drainNotice, moveNotice = 5 * time.Minute, 12 * time.Hour

// drainNoticeOf returns how long a drain waits before it kills a task.
func drainNoticeOf(t *task) time.Duration {
	switch {
	case followsVolumes(t):
		return moveNotice
	case t.movable(t.version):
		return drainNotice
	}
	return 0
}

// UsesAgents reports whether a drain of some agents concerns a task or a volume of c.
func UsesAgents(c *Core, agents []string) bool {
	return slices.ContainsFunc(agents, func(id string) bool {
		n := c.cluster.nodes[id]
		if n == nil {
			return false
		}
		for _, v := range c.volumes {
			if v.Agent != "" && v.on(n) {
				return true
			}
		}
		return len(n.tasks) > 0
	})
}

// CountVolumesOn counts the volumes whose data is on some drained agents. leaving and moving are as in api.DrainProgress.
func CountVolumesOn(c *Core, agents []string) (all, leaving, moving int) {
	x := &c.cluster.transfers
	for _, v := range c.volumes { // The order does not matter.
		if v.Agent == "" || v.standIn() {
			continue
		}
		if n := c.cluster.home(v); n == nil || !slices.Contains(agents, n.ID) {
			continue
		}
		all++
		t, s := x.book.Open(v.Name), x.setbacks[v.Name]
		if t != nil || !v.Pinned && (s.why == "" || s.retry.After(c.now)) { // Without a reason, the core has not seen the drain yet.
			leaving++
		}
		if t != nil && t.Phase != api.Placing {
			moving++
		}
	}
	return all, leaving, moving
}

// StoredOn returns the volumes, also removed ones, that have snapshots on some agents. The result lacks the name of the team.
func StoredOn(c *Core, agents []string) (all []api.DrainedVolume) {
	for _, name := range c.keeper.Owned() {
		snapshots := c.keeper.Snapshots(name)
		for _, id := range agents {
			n := c.cluster.nodes[id]
			if n != nil && slices.ContainsFunc(snapshots, func(s api.Snapshot) bool {
				return s.Store.Agent == id || s.Store.Host == n.Host && s.Store.Port == n.port
			}) {
				all = append(all, api.DrainedVolume{Scope: api.Scope{Project: ProjectOf(c, name)}, Name: name, AgentID: id, Host: n.Host, Stored: true})
			}
		}
	}
	return all
}

// watched is a task on a drained agent, with what happened to its slot in the rehearsal.
type watched struct {
	*task
	volumes []*volume     // those that it mounts
	gap     bool          // its slot has had no ready task at some time
	lasted  time.Duration // how long it has run on after the start of the drain
	stuck   string        // why it had no replacement when the master killed it; empty if the core has stopped it
}

// audience watches a rehearsal; see rehearsal.go.
type audience struct {
	*stage
	tasks   []*watched
	volumes map[*volume]*node // those that were on a drained agent, with that agent
	// before and fewest count the ready replicas of the services of tasks: at the start, and at the worst time.
	before, fewest map[*service]int
}

// Rehearse returns what a drain would do to the tasks and volumes of a Core. The result lacks the names of teams, and the
// volumes whose snapshots are on the agents.
//
// Errors: those of New and of d.Abort.
func Rehearse(now time.Time, from Scene, d Drain) (plan api.DrainPlan, err error) {
	s, err := newStage(now, from, d)
	if err != nil {
		return plan, err
	}
	a := newAudience(s)
	s.begin()
	limit := now.Add(aftermath)
	for range maxTicks {
		if d.Abort != nil {
			if err := d.Abort(); err != nil {
				return plan, err
			}
		}
		for _, at := range s.kills {
			limit = latest(limit, at.Add(tick))
		}
		for _, w := range a.tasks {
			if s.core.tasks[w.ID] != nil && !w.Stopping {
				w.lasted = s.now.Sub(now)
			}
		}
		s.step(limit, a.killing)
		if len(s.kills) > 0 || a.copying() {
			limit = s.now.Add(aftermath)
		}
		if settled := a.look(); settled || !s.now.Before(limit) {
			break
		}
	}
	s.core.Flush(s.now)
	return a.plan(), nil
}

func newAudience(s *stage) *audience {
	a := &audience{stage: s, volumes: map[*volume]*node{}, before: map[*service]int{}, fewest: map[*service]int{}}
	c := s.core
	for _, id := range sorted.Keys(c.tasks) {
		t := c.tasks[id]
		if !slices.Contains(s.Agents, t.Agent) || t.slot.Retired || t.slot.service.Removed {
			continue
		}
		if newest := cmp.Or(t.slot.staying(), t); newest != t && slices.Contains(s.Agents, newest.Agent) {
			continue
		}
		w := &watched{task: t}
		for _, name := range t.volumes() {
			w.volumes = append(w.volumes, c.volumes[name])
		}
		a.tasks = append(a.tasks, w)
		if service := t.slot.service; service.OneOff == nil && t.slot.Run == 0 && a.before[service] == 0 {
			a.before[service] = readyReplicas(service)
			a.fewest[service] = a.before[service]
		}
	}
	for _, v := range c.volumes {
		if n := c.cluster.home(v); v.Agent != "" && n != nil && slices.Contains(s.Agents, n.ID) {
			a.volumes[v] = n
		}
	}
	return a
}

// readyReplicas counts the replicas of a service that have a ready task.
func readyReplicas(s *service) (n int) {
	for _, sl := range s.slots {
		if !sl.Retired && slices.ContainsFunc(sl.Tasks, (*task).available) {
			n++
		}
	}
	return n
}

// killing records why the master has to kill a task.
func (a *audience) killing(t *task) {
	i := slices.IndexFunc(a.tasks, func(w *watched) bool { return w.task == t })
	switch {
	case i < 0 || drainNoticeOf(t) == 0 || t.Stopping:
	case a.Grace != nil && *a.Grace/2 < drainNoticeOf(t) && (t.slot.want.kind == nothing || t.slot.whyUnplaced() == lookingForRoom):
		a.tasks[i].stuck = "the grace period is too short to replace it first"
	case t.slot.want.kind == nothing:
		a.tasks[i].stuck = "its turn does not come in time, because other replicas are not ready"
	default:
		a.tasks[i].stuck = "no replacement can start while it runs: " + t.slot.whyUnplaced()
	}
}

// look records the state after a tick. It reports whether the outcomes are final.
func (a *audience) look() (settled bool) {
	settled = len(a.kills) == 0 && !a.busy() && len(a.core.unsettled)+len(a.core.cluster.transfers.book.Active()) == 0
	for _, w := range a.tasks {
		if !slices.ContainsFunc(w.slot.Tasks, (*task).available) {
			w.gap = true
			settled = settled && w.final()
		}
	}
	for s, n := range a.fewest {
		a.fewest[s] = min(n, readyReplicas(s))
	}
	return settled
}

// copying reports whether an agent works on a transfer.
func (a *audience) copying() bool {
	return slices.ContainsFunc(a.core.cluster.transfers.book.Active(), func(t *transfer.Transfer) bool { return len(t.State.Steps) > 0 })
}

// final reports whether the task's slot starts no further task.
func (w *watched) final() bool {
	return w.slot.Retired || w.slot.Done != "" || w.slot.service.OneOff != nil
}

// plan describes the end of the rehearsal.
func (a *audience) plan() (plan api.DrainPlan) {
	outages := map[*service]string{}
	for s := range a.before {
		if why := a.outage(s); why != "" {
			outages[s] = why
		}
	}
	plan.Outages = len(outages)
	for _, w := range a.tasks {
		s := w.slot.service
		row := api.DrainedTask{
			Scope: s.scope(), Task: w.ID, Name: fmt.Sprintf("%s.%d", s.title(), w.slot.Number), Slot: w.slot.Number,
			AgentID: w.Agent, Host: w.Host, Outage: outages[s] != "",
		}
		if s.OneOff != nil {
			row.Scope, row.Name, row.Slot = api.Scope{}, cmp.Or(s.OneOff.Shown.Name, s.Name), 0
		}
		row.Outcome, row.Detail = a.outcome(w)
		if next := w.slot.staying(); row.Outcome.Returns() && next != nil { // A one-off job may have to wait for room.
			row.To = next.Host
		}
		if left := readyReplicas(s); row.Outcome == api.DrainDown && left > 0 && !row.Outage {
			row.Detail += fmt.Sprintf("; %d of %s still serve", left, replicasText(s.census.slots))
		}
		if w.lasted > aftermath && !w.unknown() {
			row.Detail += "; the drain waits " + spec.Duration(w.lasted.Round(time.Minute)).Short() + " before it stops the task"
		}
		row.Detail = readable.Cut(strings.Trim(row.Detail+"; "+outages[s], "; "), maxOneOffMessageBytes)
		plan.Tasks = append(plan.Tasks, row)
	}
	for _, name := range sorted.Keys(a.core.volumes) {
		v := a.core.volumes[name]
		if from := a.volumes[v]; from != nil && !v.standIn() {
			row := api.DrainedVolume{Scope: api.Scope{Project: v.Project}, Name: name, AgentID: from.ID, Host: from.Host}
			if !v.on(from) {
				row.To = v.Host
			} else if len(v.users) == 0 { // Otherwise its tasks have the reason.
				row.Detail = whyVolumeStays(a.core, v)
			}
			plan.Volumes = append(plan.Volumes, row)
		}
	}
	return plan
}

// outage returns why the drain takes a whole service down, or "" if it does not.
func (a *audience) outage(s *service) string {
	const smallestQuorum = 3
	before, fewest, members := a.before[s], a.fewest[s], s.census.slots
	switch {
	case before > 0 && readyReplicas(s) == 0 && !s.Removed && !stopped(s):
		return "no replica is left"
	case hasMembers(s) && members >= smallestQuorum && fewest < before && fewest <= members/2:
		return fmt.Sprintf("the service may lose its quorum, with only %d of %s running", fewest, replicasText(members))
	}
	return ""
}

// outcome returns what the drain did to a task's slot, and why.
func (a *audience) outcome(w *watched) (api.DrainOutcome, string) {
	sl, s := w.slot, w.slot.service
	next := sl.staying()
	var moved []string
	for _, v := range w.volumes {
		if from := a.volumes[v]; from != nil && !v.standIn() && !v.on(from) {
			moved = append(moved, v.title())
		}
	}
	switch {
	case s.OneOff != nil && (oneOff{s}).isRank() && !(oneOff{s}).array().Gang.Attached:
		return api.DrainRestarts, "its whole gang stops, and begins again when there is room for all ranks"
	case s.OneOff != nil && s.OneOff.Shown.Retried > 0 && !s.Removed:
		return api.DrainRestarts, "it begins again, and uses up one retry"
	case s.OneOff != nil && s.OneOff.Entry.Retries > 0:
		return api.DrainEnds, "it has no retry left"
	case s.OneOff != nil:
		return api.DrainEnds, "a run is never repeated"
	case next != nil && next.node.state == draining:
		return api.DrainDown, "its agent does not answer, so the task can't be stopped"
	case next != nil && len(moved) > 0:
		return api.DrainMovesData, strings.Join(moved, ", ")
	case next != nil && sl.Run != 0:
		return api.DrainRestarts, "it begins again, and uses up one retry"
	case next != nil && !w.gap:
		return api.DrainMoves, ""
	case next != nil && a.sick[sl]:
		return api.DrainRestarts, "it is not healthy now"
	case next != nil:
		return api.DrainRestarts, cmp.Or(w.stuck, whyStopsFirst(w.task))
	case sl.Run != 0 && sl.Retired:
		return api.DrainEnds, fmt.Sprintf("run %d of the job does not complete it", sl.Run)
	case s.current.spec.Global:
		return api.DrainLeaves, "each agent has its own replica"
	case sl.Retired:
		return api.DrainEnds, "it is no longer needed"
	case sl.Done != "":
		return api.DrainDown, "its restart policy starts no further task; `mezzo restart` does"
	case sl.want.kind != nothing:
		return api.DrainDown, whyStays(sl)
	}
	return api.DrainDown, s.status().explain()
}

// whyStays returns why no other agent takes a slot's task.
func whyStays(sl *slot) string {
	if _, _, anchor := sl.demand(!sl.service.core.cluster.effort.spent()); anchor != nil {
		if n := sl.service.core.cluster.home(anchor); n != nil && n.state == draining {
			return cmp.Or(whyVolumeStays(sl.service.core, anchor), anchor.title()+" stays on "+n.Host)
		}
	}
	return "no agent can take it: " + sl.whyUnplaced()
}

// whyStopsFirst returns why the core stops a task before it starts the replacement.
func whyStopsFirst(t *task) string {
	if hasAnonymous(t) {
		return "it stops first, because it may write to an anonymous volume"
	}
	return "its update order is stop-first"
}

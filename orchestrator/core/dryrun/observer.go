package dryrun

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/readable"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/stopfirst"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
)

// watched is a task on a drained agent, with what happened to its slot in the dry run.
type watched struct {
	*state.Task
	volumes   []*state.Volume // those that it mounts
	gap       bool            // its slot has had no ready task at some time
	lasted    time.Duration   // how long it has run on after the start of the drain
	stuck     string          // why it had no replacement when the master killed it; empty if the core has stopped it
	stopped   time.Time       // when it was first seen stopping or ended; zero if it still runs
	awaited   *state.Slot     // the replica with data that was not ready when its notice ended, or nil
	left      time.Duration   // until the time limit of its job, at the start of the drain; valid if limited is set
	limited   bool
	pending   bool     // its time limit begins only when it runs, which it did not at the start of the drain
	ending    bool     // it was being stopped at the start of the drain
	spared    bool     // it has data, and still ran when its notice ended
	reachable bool     // its agent answered at the start of the drain
	warnings  []string // of the move of its volumes
}

// observer watches a dry run.
type observer struct {
	*simulator
	tasks   []*watched
	volumes map[*state.Volume]*state.Node // those that were on a drained agent, with that agent
	// before and fewest count the ready replicas of the services of tasks: at the start, and at the worst time.
	before, fewest map[*state.Service]int
}

// Run returns what a drain would do to the tasks and volumes of a team. The result lacks the names of teams, and the
// volumes whose snapshots are on the agents.
//
// Errors: that of d.Abort.
func Run(now time.Time, from Scheduler, d Drain) (plan api.DrainPlan, err error) {
	s := newSimulator(now, from, d)
	o := newObserver(s)
	s.begin()
	limit := now.Add(aftermath)
	for range maxTicks {
		if d.Abort != nil {
			if err := d.Abort(); err != nil {
				return plan, err
			}
		}
		for _, at := range s.kills {
			limit = state.Latest(limit, at.Add(tick))
		}
		for _, w := range o.tasks {
			if s.Store.Tasks[w.ID] != nil && !w.Stopping {
				w.lasted = s.now.Sub(now)
			}
		}
		s.step(limit, o.killing)
		if len(s.kills) > 0 || o.copying() {
			limit = s.now.Add(aftermath)
		}
		if final := o.look(); final || !s.now.Before(limit) {
			break
		}
	}
	s.Flush(s.now)
	return o.plan(), nil
}

func newObserver(s *simulator) *observer {
	o := &observer{simulator: s, volumes: map[*state.Volume]*state.Node{}, before: map[*state.Service]int{}, fewest: map[*state.Service]int{}}
	store := s.Store
	for _, id := range sorted.Keys(store.Tasks) {
		t := store.Tasks[id]
		if !slices.Contains(s.Agents, t.Agent) || t.Slot.Retired || t.Service().Removed {
			continue
		}
		if newest := cmp.Or(t.Slot.Staying(), t); newest != t && slices.Contains(s.Agents, newest.Agent) {
			continue
		}
		w := &watched{Task: t, reachable: t.InContact(), ending: t.Stopping}
		w.left, w.limited = timeLeft(t, s.now)
		w.pending = t.Slot.Run == 0 && t.Running.IsZero()
		for _, name := range t.Volumes() {
			w.volumes = append(w.volumes, store.Volumes[name])
		}
		o.tasks = append(o.tasks, w)
		if service := t.Service(); service.OneOff == nil && t.Slot.Run == 0 && o.before[service] == 0 {
			o.before[service] = readyReplicas(service)
			o.fewest[service] = o.before[service]
		}
	}
	for _, v := range store.Volumes {
		if n := store.Cluster.Home(v); v.Agent != "" && n != nil && slices.Contains(s.Agents, n.ID) {
			o.volumes[v] = n
		}
	}
	return o
}

// readyReplicas counts the replicas of a service that have a ready task.
func readyReplicas(s *state.Service) (n int) {
	for _, sl := range s.Slots {
		if !sl.Retired && sl.Available() {
			n++
		}
	}
	return n
}

// killing records why the master has to kill a task. It returns false for a task with data, which the master kills only if the
// drain has a grace period.
func (o *observer) killing(t *state.Task) (kills bool) {
	i := slices.IndexFunc(o.tasks, func(w *watched) bool { return w.Task == t })
	spared := o.Grace == nil && placement.SparedByDrain(t) && !o.spares(t)
	if i >= 0 {
		o.tasks[i].awaited, o.tasks[i].spared = o.Mover.Awaited(t), spared
	}
	if spared {
		return false
	}
	tooShort := o.Grace != nil && *o.Grace/2 < placement.DrainNotice(t)
	switch {
	case i < 0 || placement.DrainNotice(t) == 0 || t.Stopping:
	case tooShort && (!t.Slot.Wants() || o.Placer.Explain(t.Slot).Pending):
		o.tasks[i].stuck = "the grace period is too short to replace it first"
	case !t.Slot.Wants():
		o.tasks[i].stuck = "its turn does not come in time, because other replicas are not ready"
	default:
		o.tasks[i].stuck = "no replacement can start while it runs: " + o.Placer.Explain(t.Slot).Text
	}
	return true
}

// look records the state after a tick. It reports whether the outcomes are final.
func (o *observer) look() (final bool) {
	final = len(o.kills)+len(o.Volumes.Transfers.Active()) == 0 && !o.busy() && !o.Store.HasDirty()
	for _, w := range o.tasks {
		if w.stopped.IsZero() && (w.Stopping || o.Store.Tasks[w.ID] == nil) {
			w.stopped = o.now
		}
		for _, v := range w.volumes {
			if t := o.Volumes.Transfers.Open(v.Name); t != nil {
				w.warnings = t.Warnings
			}
		}
		if !w.Slot.Available() {
			w.gap = true
			final = final && w.final()
		}
	}
	for s, n := range o.fewest {
		o.fewest[s] = min(n, readyReplicas(s))
	}
	return final
}

// copying reports whether an agent works on a transfer.
func (o *observer) copying() bool {
	return slices.ContainsFunc(o.Volumes.Transfers.Active(), func(t *transfer.Transfer) bool { return len(t.State.Steps) > 0 })
}

// final reports whether the task's slot starts no further task.
func (w *watched) final() bool {
	return w.Slot.Retired || w.Slot.Done != "" || w.Service().OneOff != nil
}

// plan describes the end of the dry run.
func (o *observer) plan() (plan api.DrainPlan) {
	outages := map[*state.Service]string{}
	for s := range o.before {
		if why := o.outage(s); why != "" {
			outages[s] = why
		}
	}
	for _, w := range o.tasks {
		if s := w.Service(); w.awaited != nil && o.Grace != nil && outages[s] == "" && volume.BelongApart(w.Slot, w.awaited) {
			outages[s] = "the grace period ends it while " + volume.ReplicaName(w.awaited) + " is down, which may cost a quorum"
		}
	}
	plan.Outages = len(outages)
	turns := o.turns()
	for _, w := range o.tasks {
		s := w.Service()
		row := api.DrainedTask{
			Scope: s.Scope(), Task: w.ID, Name: fmt.Sprintf("%s.%d", s.Title(), w.Slot.Number), Slot: w.Slot.Number,
			AgentID: w.Agent, Host: w.Host, Outage: outages[s] != "", Turn: turns[w],
		}
		if s.OneOff != nil {
			row.Scope, row.Name, row.Slot = api.Scope{}, cmp.Or(s.OneOff.Shown.Name, s.Name), 0
			if s.OneOff.Entry.Array != "" { // All elements have the same name.
				row.Name = s.Name
			}
		}
		row.Outcome, row.Detail = o.outcome(w)
		repeats := row.Outcome != api.DrainEnds || w.ending
		if o.spares(w.Task) && w.reachable {
			row.Outcome, row.Detail = o.jobOutcome(w, row.Detail)
		}
		if isJob(w.Task) && row.Outcome != api.DrainFinishes {
			plan.JobsKilled++
			if row.Lost = !repeats; repeats {
				plan.JobsRepeated++
			}
		}
		if next := w.Slot.Staying(); row.Outcome.Returns() && next != nil { // A one-off job may have to wait for room.
			row.To = next.Host
		}
		if left := readyReplicas(s); row.Outcome == api.DrainDown && left > 0 && !row.Outage {
			row.Detail += fmt.Sprintf("; %d of %s still serve", left, state.ReplicasText(s.Counts.Slots))
		}
		if row.Outcome == api.DrainMovesData && len(w.warnings) > 0 {
			row.Detail += "; " + strings.Join(w.warnings, "; ")
		}
		if waited := w.lasted > aftermath && !isJob(w.Task); waited && !w.Unknown() && row.Outcome != api.DrainWaits {
			row.Detail += "; the drain waits " + spec.Duration(w.lasted.Round(time.Minute)).Short() + " before it stops the task"
		}
		row.Detail = readable.Cut(strings.Trim(row.Detail+"; "+outages[s], "; "), state.MaxLongMessageBytes)
		plan.Tasks = append(plan.Tasks, row)
	}
	for _, name := range sorted.Keys(o.Store.Volumes) {
		v := o.Store.Volumes[name]
		if from := o.volumes[v]; from != nil && !v.IsHostPaths() {
			row := api.DrainedVolume{Scope: api.Scope{Project: v.Project}, Name: v.CurrentName(), AgentID: from.ID, Host: from.Host}
			if !v.On(from) {
				row.To = v.Host
			} else if len(v.Users) == 0 { // Otherwise its tasks have the reason.
				row.Detail = o.Mover.WhyVolumeStays(v)
			}
			plan.Volumes = append(plan.Volumes, row)
		}
	}
	return plan
}

// turns returns api.DrainedTask.Turn for each task that has one.
func (o *observer) turns() map[*watched]int {
	byProject := map[*state.Project][]*watched{}
	for _, w := range o.tasks {
		if !w.stopped.IsZero() && volume.HasData(w.Task) {
			byProject[w.Service().Parent] = append(byProject[w.Service().Parent], w)
		}
	}
	turns := map[*watched]int{}
	for _, all := range byProject {
		slices.SortStableFunc(all, func(a, b *watched) int { return a.stopped.Compare(b.stopped) })
		if all[0].stopped.Equal(all[len(all)-1].stopped) {
			continue
		}
		turn := 0
		for i, w := range all {
			if i == 0 || w.stopped.After(all[i-1].stopped) {
				turn++
			}
			turns[w] = turn
		}
	}
	return turns
}

// outage returns why the drain takes a whole service down, or "" if it does not.
func (o *observer) outage(s *state.Service) string {
	const smallestQuorum = 3
	before, fewest, members := o.before[s], o.fewest[s], s.Counts.Slots
	hasQuorum := !s.Current.Spec.Global && slices.ContainsFunc(s.Slots, volume.HasOwnData) && members >= smallestQuorum
	switch {
	case before > 0 && readyReplicas(s) == 0 && !s.Stopped():
		return "no replica is left"
	case hasQuorum && fewest < before && fewest <= members/2:
		return fmt.Sprintf("the service may lose its quorum, with only %d of %s running", fewest, state.ReplicasText(members))
	}
	return ""
}

// outcome returns what the drain did to a task's slot, and why.
func (o *observer) outcome(w *watched) (api.DrainOutcome, string) {
	sl, s := w.Slot, w.Service()
	next := sl.Staying()
	var moved []string
	for _, v := range w.volumes {
		if from := o.volumes[v]; from != nil && !v.IsHostPaths() && !v.On(from) {
			moved = append(moved, v.Title())
		}
	}
	switch {
	case s.OneOff != nil:
		return batch.AfterDrain(s)
	case next == w.Task && w.awaited != nil:
		return api.DrainWaits, volume.ReplicaName(w.awaited) + " will not be ready, and replicas with data stop one at a time"
	case next == w.Task && w.spared:
		return api.DrainWaits, "it has data, and the scheduler will not get to stop it; --grace ends it"
	case next != nil && next.Node.State == state.Draining:
		return api.DrainDown, "its agent does not answer, so the task can't be stopped"
	case next != nil && len(moved) > 0:
		return api.DrainMovesData, strings.Join(moved, ", ")
	case next != nil && sl.Run != 0:
		return api.DrainRestarts, "it begins again, and uses up no retry"
	case next != nil && !w.gap:
		return api.DrainMoves, ""
	case next != nil && o.sick[sl]:
		return api.DrainRestarts, "it is not healthy now"
	case next != nil:
		return api.DrainRestarts, cmp.Or(w.stuck, whyStopsFirst(w.Task))
	case sl.Run != 0 && sl.Retired:
		return api.DrainEnds, fmt.Sprintf("run %d of the job does not complete it", sl.Run)
	case s.Current.Spec.Global:
		return api.DrainLeaves, "each agent has its own replica"
	case sl.Retired:
		return api.DrainEnds, "it is no longer needed"
	case sl.Done != "":
		return api.DrainDown, "its restart policy starts no further task; `mezzo restart` does"
	case sl.Wants():
		return api.DrainDown, o.whyStays(sl)
	}
	return api.DrainDown, o.Status.Explain(s)
}

// jobOutcome returns the outcome for a job that the drain lets run until its deadline. ifKilled says what follows a kill.
func (o *observer) jobOutcome(w *watched, ifKilled string) (api.DrainOutcome, string) {
	short := func(d time.Duration) string { return spec.Duration(d.Round(time.Second)).Short() }
	limit := "it has no time limit"
	switch grace := w.Spec().Task.StopGrace.D(); {
	case w.limited && w.pending:
		limit = "its time limit has not begun"
	case w.limited && w.left+grace < o.JobDeadline:
		return api.DrainFinishes, "its time limit ends in " + short(w.left)
	case w.limited && w.left < o.JobDeadline:
		limit = "its time limit ends in " + short(w.left) + ", and its grace period is " + short(grace)
	case w.limited:
		limit = "its time limit ends in " + short(w.left)
	}
	return api.DrainMayKill, fmt.Sprintf("%s; if it is killed after %s, %s", limit, short(o.JobDeadline), ifKilled)
}

// whyStopsFirst returns why the core stops a task before it starts the replacement.
func whyStopsFirst(t *state.Task) string {
	switch stopfirst.Why(t, t.Version) {
	case stopfirst.None:
		return "it is not ready yet"
	case stopfirst.Volume, stopfirst.Unwritten:
		return "it stops first, because it may write to an anonymous volume"
	default:
		return "its update order is stop-first"
	}
}

// whyStays returns why no other agent takes a slot's task.
func (o *observer) whyStays(sl *state.Slot) string {
	if _, anchor := volume.Group(sl, sl.Want.Version, !o.Store.Budget.Spent()); anchor != nil {
		if n := o.Store.Cluster.Home(anchor); n != nil && n.State == state.Draining {
			return cmp.Or(o.Mover.WhyVolumeStays(anchor), anchor.Title()+" stays on "+n.Host)
		}
	}
	return "no agent can take it: " + o.Placer.Explain(sl).Text
}

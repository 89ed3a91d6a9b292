package core

import (
	"fmt"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/components/services/gang"
	"mezzo/components/services/queue"
	"mezzo/components/services/sizing"
)

// A gang is an array whose elements, the ranks, follow the rules of package gang. A rank never waits for an ordinary offer,
// and never retries or ends by itself: it keeps the end of its task until the whole gang restarts or ends, in one transaction.
// So all ranks exist for as long as the gang does. Settling rank 0 settles the whole gang. gather.go gets the offers.

// ranks is a gang with its ranks, in their order.
type ranks struct {
	*queue.Array
	core *Core
	all  []oneOff
}

func (o oneOff) isRank() bool {
	a := o.array()
	return a != nil && a.Gang != nil
}

func rankOf(c *Core, a *queue.Array, index int) oneOff {
	return oneOff{c.oneOffs.services[api.ElementID(a.Shown.ID, index)]}
}

// gangOf returns the gang of a rank.
func gangOf(o oneOff) ranks {
	g := ranks{Array: o.array(), core: o.core}
	for i := range g.Shown.Array.Count {
		r := rankOf(o.core, g.Array, i)
		if len(r.slots) == 0 {
			r.slotSet().add(1)
		}
		g.all = append(g.all, r)
	}
	return g
}

// changed saves the gang, and reports its state to its clients.
func (g ranks) changed() {
	g.core.store.put(arrayKey(g.Shown.ID), g.Array)
	g.core.effects.OneOffs = append(g.core.effects.OneOffs, g.Show())
}

// needsLease reports whether a job is a rank that may be repeated after the loss of its agent.
// The expiry of its lease then proves that the old task has ended.
func needsLease(o oneOff) bool {
	return o.isRank() && !o.array().Gang.Attached && o.array().Gang.Failures < o.array().Gang.Retries
}

// settleRank is oneOff.settle for a rank.
func settleRank(o oneOff) {
	if t := o.task(); t != nil {
		t.askIfSilent()
		o.showSilence(t)
	} else if o.OneOff.Launched && o.OneOff.RankEnd == "" {
		const why = "its agent is away, and its files are used without it"
		noteRankEnd(o, gang.Failed, v1.TaskState_TASK_UNKNOWN, why, fmt.Sprintf("rank %d is lost: %s", o.OneOff.Entry.Index, why))
	}
	if o.OneOff.Entry.Index == 0 {
		gangOf(o).settle()
	} else {
		rankOf(o.core, o.array(), 0).unsettle()
	}
}

// settle performs the gang's next step.
func (g ranks) settle() {
	first := g.all[0]
	delete(g.core.line.gangs.waiting, first.service)
	states, restarts := make([]gang.Rank, len(g.all)), 0
	for i, o := range g.all {
		t := o.task()
		states[i] = gang.Rank{End: o.OneOff.RankEnd, HasTask: t != nil, Lost: t != nil && t.lost(), Killed: o.OneOff.Killed != ""}
		restarts = max(restarts, o.OneOff.Shown.Retried) // They differ only after a restore.
	}
	if g.core.cfg.paused() && first.blocked() != "" && !g.Killed { // Some ranks may not be adopted yet.
		return
	}
	switch g.Gang.Next(states, restarts) {
	case gang.Wait:
		g.wait()
	case gang.Run:
	case gang.Stop:
		g.stop()
	case gang.Restart:
		g.restart(restarts + 1)
		g.wait()
	case gang.Finish:
		g.finish()
	}
}

// wait lets the gang ask for offers if its terms allow that.
func (g ranks) wait() {
	first, dropped := g.all[0], false
	for _, o := range g.all { // All have the same terms.
		dropped = o.dropIfHopeless()
	}
	if !dropped && len(first.OneOff.Entry.After) == 0 && first.reached(first.slots[0].NotBefore) && first.blocked() == "" {
		g.core.line.gangs.waiting[first.service] = g.size()
	}
}

// size returns the size of each rank in the next attempt. If one has run out of memory, all get more.
func (g ranks) size() sizing.Size {
	size := g.all[0].size(g.all[0].current)
	for _, o := range g.all[1:] {
		own := o.size(o.current)
		size.CPUMilli, size.MemMB = max(size.CPUMilli, own.CPUMilli), max(size.MemMB, own.MemMB)
		size.MemLimitMB = max(size.MemLimitMB, own.MemLimitMB)
	}
	return size
}

// stop kills all tasks.
func (g ranks) stop() {
	for _, o := range g.all {
		if t := o.task(); t != nil && t.lost() && !t.Stopping {
			if g.Gang.Note(gang.Failed, fmt.Sprintf("rank %d is lost: %s can't be reached", o.OneOff.Entry.Index, t.Host), nil) {
				g.changed()
			}
		}
	}
	for _, o := range g.all {
		if t := o.task(); t != nil && !t.Stopping {
			t.Stopping = true
			t.slot.save()
			if !t.lost() {
				g.core.effects.Kill = append(g.core.effects.Kill, t.ref())
			}
		}
	}
}

// restart makes all ranks wait for their next attempt.
func (g ranks) restart(restarts int) {
	sl := g.all[0].slots[0]
	if g.Gang.Excused() {
		sl.drops++
		if started := g.all[0].OneOff.Shown.Started; !started.IsZero() && g.core.now.Sub(started) >= goodRun {
			sl.drops = 1
		}
		sl.delay(sl.drops, 0)
	} else {
		sl.delay(g.Gang.Failures+1, 0)
	}
	sl.save()
	g.Gang.Restart()
	g.Shown.Retried, g.Shown.Started = restarts, time.Time{}
	for _, o := range g.all {
		o.OneOff.Shown.Retried, o.OneOff.Entry.Expires = restarts, time.Time{}
		o.waitAgain(g.Gang.Cause)
		o.changed()
	}
	g.changed()
}

// finish ends all ranks, and so the gang.
func (g ranks) finish() {
	if g.Gang.CauseEnd == "" { // The cause belongs to an earlier attempt.
		g.Gang.Cause = ""
	}
	for _, o := range g.all {
		if shown := &o.OneOff.Shown; o.OneOff.RankEnd == "" {
			o.end(v1.TaskState_TASK_KILLED, killedByUser)
		} else {
			o.end(v1.TaskState(v1.TaskState_value["TASK_"+strings.ToUpper(shown.State)]), shown.Message)
		}
	}
}

// killGang makes the gang of a rank end, because oneOff.kill was called for that rank.
func killGang(o oneOff) {
	a := o.array()
	a.Killed = true
	if why := o.OneOff.Killed; why != killedByUser {
		a.Gang.Note(gang.Final, why, nil)
	}
	o.core.store.put(arrayKey(a.Shown.ID), a)
	o.save()
	o.unsettle()
}

// adoptRank forgets the ends of earlier attempts, after a restore has found the task of a rank.
func adoptRank(o oneOff) {
	g := ranks{Array: o.array(), core: o.core}
	o.OneOff.RankEnd = ""
	g.Gang.Cause, g.Gang.CauseEnd, g.Gang.ExitCode = "", "", nil
	g.Shown.Retried, g.Shown.Started = o.OneOff.Shown.Retried, o.core.now
	g.changed()
}

// rankEndOf classifies the end of a rank's task.
func rankEndOf(t *task, how ending) gang.End {
	switch {
	case how == succeeded:
		return gang.Succeeded
	case t.drained || t.evicted || t.node.state == draining:
		return gang.Interrupted
	case t.State == v1.TaskState_TASK_ERROR, how == killed && !t.Stopping, isLost(t.State), !t.Orphaned.IsZero():
		return gang.Final // In the last two cases it may still run.
	case t.Stopping:
		return gang.Stopped
	}
	return gang.Failed
}

// endRank records the end of a rank's task, which the core has forgotten.
func endRank(t *task, end gang.End) {
	o := oneOff{t.slot.service}
	noteRankEnd(o, end, t.State, t.Message, fmt.Sprintf("rank %d on %s %s", o.OneOff.Entry.Index, t.Host, t.summary()))
}

// noteRankEnd records the end of a rank in this attempt. cause describes that end for the gang.
func noteRankEnd(o oneOff, end gang.End, state v1.TaskState, message, cause string) {
	r, g := o.OneOff, ranks{Array: o.array(), core: o.core}
	r.RankEnd, r.Shown.State, r.Shown.Message = end, stateName(state), message
	o.changed()
	o.unsettle()
	if g.Gang.Note(end, cause, r.Shown.ExitCode) {
		g.changed()
	}
}

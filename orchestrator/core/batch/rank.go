package batch

import (
	"fmt"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/gang"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/state"
)

// rank is the controller of an element of a gang. It never waits for an ordinary offer, and never retries or ends by itself: it
// keeps the end of its task until the whole gang restarts or ends, in one transaction. So all ranks exist for as long as the gang
// does. Reconciling rank 0 reconciles the whole gang.
type rank struct{ job }

func (o *rank) first() *job { return o.queue.element(o.array(), 0) }

func (o *rank) advance() {
	r := o.OneOff
	if o.task() == nil && r.Launched && r.RankEnd == "" {
		const why = "its agent is away, and its files are used without it"
		o.noteEnd(gang.Failed, v1.TaskState_TASK_UNKNOWN, why, fmt.Sprintf("rank %d is lost: %s", r.Entry.Index, why))
	}
	if r.Entry.Index == 0 {
		g := o.queue.ranksOf(o.array())
		g.endWaitIfAllRun()
		g.reconcile()
	} else {
		o.first().MarkDirty()
	}
}

// PrepareTask gives a lease to a rank that may be repeated after the loss of its agent. The expiry of the lease then proves that
// the old task has ended.
func (o *rank) PrepareTask(r *state.TaskRecord) {
	o.job.PrepareTask(r)
	if g := o.gang(); !g.Attached && g.Failures < g.Retries {
		r.Lease = o.Store.Config.Lease
	}
}

func (o *rank) killed() {
	a := o.queue.editArray(o.array())
	a.Killed = true
	if o.OneOff.KilledBy == state.ByScheduler {
		a.Gang.Note(gang.Final, o.OneOff.Killed, nil)
	}
	o.MarkDirty()
}

// rankEnds has what the gang learns of a rank for each action. The gang counts the retries itself.
var rankEnds = map[onexit.Action]gang.End{
	onexit.Complete: gang.Succeeded,
	onexit.GiveUp:   gang.Final,
	onexit.Retry:    gang.Failed,
	onexit.Requeue:  gang.Interrupted,
	onexit.Replace:  gang.Interrupted,
	onexit.Relaunch: gang.Unstarted,
}

func (o *rank) follow(t *state.Task, end onexit.End, _ string) {
	drainKills := t.Node.State == state.Draining && !t.Node.SparesJobs(o.Store.Now)
	switch {
	case end.Cause == onexit.Succeeded, end.Cause == onexit.Dropped:
	case t.DrainAnnounced || drainKills: // It may have failed because a peer beside it was drained first.
		end.Cause = onexit.Drained
	case end.Cause == onexit.Killed && t.Stopping: // No user has killed it, but its gang.
		end.Cause = onexit.Failed
	}
	how := rankEnds[onexit.Gang.Decide(end, onexit.Terms{RetryLeft: true}).Action]
	if how == gang.Failed && t.Stopping {
		how = gang.Stopped
	}
	o.noteEnd(how, t.State, t.Message, fmt.Sprintf("rank %d on %s %s", o.OneOff.Entry.Index, t.Host, t.Summary()))
}

// noteEnd records the end of the rank in this attempt. cause describes that end for the gang.
func (o *rank) noteEnd(end gang.End, last v1.TaskState, message, cause string) {
	r := o.edit()
	r.RankEnd, r.Shown.State, r.Shown.Message = end, stateName(last), message
	o.publish()
	o.queue.noteCause(o.array(), end, cause, r.Shown.ExitCode)
}

func (o *rank) heldBy() string {
	if text := o.waitsForUnblocking(); text != "" {
		return text
	}
	if wait := o.first().slot().NotBefore.Sub(o.Store.Now); wait > 0 {
		return fmt.Sprintf("its next attempt, in %v", wait.Round(time.Second))
	}
	first, g := o.first(), &o.queue.gangs
	text := g.waitsFor(first)
	a, left := g.asks[first], first.gangWaitEnd().Sub(o.Store.Now)
	if a == nil || o.Failed().Empty() || left <= 0 || o.Store.Budget.Spent() {
		return text
	}
	placer := o.queue.placer
	if _, hosts := placer.WithoutFailed(o.Service, placer.EligibleAgents(o.Current, maxAgentsOfGang), a.GangRequest); hosts != "" {
		text += fmt.Sprintf("; for %v it leaves out %s, where a rank has failed", left.Round(time.Second), hosts)
	}
	return text
}

// adopted forgets the ends of earlier attempts.
func (o *rank) adopted() {
	r := o.edit()
	r.RankEnd, r.Exited = "", time.Time{}
	a := o.queue.editArray(o.array())
	a.Gang.Cause, a.Gang.CauseEnd, a.Gang.ExitCode = "", "", nil
	a.Shown.Retried, a.Shown.Started = o.OneOff.Shown.Retried, o.Store.Now
	o.queue.publish(a.Show())
}

func (o *rank) abandon(why string) { o.noteEnd(gang.Final, v1.TaskState_TASK_UNKNOWN, why, why) }

package core

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/allocator/reclaim"
	"mezzo/api/ids"
	"mezzo/api/ledger"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	"mezzo/internal/sorted"
	"mezzo/master/workload"
)

// deferredLaunch is a launch that waits until its agent has room. Its tasks are in TASK_STAGING and count as
// allocated, but the agent does not know them yet.
type deferredLaunch struct {
	reclaim.Deadlines
	owner     string // the role whose guarantee it uses
	role      string // the role of its tasks: owner, or one below it
	framework ids.FrameworkID
	tasks     []*workload.Task   // as they were launched
	executor  *workload.Executor // nil for a command task
	// startsExecutor is set if the agent does not have the executor yet, and no earlier deferred launch starts it.
	startsExecutor bool
	amount         resources.Quantities // of the tasks, and of the executor if startsExecutor is set
	message        *link.FromMaster

	// hopelessSince is since when the agent has had too few borrowed tasks to make room; otherwise zero.
	hopelessSince time.Time
	// urgent is set once its time to kill has come. It then also takes the room kept for other roles.
	urgent bool
}

// key returns the value for LaunchDeferred.Launch.
func (d *deferredLaunch) key() proto.Message {
	if run := d.message.GetRunTask(); run != nil {
		return run.GetTask()
	}
	return d.message.GetRunTaskGroup().GetGroup()
}

func (d *deferredLaunch) runsIn(f ids.FrameworkID, id ids.ExecutorID) bool {
	return d.executor != nil && d.framework == f && d.executor.ID == id
}

// deferredOnAgent bounds the launches that wait on one agent, because each change goes through all of them. Its accounts are roles.
var deferredOnAgent = ledger.Limit{
	What: "launches that wait for borrowed resources on this agent", Each: ledger.Unlimited, Total: 1000,
	Fix: "launch again when they have started",
}

// checkDeferrable returns an error if a launch of the call might have to wait, and can't.
//
// Errors: errs.Exhausted.
func (r *reclaimer) checkDeferrable(acc *acceptance) error {
	waiting, own := r.deferred[acc.agent.ID], int64(0)
	for _, d := range waiting {
		if d.framework == acc.framework.ID || d.owner == acc.owner {
			own++
		}
	}
	if own == 0 && acc.owner == "" {
		return nil
	}
	if acc.owner != "" {
		if err := acc.spendOnAgent(len(waiting) + acc.agent.offers.Len()); err != nil {
			return err
		}
	}
	return deferredOnAgent.Check(acc.role, own, int64(len(waiting)), 1)
}

// send sends the message that starts the tasks of l, or defers it if the agent has no room for them yet. The
// tasks have been added to the workload.
func (r *reclaimer) send(acc *acceptance, l *launch, tasks []*workload.Task, message *link.FromMaster) {
	c, a := r.c, acc.agent
	if acc.owner == "" && len(r.deferred[a.ID]) == 0 {
		c.sendAgent(a, message)
		return
	}
	d := &deferredLaunch{
		owner: acc.owner, role: acc.role, framework: acc.framework.ID, tasks: tasks, executor: l.runsIn,
		startsExecutor: l.newExecutor, amount: reclaim.Amount(l.need), message: message,
	}
	leader := startOf(r.deferred[a.ID], d)
	if acc.owner != "" {
		o := r.owners[acc.owner]
		d.Deadlines = o.Deadlines(c.now)
		o.offered = nil
		r.displaceOffers(a, d)
	} else if leader != nil {
		d.owner = leader.owner
		d.Deadlines = leader.Deadlines
	}
	if leader == nil && (acc.owner == "" || len(reclaim.Only(r.short(a, nil), d.amount)) == 0) {
		c.sendAgent(a, message)
		return
	}
	r.deferred[a.ID] = append(r.deferred[a.ID], d)
	c.counts[LaunchesDeferred]++
	c.emit(LaunchDeferred{Launch: d.key()})
	c.trace(Info, "launch waits for borrowed resources", "task_id", string(tasks[0].ID), "framework_id", string(d.framework),
		"agent_id", string(a.ID), "role", d.owner)
}

// startOf returns the launch in list that starts the executor of d, or nil.
func startOf(list []*deferredLaunch, d *deferredLaunch) *deferredLaunch {
	for _, other := range list {
		if other.startsExecutor && d.runsIn(other.framework, other.executor.ID) {
			return other
		}
	}
	return nil
}

// displaceOffers rescinds the offers that yield to d and have something that the agent is short of.
func (r *reclaimer) displaceOffers(a *agent, d *deferredLaunch) {
	for _, o := range slices.Backward(a.offers.Sorted()) {
		if r.offerYields(o, d.owner) && len(reclaim.Only(r.short(a, r.amountOn(a.ID)), reclaim.Amount(o.Resources))) > 0 {
			r.c.rescind(o)
		}
	}
}

// amountOn returns the sum of an agent's deferred launches.
func (r *reclaimer) amountOn(id ids.AgentID) (sum resources.Quantities) {
	for _, d := range r.deferred[id] {
		sum = sum.Add(d.amount)
	}
	return sum
}

// short returns how much an agent lacks to start an amount beside its running tasks and its ordinary offers.
func (r *reclaimer) short(a *agent, amount resources.Quantities) resources.Quantities {
	return r.taken(a).Add(amount).Minus(reclaim.Amount(a.Total))
}

// taken returns the sum of an agent's running tasks and its ordinary offers.
func (r *reclaimer) taken(a *agent) resources.Quantities {
	return reclaim.Amount(a.work.Used()).Add(reclaim.Amount(a.offers.Resources)).Minus(r.promised(a))
}

// keptFrom returns the free resources of an agent that d must leave to other roles, because these keep more than
// is free elsewhere. Otherwise a role would lose its room between two tasks, and wait a second grace period.
func (r *reclaimer) keptFrom(a *agent, d *deferredLaunch) resources.Quantities {
	if d.urgent {
		return nil
	}
	quotas, total := r.c.alloc.Quotas(), reclaim.Amount(a.Total)
	kept := quotas.Unsatisfied("").Minus(quotas.Unsatisfied(d.owner))
	for o := range a.offers.All() {
		// The ledger counts a loan offer as consumed, although nothing holds its room.
		if other := r.owners[o.Owner]; other != nil && o.Owner != d.owner {
			amount := reclaim.Amount(o.Resources)
			kept = kept.Add(reclaim.Least(amount, other.Kept(r.c.now).Add(amount).Minus(quotas.Consumed(o.Owner))))
		}
	}
	taken := r.taken(a)
	elsewhere := r.c.alloc.FreeUnreserved().Minus(total.Minus(taken.Add(r.promised(a))))
	return reclaim.Least(kept.Minus(elsewhere), total.Minus(taken))
}

// released notes that resources of an agent were released, so that finishStep looks at its deferred launches.
func (r *reclaimer) released(id ids.AgentID) {
	if len(r.deferred[id]) > 0 {
		r.freed[id] = true
	}
}

// finishStep starts the deferred launches that have got room in this Step.
func (r *reclaimer) finishStep() {
	if len(r.freed) == 0 {
		return
	}
	for _, id := range sorted.Keys(r.freed) {
		r.prune(id)
		a := r.c.agents[id]
		if a == nil || !a.Connected || a.Suspect {
			continue
		}
		free := reclaim.Amount(a.Total).Minus(r.taken(a))
		for i := 0; i < len(r.deferred[id]); {
			d := r.deferred[id][i]
			if !free.Minus(r.keptFrom(a, d)).Contains(d.amount) || startOf(r.deferred[id][:i], d) != nil {
				i++
				continue
			}
			free = free.Minus(d.amount)
			r.c.sendAgent(a, d.message)
			r.remove(id, d)
		}
	}
	clear(r.freed)
}

// prune removes the deferred launches whose tasks have ended, as with their framework or their agent's link.
func (r *reclaimer) prune(id ids.AgentID) {
	a := r.c.agents[id]
	for _, d := range slices.Clone(r.deferred[id]) {
		if a == nil || !isCurrent(a, d.tasks[0]) {
			r.remove(id, d)
		}
	}
}

// isCurrent reports whether a task is still live on an agent, and not another one with the same ID.
func isCurrent(a *agent, t *workload.Task) bool {
	now := a.work.Task(t.Framework, t.ID)
	return now != nil && now.Info == t.Info && now.Live()
}

func (r *reclaimer) remove(id ids.AgentID, d *deferredLaunch) {
	r.deferred[id] = slices.DeleteFunc(r.deferred[id], func(other *deferredLaunch) bool { return other == d })
	if len(r.deferred[id]) == 0 {
		delete(r.deferred, id)
	}
	r.c.emit(LaunchDeferred{Launch: d.key(), Over: true})
}

// end ends the tasks of a deferred launch. Its executor passes to the next launch that needs it.
func (r *reclaimer) end(a *agent, d *deferredLaunch, outcome workload.Outcome) {
	c := r.c
	r.remove(a.ID, d)
	for _, t := range d.tasks {
		if isCurrent(a, t) {
			c.taskChanged(c.workload.End(c.now, a.work.Task(t.Framework, t.ID), outcome))
		}
	}
	if !d.startsExecutor {
		return
	}
	for _, next := range r.deferred[a.ID] {
		if next.runsIn(d.framework, d.executor.ID) {
			next.startsExecutor = true
			next.amount = next.amount.Add(reclaim.Amount(d.executor.Resources))
			return
		}
	}
	if x := a.work.Executor(d.framework, d.executor.ID); x != nil {
		c.removeExecutor(x)
	}
}

// kill ends t with its group if its launch is deferred. It returns false if the agent has to kill t.
func (r *reclaimer) kill(a *agent, t *workload.Task, k workload.Kill) bool {
	if a.work.Task(t.Framework, t.ID) == nil {
		return true // it has just ended with its group
	}
	for _, d := range r.deferred[a.ID] {
		if slices.ContainsFunc(d.tasks, func(other *workload.Task) bool { return other.Info == t.Info }) {
			outcome := killedBeforeLaunch(k.Message)
			if k.Reason != nil {
				outcome.Reason = *k.Reason
			}
			r.end(a, d, outcome)
			return true
		}
	}
	return false
}

// endLaunchesInto ends the deferred launches into an executor that ends. The agent would start the executor again
// for them, and the master would not count its resources.
func (r *reclaimer) endLaunchesInto(a *agent, f ids.FrameworkID, id ids.ExecutorID, outcome workload.Outcome) {
	for _, d := range slices.Clone(r.deferred[a.ID]) {
		if d.runsIn(f, id) {
			r.end(a, d, outcome)
		}
	}
}

func killedBeforeLaunch(message string) workload.Outcome {
	return workload.Outcome{State: v1.TaskState_TASK_KILLED, Reason: v1.TaskStatus_REASON_TASK_KILLED_DURING_LAUNCH, Message: message}
}

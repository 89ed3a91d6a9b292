package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/allocator"
	"mezzo/allocator/reclaim"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	"mezzo/internal/sorted"
	"mezzo/master/maintenance"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

// victimKey identifies a unit from one round to the next. Either task or executor is set. They are pointers
// and not IDs, because a framework can reuse a victim's ID between two rounds.
type victimKey struct {
	agent     ids.AgentID
	framework ids.FrameworkID
	task      *v1.Task
	executor  *v1.ExecutorInfo
}

// victim is a unit that has to make room for a deferred launch.
type victim struct {
	reclaim.Deadlines        // those of the launch
	owner, role       string // the role that reclaims, and the victim's own
	amount            resources.Quantities
	charge            resources.Quantities // the resources in amount that the agent was short of
	killed            bool
	forcedAt          time.Time // when its executor was last shut down because it outlived its kill; else zero
}

func (v *victim) state() reclaim.State {
	if v.killed {
		return reclaim.Dying
	}
	return reclaim.Chosen
}

const (
	// killMargin is how long a task may outlive its deadline before the master blames its executor.
	killMargin = time.Second
	// forceAgainAfter is when the master repeats the shutdown of that executor, which a broken link may have lost.
	forceAgainAfter = 10 * time.Second
	// giveUpAfter is how long a launch waits beyond its deadline for victims that don't end.
	giveUpAfter = time.Minute

	// preemptedMessage does not name the owner, because tenants see nothing of each other.
	preemptedMessage = "Preempted because role %q uses more than its guarantee, and another role needs the resources that it lent"
)

// preempt chooses the victims for all deferred launches, and asks or kills those whose time has come. It
// reports whether it has dropped a launch instead.
func (r *reclaimer) preempt(s *census) (dropped bool) {
	before := r.victims
	r.victims = map[victimKey]*victim{}
	for _, u := range s.units {
		if v := before[u.key]; v != nil && v.killed {
			r.victims[u.key] = v
		}
	}
	for _, id := range sorted.Keys(r.deferred) {
		r.prune(id)
		if a := r.c.agents[id]; a != nil && a.Connected && !a.Suspect {
			r.chooseOn(s, a)
			r.released(id)
		}
	}
	r.addRanks(s)
	asked := map[noticeKey]*notice{}
	for _, u := range s.units {
		if v := r.victims[u.key]; v != nil && !r.c.now.Before(v.Ask) {
			addToNotice(asked, u.key, v)
			r.strike(u, v)
		}
	}
	r.updateNotices(asked)
	for _, id := range sorted.Keys(r.deferred) {
		for _, d := range slices.Clone(r.deferred[id]) {
			dropped = r.dropIfHopeless(r.c.agents[id], d) || dropped
		}
	}
	return dropped
}

// addRanks makes all ranks of a gang victims if one rank is a victim. All ranks get the deadlines of the most urgent victim.
func (r *reclaimer) addRanks(s *census) {
	first := map[*reclaim.Gang]*victim{}
	for _, u := range s.units {
		if v := r.victims[u.key]; v != nil && u.Gang != nil && (first[u.Gang] == nil || v.Kill.Before(first[u.Gang].Kill)) {
			first[u.Gang] = v
		}
	}
	for _, u := range s.units {
		if v := first[u.Gang]; v != nil && u.State != reclaim.Waiting {
			rank := &victim{owner: v.owner, role: u.Role, amount: u.Amount, charge: reclaim.Only(u.Amount, v.charge)}
			r.victims[u.key] = cmp.Or(r.victims[u.key], rank)
			r.victims[u.key].Deadlines = v.Deadlines
		}
	}
}

// chooseOn chooses the victims on one agent. The launches of one owner are considered together, because
// one victim may make room for several.
func (r *reclaimer) chooseOn(s *census, a *agent) {
	var need, freed resources.Quantities // of the launches so far, and of their victims
	running, total := r.taken(a), reclaim.Amount(a.Total)
	taken := map[*reclaim.Task]bool{}
	for launches := r.deferred[a.ID]; len(launches) > 0; {
		owner, n := launches[0].owner, 1
		for n < len(launches) && launches[n].owner == owner {
			n++
		}
		var candidates []*reclaim.Task
		var available resources.Quantities
		for _, t := range s.byAgent[a.ID] {
			if t.YieldsTo(owner) && !taken[t] {
				candidates = append(candidates, t)
				available = available.Add(t.Amount)
			}
		}
		shortOf := func(need resources.Quantities) resources.Quantities {
			return reclaim.Only(running.Add(need).Minus(total), need).Minus(freed)
		}
		var served []*deferredLaunch
		var shorts []resources.Quantities // for each of them, together with those before it
		var short resources.Quantities    // the last of shorts
		for _, d := range launches[:n] {
			kept := reclaim.Only(r.keptFrom(a, d), d.amount)
			d.urgent = !r.c.now.Before(d.Kill)
			if !available.Contains(shortOf(need.Add(d.amount))) {
				d.hopelessSince = earlier(d.hopelessSince, r.c.now)
				continue
			}
			d.hopelessSince = time.Time{}
			need = need.Add(d.amount)
			short = short.Max(reclaim.Least(shortOf(need.Add(kept)), available))
			served = append(served, d)
			shorts = append(shorts, short)
		}
		candidates = reclaim.SparePartlySafe(candidates, owner, short)
		victims, _ := reclaim.Choose(candidates, short) // succeeds, as checked above
		// Each victim gets the deadlines of the first launch that needs it. Launches of one call share theirs.
		var assigned resources.Quantities
		for i, d := range served {
			if i+1 < len(served) && served[i+1].Deadlines == d.Deadlines || assigned.Contains(shorts[i]) {
				continue
			}
			victims = slices.DeleteFunc(victims, func(t *reclaim.Task) bool { return taken[t] })
			needed, _ := reclaim.Choose(victims, shorts[i].Minus(assigned))
			for _, t := range needed {
				if !taken[t] {
					taken[t] = true
					assigned = assigned.Add(t.Amount)
				}
				if u := s.units[t.Index]; r.victims[u.key] == nil {
					r.victims[u.key] = &victim{
						Deadlines: d.Deadlines, owner: owner, role: t.Role, amount: t.Amount, charge: reclaim.Only(t.Amount, shorts[i]),
					}
				}
			}
		}
		freed = freed.Add(assigned)
		launches = launches[n:]
	}
}

// chosenFor returns the charges of an owner's victims that are not killed yet.
func (r *reclaimer) chosenFor(owner string) (sum resources.Quantities) {
	for _, v := range r.victims {
		if v.owner == owner && !v.killed {
			sum = sum.Add(v.charge)
		}
	}
	return sum
}

// strike kills a victim whose time has come. If a custom executor ignores that, it shuts the executor down.
func (r *reclaimer) strike(u *unit, v *victim) {
	c, a := r.c, r.c.agents[u.key.agent]
	if c.now.Before(v.Kill) || !a.Connected {
		return
	}
	message := fmt.Sprintf(preemptedMessage, v.role)
	grace := max(0, v.Due.Sub(c.now))
	if v.killed {
		if c.now.Sub(v.Due) >= killMargin && c.now.Sub(v.forcedAt) >= forceAgainAfter {
			v.forcedAt = c.now
			r.forceExecutor(a, u, message)
		}
		return
	}
	v.killed = true
	if o := r.owners[v.owner]; o != nil {
		o.Preempt(c.now, v.charge)
		o.Use(c.now, o.Kept(c.now).Add(v.charge.Minus(r.amountOn(a.ID)))) // the owner keeps what its launches leave over
	}
	for _, t := range u.tasks {
		c.preemptTask(t, grace, message, "role", v.role, "for_role", v.owner)
	}
	if u.executor != nil && u.executor.Info.GetType() != v1.ExecutorInfo_DEFAULT { // the default executor ends with its tasks
		c.sendAgent(a, preemptExecutorMessage(u.key.framework, u.executor.ID, grace, message))
	}
}

// preemptTask kills a task, which gets at most the time grace to exit. pairs are further keys and values for the log.
func (c *Core) preemptTask(t *workload.Task, grace time.Duration, message string, pairs ...string) {
	limit := &v1.DrainConfig{MaxGracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(grace.Nanoseconds())}}
	earlier, _ := c.agents[t.Agent].work.Killed(t)
	c.killTask(t, workload.Kill{
		Policy: roster.DrainPolicy(limit, t.Info.GetKillPolicy(), earlier.Policy),
		Reason: v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum(), Message: message,
	})
	c.counts[TasksPreempted]++
	pairs = append([]string{"task_id", string(t.ID), "framework_id", string(t.Framework), "agent_id", string(t.Agent)}, pairs...)
	c.trace(Info, "task preempted", pairs...)
}

// forceExecutor shuts down the custom executor of a victim at once, unless that would hit a persistent volume.
func (r *reclaimer) forceExecutor(a *agent, u *unit, message string) {
	switch {
	case u.Executor != nil && u.Executor.State != reclaim.Pinned:
		id := ids.ExecutorID(u.tasks[0].Info.GetExecutorId().GetValue())
		r.c.sendAgent(a, preemptExecutorMessage(u.key.framework, id, 0, message))
	case u.executor != nil && u.State != reclaim.Pinned:
		r.c.sendAgent(a, preemptExecutorMessage(u.key.framework, u.executor.ID, 0, message))
	}
}

func preemptExecutorMessage(f ids.FrameworkID, id ids.ExecutorID, grace time.Duration, message string) *link.FromMaster {
	m := &link.ShutdownExecutor{FrameworkId: f.Proto(), ExecutorId: id.Proto(), Preempted: message, MaxGraceNanos: grace.Nanoseconds()}
	return &link.FromMaster{Message: &link.FromMaster_ShutdownExecutor{ShutdownExecutor: m}}
}

// dropIfHopeless drops a launch whose agent can't make room, so that its framework tries another. It waits a
// little first, because a borrower is often below its guarantee only between one task and the next.
func (r *reclaimer) dropIfHopeless(a *agent, d *deferredLaunch) bool {
	now := r.c.now
	hopeless := !d.hopelessSince.IsZero() && !now.Before(d.Kill) && now.Sub(d.hopelessSince) >= min(time.Second, d.Due.Sub(d.Kill)/2)
	if !hopeless && now.Sub(d.Due) < giveUpAfter {
		return false
	}
	if o := r.owners[d.owner]; o != nil {
		o.Drop(now)
	}
	r.drop(a, d, "these can no longer be reclaimed on this agent")
	return true
}

// dropUnguaranteed drops the deferred launches that their owner's guarantee no longer covers, the newest of each
// agent first. An operator who takes a guarantee away thus stops the role from preempting.
func (r *reclaimer) dropUnguaranteed() {
	t, quotas := r.tally(), r.c.alloc.Quotas().Quotas()
	for _, id := range sorted.Keys(r.deferred) {
		for _, d := range slices.Backward(slices.Clone(r.deferred[id])) {
			q := quotas[d.owner]
			if q == nil || len(q.Guarantee) == 0 || !q.Guarantee.Contains(reclaim.Only(t.used(d.owner), reclaim.Only(q.Guarantee, d.amount))) {
				r.drop(r.c.agents[id], d, "the role's guarantee no longer covers the launch")
			}
		}
	}
}

// drop ends a deferred launch so that its framework repeats it. why completes the message of its status.
func (r *reclaimer) drop(a *agent, d *deferredLaunch, why string) {
	r.c.counts[LaunchesDropped]++
	r.end(a, d, workload.Outcome{
		State: v1.TaskState_TASK_DROPPED, Reason: v1.TaskStatus_REASON_INVALID_OFFERS,
		Message: "the offer had resources that other roles had borrowed, and " + why + "; launch again",
	})
}

// noticeKey identifies a notice: a framework has at most one for each agent.
type noticeKey struct {
	agent     ids.AgentID
	framework ids.FrameworkID
}

// notice asks a framework to free the resources of its victims on one agent.
type notice struct {
	amount resources.Quantities
	kill   time.Time                 // when the first of them is killed
	offer  *maintenance.InverseOffer // nil unless it is outstanding
}

func addToNotice(notices map[noticeKey]*notice, victimKey victimKey, v *victim) {
	key := noticeKey{victimKey.agent, victimKey.framework}
	if notices[key] == nil {
		notices[key] = &notice{}
	}
	notices[key].amount = notices[key].amount.Add(v.amount)
	notices[key].kill = earlier(notices[key].kill, v.Kill)
}

func sortedNotices(notices map[noticeKey]*notice) []noticeKey {
	return slices.SortedFunc(maps.Keys(notices), func(a, b noticeKey) int {
		return cmp.Or(cmp.Compare(a.framework, b.framework), cmp.Compare(a.agent, b.agent))
	})
}

// updateNotices replaces the notices. It rescinds the inverse offers that are obsolete or ask for too little,
// and sends new ones.
func (r *reclaimer) updateNotices(notices map[noticeKey]*notice) {
	c := r.c
	sent := map[noticeKey]bool{}
	for _, key := range sortedNotices(r.notices) {
		old, f := r.notices[key], c.frameworks.Get(key.framework)
		switch n := notices[key]; {
		case f == nil || !f.Connected:
		case n != nil && old.amount.Contains(n.amount):
			notices[key] = old
			sent[key] = true
		case old.offer != nil:
			c.counts[InverseOffersRescinded]++
			c.send(f, rescindInverseEvent(old.offer.ID))
		}
	}
	for _, key := range sortedNotices(notices) {
		n, f := notices[key], c.frameworks.Get(key.framework)
		switch {
		case sent[key]:
		case !f.Connected:
			delete(notices, key)
		default:
			n.offer = &maintenance.InverseOffer{
				ID: c.newID.offer(), Framework: f.ID, Agent: key.agent, URL: c.agents[key.agent].url,
				Unavailability: &v1.Unavailability{Start: TimeInfo(n.kill)}, Resources: n.amount.Resources().Proto(),
			}
			c.counts[InverseOffersSent]++
			c.send(f, inverseOffersEvent(n.offer.Proto()))
		}
	}
	r.notices = notices
	r.unanswered = map[ids.OfferID]*notice{}
	for _, n := range notices {
		if n.offer != nil {
			r.unanswered[n.offer.ID] = n
		}
	}
}

// answer takes a framework's answer to an inverse offer, and returns that offer, or nil if it is no notice.
// The answer changes nothing: only resources that become free do.
func (r *reclaimer) answer(f ids.FrameworkID, id ids.OfferID) *maintenance.InverseOffer {
	n := r.unanswered[id]
	if n == nil || n.offer.Framework != f {
		return nil
	}
	o := n.offer
	n.offer = nil
	delete(r.unanswered, id)
	return o
}

// inverseOffers returns the outstanding inverse offers, for maintenance and for victims.
func (r *reclaimer) inverseOffers() []*maintenance.InverseOffer {
	all := r.c.inverse.All()
	for _, key := range sortedNotices(r.notices) {
		if o, f := r.notices[key].offer, r.c.frameworks.Get(key.framework); o != nil && f != nil && f.Connected {
			all = append(all, o)
		}
	}
	return all
}

// explain puts what a framework is waiting for, and what it is about to lose, before the other reasons of e.
func (r *reclaimer) explain(e *allocator.Explanation, onlyAgent ids.AgentID) {
	var waits, loses loanSummary
	for id, launches := range r.deferred {
		for _, d := range launches {
			if d.framework == e.Framework && d.role == e.Role && (onlyAgent == "" || id == onlyAgent) {
				waits.add(id, d.amount, d.Due)
			}
		}
	}
	for key, v := range r.victims {
		if key.framework == e.Framework && v.role == e.Role && (onlyAgent == "" || key.agent == onlyAgent) {
			loses.add(key.agent, v.amount, v.Kill)
		}
	}
	e.Reasons = slices.Concat(
		waits.reasons(r.c.now, allocator.WhyReclaiming, "its tasks wait for %v, which borrowers still use; the first starts within %v"),
		loses.reasons(r.c.now, allocator.WhyBorrowed, "another role reclaims %v from it; the first task is preempted in %v"),
		e.Reasons)
}

// loanSummary sums up deferred launches or victims for an explanation.
type loanSummary struct {
	agents map[ids.AgentID]bool
	amount resources.Quantities
	first  time.Time
}

func (s *loanSummary) add(agent ids.AgentID, amount resources.Quantities, at time.Time) {
	if s.agents == nil {
		s.agents = map[ids.AgentID]bool{}
	}
	s.agents[agent] = true
	s.amount = s.amount.Add(amount)
	s.first = earlier(s.first, at)
}

// reasons returns one reason, or none if s is empty. format takes the amount and the time that remains.
func (s *loanSummary) reasons(now time.Time, why allocator.Why, format string) []allocator.Reason {
	if len(s.agents) == 0 {
		return nil
	}
	detail := fmt.Sprintf(format, s.amount, max(0, s.first.Sub(now)).Round(time.Second))
	return []allocator.Reason{{Why: why, Detail: detail, Agents: len(s.agents), Example: sorted.Keys(s.agents)[0]}}
}

package core

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

// The plan of a drain has no rules of its own. A copy of the Core goes through the drain, and the plan reports what has
// happened to it. This file plays the master and the agents for that copy, and drainplan.go watches.
//
// In that cluster, everything takes one tick: a launched task is ready, a killed one has ended, and a step has succeeded.
// Only a replica that is sick or failing at the start stays so.

const (
	tick = time.Second
	// aftermath is how long a rehearsal goes on after the last task has left, while replicas are still missing.
	aftermath = 2 * time.Minute
	// maxTicks bounds the work of a rehearsal. Time in which nothing happens takes no ticks.
	maxTicks = 2000
)

// Scene is the state of a Core at one time. It shares nothing that the Core changes, so any goroutine may use it.
type Scene struct {
	cfg     Config
	records map[string][]byte
	blocked string
	quota   Quota
}

// SceneOf returns the state of c, given its records as for New.
func SceneOf(c *Core, records map[string][]byte) Scene {
	return Scene{cfg: c.cfg, records: records, blocked: c.blocked, quota: c.cluster.quota}
}

// Drain describes the drain to rehearse.
type Drain struct {
	Agents []string // their IDs
	// Grace is the drain's max_grace_period, or nil.
	Grace *time.Duration
	// Cluster is the answer to GET_AGENTS, with the allocated resources.
	Cluster *master.Response_GetAgents
	// Taken has what the replacements of other teams need, by agent ID. Rehearse adds this team's. It must not be nil.
	Taken map[string]resources.Quantities
	// Abort is called before each tick. An error ends the rehearsal, which a team can make very slow. Abort may be nil.
	Abort func() error
}

// stage is the cluster of a rehearsal.
type stage struct {
	Drain
	core   *Core
	now    time.Time
	listed *master.Response_GetAgents      // Cluster, with the drains begun
	free   map[string]resources.Quantities // by ID: the agents that the master would offer
	kills  map[*task]time.Time             // when the master kills each task of a draining agent
	sick   map[*slot]bool                  // their tasks never become ready
	next   []func()                        // what happens at the next tick
	// offering is set unless the framework is suppressed, and fresh is set if the master has offers that were not declined.
	offering, fresh bool
}

// newStage returns a copy of a Core that knows the agents and its tasks. The drain has not begun.
func newStage(now time.Time, from Scene, d Drain) (*stage, error) {
	from.cfg.Seed = ^from.cfg.Seed // The same seed would repeat the IDs of existing tasks.
	c, err := New(from.cfg, from.records)
	if err != nil {
		return nil, err
	}
	c.keeper.Suspend()
	s := &stage{
		Drain: d, core: c, now: now, listed: proto.CloneOf(d.Cluster),
		free: map[string]resources.Quantities{}, kills: map[*task]time.Time{}, sick: map[*slot]bool{},
	}
	for _, a := range s.listed.GetAgents() {
		id := a.GetAgentInfo().GetId().GetValue()
		if slices.Contains(d.Agents, id) {
			a.DrainInfo = &v1.DrainInfo{}
		} else if a.GetActive() && !a.GetDeactivated() && a.DrainInfo == nil {
			s.free[id] = s.usable(a.GetTotalResources()).Minus(s.usable(a.GetAllocatedResources())).Minus(d.Taken[id])
		}
	}
	c.Handle(now, Agents{d.Cluster})
	c.Handle(now, Quota{Limit: from.quota.Limit, Consumed: map[string]resources.Scalar{}})
	for name, amount := range from.quota.Consumed {
		c.cluster.quota.Consumed[name] = amount
	}
	c.Handle(now, Blocked{from.blocked})
	c.Handle(now, Subscribed{})
	for _, id := range sorted.Keys(c.tasks) {
		t := c.tasks[id]
		t.confirmed = true
		if !t.serving() && !t.Stopping && !t.unknown() && !t.unreachable() {
			s.next = append(s.next, func() { s.start(t.ID) })
		}
	}
	c.eachService(func(service *service) {
		for _, sl := range service.slots {
			ailing := sl.Failures > 0 || slices.ContainsFunc(sl.Tasks, func(t *task) bool { return t.Passed || t.Frozen })
			s.sick[sl] = ailing && !slices.ContainsFunc(sl.Tasks, func(t *task) bool { return !t.Ready.IsZero() || t.Stopping })
		}
	})
	return s, nil
}

// usable sums the resources that are not reserved for another role.
func (s *stage) usable(list []*v1.Resource) resources.Quantities {
	return plain(slices.DeleteFunc(slices.Clone(list), func(r *v1.Resource) bool { return reservedForOther(s.core.cfg.Role, r) }))
}

// begin starts the drain as the master does: it announces the end of the tasks that have a notice, and plans all kills.
func (s *stage) begin() {
	c := s.core
	c.Handle(s.now, Agents{s.listed})
	for _, id := range sorted.Keys(c.tasks) {
		t := c.tasks[id]
		if t.node.state != draining || t.unknown() || t.unreachable() {
			continue
		}
		notice := drainNoticeOf(t)
		if s.Grace != nil {
			notice = min(notice, *s.Grace/2)
		}
		s.kills[t] = s.now.Add(notice)
		if notice > 0 {
			status := s.status(t.ID, t.State)
			status.Reason = v1.TaskStatus_REASON_AGENT_DRAINING.Enum()
			t.lives(status)
		}
	}
}

func (s *stage) status(id string, state v1.TaskState) *v1.TaskStatus {
	return &v1.TaskStatus{TaskId: &v1.TaskID{Value: &id}, State: &state, Source: v1.TaskStatus_SOURCE_MASTER.Enum()}
}

// start reports that a task runs, unless it has ended.
func (s *stage) start(id string) {
	if t := s.core.tasks[id]; t != nil && !t.Stopping {
		status := s.status(id, v1.TaskState_TASK_RUNNING)
		status.Healthy = new(!s.sick[t.slot])
		s.core.update(status)
	}
}

// end reports that a task was killed, unless it has ended or its agent is silent.
func (s *stage) end(id string, reason *v1.TaskStatus_Reason) {
	t := s.core.tasks[id]
	if t == nil || t.unknown() {
		return
	}
	if free, offered := s.free[t.Agent]; offered {
		s.free[t.Agent] = free.Add(t.needs)
		s.Taken[t.Agent] = s.Taken[t.Agent].Minus(t.needs)
	}
	for _, q := range t.needs {
		consumed := s.core.cluster.quota.Consumed
		consumed[q.Name] = max(consumed[q.Name]-q.Amount, 0)
	}
	s.fresh = true
	delete(s.kills, t)
	status := s.status(id, v1.TaskState_TASK_KILLED)
	status.Reason, status.Message = reason, new("Killed because its agent was drained")
	s.core.update(status)
}

// withinQuota returns as much of some resources as the team's quota allows.
func (s *stage) withinQuota(all resources.Quantities) (allowed resources.Quantities) {
	quota := s.core.cluster.quota
	for _, q := range all {
		if limit, ok := quota.Limit[q.Name]; ok {
			q.Amount = min(q.Amount, limit-quota.Consumed[q.Name])
		}
		if q.Amount > 0 {
			allowed = append(allowed, q)
		}
	}
	return allowed
}

// offer passes the free resources of all agents to the core.
func (s *stage) offer() {
	var offers []*v1.Offer
	for _, a := range s.listed.GetAgents() {
		info := a.GetAgentInfo()
		id := info.GetId().GetValue()
		o := &v1.Offer{
			Id: &v1.OfferID{Value: &id}, AgentId: info.GetId(), Hostname: info.Hostname, Domain: info.GetDomain(),
			Attributes: info.GetAttributes(), Unavailability: a.GetUnavailability(),
		}
		for _, q := range s.withinQuota(s.free[id]) {
			o.Resources = append(o.Resources, &v1.Resource{
				Name: &q.Name, Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: new(q.Amount.Float())},
			})
		}
		if len(restoreRevocable(o.Resources)) > 0 {
			offers = append(offers, o)
		}
	}
	s.fresh = false
	s.core.Handle(s.now, Offers{offers})
}

// launch performs one launch.
func (s *stage) launch(agent string, l Launch) {
	needs := plain(l.Resources)
	switch {
	case l.Pull:
		status := s.status(l.Task, v1.TaskState_TASK_FINISHED)
		status.Labels = labels.WithExitCode(0)
		s.core.update(status)
	case !s.withinQuota(needs).Contains(needs): // Several offers have each had the rest of the quota.
		s.core.update(s.status(l.Task, v1.TaskState_TASK_DROPPED))
	default:
		s.free[agent] = s.free[agent].Minus(needs)
		s.Taken[agent] = s.Taken[agent].Add(needs)
		for _, q := range needs {
			s.core.cluster.quota.Consumed[q.Name] += q.Amount
		}
	}
	s.next = append(s.next, func() { s.start(l.Task) })
}

// success returns the report of a step that has succeeded.
func (s *stage) success(w Work) Worked {
	report := volumes.Report{Ended: true}
	switch step := w.Step; {
	case step.Take != nil:
		for _, r := range step.Take.Volumes {
			report.Snapshots = append(report.Snapshots, volumes.Snapshot{ID: w.ID + r.Volume, Point: step.Take.Point, Time: s.now})
		}
	case step.Fetch != nil:
		report.Snapshots = []volumes.Snapshot{{ID: step.Fetch.Snapshot, Time: s.now}}
	}
	return Worked{ID: w.ID, Report: report}
}

// step lets the core decide once, and then goes on to the next time at which something happens, but not beyond limit. It calls
// killing before the master kills a task.
func (s *stage) step(limit time.Time, killing func(*task)) {
	if s.offering && s.fresh {
		s.offer()
	}
	effects := s.core.Flush(s.now)
	s.offering = effects.Revive || s.offering && !effects.Suppress
	s.fresh = s.fresh || effects.Revive
	for _, ref := range effects.Kill {
		s.next = append(s.next, func() { s.end(ref.Task, nil) })
	}
	for _, a := range effects.Accept {
		for _, l := range a.Launches {
			s.launch(a.Agent, l)
		}
	}
	for _, w := range effects.Work {
		s.next = append(s.next, func() { s.core.Handle(s.now, s.success(w)) })
	}
	wake := timers.Earliest(effects.Wake, limit)
	var due []*task
	for t, at := range s.kills {
		if wake = timers.Earliest(wake, at); !at.After(s.now) {
			due = append(due, t)
		}
	}
	slices.SortFunc(due, func(a, b *task) int { return cmp.Compare(a.ID, b.ID) })
	for _, t := range due {
		delete(s.kills, t)
		killing(t)
		s.end(t.ID, v1.TaskStatus_REASON_AGENT_DRAINING.Enum())
	}
	if s.busy() {
		wake = s.now
	}
	s.now = latest(wake, s.now.Add(tick))
	s.core.now = s.now
	happening := s.next
	s.next = nil
	for _, happen := range happening {
		happen()
	}
}

// busy reports whether something is about to happen.
func (s *stage) busy() bool { return len(s.next) > 0 || s.offering && s.fresh }

// Package dryrun finds out what a drain would do. It has no rules of its own: a copy of the orchestrator goes through the drain,
// while a simulator plays the master and the agents, and an observer reports what has happened.
//
// In that cluster, everything takes one tick: a launched task is ready, a killed one has ended, and an operation has succeeded.
// Only a replica that is sick or failing at the start stays so.
//
//mezzo:pure package
package dryrun

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/lifecycle"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/status"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/volumemove"
)

const (
	tick = time.Second
	// aftermath is how long a dry run goes on after the last task has left, while replicas are still missing.
	aftermath = 2 * time.Minute
	// longestJob is how long a job runs at most in a dry run, which saves ticks. It exceeds the notice of a replica without data, so
	// the order of their ends is the true one.
	longestJob = 10 * time.Minute
	// maxTicks bounds the work of a dry run. Time in which nothing happens takes no ticks.
	maxTicks = 2000
)

// Scheduler is a copy of a team's scheduler, which has only its records. The dry run changes it.
type Scheduler struct {
	Handle func(time.Time, event.Event)
	Flush  func(time.Time) effect.Effects

	Store   *state.Store
	Volumes *volume.Manager
	Placer  *placement.Placer
	Mover   *volumemove.Mover
	Status  *status.Reporter

	// Block and Quota are those of the original.
	Block event.Blocked
	Quota event.Quota
}

// Drain describes the drain to try.
type Drain struct {
	Agents []string // their IDs
	// Grace is the drain's max_grace_period, or nil.
	Grace *time.Duration
	// JobDeadline is its job_deadline, or 0.
	JobDeadline time.Duration
	// Cluster is the answer to GET_AGENTS, with the allocated resources.
	Cluster *master.Response_GetAgents
	// Taken has what the replacements of other teams need, by agent ID. Run adds this team's. It must not be nil.
	Taken map[string]resources.Quantities
	// Abort is called before each tick. An error ends the dry run, which a team can make very slow. Abort may be nil.
	Abort func() error
}

// simulator is the cluster of a dry run.
type simulator struct {
	Drain
	Scheduler
	now      time.Time
	listed   *master.Response_GetAgents      // Cluster, with the drains begun
	free     map[string]resources.Quantities // by ID: the agents that the master would offer
	kills    map[*state.Task]time.Time       // when the master kills each task of a draining agent
	sick     map[*state.Slot]bool            // their tasks never become ready
	consumed map[string]resources.Scalar     // of the team's quota; the scheduler reads the same map
	next     []func()                        // what happens at the next tick
	// offering is set unless the framework is suppressed, and fresh is set if the master has offers that were not declined.
	offering, fresh bool
}

// newSimulator tells a scheduler of the agents and its tasks. The drain has not begun.
func newSimulator(now time.Time, from Scheduler, d Drain) *simulator {
	store := from.Store
	from.Volumes.Snapshots.Suspend()
	s := &simulator{
		Drain: d, Scheduler: from, now: now, listed: proto.CloneOf(d.Cluster),
		free: map[string]resources.Quantities{}, kills: map[*state.Task]time.Time{}, sick: map[*state.Slot]bool{},
	}
	for _, a := range s.listed.GetAgents() {
		id := a.GetAgentInfo().GetId().GetValue()
		if slices.Contains(d.Agents, id) {
			wait := &v1.DurationInfo{Nanoseconds: new(int64(min(d.JobDeadline, longestJob)))}
			a.DrainInfo = &v1.DrainInfo{Config: &v1.DrainConfig{JobDeadline: wait}}
			a.EstimatedDrainStartTime = &v1.TimeInfo{Nanoseconds: new(now.UnixNano())}
		} else if a.GetActive() && !a.GetDeactivated() && a.DrainInfo == nil {
			s.free[id] = s.usable(a.GetTotalResources()).Minus(s.usable(a.GetAllocatedResources())).Minus(d.Taken[id])
		}
	}
	s.Handle(now, event.Agents{Agents: d.Cluster})
	s.consumed = map[string]resources.Scalar{}
	maps.Copy(s.consumed, from.Quota.Consumed)
	s.Handle(now, event.Quota{Limit: from.Quota.Limit, Consumed: s.consumed})
	s.Handle(now, from.Block)
	s.Handle(now, event.Subscribed{})
	for _, id := range sorted.Keys(store.Tasks) {
		t := store.Tasks[id]
		lifecycle.Confirm(t)
		if !t.Serving() && t.InContact() {
			s.next = append(s.next, func() { s.start(t.ID) })
		}
	}
	store.EachService(func(service *state.Service) {
		for _, sl := range service.Slots {
			ailing := sl.Failures > 0 || slices.ContainsFunc(sl.Tasks, func(t *state.Task) bool { return t.HasBeenReady() || t.Frozen })
			s.sick[sl] = ailing && !slices.ContainsFunc(sl.Tasks, func(t *state.Task) bool { return !t.Ready.IsZero() || t.Stopping })
		}
	})
	return s
}

// usable sums the resources that are not reserved for another role.
func (s *simulator) usable(list []*v1.Resource) resources.Quantities {
	return state.Plain(slices.DeleteFunc(slices.Clone(list), func(r *v1.Resource) bool {
		return state.ReservedForOther(s.Store.Config.Role, r)
	}))
}

// begin starts the drain as the master does: it announces the end of the tasks that have a notice, and plans all kills.
func (s *simulator) begin() {
	s.Handle(s.now, event.Agents{Agents: s.listed})
	for _, id := range sorted.Keys(s.Store.Tasks) {
		t := s.Store.Tasks[id]
		if t.Node.State != state.Draining || !t.InContact() {
			continue
		}
		if s.spares(t) {
			s.kills[t] = s.now.Add(min(s.JobDeadline, longestJob))
			continue
		}
		notice := placement.DrainNotice(t)
		if s.Grace != nil {
			notice = min(notice, *s.Grace/2)
		}
		s.kills[t] = s.now.Add(notice)
		if notice > 0 {
			status := s.status(t.ID, t.State)
			status.Reason = v1.TaskStatus_REASON_AGENT_DRAINING.Enum()
			lifecycle.Live(t, status)
		}
	}
}

// spares reports whether the drain lets a task run until JobDeadline.
func (s *simulator) spares(t *state.Task) bool { return s.JobDeadline > 0 && isJob(t) }

func isJob(t *state.Task) bool { return t.Service().OneOff != nil || t.Slot.Run != 0 }

// timeLeft returns how long a job's task may still run from now on, and false if it has no time limit.
func timeLeft(t *state.Task, now time.Time) (time.Duration, bool) {
	limit, since := t.Version.Spec.Task.TimeLimit, cmp.Or(t.Running, now)
	if i := slices.IndexFunc(t.Service().Runs, func(r *state.Run) bool { return r.Number == t.Slot.Run }); i >= 0 {
		r := t.Service().Runs[i]
		limit, since = t.Version.Spec.Job.Timeout, state.Latest(state.Latest(r.Started, r.Preempted), t.Store().LimitsFrom)
	}
	return max(limit.D()-now.Sub(since), 0), limit > 0
}

func (s *simulator) status(id string, state v1.TaskState) *v1.TaskStatus {
	return &v1.TaskStatus{TaskId: &v1.TaskID{Value: &id}, State: &state, Source: v1.TaskStatus_SOURCE_MASTER.Enum()}
}

// start reports that a task runs, unless it has ended.
func (s *simulator) start(id string) {
	if t := s.Store.Tasks[id]; t != nil && !t.Stopping {
		status := s.status(id, v1.TaskState_TASK_RUNNING)
		status.Healthy = new(!s.sick[t.Slot])
		t.Edit().Unopened = ""
		lifecycle.Handle(s.Store, status)
	}
}

// end reports that a task was killed, unless it has ended or its agent is silent.
func (s *simulator) end(id string, reason *v1.TaskStatus_Reason) {
	t := s.Store.Tasks[id]
	if t == nil || t.Unknown() {
		return
	}
	if free, offered := s.free[t.Agent]; offered {
		s.free[t.Agent] = free.Add(t.Needs)
		s.Taken[t.Agent] = s.Taken[t.Agent].Minus(t.Needs)
	}
	for _, q := range t.Needs {
		s.consumed[q.Name] = max(s.consumed[q.Name]-q.Amount, 0)
	}
	s.fresh = true
	delete(s.kills, t)
	t.Edit().UnwrittenVolumes = "[]" // The plan assumes that its last status reports no first write.
	status := s.status(id, v1.TaskState_TASK_KILLED)
	status.Reason, status.Message = reason, new("Killed because its agent was drained")
	lifecycle.Handle(s.Store, status)
}

// withinQuota returns as much of some resources as the team's quota allows.
func (s *simulator) withinQuota(all resources.Quantities) (allowed resources.Quantities) {
	quota := s.Store.Cluster.Quota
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
func (s *simulator) offer() {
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
		if len(state.RestoreRevocable(o.Resources)) > 0 {
			offers = append(offers, o)
		}
	}
	s.fresh = false
	s.Handle(s.now, event.Offers{Offers: offers})
}

// launch performs one launch.
func (s *simulator) launch(agent string, l effect.Launch) {
	needs := state.Plain(l.Resources)
	switch {
	case l.Pull:
		status := s.status(l.Task, v1.TaskState_TASK_FINISHED)
		status.Labels = labels.WithExitCode(0)
		lifecycle.Handle(s.Store, status)
	case !s.withinQuota(needs).Contains(needs): // Several offers have each had the rest of the quota.
		lifecycle.Handle(s.Store, s.status(l.Task, v1.TaskState_TASK_DROPPED))
	default:
		s.free[agent] = s.free[agent].Minus(needs)
		s.Taken[agent] = s.Taken[agent].Add(needs)
		for _, q := range needs {
			s.consumed[q.Name] += q.Amount
		}
	}
	s.next = append(s.next, func() { s.start(l.Task) })
}

// step lets the core decide once, and then goes on to the next time at which something happens, but not beyond limit. It calls
// killing before the master kills a task, and spares the task if that returns false.
func (s *simulator) step(limit time.Time, killing func(*state.Task) bool) {
	if s.offering && s.fresh {
		s.offer()
	}
	effects := s.Flush(s.now)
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
	for _, op := range effects.Operations {
		s.next = append(s.next, func() { s.Handle(s.now, Success(s.now, op)) })
	}
	wake := timers.Earliest(effects.Wake, limit)
	var due []*state.Task
	for t, at := range s.kills {
		if wake = timers.Earliest(wake, at); !at.After(s.now) {
			due = append(due, t)
		}
	}
	slices.SortFunc(due, state.CompareTasks)
	for _, t := range due {
		delete(s.kills, t)
		if killing(t) {
			s.end(t.ID, v1.TaskStatus_REASON_AGENT_DRAINING.Enum())
		}
	}
	if s.busy() {
		wake = s.now
	}
	s.now = state.Latest(wake, s.now.Add(tick))
	s.Store.SetNow(s.now)
	happening := s.next
	s.next = nil
	for _, happen := range happening {
		happen()
	}
}

// busy reports whether something is about to happen.
func (s *simulator) busy() bool { return len(s.next) > 0 || s.offering && s.fresh }

// Success returns the result of an operation that has succeeded.
func Success(now time.Time, op effect.Operation) event.OperationResult {
	report := volumes.Report{Ended: true}
	switch step := op.Step; {
	case step.Take != nil:
		for _, r := range step.Take.Volumes {
			report.Snapshots = append(report.Snapshots, volumes.Snapshot{ID: op.ID + r.Volume, Point: step.Take.Point, Time: now})
		}
	case step.Fetch != nil:
		report.Snapshots = []volumes.Snapshot{{ID: step.Fetch.Snapshot, Time: now}}
	}
	return event.OperationResult{ID: op.ID, Report: report}
}

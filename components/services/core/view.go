package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/internal/sorted"
)

// The views show the state after the last Flush. An empty project or service selects all. Principal, Role and
// FrameworkID are left empty. The caller must not change the specs in the results.

// selected returns the services that match. It leaves out removed services that have only lost tasks left.
func (c *Core) selected(project, name string) (all []*service) {
	for _, key := range sorted.Keys(c.projects) {
		if project != "" && project != key {
			continue
		}
		for _, s := range c.projects[key].sorted() {
			stopping := func(sl *slot) bool { return slices.ContainsFunc(sl.Tasks, func(t *task) bool { return !t.lost() }) }
			if (name == "" || name == s.Name) && (!s.Removed || slices.ContainsFunc(s.slots, stopping)) {
				all = append(all, s)
			}
		}
	}
	return all
}

// Empty reports whether the core has no service and knows no one-off job, so that it needs no subscription. It may still have volumes.
func (c *Core) Empty() bool {
	return len(c.projects)+len(c.oneOffs.services)+len(c.line.results.byID) == 0
}

// Projects returns the state of services and jobs, with their tasks.
func (c *Core) Projects(now time.Time, project, service string) (all []api.Project) {
	c.now = now
	c.cluster.effort = 0
	for _, s := range c.selected(project, service) {
		if len(all) == 0 || all[len(all)-1].Name != s.Project {
			all = append(all, api.Project{Name: s.Project, Revision: s.project.Revision, Blocked: c.blocked})
		}
		p := &all[len(all)-1]
		p.Services = append(p.Services, s.status().show())
	}
	return all
}

func (s status) show() api.Service {
	v, r := s.current, &s.Rollout
	out := api.Service{
		Name: s.Name, Mode: modeOf(v.spec), Image: v.spec.Task.Image.Name, Version: s.Current, State: s.summarize(), Message: s.explain(),
		Desired: s.Replicas, Size: showSize(s.size(v), &v.spec.Task.Size),
		Rollout: &api.Rollout{Version: r.Version, Outcome: r.Outcome, Message: r.Message, Started: r.Started, Ended: r.Ended},
	}
	out.Digest = v.Digest
	if out.Message == "" && (r.Paused || out.State == api.Failed) {
		out.Message = r.Message
	}
	if out.Message == "" {
		out.Message = missingLease(s.service)
	}
	var pinned string
	out.AnonymousVolumes, pinned = showAnonymous(s.service)
	if out.State == api.Healthy {
		out.Message = cmp.Or(out.Message, pinned)
	}
	if v.spec.Global || v.spec.Job != nil {
		out.Desired = s.census.slots
	}
	if s.Removed || stopped(s.service) {
		out.Desired = 0
	}
	if v.schedule != nil && !stopped(s.service) {
		out.NextRun = v.schedule.Next(s.Job.Scheduled)
	}
	asked := &v.spec.Task.Size
	if size, trusted := s.Profile.Recommend(); trusted && (asked.CPUMilli != 0 || asked.MemMB != 0 || asked.MemLimitMB != 0) {
		recommended := showSize(size, &spec.Size{})
		out.Recommended = &recommended
	}
	out.Ports = showPorts(v.spec.Task.Ports)
	out.LastOutcome = job(s).lastOutcome()
	for _, sl := range s.slots {
		if sl.Last != nil && !sl.Retired {
			out.Tasks = append(out.Tasks, sl.Last.show(sl.Number, sl.Restarts))
		}
		if (!sl.Retired && sl.failing(s.core.now) || sl.inCrashLoop()) && !stopped(s.service) {
			out.Failing++
		}
		if !sl.Retired {
			out.Restarts += sl.Restarts
		}
		for _, t := range sl.Tasks {
			shown := t.show(sl.Number, sl.Restarts)
			// The time of a rebalance limits only the wait for room.
			shown.Moving = t.available() && !t.rebalance.IsZero() && (t.rebalance.After(s.core.now) || sl.staying() != t)
			current := t.version.Template == v.Template
			if current {
				shown.Version = s.Current
			}
			out.Tasks = append(out.Tasks, shown)
			if shown.State == v1.TaskState_TASK_RUNNING.String() {
				out.Running++
			}
			if shown.Ready {
				out.Ready++
			}
			if shown.Ready && current {
				out.UpToDate++
			}
			if shown.Ready && t.hasClosedPort() {
				out.NotListening++
			}
		}
	}
	slices.SortStableFunc(out.Tasks, func(a, b api.Task) int { return cmp.Compare(a.Slot, b.Slot) })
	return out
}

// lastOutcome returns api.Service.LastOutcome.
func (j job) lastOutcome() (outcome api.Outcome) {
	for _, r := range j.runs {
		if r.Outcome == api.Succeeded || r.Outcome == api.GaveUp {
			outcome = r.Outcome
		}
	}
	return outcome
}

// showPorts returns texts such as "127.0.0.1:8080:80/tcp".
func showPorts(ports []spec.Port) (texts []string) {
	for _, p := range ports {
		text := fmt.Sprintf("%d:%d/tcp", p.Published, p.Target)
		if p.UDP {
			text = fmt.Sprintf("%d:%d/udp", p.Published, p.Target)
		}
		if p.HostIP != "" {
			text = p.HostIP + ":" + text
		}
		texts = append(texts, text)
	}
	return texts
}

func (t *taskRecord) show(slot, restarts int) api.Task {
	return api.Task{
		ID: t.ID, Slot: slot, Version: t.Version, AgentID: t.Agent, Host: t.Host, Address: t.Address, State: t.State.String(),
		Ready: t.serving(), Message: t.Message, Restarts: restarts, Started: t.Launched, Ended: t.Ended,
	}
}

// show is like taskRecord.show, but does not report a state that can't be confirmed.
func (t *task) show(slot, restarts int) api.Task {
	out := t.taskRecord.show(slot, restarts)
	if t.unknown() && !t.unreachable() {
		out.State, out.Message = v1.TaskState_TASK_UNKNOWN.String(), "its agent does not answer"
		out.Ready, out.WasReady = false, out.Ready
	} else if !t.confirmed && !t.slot.service.core.cluster.known { // A new leader has only the stored state so far.
		out.Ready, out.WasReady = false, out.Ready
	}
	return out
}

// Versions returns the kept versions of one service, the newest first, or nil if there is no such service.
func (c *Core) Versions(project, service string) (all []api.Version) {
	if s := c.service(project, service); s != nil {
		for _, v := range slices.Backward(s.versions) {
			all = append(all, api.Version{
				Number: v.Number, Created: v.Created, User: v.User, Current: v == s.current, Spec: *v.spec,
				RolledBack: v.RolledBack, RolledBackBy: v.RolledBackBy,
			})
		}
	}
	return all
}

// Spec returns the current version of a service, or nil if there is none.
func (c *Core) Spec(project, service string) *spec.Service {
	if s := c.service(project, service); s != nil && !s.Removed && s.OneOff == nil {
		return s.current.spec
	}
	return nil
}

// Specs returns the specs of all kept versions, of all projects. Their uploads and secrets must be kept.
func (c *Core) Specs() (all []*spec.Service) {
	c.eachServiceAndOneOff(func(s *service) {
		for _, v := range s.versions {
			all = append(all, v.spec)
		}
	})
	return all
}

// Runs returns the kept runs of jobs, the newest first for each job.
func (c *Core) Runs(project, service string) (all []api.Run) {
	for _, s := range c.selected(project, service) {
		for _, r := range slices.Backward(s.runs) {
			out := api.Run{
				Scope: s.scope(), Number: r.Number, Outcome: r.Outcome, Message: r.Message,
				Scheduled: r.Scheduled, Started: r.Started, Ended: r.Ended, Succeeded: r.Succeeded, Failed: r.Failed,
			}
			for _, a := range r.Attempts {
				out.Tasks = append(out.Tasks, a.show(a.Slot, 0))
			}
			for _, sl := range s.slots {
				if sl.Run == r.Number && len(sl.Tasks) > 0 {
					out.Tasks = append(out.Tasks, sl.Tasks[0].show(sl.Number, sl.Restarts))
				}
			}
			all = append(all, out)
		}
	}
	return all
}

// Volumes returns the volumes that a project has made or uses, sorted by name.
func (c *Core) Volumes(project string) (all []api.Volume) {
	for _, name := range sorted.Keys(c.volumes) {
		v := c.volumes[name]
		used := slices.ContainsFunc(sortedServices(v.users), func(s *service) bool { return s.Project == project })
		if v.standIn() || project != "" && v.Project != project && !used {
			continue
		}
		out := api.Volume{Name: name, AgentID: v.Agent, Host: v.Host, Created: v.Created}
		for _, s := range sortedServices(v.users) {
			if s.OneOff != nil {
				out.OneOffs = append(out.OneOffs, s.Name)
			} else {
				out.UsedBy = append(out.UsedBy, s.Name)
			}
		}
		out.Project = v.Project
		out.External, out.Owned = v.External, v.Owned
		out.Protection = c.keeper.Protection(name)
		showTransfer(c, v, &out)
		if v.Agent != "" {
			if n := c.cluster.home(v); n != nil {
				out.AgentID = n.ID
			} else {
				out.Lost = c.cluster.known
			}
		}
		all = append(all, out)
	}
	return all
}

func (v *volume) usedBy() (names []string) {
	for _, s := range sortedServices(v.users) {
		names = append(names, s.Name)
	}
	return names
}

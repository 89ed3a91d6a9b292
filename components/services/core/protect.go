package core

import (
	"cmp"
	"slices"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/components/services/protection"
	"mezzo/internal/sorted"
)

// startPatience is how long a scheduled snapshot waits for a new task that has a hook, which would fail before the task is ready.
const startPatience = 2 * time.Minute

// Snapshots returns the keeper of the team's policies and snapshots. The effects of its commands come with the next Flush.
func Snapshots(c *Core, now time.Time) *protection.Keeper {
	c.now = now
	return c.keeper
}

// ProjectOf returns the project that has made a volume, or "".
func ProjectOf(c *Core, volume string) string {
	if v := c.volumes[volume]; v != nil {
		return v.Project
	}
	return ""
}

// maxEventServices limits api.Event.Services.
const maxEventServices = 16

// AboutVolumes returns e with Services set to the services that mount the given volumes, so that other services don't list the event.
// It returns e unchanged if no volumes are given, or if more than maxEventServices services mount them.
func AboutVolumes(c *Core, e api.Event, volumes ...string) api.Event {
	found := map[string]bool{}
	for _, name := range volumes {
		for s := range cmp.Or(c.volumes[name], &volume{}).services {
			if e.Project == "" || e.Project == s.Project {
				found[s.Name] = true
			}
			if len(found) > maxEventServices {
				return e
			}
		}
	}
	if len(volumes) > 0 {
		e.Services = append([]string{}, sorted.Keys(found)...)
	}
	return e
}

// failsOver reports whether a volume has opted in to an automatic restore after the loss of its machine.
func failsOver(c *Core, volume string) bool {
	p, _ := c.keeper.Policy(volume)
	return p != nil && p.Failover
}

// proposePolicies adds the changes of the policies in a project's file.
func proposePolicies(p *proposal, project *spec.Project) {
	plan := p.core.keeper.PlanFile(project)
	p.plan.Snapshots = plan.Differences
	p.plan.Warnings = append(p.plan.Warnings, plan.Warnings...)
	if plan.Rules > protection.MaxRules {
		p.refuse(errs.Exhausted, "", "the team's files would have %d policies for snapshots, and the limit is %d; "+
			"use `mezzo volumes protect --all` instead", plan.Rules, protection.MaxRules)
	}
	if plan.Apply != nil {
		p.steps = append(p.steps, plan.Apply)
	}
}

// keeperView implements protection.Cluster.
type keeperView struct{ core *Core }

func (k keeperView) Now() time.Time             { return k.core.now }
func (k keeperView) NewStepID() string          { return newStepID(k.core) }
func (k keeperView) Save(key string, value any) { k.core.store.put(key, value) }
func (k keeperView) Full() bool                 { return k.core.store.full() }

func (k keeperView) Report(e api.Event, volume string) {
	k.core.report(AboutVolumes(k.core, e, volume))
}

func (k keeperView) Start(id string, on volumes.Place, step volumes.Step) {
	k.core.effects.Work = append(k.core.effects.Work, Work{ID: id, Agent: on, Step: step})
}

func (k keeperView) Cancel(id string) { k.core.effects.Cancel = append(k.core.effects.Cancel, id) }

func (k keeperView) HasService(project, name string) bool {
	if name == "" {
		return k.core.projects[project] != nil
	}
	s := k.core.service(project, name)
	return s != nil && !s.Removed
}

func (k keeperView) Facts() (f protection.Facts) {
	c := k.core
	for _, n := range c.cluster.sorted() {
		if n.registered() {
			f.Agents = append(f.Agents, protection.Agent{
				Place: n.place(), Zone: n.Zone, Answers: n.verdict == present,
				Open: !n.closed, Accepts: n.state == active && !n.leaving(c.now), DiskBytes: n.diskMB << 20,
			})
		}
	}
	users, tasks := map[*service]bool{}, map[*task]bool{}
	for _, name := range sorted.Keys(c.volumes) {
		v := c.volumes[name]
		if v.standIn() {
			continue
		}
		out := protection.Volume{
			Name: name, Project: v.Project, Created: v.Created, Home: v.place(),
			HasData: v.Exists && v.Agent != "" && len(v.Copies) == 0 && v.Mixed == "",
		}
		if n := c.cluster.nodes[v.Agent]; n != nil && n.registered() {
			out.Home.Host, out.Home.Port = n.Host, n.port
		}
		for t := range v.tasks {
			out.Starting = out.Starting || hookOf(t) != nil && !t.Passed && c.now.Sub(t.Launched) < startPatience
			tasks[t] = true
		}
		for s := range v.users {
			users[s] = true
		}
		f.Volumes = append(f.Volumes, out)
	}
	for t := range tasks { // The order does not matter.
		f.Together = append(f.Together, t.volumes())
	}
	for s := range users {
		f.Together = append(f.Together, forSlot(s.current.volumes, 0))
		if len(s.current.own)+len(anonymousOf(s)) == 0 {
			continue
		}
		for _, sl := range replicasOf(s) {
			f.Together = append(f.Together, sl.volumes(s.current))
		}
	}
	return f
}

// hookOf returns the hook of a task, or nil. A change of the hook replaces no task, so that of the current version counts.
func hookOf(t *task) *spec.SnapshotHook {
	if current := t.slot.service.current; current != nil && current.Template == t.version.Template {
		return current.spec.SnapshotHook
	}
	return t.version.spec.SnapshotHook
}

func (k keeperView) Hooks(names []string) (all []volumes.Hook) {
	seen := map[*task]bool{}
	for _, name := range names {
		for t := range k.core.volumes[name].tasks {
			runs := t.State == v1.TaskState_TASK_RUNNING && !t.Stopping && !t.Frozen
			if h := hookOf(t); h != nil && runs && !seen[t] && slices.Contains(t.writes(), name) {
				seen[t] = true
				all = append(all, volumes.Hook{Task: t.ID, Before: h.Before, After: h.After, Timeout: h.Timeout.D()})
			}
		}
	}
	slices.SortFunc(all, func(a, b volumes.Hook) int { return cmp.Compare(a.Task, b.Task) })
	return all
}

// reservedForOther reports whether a resource is reserved for a role that is neither this one nor above it.
func reservedForOther(role string, r *v1.Resource) bool {
	owner := r.GetRole()
	if stack := r.GetReservations(); len(stack) > 0 {
		owner = stack[len(stack)-1].GetRole()
	}
	return owner != "*" && owner != "" && !resources.Within(role, owner)
}

// roomFor returns the disk of an agent that a role may use. closed is set if all its CPUs, or all its disk, are reserved for others.
func roomFor(role string, total []*v1.Resource) (diskMB int64, closed bool) {
	open, reserved := map[string]float64{}, map[string]bool{}
	for _, r := range total {
		if reservedForOther(role, r) {
			reserved[r.GetName()] = true
		} else if r.Revocable == nil {
			open[r.GetName()] += r.GetScalar().GetValue()
		}
	}
	return int64(min(open["disk"], 1<<40)), reserved["cpus"] && open["cpus"] == 0 || reserved["disk"] && open["disk"] == 0
}

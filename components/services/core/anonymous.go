package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/placement"
	"mezzo/components/services/transfer"
	"mezzo/internal/sorted"
)

// A replica's anonymous volumes, with the VOLUMEs of its image, are named volumes whose names follow from its number (see
// spec.AnonymousName). Only the agent knows which ones a task has, and reports them in the task's statuses:
//
//	unwritten   the core has no record, and the replica can move. But the task may write at any moment, so it stops before
//	            its replacement starts. Its last status then says whether it has.
//	written     the core adds an ordinary volume, which pins the replica. It outlives the replica, like any other.

// disposableKey is how a user declares the anonymous volumes of a service disposable.
const disposableKey = "x-mezzo.disposable_volumes"

// anonymousIndex has the sorted names of the core's anonymous volumes, by the stem of their service and by replica.
type anonymousIndex map[string]map[int][]string

// add lists a volume, if it is an anonymous one.
func (x anonymousIndex) add(name string) {
	stem, number := spec.AnonymousOwner(name)
	if number == 0 {
		return
	}
	if x[stem] == nil {
		x[stem] = map[int][]string{}
	}
	x[stem][number] = slices.Sorted(slices.Values(append(slices.Clip(x[stem][number]), name)))
}

func (x anonymousIndex) remove(name string) {
	stem, number := spec.AnonymousOwner(name)
	if rest := slices.DeleteFunc(slices.Clone(x[stem][number]), func(other string) bool { return other == name }); len(rest) > 0 {
		x[stem][number] = rest
	} else {
		delete(x[stem], number)
	}
	if len(x[stem]) == 0 {
		delete(x, stem)
	}
}

// anonymousOf returns the names of the anonymous volumes that have a record, by the number of the service's replica.
func anonymousOf(s *service) map[int][]string { return s.core.images.anonymous[s.stem] }

// slotWithout returns the replica that would get an anonymous volume of which the core has no record, or nil.
func slotWithout(c *Core, name string) (found *slot) {
	stem, number := spec.AnonymousOwner(name)
	if number == 0 || c.volumes[name] != nil {
		return nil
	}
	c.eachService(func(s *service) {
		if s.stem != stem || s.Removed || !s.current.spec.KeepsVolumes() {
			return
		}
		if i := slices.IndexFunc(s.slots, func(sl *slot) bool { return !sl.Retired && sl.Number == number }); i >= 0 {
			found = s.slots[i]
		}
	})
	return found
}

// awaitedRestore returns the transfer that will give the slot an anonymous volume of which the core has no record, or nil.
func awaitedRestore(sl *slot) *transfer.Transfer {
	c := sl.service.core
	for _, t := range c.cluster.transfers.book.Active() {
		for _, item := range t.Items {
			if c.volumes[item.Name] != nil || !t.Open() {
				continue
			}
			if stem, number := spec.AnonymousOwner(item.Name); stem == sl.service.stem && number == sl.Number {
				return t
			}
		}
	}
	return nil
}

// kept returns the anonymous volumes with data that a task of a version would get in the slot. The result must not be changed.
func (sl *slot) kept(v *version) []string {
	if !v.spec.KeepsVolumes() {
		return nil
	}
	return anonymousOf(sl.service)[sl.Number]
}

// withKept returns the names of some volumes, followed by those of the anonymous ones that are not among them.
func withKept(names, kept []string) []string {
	for _, name := range kept {
		if !slices.Contains(names, name) {
			names = append(slices.Clip(names), name)
		}
	}
	return names
}

// hasAnonymous reports whether the task keeps anonymous volumes, with or without data.
func hasAnonymous(t *task) bool { return t.Unwritten || t.Kept != "" }

// movable reports whether the task can be replaced on another agent by one of a version.
func (t *task) movable(v *version) bool {
	return v.movable() && t.version.movable() && len(t.slot.kept(v)) == 0
}

// setKept changes which anonymous volumes with data the task mounts.
func setKept(t *task, names []string) {
	c := t.slot.service.core
	for _, name := range t.volumes() {
		delete(c.volumes[name].tasks, t)
	}
	t.Kept = strings.Join(names, " ")
	for _, name := range t.volumes() {
		c.volumes[name].tasks[t] = true
	}
}

// noteVolumes handles any status of a task, for what it reports about anonymous volumes.
func noteVolumes(t *task, status *v1.TaskStatus) {
	reported := labels.VolumesOf(status.GetLabels())
	byAgent := status.Source == nil || status.GetSource() != v1.TaskStatus_SOURCE_MASTER
	if len(reported) > 0 || t.Kept != "" && byAgent && status.GetState() == v1.TaskState_TASK_RUNNING {
		takeVolumes(t, reported, isLive(status.GetState()))
	}
}

// takeVolumes records the anonymous volumes of a task, which has ended unless live is set.
func takeVolumes(t *task, reported []labels.Volume, live bool) {
	s, before := t.slot.service, t.taskRecord
	if !t.version.spec.KeepsVolumes() {
		return
	}
	var kept []string
	t.Unwritten = false
	for _, r := range reported {
		switch stem, _ := spec.AnonymousOwner(r.Name); {
		case stem != s.stem || strings.Contains(r.Name, "/") || strings.Contains(r.Name, " "):
		case !r.Written:
			t.Unwritten = true
		case pin(t, r):
			kept = append(kept, r.Name)
		default:
			v := s.core.volumes[r.Name]
			if !t.Stopping || !live {
				s.report(api.VolumeEvent, "%s has a second copy on %s, which is not used; the replica keeps the one on %s", v.title(), t.Host, v.Host)
			}
			if live {
				t.stop("its replica has its data on " + v.Host)
			}
		}
	}
	setKept(t, kept)
	if t.taskRecord != before {
		t.slot.save()
		s.unsettle()
	}
}

// pin records that the task's agent has an anonymous volume with data. It returns false if the volume is on another agent already.
func pin(t *task, r labels.Volume) bool {
	s := t.slot.service
	c := s.core
	v := c.volume(r.Name, s.Project)
	if v.Agent != "" && !v.on(t.node) && !c.cfg.paused() { // After a restore, the task is newer than the record.
		return false
	}
	if v.Target != "" && v.Agent == t.Agent && v.Exists {
		return true
	}
	isNew := v.Target == ""
	v.Target = cmp.Or(readable.Cut(r.Target, maxMessageBytes), "?")
	v.location = location{Agent: t.Agent, Host: t.Host, Port: cmp.Or(t.node.port, v.Port), Touched: true}
	v.Exists = true
	c.saveVolume(v)
	if t.node.leaving(c.now) {
		reviewSoon(c)
	}
	if isNew {
		s.report(api.VolumeEvent, "replica %d has data in %s, so it stays on %s", t.slot.Number, v.Target, v.Host)
	}
	// The core may have replaced the task while its agent was silent, or after a scale down and up.
	for _, sl := range s.slots {
		for _, other := range sl.Tasks {
			if sl.Number == t.slot.Number && other.node != t.node && other.Kept == "" && len(sl.kept(other.version)) > 0 {
				other.stop("its replica has its data on " + v.Host)
			}
		}
	}
	s.unsettle()
	c.stale = true
	return true
}

// eachAnonymous calls f for the anonymous volumes of a project's service that are on an agent, by replica.
func eachAnonymous(c *Core, project, service string, f func(number int, v *volume)) {
	if len(c.images.anonymous) == 0 {
		return
	}
	byReplica := c.images.anonymous[spec.AnonymousStem(project, service)]
	for _, number := range sorted.Keys(byReplica) {
		for _, name := range byReplica[number] {
			if v := c.volumes[name]; v.Agent != "" {
				f(number, v)
			}
		}
	}
}

// checkAnonymous refuses a spec with which a replica could not run where its data is, and warns of data that it leaves behind.
// s is the existing service, or nil.
func checkAnonymous(p *proposal, next *spec.Service, s *service) {
	c, warned := p.core, map[string]bool{}
	most := max(next.MostNumbers(), 0)
	eachAnonymous(c, p.plan.Project, next.Name, func(number int, v *volume) {
		if number > most && !next.Global || warned[v.Target] {
			return
		}
		if hides(next, v) || !next.KeepsVolumes() {
			warned[v.Target] = true
			if s != nil && v.users[s] && !hides(s.current.spec, v) {
				p.warn("%s no longer gets its data in %s, which stays on %s as the volume %s; `mezzo volumes export` copies it, "+
					"and `mezzo volumes rm` deletes it", next.Name, v.Target, v.Host, v.Name)
			}
			if !next.KeepsVolumes() {
				return
			}
		}
		why := ""
		if n := c.cluster.home(v); n != nil && !next.Global {
			if unmet := placement.Of(&next.Placement).Unmet(&n.Agent); unmet != "" {
				why = "which fails the constraint " + unmet
			}
		}
		for _, name := range forSlot(next.Task.Volumes(), number) {
			if other := c.volumes[name]; other != nil && other.Agent != "" && other.Agent != v.Agent && other.Host != v.Host {
				why = fmt.Sprintf("but its volume %s is on %s", name, other.Host)
			}
		}
		if why != "" {
			p.refuse(errs.Conflict, next.Name, "replica %d has %s on %s, %s; to run without that data, set %s", number, v.title(), v.Host, why,
				disposableKey)
		}
	})
}

// hides reports whether a mount of a spec takes the place of an anonymous volume.
func hides(s *spec.Service, v *volume) bool {
	own := func(m spec.Mount) bool { return m.Kind == spec.AnonymousMount && m.Target == v.Target }
	covers := func(m spec.Mount) bool {
		return m.Kind != spec.AnonymousMount && strings.HasPrefix(v.Target+"/", m.Target+"/")
	}
	return !slices.ContainsFunc(s.Task.Mounts, own) && slices.ContainsFunc(s.Task.Mounts, covers)
}

// noteAnonymous adds to the changes of a plan what anonymous volumes mean for them. specs has the new spec of each service.
func noteAnonymous(p *proposal, specs []spec.Service) {
	byName := map[string]*spec.Service{}
	for i := range specs {
		byName[specs[i].Name] = &specs[i]
	}
	for i := range p.plan.Changes {
		change := &p.plan.Changes[i]
		s, next := p.core.service(p.plan.Project, change.Service), byName[change.Service]
		if next == nil || !next.KeepsVolumes() {
			continue
		}
		var targets []string
		eachAnonymous(p.core, p.plan.Project, next.Name, func(number int, v *volume) {
			if (next.Global || number <= next.MostNumbers()) && !hides(next, v) {
				targets = append(targets, cmp.Or(v.Target, v.Name))
			}
		})
		slices.Sort(targets)
		where := readable.Cut(strings.Join(slices.Compact(targets), ", "), maxMessageBytes)
		unwritten := func(t *task) bool { return t.Unwritten }
		if change.Action == api.Adjust && next.SnapshotHook != nil && slices.ContainsFunc(liveTasks(s), unwritten) {
			p.warn("%s has an anonymous volume without data, for which its snapshot_hook does not run; "+
				"`mezzo restart %s` changes that", next.Name, s.title())
		}
		switch {
		case change.Action == api.Create && where != "":
			change.Notes = append(change.Notes, "gets its earlier data in "+where+"; `mezzo down --volumes` deletes that")
		case change.Action != api.Update || next.Update.Order == spec.StopFirst:
		case where != "":
			change.Notes = append(change.Notes, "stops first: it keeps its data in "+where)
		case slices.ContainsFunc(liveTasks(s), hasAnonymous):
			change.Notes = append(change.Notes, "stops first: it may write to an anonymous volume; "+disposableKey+" avoids that")
		}
	}
}

// showAnonymous returns api.Service.AnonymousVolumes, and a sentence about them.
func showAnonymous(s *service) (all []api.AnonymousVolume, text string) {
	pinned := 0
	for _, sl := range s.slots {
		if sl.Retired || len(sl.kept(s.current)) == 0 {
			continue
		}
		pinned++
		for _, name := range sl.kept(s.current) {
			v := s.core.volumes[name]
			all = append(all, api.AnonymousVolume{Name: name, Slot: sl.Number, Target: v.Target, Host: v.Host})
		}
	}
	slices.SortStableFunc(all, func(a, b api.AnonymousVolume) int { return cmp.Compare(a.Slot, b.Slot) })
	switch {
	case pinned == 1 && all[0].Host != "":
		text = fmt.Sprintf("%s.%d stays on %s: it has data in %s", s.Name, all[0].Slot, all[0].Host, cmp.Or(all[0].Target, all[0].Name))
	case pinned > 1:
		text = fmt.Sprintf("%s stay on their agents: they have data in %s", replicasText(pinned), cmp.Or(all[0].Target, all[0].Name))
	}
	return all, text
}

// hasKept reports whether a replica of a submitted service has data in an anonymous volume.
func hasKept(p *proposal, s *spec.Service) bool {
	return s.KeepsVolumes() && len(p.core.images.anonymous[spec.AnonymousStem(p.plan.Project, s.Name)]) > 0
}

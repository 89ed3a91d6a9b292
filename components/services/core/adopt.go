package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/sizing"
)

// After a restore from a backup, the records are older than the cluster, and invariant 1 does not hold: a task that they
// lack is wanted. So the core is paused (Config.Restored). It launches nothing and stops only what a user removes, and
// it adopts each stray as soon as the shell has described it:
//
//	the stray                           the core
//	has the current version             puts it into its slot, and adds a slot if the service was scaled up
//	has another version                 does the same with a placeholder for that version
//	belongs to an unknown service       adds the service, with a placeholder as its current version
//
// A placeholder has what the task shows of its version, above all its volumes, so the rules about writers apply to it.
// It is never launched. A task of another version freezes its service at once, because it may end before the pause does.
// At the end of the pause, Review freezes the other services that the backup describes wrongly.

// pausedReason is why no task is launched during the pause.
const pausedReason = "the masters were restored from a backup; tasks start again after `mezzo backup resume`"

// Found describes a live task of the tenant's framework, as the master lists it.
type Found struct {
	Task, Agent, Host string      // IDs, and the agent's host name
	Project           string      // empty for a one-off job
	Version           uint64      // as the lost masters numbered it
	Slot              int         // the number of its replica
	Run               uint64      // 0 for a service
	Hash              string      // of its spec
	Stopping          bool        // it is being killed
	Size              sizing.Size // what it has reserved, and its limits
	// Spec is what the task shows of its service, with defaults. It has at least the name, the mode and the mounts.
	Spec *spec.Service
	// Volumes are the anonymous volumes that it keeps.
	Volumes []labels.Volume
}

// Adopt records the tasks that the records lack, during the pause. It returns how many it has not adopted yet: it waits for
// a status of each, because the list may be older than the task's end.
func Adopt(c *Core, now time.Time, all []Found) (pending int) {
	c.now = now
	for _, f := range all {
		switch {
		case c.tasks[f.Task] != nil || !c.cfg.paused() || c.cluster.abandoned[f.Task] != "":
		case !c.cluster.strays[f.Agent][f.Task] || c.store.full():
			pending++
		default:
			adopt(c, f)
		}
	}
	return pending
}

func (c Config) paused() bool { return !c.Restored.IsZero() }

// held reports whether the service must keep its tasks, because the records may be older than they are.
func (s *service) held() bool { return s.core.cfg.paused() || s.Frozen != "" }

// blocked returns why the service may launch no task, or "".
func (s *service) blocked() string {
	c := s.core
	if s.OneOff != nil && c.blocked == pausedReason && len(s.current.volumes) == 0 && s.OneOff.Shown.Submitted.After(c.cfg.Restored) {
		return "" // Nothing that the backup lacks concerns it.
	}
	return cmp.Or(c.blocked, s.Frozen)
}

// freeze makes a service keep its tasks until it is submitted again.
func freeze(s *service, why string) {
	s.Frozen = why
	s.Stable = 0 // A failed update must not return to a version that is older than the data.
}

// forbidRollbacks prevents the rollback of updates that were under way at the time of the backup. They may have succeeded since.
func forbidRollbacks(c *Core) {
	c.eachService(func(s *service) {
		if r := &s.Rollout; r.Outcome == api.InProgress && r.Started.Before(c.cfg.Restored) && s.Stable != 0 && s.Stable != s.Current {
			s.Stable = 0
			s.save()
		}
	})
}

func adopt(c *Core, f Found) {
	c.cluster.dropStray(TaskRef{f.Task, f.Agent})
	if f.Project == "" {
		adoptOneOff(c, f)
		return
	}
	var digest string
	f.Spec, digest = splitDigest(f.Spec)
	s := c.service(f.Project, f.Spec.Name)
	if s == nil || s.Removed && s.RemovedAt.Before(c.cfg.Restored) || modeOf(s.current.spec) != modeOf(f.Spec) {
		s = addFoundService(c, f)
	}
	if stopped(s) && s.StoppedAt.Before(c.cfg.Restored) { // A user has started it after the backup.
		stopper{s}.endStop()
		s.save()
	}
	v := s.current
	if f.Hash != v.hash {
		v = placeholder(s, f)
		freeze(s, otherVersion)
	}
	adoptDigest(s, v, f, digest)
	adoptInto(slotFor(s, v, f), v, f)
}

// adoptOneOff gives a found task to its job. In the backup, the job may be missing, waiting, or running an earlier task.
func adoptOneOff(c *Core, f Found) {
	id, retried := api.JobOf(f.Task)
	o := oneOff{c.oneOffs.services[id]}
	if o.service == nil {
		c.author = Author{} // like a placeholder, it has no grant
		c.OneOffs().add(f.Spec, &oneOffRecord{Shown: api.OneOff{ID: id, Name: f.Spec.Name, Submitted: c.now}})
		o.service = c.oneOffs.services[id]
	}
	if len(o.slots) == 0 {
		o.slotSet().add(1)
	}
	r := o.OneOff
	if earlier := o.task(); earlier != nil { // It has ended, or the retry would not have begun.
		earlier.forget()
	}
	o.setLaunched(true)
	r.Arrived, r.Shown.Retried, r.Entry.Expires = true, retried, time.Time{}
	if o.isRank() {
		adoptRank(o)
	}
	r.Shown.State, r.Shown.AgentID, r.Shown.Host = stateName(v1.TaskState_TASK_STAGING), f.Agent, f.Host
	r.Shown.Size = showSize(f.Size, &f.Spec.Task.Size)
	o.changed()
	adoptInto(o.slots[0], o.current, f)
}

// adoptInto puts a found task of a version into a slot.
func adoptInto(sl *slot, v *version, f Found) {
	s, c := sl.service, sl.service.core
	t := &task{asked: c.now, taskRecord: taskRecord{
		ID: f.Task, Version: v.Number, Agent: f.Agent, Host: f.Host, Size: f.Size, State: v1.TaskState_TASK_STAGING, Launched: c.now,
		Unhealthy: v.checked(), Stopping: f.Stopping,
	}}
	t.attach(sl, v, c.cluster.node(f.Agent, f.Host))
	sl.Tasks = append(slices.Clip(sl.Tasks), t)
	sl.Reserved = f.Size
	sl.Done = ""
	sl.save()
	takeVolumes(t, f.Volumes, true /* live */)
	for _, name := range t.volumes() { // The data is where the task is, whatever the backup says.
		vol := c.volumes[name]
		vol.location = location{Agent: f.Agent, Host: f.Host, Port: t.node.port, Touched: true, Constraints: vol.Constraints}
		vol.Former = nil
		vol.Copies = nil
		vol.Mixed = ""
		c.saveVolume(vol)
	}
	c.effects.Reconcile = append(c.effects.Reconcile, t.ref())
	t.report("is adopted: it was launched after the backup")
	s.save()
	s.unsettle()
}

// addFoundService adds the service of a task, or replaces the one that had its name at the time of the backup.
func addFoundService(c *Core, f Found) *service {
	s := c.service(f.Project, f.Spec.Name)
	if s == nil {
		s = c.newService(f.Project, f.Spec.Name)
	}
	s.project.Revision++
	c.store.put("project/"+f.Project, s.project)
	startOver(s)
	v := placeholder(s, f)
	s.begin(v, v.spec.Update)
	s.Rollout.Released = true
	s.Replicas = 0
	return s
}

// placeholder returns the version that stands for that of a task, and adds it if needed.
func placeholder(s *service, f Found) *version {
	hash := cmp.Or(f.Hash, fmt.Sprint("version-", f.Version))
	if v := runningPlaceholder(s, hash); v != nil {
		return v
	}
	if s.current != nil && s.current.StandsFor == hash {
		return s.current
	}
	s.LastVersion = max(s.LastVersion+1, f.Version)
	v := &version{Number: s.LastVersion, Revision: s.project.Revision, Created: s.core.now, Spec: encode(f.Spec), StandsFor: hash}
	if err := v.prepare(s); err != nil {
		panic("services/core: the spec of a found task is invalid: " + err.Error())
	}
	v.Template = fmt.Sprintf("%s.%d", hash, v.Number)
	s.versions = append(s.versions, v)
	s.core.store.put(s.key("version", v.Number), v)
	return v
}

// slotFor returns the slot for a found task of a version, and adds one if needed.
func slotFor(s *service, v *version, f Found) *slot {
	var agent string
	if f.Spec.Global {
		agent = f.Agent
	}
	var run uint64
	if f.Run != 0 && !f.Stopping {
		run = runFor(job{s}, v, f).Number
	}
	same := func(sl *slot) bool {
		return !sl.Retired && sl.Run == run && sl.Agent == agent && (agent != "" || sl.Number == f.Slot)
	}
	empty := func(sl *slot) bool { return !sl.Retired && sl.Run == 0 && sl.Agent == agent && len(sl.Tasks) == 0 }
	for _, fits := range []func(*slot) bool{same, empty} {
		if i := slices.IndexFunc(s.slots, fits); i >= 0 && !f.Stopping {
			s.slots[i].Number = f.Slot
			return s.slots[i]
		}
	}
	sl := s.slotSet().add(f.Slot)
	sl.Agent, sl.Run, sl.Retired = agent, run, f.Stopping
	if f.Run == 0 && agent == "" {
		s.Replicas = max(s.Replicas, len(slices.DeleteFunc(slices.Clone(s.slots), func(sl *slot) bool { return sl.Retired })))
	}
	return sl
}

// runFor returns the active run of a found task, and adds it if needed.
func runFor(j job, v *version, f Found) *run {
	active := j.activeRuns()
	var r *run
	if i := slices.IndexFunc(active, func(r *run) bool { return cmp.Or(r.StandsFor, r.Number) == f.Run }); i >= 0 {
		r = active[i]
	} else {
		j.Job.LastRun = max(j.Job.LastRun, f.Run-1)
		r = j.addRun(time.Time{})
		r.Version, r.StandsFor = v.Number, f.Run
	}
	if v.Template == j.current.Template {
		j.Job.Template = v.Template // It must not run again.
	}
	r.Begun = max(r.Begun, f.Slot)
	j.saveRun(r)
	return r
}

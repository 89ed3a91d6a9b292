package sim

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/network/view"
	"mezzo/orchestrator/taskinfo"
)

// quietTime is how long a cluster at rest must launch nothing but scheduled runs.
const quietTime = 15 * time.Second

// awaitRest runs the cluster after the last fault, until it has what the user was promised, and stays that way.
func (w *world) awaitRest() {
	healed, bound := w.elapsed, w.options.Bounds.Rest
	for {
		why, placings := w.whyRestless(healed), w.checks.placings
		if why == "" {
			w.pass(quietTime)
			if why = w.whyRestless(healed); why == "" && placings == w.checks.placings {
				w.checks.checkCores()
				return
			}
		}
		if w.backups.restores > 0 && slices.ContainsFunc(w.machines, (*machine).awaitsSubnet) { // see docs/design/rare-bugs.md
			bound = w.options.Bounds.Rest + view.SubnetPatience
		}
		if w.elapsed-healed > bound {
			if w.user.draining != nil && (w.file.blocksDrains || w.file.hasOrphans() || w.backups.restores > 0) {
				return
			}
			w.fail(Restless, "%v after the last fault: %s", bound, cmp.Or(why, "tasks are still launched"))
		}
		w.pass(3 * time.Second)
	}
}

// awaitsSubnet reports whether a launch on m waits because its agent has no subnet.
func (m *machine) awaitsSubnet() bool {
	waits := func(c *container) bool { return !c.started }
	return m.agent != nil && !m.agent.routes.view.Config().Subnet.IsValid() && slices.ContainsFunc(m.containers, waits)
}

func (w *world) runningByService() map[string][]*container {
	all := map[string][]*container{}
	for _, c := range w.running() {
		all[c.task.service] = append(all[c.task.service], c)
	}
	return all
}

// whyRestless returns a reason why the cluster is not at rest, or "". healed is when the faults ended.
func (w *world) whyRestless(healed time.Duration) string {
	t, u := w.leader(), w.user
	switch {
	case t == nil:
		return "no master leads"
	case t.paused:
		return "the pause after the restore is not over"
	case len(u.requests) > 0:
		return "a request has no answer"
	case u.draining != nil:
		return u.draining.host.name + " can't be reactivated"
	case u.replacing != nil:
		return "the lost agent of " + u.replacing.host.name + " is not removed yet"
	}
	active := 0
	for _, a := range t.core.Snapshot().Sort().Agents {
		if a.Active() {
			active++
		}
	}
	if active != len(w.machines) {
		return fmt.Sprintf("%d agents are active", active)
	}
	if why := cmp.Or(w.whyMiscounted(t), w.whyRunning(t), w.whyTransferring(t.tenant), w.file.whyWaiting(t.tenant)); why != "" {
		return why
	}
	if why := cmp.Or(w.site.whyUnsettled(t.tenant), w.receiver.whyWaiting(t.tenant)); why != "" {
		return why
	}
	shown, running := map[string]api.Service{}, w.runningByService()
	for _, p := range t.tenant.core.Projects(t.tenant.host.now(), "", "") {
		for _, s := range p.Services {
			shown[s.Name] = s
		}
	}
	for _, name := range sorted.Keys(u.services) {
		s, exists := shown[name]
		var why string
		want := u.services[name]
		removed := want.spec == nil || !exists && u.undone[name] // by the user, or with a failed release
		switch {
		case removed && (exists || len(running[name]) > 0):
			why = "it was removed"
		case removed:
		case !exists:
			w.fail(Lost, "the service %s has vanished", name)
		case want.spec.Job != nil && u.crashed[name]: // it may have gone back with a release
			why = w.whyUnfinished(t.tenant.core.Spec(project, name), s, running[name], healed)
		case want.spec.Job != nil:
			why = w.whyUnfinished(want.spec, s, running[name], healed)
		default:
			// A crash fails an update, and so may faults that last beyond its deadline.
			mayFail := u.crashed[name] || healed-want.at > spec.DefaultDeadline.D()-time.Minute
			why = w.whyUnsettled(want, s, running[name], mayFail)
		}
		if why != "" {
			return fmt.Sprintf("%s: %s; it is %s, with %d of %d ready (%s)", name, why, s.State, s.Ready, s.Desired, s.Message)
		}
	}
	return ""
}

// whyRunning returns why a one-off job is not over, or "".
func (w *world) whyRunning(t *term) string {
	for _, id := range w.user.oneOffs {
		job, known := w.user.oneOff(t, id)
		task := w.checks.tasks[api.TaskOf(id, job.Retried)]
		switch {
		case !known && w.elapsed < api.OneOffRetention:
			w.fail(Lost, "the one-off job %s has vanished", id)
		case known && job.Ended.IsZero():
			return fmt.Sprintf("%s is %s: %s", id, job.State, job.Message)
		case task != nil && task.container != nil && task.container.running:
			return fmt.Sprintf("%s is %s, but still runs", id, job.State)
		case job.Succeeded() && job.Array.Count == 0 && (task == nil || !task.succeeded):
			w.fail(Lost, "%s is shown as finished, but has not succeeded", id)
		case known:
			w.checks.checkEnd(job, task)
		}
	}
	return ""
}

// whyUnfinished returns why a job is not at rest, or "". One with a schedule must have begun a run since the faults ended.
func (w *world) whyUnfinished(want *spec.Service, shown api.Service, running []*container, healed time.Duration) string {
	var latest time.Duration
	succeeded := 0
	for _, t := range w.checks.tasks {
		if t.label(labelJob) == want.Task.Labels[labelJob] && t.container != nil {
			latest = max(latest, t.began)
			if t.succeeded {
				succeeded++
			}
		}
	}
	switch scheduled := want.Job.Schedule != ""; {
	case scheduled && latest <= healed:
		return "no run has begun"
	case scheduled:
	case len(running) > 0 || shown.State != api.Completed && shown.State != api.Failed:
		return "its run has not ended"
	case shown.State == api.Completed && succeeded < want.Job.Completions:
		w.fail(Lost, "%s is shown as completed, but only %d of %d tasks have succeeded", want.Name, succeeded, want.Job.Completions)
	}
	return ""
}

// whyUnsettled returns why a service is not at rest, or "". If its update may fail, any version will do.
func (w *world) whyUnsettled(p *promise, shown api.Service, running []*container, mayFail bool) string {
	want := p.spec
	replicas := want.Replicas
	returned := shown.Rollout.Outcome == api.RolledBack || shown.Rollout.Outcome == api.GaveUp && shown.Version != shown.Rollout.Version
	if want.Global {
		replicas = len(w.machines)
	} else if mayFail && (returned || p.returned || p.restarted) { // the earlier version has its own number
		replicas = shown.Desired
	} else if p.returned && p.scaled != nil && shown.Desired == *p.scaled {
		replicas = shown.Desired
	}
	if len(running) != replicas || shown.Ready != replicas {
		return fmt.Sprintf("%d of %d replicas run", len(running), replicas)
	}
	if shown.Rollout.Outcome == api.InProgress || !mayFail && shown.State != api.Healthy {
		return "its update is not over"
	}
	var backends []netip.Addr
	for _, c := range running {
		backends = append(backends, c.address)
		image := c.task.image()
		if !mayFail && (image != want.Task.Image.Name || c.memBytes != want.Task.Size.MemLimitMB<<20) {
			return fmt.Sprintf("%s has %s and %d MiB; the update has %s: %s", c.task.id, image, c.memBytes>>20, shown.Rollout.Outcome,
				shown.Rollout.Message)
		}
	}
	slices.SortFunc(backends, netip.Addr.Compare)
	for _, c := range w.running() { // each agent with a task of the project must know them
		if r := c.host.agent.routes; c.task.label(taskinfo.LabelProject) != "" && !slices.Equal(r.backends(want.Name), backends) {
			return fmt.Sprintf("%s sends its traffic to %v, not to %v", c.host.name, r.backends(want.Name), backends)
		}
	}
	return ""
}

// backends returns the addresses to which the kernel sends the traffic of a service.
func (r *router) backends(service string) []netip.Addr {
	for _, network := range r.snapshot.Networks() {
		for s := range network.Services() {
			if s.Name == taskinfo.ServiceName(project, service) {
				return r.frontends[s.Address]
			}
		}
	}
	return nil
}

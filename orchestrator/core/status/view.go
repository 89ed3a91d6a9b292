package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/edits"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// The views show the state after the last Flush. An empty project or service selects all. Principal, Role and
// FrameworkID are left empty. The caller must not change the specs in the results.

// selected returns the services that match. It leaves out removed services that have only lost tasks left.
func (rep *Reporter) selected(project, name string) (all []*state.Service) {
	for _, key := range sorted.Keys(rep.store.Projects) {
		if project != "" && project != key {
			continue
		}
		for _, s := range rep.store.Projects[key].Sorted() {
			visible := !s.Removed || s.HasReachableTask()
			if (name == "" || name == s.Name) && visible {
				all = append(all, s)
			}
		}
	}
	return all
}

// Projects returns the state of services and jobs, with their tasks.
func (rep *Reporter) Projects(now time.Time, project, service string) (all []api.Project) {
	rep.store.SetNow(now)
	rep.store.Budget.Reset()
	for _, s := range rep.selected(project, service) {
		if len(all) == 0 || all[len(all)-1].Name != s.Project {
			all = append(all, api.Project{Name: s.Project, Revision: s.Parent.Revision, Blocked: rep.store.Blocked()})
		}
		p := &all[len(all)-1]
		p.Services = append(p.Services, rep.show(s))
	}
	return all
}

func (rep *Reporter) show(s *state.Service) api.Service {
	v, r := s.Current, &s.Rollout
	m := rep.explain(s)
	out := api.Service{
		Name: s.Name, Mode: state.ModeOf(v.Spec), Image: v.Spec.Task.Image.Name, Version: s.CurrentNumber, State: Summarize(s),
		Message: m.Text, Reason: m.Reason, Detail: m.Detail,
		Desired: s.Replicas, Size: state.ShowSize(s.Size(v), &v.Spec.Task.Size),
		Rollout: &api.Rollout{Version: r.Version, Outcome: r.Outcome(), Message: r.Message, Started: r.Started, Ended: r.Ended},
	}
	out.Digest, out.Release, out.Rollout.Release = v.Digest, v.Release(), r.Release
	out.ReleasedBy, out.Released = v.Origin()
	out.RolledBack, out.RolledBackBy = v.RolledBack, v.RolledBackBy
	if v.Spec.Job != nil {
		out.User = v.User
	}
	if out.Size.Cores > 0 {
		out.Size.CPUs = s.Store.Cluster.LeastCharge(v.Needs(s.Size(v))).Get("cpus").Float()
	}
	hasFailed := out.State == api.Failed || out.State == api.IsDown
	if out.Message == "" && (r.IsPaused() || hasFailed || failedWithOldFiles(s)) {
		out.Message = r.Message
	}
	if out.Message == "" {
		out.Message = rep.volumes.MissingLease(s)
	}
	if why := s.WhyUnmigrated(); why != "" && !s.Removed && (s.Stopped() || !r.InProgress()) {
		out.Message = join(out.Message, why+state.LackAdvice)
	}
	out.Message = join(out.Message, revertedText(s))
	var pinned string
	out.AnonymousVolumes, pinned = volume.ShowAnonymous(s)
	if out.State == api.Healthy {
		if transfer, _ := rep.mover.Explain(s); transfer == "" { // A transfer may be about to separate the replicas.
			out.Message = join(out.Message, volume.DescribeSharing(s))
		}
		out.Message = cmp.Or(out.Message, pinned)
	}
	if v.Spec.Global || v.Spec.Job != nil {
		out.Desired = s.Counts.Slots
	}
	if s.Removed || s.Stopped() {
		out.Desired = 0
	}
	if v.Schedule != nil && !s.Stopped() {
		out.NextRun = v.Schedule.Next(s.ScheduledUpTo())
	}
	asked := &v.Spec.Task.Size
	namesSize := asked.CPUMilli != 0 || asked.MemMB != 0 || asked.MemLimitMB != 0
	if size, trusted := s.Profile.Recommend(); trusted && namesSize {
		recommended := state.ShowSize(size, &spec.Size{})
		out.Recommended = &recommended
	}
	out.Ports = ShowPorts(v.Spec.Task.Ports)
	out.StaleMounts = edits.Show(s)
	out.LastOutcome = lastOutcome(s)
	out.LastSuccess, out.Overdue = s.Job.Succeeded, rep.showOverdue(s)
	if out.Overdue != nil {
		out.Message = join(overdueText(s), cmp.Or(out.Message, out.Overdue.Cause))
	}
	out.Interrupted = s.Gap.Planned && !s.Gap.Down && !s.Gap.Since.IsZero()
	out.Outage, out.CrashLoop, out.FailedRun = rep.showOutage(s), showCrashLoop(s), showFailedRun(s)
	for _, sl := range s.Slots {
		if sl.Last != nil && !sl.Retired {
			out.Tasks = append(out.Tasks, showRecord(s, sl.Last, sl.Number, sl.Restarts))
		}
		fails := !sl.Retired && failing(sl, rep.store.Now) || InCrashLoop(sl)
		if fails && !s.Stopped() {
			out.Failing++
		}
		if !sl.Retired {
			out.Restarts += sl.Restarts
		}
		for _, t := range sl.Tasks {
			shown := showTask(t, sl.Number, sl.Restarts)
			// The time of a rebalance limits only the wait for room.
			rebalances := !t.Rebalance.IsZero() && (t.Rebalance.After(rep.store.Now) || sl.Staying() != t)
			shown.Moving = t.Available() && (rebalances || rep.mover.Separates(t))
			current := t.Version.Template == v.Template
			if current {
				shown.Version, shown.Release = s.CurrentNumber, out.Release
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
			if shown.Ready && hasClosedPort(t) {
				out.NotListening++
			}
		}
	}
	slices.SortStableFunc(out.Tasks, func(a, b api.Task) int { return cmp.Compare(a.Slot, b.Slot) })
	return out
}

// lastOutcome returns api.Service.LastOutcome.
func lastOutcome(j *state.Service) (outcome api.Outcome) {
	for _, r := range j.Runs {
		if r.Outcome == api.Succeeded || r.Outcome == api.GaveUp {
			outcome = r.Outcome
		}
	}
	return outcome
}

// ShowPorts returns texts such as "127.0.0.1:8080:80/tcp". It leaves out the host names of sites.
func ShowPorts(ports []spec.Port) (texts []string) {
	for _, p := range ports {
		if p.Host != "" {
			continue
		}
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

func showRecord(s *state.Service, t *state.TaskRecord, slot, restarts int) api.Task {
	return api.Task{
		ID: t.ID, Slot: slot, Version: t.VersionNumber, AgentID: t.Agent, Host: t.Host, Address: t.Address, State: t.State.String(),
		Ready: t.Serving(), Message: t.Message, Restarts: restarts, Started: t.Launched, Ended: t.Ended,
		Release: s.Version(t.VersionNumber).Release(),
	}
}

// showTask is like showRecord, but does not report a state that can't be confirmed.
func showTask(t *state.Task, slot, restarts int) api.Task {
	out := showRecord(t.Service(), &t.TaskRecord, slot, restarts)
	if t.Silent() {
		out.State, out.Message = v1.TaskState_TASK_UNKNOWN.String(), "its agent does not answer"
		out.Ready, out.WasReady = false, out.Ready
	} else if t.ShimIsSilent() {
		out.HealthUnknown, out.Message = true, t.Shim.Explain(t.Host)
		out.Ready, out.WasReady = false, out.Ready
	} else if !t.Confirmed && !t.Store().Cluster.Known { // A new leader has only the stored state so far.
		out.Ready, out.WasReady = false, out.Ready
	}
	return out
}

// Versions returns the kept versions of one service, the newest first, or nil if there is no such service.
func (rep *Reporter) Versions(project, service string) (all []api.Version) {
	if s := rep.store.Service(project, service); s != nil {
		for _, v := range slices.Backward(s.Versions) {
			shown := *v.Spec
			if v.IsPreemptible != nil && !*v.IsPreemptible { // A client may submit the spec again, as `mezzo run SERVICE` does.
				shown.Task.Size.Revocable = false
			}
			var base uint64
			if b := v.Base(); b != nil {
				base = b.Number
			}
			all = append(all, api.Version{
				Base: base, Number: v.Number, Release: v.Release(), Created: v.Created, User: v.User, Current: v == s.Current, Spec: shown,
				Failed: v.Failure != "", Failure: v.Failure, RolledBack: v.RolledBack, RolledBackBy: v.RolledBackBy,
			})
		}
	}
	return all
}

// Runs returns the kept runs of jobs, the newest first for each job.
func (rep *Reporter) Runs(project, service string) (all []api.Run) {
	for _, s := range rep.selected(project, service) {
		for _, r := range slices.Backward(s.Runs) {
			out := api.Run{
				Scope: s.Scope(), Number: r.Number, Outcome: r.Outcome, Message: r.Message,
				Scheduled: r.Scheduled, Started: r.Started, Ended: r.Ended, Succeeded: r.Succeeded, Failed: r.Failed,
			}
			for _, a := range r.Attempts {
				out.Tasks = append(out.Tasks, showRecord(s, &a.TaskRecord, a.Slot, 0))
			}
			for _, sl := range s.Slots {
				if sl.Run == r.Number && len(sl.Tasks) > 0 {
					out.Tasks = append(out.Tasks, showTask(sl.Tasks[0], sl.Number, sl.Restarts))
				}
			}
			all = append(all, out)
		}
	}
	return all
}

// Quarantined returns the names of the services that are set aside, each with its reason.
func (rep *Reporter) Quarantined() (all [][2]string) {
	rep.store.EachService(func(s *state.Service) {
		if s.IsQuarantined() {
			all = append(all, [2]string{s.Project + "/" + s.Name, s.Quarantine})
		}
	})
	return all
}

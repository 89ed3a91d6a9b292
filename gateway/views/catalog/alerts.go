package catalog

import (
	"cmp"
	"fmt"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/api/mezzo/webhooks"
)

// This file has the judgements that both the page and webhooks report. Each is a webhooks.Alert, whose texts quote no task. The
// page shows the bad ones (attention.go), and may add the full message.

// Alerts returns the judgements of one team's services and volumes, and of its one-off jobs that have failed.
func Alerts(o ExternalState, failed services.FailedJobs) (all []webhooks.Alert) {
	for i := range o.Services {
		x := &o.Services[i]
		if x.Kind == api.KindService {
			all = append(all, x.judgeOutage(), x.judgeCrashLoop())
		}
		if x.HasNextRun || x.Overdue != nil {
			all = append(all, x.judgeSchedule())
		}
		if x.FailedRun != nil {
			all = append(all, x.judgeRun())
		}
		if x.FailedRelease != nil {
			all = append(all, x.judgeRelease())
		}
	}
	all = append(all, judgeVolumes(o)...)
	if failed.Count > 0 {
		all = append(all, judgeOneOffs(failed))
	}
	return all
}

// problemOf returns the page's entry for an alert. detail replaces the cause, unless it is empty.
func problemOf(a webhooks.Alert, target api.Ref, detail string) api.Problem {
	return api.Problem{Title: a.Title, Detail: cmp.Or(detail, a.Cause), Next: a.Next, Since: a.Since, Critical: true, Target: target}
}

func (x *Service) judgeOutage() webhooks.Alert {
	a := webhooks.Alert{Topic: webhooks.Outage, Subject: x.Name, Verdict: webhooks.Good}
	switch {
	case x.Outage != nil:
		a.Verdict, a.Title = webhooks.Bad, x.Name+" is down"
		a.Since, a.Cause, a.Next = x.Outage.Since, x.Outage.Cause, x.Outage.Next
	case !x.ShouldRun || services.State(x.State) == services.Completed:
		a.Title = x.Name + " is no longer meant to run"
	case !x.Serves:
		a.Verdict = webhooks.Unknown
	default:
		a.Title = x.Name + " is up again"
	}
	return a
}

func (x *Service) judgeCrashLoop() webhooks.Alert {
	a := webhooks.Alert{Topic: webhooks.CrashLoop, Subject: x.Name, Verdict: webhooks.Unknown}
	switch {
	case x.CrashLoop != nil:
		a.Verdict, a.Title, a.Cause, a.Next = webhooks.Bad, x.Name+" keeps crashing", x.CrashLoop.Cause, x.CrashLoop.Next
		if x.Release != 0 {
			a.Title += fmt.Sprint(" in release ", x.Release)
		}
	case x.Well || !x.ShouldRun:
		a.Verdict, a.Title = webhooks.Good, x.Name+" has stopped crashing"
	}
	return a
}

// judgeSchedule judges whether a scheduled job gets its work done.
func (x *Service) judgeSchedule() webhooks.Alert {
	a := webhooks.Alert{Topic: webhooks.Overdue, Subject: x.Name, Verdict: webhooks.Good, Title: x.Name + " is no longer overdue"}
	if o := x.Overdue; o != nil {
		a.Verdict, a.Title = webhooks.Bad, x.Name+" is overdue"
		a.Since, a.Cause, a.Next = o.Since, "no run has succeeded for two of its periods; "+o.Cause, o.Next
	}
	return a
}

// judgeRun judges the FailedRun. A later run that has succeeded solves it.
func (x *Service) judgeRun() webhooks.Alert {
	f := x.FailedRun
	a := webhooks.Alert{
		Topic: webhooks.Job, Subject: x.Name, Number: f.Number, Since: f.Time,
		Title: x.Name + " has failed", Cause: f.Cause, Next: cmp.Or(f.Next, "run `mezzo logs "+x.Name+"`"),
	}
	if x.Kind == api.KindJob {
		a.Title = fmt.Sprintf("Run %d of %s has failed", f.Number, x.Name)
	}
	if x.Well {
		a.Verdict = webhooks.Good
	}
	return a
}

func (x *Service) judgeRelease() webhooks.Alert {
	r, f := x.FailedRelease, x.FailedRelease.Failure
	a := webhooks.Alert{
		Topic: webhooks.Release, Subject: x.Project, Number: r.Number, Since: f.Time,
		Title: fmt.Sprintf("Release %d of %s by %s has failed", r.Number, x.Project, r.User),
		Cause: f.Service + ": " + cmp.Or(f.Brief, "it has not become ready"), Next: cmp.Or(f.Next, "run `mezzo describe "+x.Project+"`"),
	}
	if f.WentBackTo != 0 {
		a.Title += fmt.Sprintf(", and the project was rolled back to release %d", f.WentBackTo)
	} else {
		a.Title += ", and was not rolled back"
	}
	return a
}

func judgeSnapshots(v *api.Volume) webhooks.Alert {
	a := webhooks.Alert{Topic: webhooks.Snapshots, Subject: v.Name, Verdict: webhooks.Good}
	switch {
	case v.Failing():
		a.Verdict, a.Title = webhooks.Bad, "The snapshots of "+v.Name+" are "+v.Protection.Words()
		a.Cause, a.Next = "it has no good snapshot", "run `mezzo volumes`"
		if !v.Snapshot.IsZero() {
			a.Cause = "its last good snapshot is from " + v.Snapshot.UTC().Format(time.DateTime) + " UTC"
		}
		if v.State == api.VolumeLost {
			a.Cause += ", and its machine " + v.Host + " is lost"
		}
	case v.Protection == api.VolumeProtected:
		a.Title = v.Name + " has a good snapshot again"
	case v.Protection == api.VolumeOff:
		a.Title = v.Name + " no longer gets snapshots"
	default:
		a.Verdict = webhooks.Unknown
	}
	return a
}

// judgeOneOffs describes the failures that the page's history of the queue shows. They are past, so the verdict is never bad.
func judgeOneOffs(failed services.FailedJobs) webhooks.Alert {
	job := &failed.Latest
	a := webhooks.Alert{
		Topic: webhooks.Job, Subject: webhooks.OneOffs, Verdict: webhooks.Good, Number: failed.Serial, Since: job.Ended,
		Title: "Job " + cmp.Or(job.Name, job.ID) + " has failed", Next: "run `mezzo queue history --failed`",
	}
	if failed.Count > 1 {
		a.Title = fmt.Sprintf("%d jobs have failed, last %s", failed.Count, cmp.Or(job.Name, job.ID))
	}
	switch {
	case job.Array.Count > 0 && !job.Gang:
		a.Cause = fmt.Sprintf("%d of its %d elements did not succeed", job.Array.FailedCount, job.Array.Count)
	case job.Shim != "":
		a.Cause, a.Next = "its "+job.Shim.Cause(job.Host), job.Shim.Next(job.Host)
	case job.ExitCode != nil:
		a.Cause = fmt.Sprintf("it exited with code %d", *job.ExitCode)
	default:
		a.Cause = "it has ended as " + job.State
	}
	return a
}

// ShimAlerts returns the judgements of the shims that have one team's tasks. The web UI gets its entries from the tasks instead.
func ShimAlerts(faults []services.ShimFault) (all []webhooks.Alert) {
	for _, f := range faults {
		tasks := "task " + f.Task
		if f.Tasks > 1 {
			tasks = fmt.Sprintf("%s and %d more", tasks, f.Tasks-1)
		}
		a := webhooks.Alert{
			Topic: webhooks.StuckShim, Subject: "The " + f.Fault.Name(f.Host), Title: "The health of " + tasks + " is unknown",
			Cause: "the " + f.Fault.Cause(f.Host), Next: f.Fault.Next(f.Host),
		}
		if f.Fault == labels.DeadShim { // The death is past, so the verdict is never bad.
			a.Topic, a.Verdict, a.Since, a.Title = webhooks.DeadShim, webhooks.Good, f.Ended, "Lost "+tasks
		}
		all = append(all, a)
	}
	return all
}

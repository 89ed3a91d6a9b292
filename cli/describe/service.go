package describe

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/logs"
)

func (x *describer) namedService(ctx context.Context, ref string) error {
	c, err := resolve.LoadCatalog(ctx, x.d, x.op, services.Scope{})
	if err != nil {
		return err
	}
	s, err := c.Find(ref)
	if err != nil {
		return err
	}
	return x.service(ctx, s)
}

// service describes a service with its replicas and releases, or lists the services of a project.
func (x *describer) service(ctx context.Context, sel resolve.Selection) error {
	if err := resolve.AddJobTasks(ctx, x.op, sel.Project); err != nil {
		return err
	}
	if x.teamFlag && !x.json {
		output.AddTeamFlags(sel.Project)
	}
	switch {
	case sel.Service == nil && x.json:
		return x.op.PrintAny(sel.Project)
	case sel.Service == nil:
		return output.PrintServices(x.d.Stdout, []services.Project{*sel.Project}, false /* owners */, x.d.HasColour())
	case sel.Slot >= 0:
		list := sel.Replicas(false /* previous */)
		if len(list) == 0 {
			return failure.Conflict.Errorf("replica %d of %s has not started; `mezzo describe %s` shows all", sel.Slot, sel, sel)
		}
		return x.task(ctx, list[0].FullID, nil)
	}
	s := sel.Service
	versions, err := x.op.Services().Versions(ctx, sel.Scope())
	if err != nil {
		return err
	}
	const maxChanges = 10
	changes, err := x.op.Services().Changes(ctx, sel.Scope(), maxChanges)
	if err != nil {
		return err
	}
	const maxFailures = 5
	failures, err := resolve.Failures(ctx, x.op, sel.Scope())
	if err != nil {
		return err
	}
	failures = failures[:min(len(failures), maxFailures)]
	if x.json {
		return x.op.PrintAny(struct {
			*services.Service
			*services.Versions
			Team     string             `json:"team"`
			Changes  []services.Event   `json:"changes"`
			Failures []services.Failure `json:"failures,omitempty"`
		}{s, versions, sel.Project.Team, changes.Events, failures})
	}
	var out description
	out.addFact("Service", sel.String())
	out.addFact("Team", sel.Project.Team)
	out.addFact("Mode", s.Mode)
	out.addFact("State", strings.TrimSuffix(output.StateText(s.State)+": "+s.Message, ": "))
	if o := s.Outage; o != nil {
		out.addFact("Down since", output.OptionalTime(o.Since)+": "+o.Cause)
		out.addFact("Next step", o.Next)
	}
	if o := s.Overdue; o != nil {
		out.addFact("Overdue since", output.OptionalTime(o.Since)+": "+o.Cause)
		out.addFact("Next step", o.Next)
	}
	out.addFact("Blocked", sel.Project.Blocked)
	if !s.IsJob() {
		out.addFact("Replicas", fmt.Sprintf("%d of %d ready, %d up to date", s.Ready, s.Desired, s.UpToDate))
	}
	if r := s.Rollout; r != nil {
		text := strings.TrimSuffix(output.StateText(r.Outcome)+": "+r.Message, ": ")
		if r.Release != 0 {
			text = fmt.Sprintf("release %d, %s", r.Release, text)
		}
		out.addFact("Last rollout", text)
	}
	out.addFact("Next run", output.OptionalTime(s.NextRun))
	out.addFact("Image", strings.TrimSuffix(s.Image+"@"+s.Digest, "@"))
	out.addFact("Pinned by data", anonymousText(s))
	for _, m := range s.StaleMounts {
		out.addFact("Stale files", "local edits did not arrive in "+m.Target+": "+m.Message)
	}
	out.addFact("Addresses", output.Abridged(output.Addresses(s), 20))
	for _, site := range s.Sites {
		out.addFact("Certificate", site.Name+": "+output.CertificateText(site.Certificate))
		out.addFact("Requests", site.Name+": "+cmp.Or(output.RequestsText(site.Requests), "none counted"))
		for _, problem := range site.Problems {
			out.addFact("Warning", site.Name+": "+problem)
		}
	}
	out.addFact("Size", sizeText(s.Size))
	if s.Recommended != nil {
		out.addFact("Recommended", sizeText(*s.Recommended))
	}
	if i := slices.IndexFunc(versions.Versions, func(v services.Version) bool { return v.Current }); i >= 0 {
		current := versions.Versions[i].Spec
		if len(s.AnonymousVolumes) > 0 {
			current.Update.Order = spec.StopFirst // whatever the spec says
		}
		addSpecFacts(&out, &current)
	}
	if i := slices.IndexFunc(s.Tasks, func(t services.Task) bool { return t.State == "TASK_RUNNING" && !t.Ready }); i >= 0 {
		out.addFact("Failed check", logs.LastCheck(ctx, x.d, x.op, views.FullID(sel.Project.FrameworkID, s.Tasks[i].ID)))
	}
	if len(s.Tasks) > 0 {
		out.texts = append(out.texts, [2]string{"Tasks", x.replicaTable(s)})
	}
	out.texts = append(out.texts, [2]string{"Releases", x.releaseTable(versions.Versions)})
	if len(changes.Events) > 0 {
		out.texts = append(out.texts, [2]string{"Changes", changeTable(changes.Events)})
	}
	if len(failures) > 0 {
		out.texts = append(out.texts, [2]string{"Last failures", failureTable(failures)})
		if text := output.FailureOutput(&failures[0]); text != "" {
			out.texts = append(out.texts, [2]string{"Last output of the latest failure", text})
		}
	}
	return out.print(x.d)
}

// anonymousText describes the anonymous volumes of a service that have data. It is empty if there are none.
func anonymousText(s *services.Service) string {
	var all []string
	for _, v := range s.AnonymousVolumes {
		target, host := cmp.Or(v.Target, "data"), cmp.Or(v.Host, "no agent")
		all = append(all, fmt.Sprintf("%s of %s.%d on %s (volume %s)", target, s.Name, v.Slot, host, v.Name))
	}
	if len(all) == 0 {
		return ""
	}
	return output.Abridged(all, 5) + "; x-mezzo.disposable_volumes lets replicas move without it"
}

func sizeText(s services.Size) string {
	text := readable.CPUs(s.CPUs) + " CPUs and " + readable.MiB(s.MemMB) + " reserved"
	if s.Cores > 0 {
		text = output.Pluralize(s.Cores, "exclusive core") + " and " + readable.MiB(s.MemMB) + " reserved"
	}
	var limits []string
	if s.CPULimit > 0 {
		limits = append(limits, readable.CPUs(s.CPULimit)+" CPUs")
	}
	if s.MemLimitMB > 0 {
		limits = append(limits, readable.MiB(s.MemLimitMB))
	}
	if len(limits) > 0 {
		text += ", at most " + strings.Join(limits, " and ")
	}
	if s.Automatic {
		text += " (automatic)"
	}
	return text
}

// addSpecFacts adds what the user has asked for. It shows the names of variables, but no values.
func addSpecFacts(out *description, s *spec.Service) {
	if j := s.Job; j != nil && j.Schedule != "" {
		out.addFact("Schedule", fmt.Sprintf("%s (%s), overlap: %s", j.Schedule, j.TimeZone, j.Overlap))
	}
	if a := s.Autoscale; a != nil {
		out.addFact("Autoscale", fmt.Sprintf("%d to %d replicas, at %d%% CPU", a.Min, a.Max, a.CPUPercent))
	}
	if s.Job == nil {
		batch := strconv.Itoa(s.Update.Parallelism) + " at a time"
		if s.Update.Parallelism == spec.MaxReplicas {
			batch = "all at once"
		}
		out.addFact("Updates", fmt.Sprintf("%s, %s, on failure: %s", s.Update.Order, batch, s.Update.OnFailure))
	}
	var networks, mounts, variables, dependencies []string
	for _, n := range s.Task.Networks {
		networks = append(networks, n.Name+" as "+strings.Join(n.Aliases, ", "))
	}
	for _, m := range s.Task.Mounts {
		mounts = append(mounts, m.Target+" ("+strings.TrimSpace(string(m.Kind)+" "+m.Source)+")")
	}
	for _, v := range s.Task.Env {
		variables = append(variables, v.Name)
	}
	for _, d := range s.DependsOn {
		dependencies = append(dependencies, d.Service+" "+string(d.Until))
	}
	out.addFact("Networks", string(s.Task.NetworkMode)+strings.Join(networks, "; "))
	out.addFact("Mounts", strings.Join(mounts, ", "))
	out.addFact("Variables", output.Abridged(variables, 12))
	out.addFact("Waits for", strings.Join(dependencies, ", "))
}

func (x *describer) replicaTable(s *services.Service) string {
	const maxRows = 50
	var b bytes.Buffer
	t := output.NewTable(&b, "REPLICA", "RELEASE", "STATE", "HOST", "ADDRESS", "AGE", "RESTARTS", "TASK", "MESSAGE")
	for _, task := range s.Tasks[:min(len(s.Tasks), maxRows)] {
		state := strings.TrimPrefix(task.State, "TASK_")
		if task.Ready {
			state = "READY"
		}
		t.Row(resolve.ReplicaName(s.Name, task), output.ReleaseText(task.Release), state, task.Host, task.Address,
			readable.Age(x.d.Now(), task.Started), strconv.Itoa(task.Restarts), task.ID, task.Message)
	}
	_ = t.Flush() // a buffer accepts all writes
	if len(s.Tasks) > maxRows {
		fmt.Fprintf(&b, "and %d more; -o json shows all\n", len(s.Tasks)-maxRows)
	}
	return b.String()
}

func (x *describer) releaseTable(versions []services.Version) string {
	var b bytes.Buffer
	t := output.NewTable(&b, "RELEASE", "AGE", "BY", "IMAGE", "COMMIT")
	for i, v := range versions {
		number, image := output.ReleaseText(v.Release), v.Spec.Task.Image
		if v.Release != 0 && slices.ContainsFunc(versions[i+1:], func(older services.Version) bool { return older.Release == v.Release }) {
			number += ", restarted"
		}
		if v.Current {
			number += " (current)"
		}
		if v.Failed {
			number += " (failed)"
		} else if v.Undone {
			number += " (undone)"
		}
		by := v.User
		if v.RolledBackBy != "" {
			by += fmt.Sprintf("; %s rolled back to it %s", v.RolledBackBy, readable.Ago(x.d.Now(), v.RolledBack))
		}
		t.Row(number, readable.Age(x.d.Now(), v.Created), by,
			output.ShortImage(strings.TrimSuffix(image.Name+"@"+image.Digest+image.Resolved, "@")), v.Source.Short())
	}
	_ = t.Flush() // a buffer accepts all writes
	return b.String()
}

func changeTable(changes []services.Event) string {
	var b bytes.Buffer
	t := output.NewTable(&b, "TIME", "BY", "CHANGE")
	for _, e := range changes {
		t.Row(output.TimestampText(e.Time), e.User, e.Message)
	}
	_ = t.Flush() // a buffer accepts all writes
	return b.String()
}

func failureTable(failures []services.Failure) string {
	var b bytes.Buffer
	t := output.NewTable(&b, "TIME", "REPLICA", "RELEASE", "MESSAGE")
	for _, f := range failures {
		replica := resolve.ReplicaName(f.Service, services.Task{Slot: f.Slot})
		t.Row(output.TimestampText(f.Time), replica, output.ReleaseText(f.Release), f.Message)
	}
	_ = t.Flush() // a buffer accepts all writes
	return b.String()
}

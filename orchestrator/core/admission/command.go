package admission

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/jobs"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/replicas"
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/sitehandover"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/status"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/workload"
)

// ProposeCommand returns what a command would do.
func (pl *Planner) ProposeCommand(cmd api.Command) *proposal.Proposal {
	p := proposal.New(pl.store, cmd.Project)
	p.Choice = cmd.Data
	if !p.CheckRevision(cmd.IfRevision) {
		return p
	}
	if cmd.Verb == api.RemoveVolume {
		pl.volumes.ProposeRemove(p, cmd)
		return p
	}
	if cmd.Verb == api.PurgeVolume {
		pl.volumes.ProposePurge(p, cmd.Volume)
		return p
	}
	if cmd.Verb == api.PinVolume || cmd.Verb == api.UnpinVolume {
		pl.volumes.ProposePin(p, cmd.Volume, cmd.Verb == api.PinVolume)
		return p
	}
	var all, selected []*state.Service
	if project := pl.store.Projects[cmd.Project]; project != nil {
		all = slices.DeleteFunc(project.Sorted(), func(s *state.Service) bool { return s.Removed })
	}
	for _, s := range all {
		if cmd.Service == "" || cmd.Service == s.Name {
			selected = append(selected, s)
		}
	}
	frozen := slices.IndexFunc(selected, rollout.NeedsSubmission)
	namesVersion := cmd.Verb == api.Rollback && cmd.Version != 0
	needsOne := cmd.Verb == api.Scale || cmd.Verb == api.RunNow || namesVersion
	switch named := pl.store.Service(cmd.Project, cmd.Service); {
	case named != nil && named.Removed && sitehandover.Of(named).IsPending():
		p.Refuse(errs.Conflict, named.Name, "it is removed already, but %s; to end them now, stop or remove that service",
			sitehandover.Of(named).Explain())
	case len(all) == 0:
		p.Refuse(errs.NotFound, "", "there is no project %.70q; `mezzo services` lists them", cmd.Project)
	case len(selected) == 0:
		p.Refuse(errs.NotFound, "", "project %s has no service %.70q; `mezzo services` lists them", cmd.Project, cmd.Service)
	case needsOne && cmd.Service == "":
		p.Refuse(errs.Invalid, "", "name a service of project %s", cmd.Project)
	case frozen >= 0 && cmd.Verb != api.Down && selected[frozen].IsQuarantined():
		p.Refuse(errs.Conflict, selected[frozen].Name, "it is %s", selected[frozen].FreezeReason)
	case frozen >= 0 && cmd.Verb != api.Down:
		p.Refuse(errs.Conflict, selected[frozen].Name, "the masters were restored from a backup that is older than this service; "+
			"run `mezzo up` with its current file first")
	case cmd.Verb == api.Stop:
		proposeStop(p, selected)
	case cmd.Verb == api.Start:
		proposeStart(p, all, selected, cmd.Service)
	case cmd.Verb == api.Scale:
		pl.proposeScale(p, selected[0], cmd.Replicas)
		pl.releases.ForgetScale(p, selected[0])
	case cmd.Verb == api.RunNow:
		pl.proposeRun(p, selected[0])
	case cmd.Verb == api.Restart:
		pl.proposeRestart(p, all, selected, cmd)
	case cmd.Verb == api.Rollback:
		pl.proposeRollback(p, cmd)
	case cmd.Verb == api.Retry:
		for _, s := range slices.DeleteFunc(selected, (*state.Service).Stopped) {
			if s.Name != cmd.Service && holdMigration(p, s) {
				continue
			}
			p.Add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.CurrentNumber, Notes: []string{"tries again now"}}, func() {
				if workload.HasFailed(s) {
					rollout.Begin(s, s.Current, s.Current.Spec.Update)
				}
				workload.Retry(s)
			})
		}
	case cmd.Verb == api.Rebalance:
		running := slices.DeleteFunc(selected, (*state.Service).Stopped)
		moves := pl.mover.PlanSeparation(running)
		for _, s := range running {
			pl.proposeRebalance(p, s, moves[s])
		}
	case cmd.Verb == api.Down:
		for _, s := range selected {
			remove(p, s)
		}
		if len(selected) == len(all) {
			p.Do(func() { pl.releases.Forget(cmd.Project) })
		}
	default:
		p.Refuse(errs.Invalid, "", "the verb %.40q is unknown", cmd.Verb)
	}
	noteStarts(p)
	return p
}

// proposeStop stops the selected services.
func proposeStop(p *proposal.Proposal, selected []*state.Service) {
	for _, s := range selected {
		change := api.Change{Service: s.Name, Action: api.StopTasks, Version: s.CurrentNumber}
		if s.Stopped() { // The client still waits until its tasks have ended.
			p.Add(change, nil)
			continue
		}
		p.Add(change, func() { workload.Stop(s) })
	}
}

// holdMigration reports whether a service has a failed or stopped migration that a restore has undone since, and then adds a warning.
// That migration may be the reason for the restore, so only a command that names its service runs it again.
func holdMigration(p *proposal.Proposal, s *state.Service) bool {
	why := s.WhyUnmigrated()
	own := s.Current.Spec
	stoppedHalfway := s.Stopped() && own.Job == nil && own.OneShot() && !hasCompleted(s) // WouldRepeat covers a stopped job
	if why == "" || !workload.WouldRepeat(s) && !stoppedHalfway {
		return false
	}
	p.Warn("%s does not run: %s%s", s.Name, why, state.LackAdvice)
	return true
}

// proposeStart starts the selected services, and those of all that they depend on. named is the service that the user has named, or "".
func proposeStart(p *proposal.Proposal, all, selected []*state.Service, named string) {
	selected = slices.Clone(selected)
	for i := 0; i < len(selected); i++ {
		for _, other := range all {
			if selected[i].DependsOn(other) && !slices.Contains(selected, other) {
				selected = append(selected, other)
			}
		}
	}
	for _, s := range selected {
		gaveUp := slices.ContainsFunc(s.Slots, (*state.Slot).GaveUp)
		if !s.Stopped() && !gaveUp || s.FreezeReason != "" {
			p.Add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.CurrentNumber}, nil)
			continue
		}
		if s.Name == named || !holdMigration(p, s) {
			p.Add(api.Change{Service: s.Name, Action: api.StartTasks, Version: s.CurrentNumber}, func() { workload.Start(s) })
		}
	}
}

func (pl *Planner) proposeScale(p *proposal.Proposal, s *state.Service, replicas *int) {
	most := max(state.MaxReplicas-s.Store.Allowances()+s.Allowance(), s.Replicas)
	a := s.Current.Spec.Autoscale
	switch {
	case s.Current.Spec.Global || s.Current.Spec.Job != nil:
		p.Refuse(errs.Invalid, s.Name, "its mode is %s; only replicated services can be scaled", state.ModeOf(s.Current.Spec))
	case replicas == nil || *replicas < 0 || *replicas > most:
		p.Refuse(errs.Invalid, s.Name, "give a number of replicas from 0 to %d", most)
	case a != nil && (*replicas < a.Min || *replicas > a.Max):
		p.Refuse(errs.Invalid, s.Name, "its replicas follow their CPU usage, from %d to %d; change that range in the file", a.Min, a.Max)
	case *replicas == s.Replicas && !s.Stopped():
		p.Add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.CurrentNumber}, nil)
	default:
		if *replicas > s.Replicas {
			p.CheckNewVolumes(volume.NewOwnVolumes(p, s, s.Current.Spec, *replicas))
		}
		pl.claims.Scale(p, s, *replicas)
		d := api.Difference{Field: "replicas", Old: strconv.Itoa(s.Replicas), New: strconv.Itoa(*replicas)}
		p.Add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.CurrentNumber, Differences: []api.Difference{d}}, func() {
			s.Edit().Replicas = *replicas
			// A rollout lets the client wait for the new replicas. One that is under way or paused must stay.
			if r := &s.Rollout; s.Stopped() {
				workload.Start(s)
			} else if !r.InProgress() && !r.Held() {
				rollout.BeginScaling(s)
				rollout.Release(s)
			}
		})
	}
}

func (pl *Planner) proposeRun(p *proposal.Proposal, s *state.Service) {
	switch {
	case s.Current.Spec.Job == nil:
		p.Refuse(errs.Invalid, s.Name, "it is not a job; `mezzo restart` replaces its tasks")
	case s.Stopped():
		p.Refuse(errs.Conflict, s.Name, "it is stopped; `mezzo start %s` starts it", s.Title())
	case !s.Rollout.Released():
		p.Refuse(errs.Conflict, s.Name, "it can't run yet: it %s", pl.status.Explain(s))
	case !jobs.MayOverlap(s):
		p.Refuse(errs.Conflict, s.Name, "run %d is still active; wait for it, or kill its tasks", s.ActiveRuns()[0].Number)
	default:
		note := "starts run " + strconv.FormatUint(s.Job.LastRun+1, 10)
		p.Add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.CurrentNumber, Notes: []string{note}}, func() {
			if s.Current.Schedule == nil {
				rollout.Begin(s, s.Current, s.Current.Spec.Update)
				rollout.Release(s)
			}
			jobs.StartRun(s, time.Time{})
		})
	}
}

// proposeRestart restarts the selected services, and those that follow them. A job, or another one-shot
// command that has completed, runs again only if it was named. So does a migration that restored data lacks, and a
// service that the file lacks and that a new service may have replaced.
func (pl *Planner) proposeRestart(p *proposal.Proposal, all, selected []*state.Service, cmd api.Command) {
	named := cmd.Service != ""
	if named && selected[0].Current.Spec.Job != nil {
		pl.proposeRun(p, selected[0])
		return
	}
	selected = slices.DeleteFunc(slices.Clone(selected), func(s *state.Service) bool {
		if s.Unclaimed && !named {
			p.Warn("%s is no longer in the file, and is not restarted; `mezzo restart %s` restarts it", s.Name, s.Title())
		}
		return s.Unclaimed && !named
	})
	replaced := map[string]bool{}
	for _, s := range selected {
		replaced[s.Name] = s.Current.Spec.Job == nil && (named || !hasCompleted(s) && s.WhyUnmigrated() == "")
	}
	var specs []spec.Service
	for _, s := range all {
		specs = append(specs, *s.Current.Spec)
		specs[len(specs)-1].Replicas = s.Replicas
	}
	restarted := followers(specs, replaced)
	for _, s := range all {
		mayFollow := s.FreezeReason == "" && !s.Stopped() && s.WhyUnmigrated() == ""
		if follows := restarted[s.Name]; replaced[s.Name] || follows != "" && mayFollow {
			change := api.Change{Service: s.Name, Action: api.Update, Version: s.LastVersion + 1, Notes: updateNotes(s, s.Current.Spec, follows)}
			digest := digestAfterRestart(s.Current)
			if cmd.SameImage {
				digest = s.Current.Digest
			} else if s.Current.Spec.Task.Image.AlwaysPull && s.Current.Spec.Task.Image.HasTag() {
				change.Notes = append(change.Notes, "asks the registry for the newest image")
			}
			p.Add(change, func() {
				rollout.Begin(s, s.AddVersion(p.Author, s.Current.SpecJSON, digest, s.Current.Patterns, true), s.Current.Spec.Update)
			})
		} else if s.Stopped() && slices.Contains(selected, s) && !holdMigration(p, s) {
			p.Add(api.Change{Service: s.Name, Action: api.StartTasks, Version: s.CurrentNumber}, func() { workload.Start(s) })
		}
	}
	pl.describeOutages(p, specs, cmd.StopFirst, false /* isRollback */)
	volume.DescribeAnonymous(p, specs)
}

// digestAfterRestart returns the digest of the version that restarts v. It is empty if the registry must be asked again.
func digestAfterRestart(v *state.Version) string {
	if v.Spec.Task.Image.AlwaysPull {
		return ""
	}
	return v.Digest
}

// hasCompleted reports whether all replicas of a one-shot command have succeeded. The service may be stopped.
func hasCompleted(s *state.Service) bool {
	if s.Stopped() {
		unfinished := func(sl *state.Slot) bool { return !sl.Retired && sl.Done != api.Succeeded }
		return s.Current.Spec.OneShot() && s.HasActiveSlot() && !slices.ContainsFunc(s.Slots, unfinished)
	}
	return s.Current.Spec.OneShot() && status.Summarize(s) == api.Completed
}

// proposeRebalance spreads the replicas of a service. moves are those of its replicas with data.
func (pl *Planner) proposeRebalance(p *proposal.Proposal, s *state.Service, moves []*transfer.Transfer) {
	tasks, receivers := pl.placer.Unbalanced(s)
	var notes []string
	if len(tasks) > 0 {
		notes = append(notes, "moves "+state.ReplicasText(len(tasks)))
	}
	if s.FailedOn.AvoidsAny(pl.store.Now) {
		notes = append(notes, "no longer avoids the agents on which it has failed")
	}
	for _, t := range moves {
		name := pl.store.CurrentName(t.Items[0].Name)
		notes = append(notes, fmt.Sprintf("moves volume %s from %s to %s, with a short stop", name, t.From.Host, t.To.Host))
	}
	if len(notes) == 0 {
		p.Add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.CurrentNumber}, nil)
		return
	}
	p.Add(api.Change{Service: s.Name, Action: api.Adjust, Version: s.CurrentNumber, Notes: notes}, func() {
		if !s.FailedOn.Empty() {
			s.Edit().FailedOn = avoid.Record{}
		}
		replicas.Rebalance(s, tasks, receivers)
		pl.mover.StartSeparation(moves, p.Author.Name)
	})
}

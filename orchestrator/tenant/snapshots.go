package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/powers"
	"mezzo/orchestrator/taskinfo"
)

// CommandSnapshots performs a command of c that changes policies or snapshots. It returns the catalogue of the command's volumes, and
// a phrase for the audit log, which is empty if there is nothing to record.
//
// Errors: errs.Invalid; errs.Forbidden; errs.NotFound; errs.Conflict; errs.Exhausted; errs.Unavailable.
func (set *Set) CommandSnapshots(
	ctx context.Context, c access.Caller, team string, command api.SnapshotCommand,
) (answer api.Catalogue, what string, err error) {
	for _, name := range command.Volumes {
		if err := taskinfo.CheckVolumeName(name); err != nil {
			return answer, "", err
		}
	}
	current, err := set.deps.Observer.ReadAgents(ctx) // a new tenant does not know the agents yet
	if err != nil {
		return answer, "", err
	}
	err = set.with(ctx, team, func(one *tenant) (err error) {
		one.observeAgents(current)
		if command.Volumes, err = one.core.OwnNames(command.Volumes...); err != nil {
			return err
		}
		controller := one.core.Snapshots(time.Now())
		if err := one.allowSnapshotCommand(c, command, controller.Concerned(command)); err != nil {
			return err
		}
		if command.DryRun {
			answer, err = one.previewPolicy(command)
			return err
		}
		if what, err = one.commandSnapshots(command); err != nil {
			return err
		}
		if what != "" {
			one.recordVolumes(c, one.projectOfVolumes(command.Volumes), what, command.Volumes...)
		}
		answer = one.core.Catalogue(time.Now(), command.Volumes...)
		if command.Verb == api.Protect || command.Verb == api.Unprotect {
			answer.Warnings = append(answer.Warnings, controller.Overridden(command.Volumes)...)
		}
		return nil
	})
	if err == nil && command.Verb == api.ScanSnapshots && command.All {
		answer, err = set.scanAll(ctx, c, team, command.Host, current.Agents)
	}
	return answer, what, err
}

// previewPolicy returns the answer to a dry run of a command for policies.
//
// Errors: errs.Invalid for another command.
func (t *tenant) previewPolicy(command api.SnapshotCommand) (api.Catalogue, error) {
	answer := api.Catalogue{Volumes: []api.VolumeSnapshots{}}
	if command.Verb != api.Protect && command.Verb != api.Unprotect && command.Verb != api.ResetPolicy {
		return answer, fmt.Errorf("dry_run works only for a command that changes policies: %w", errs.Invalid)
	}
	if names := t.core.Snapshots(time.Now()).ShortenedByCommand(command); len(names) > 0 {
		for i := range names {
			names[i] = t.core.CurrentName(names[i])
		}
		answer.Risks = []string{fmt.Sprintf("the new policy deletes snapshots of %.300s sooner", strings.Join(names, ", "))}
	}
	return answer, nil
}

// commandSnapshots performs a command as snapshots.Controller.Command does, but never mistakes an agent that is still reconnecting
// to a new leader for one that is down.
//
// Errors: those of the Controller; errs.Unavailable.
func (t *tenant) commandSnapshots(command api.SnapshotCommand) (done string, err error) {
	awaited := t.checkReconnected()
	// These commands don't fail for an absent agent. They leave its store out, or forget its snapshots.
	skipsAbsent := command.Verb == api.ScanSnapshots || command.Verb == api.VerifySnapshots && command.All || command.Force
	if awaited != nil && skipsAbsent {
		return "", awaited
	}
	done, err = t.core.Snapshots(time.Now()).Command(command)
	if awaited != nil && errors.Is(err, errs.Conflict) {
		return "", awaited
	}
	return done, err
}

// projectOfVolumes returns the project that all the volumes belong to, or "".
func (t *tenant) projectOfVolumes(names []string) (project string) {
	for i, name := range names {
		if next := t.core.ProjectOf(name); i == 0 {
			project = next
		} else if next != project {
			return ""
		}
	}
	return project
}

// allowSnapshotCommand returns an error unless c may give a command that concerns some volumes.
//
// Errors: errs.Forbidden; errs.Exhausted; errs.Unavailable.
func (t *tenant) allowSnapshotCommand(c access.Caller, command api.SnapshotCommand, concerned []string) error {
	shortened := func() []string { return t.core.Snapshots(time.Now()).ShortenedByCommand(command) }
	var err error
	switch command.Verb {
	case api.RemoveSnapshots:
		err = t.allowDestroy(c)
	case api.Protect:
		err = cmp.Or(t.allowRetention(c, shortened), t.checkSpace())
	case api.Unprotect, api.ResetPolicy:
		err = t.allowRetention(c, shortened)
	case api.TakeSnapshot, api.ScanSnapshots:
		err = t.checkSpace()
	case api.VerifySnapshots:
	}
	if err != nil {
		return err
	}
	return t.allowSnapshots(c, concerned)
}

// allowDestroy returns an error unless c may delete the team's volumes and snapshots.
func (t *tenant) allowDestroy(c access.Caller) error {
	return t.require(c, access.Need{Action: access.DestroyVolumes, Object: access.Object{Value: t.principal(), Owner: t.principal()}})
}

// allowRetention returns an error if a change of policies would delete snapshots sooner, and c may not delete them. shortened
// returns the volumes of those snapshots.
func (t *tenant) allowRetention(c access.Caller, shortened func() []string) error {
	refusal := t.allowDestroy(c)
	if refusal == nil {
		return nil
	}
	if names := shortened(); len(names) > 0 {
		for i := range names {
			names[i] = t.core.CurrentName(names[i])
		}
		return fmt.Errorf("the new policy would delete snapshots of %.300s sooner; keep as many as before, and for as long: %w",
			strings.Join(names, ", "), refusal)
	}
	return nil
}

// allowSnapshots returns an error unless c may export the volumes, and has the powers of the services that they reach.
func (t *tenant) allowSnapshots(c access.Caller, names []string) error {
	for _, need := range access.VolumeArchive(t.team, t.principal()) {
		if err := t.require(c, need); err != nil {
			return err
		}
	}
	if t.policy().HasAllPowers(c) {
		return nil
	}
	return t.checkInputs(c, access.VolumeInput, names...)
}

// reviewPolicies returns an error unless c may make the changes of policies in the plan of a submission.
func (t *tenant) reviewPolicies(c access.Caller, project *spec.Project, plan api.Plan) error {
	if len(plan.Snapshots) == 0 {
		return nil
	}
	var names []string // The policy of anonymous volumes is a part of their service, whose change needs its powers anyway.
	for _, d := range plan.Snapshots {
		names = append(names, spec.ForSlot(d.Field, powers.AnySlot))
	}
	shortened := func() []string { return t.core.Snapshots(time.Now()).ShortenedByFile(project) }
	return cmp.Or(t.allowSnapshots(c, names), t.allowRetention(c, shortened))
}

// recordPolicies records the changes of policies in a submission that was applied.
func (t *tenant) recordPolicies(c access.Caller, plan api.Plan) {
	for _, d := range plan.Snapshots {
		if d.New == "" {
			t.record(c, plan.Project, "", 0, "snapshots of "+d.Field+" removed from the file")
		} else {
			t.record(c, plan.Project, "", 0, "snapshots of "+d.Field+" set to "+d.New)
		}
	}
}

// observeRelease tells the core once that the whole cluster runs this release, so that default snapshots begin.
func (t *tenant) observeRelease() {
	if !t.core.Snapshots(time.Now()).DefaultEnabled() && t.set.deps.Master.IsCurrent() {
		t.handle(event.Upgraded{})
	}
}

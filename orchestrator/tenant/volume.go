package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/taskinfo"
)

// removeVolume performs the commands api.RemoveVolume and api.PurgeVolume. The core has the agent set the data aside, or delete it.
//
// Errors: those of the core; errs.Forbidden.
func (set *Set) removeVolume(ctx context.Context, c access.Caller, command api.Command) (plan api.Plan, err error) {
	isCopy := false
	// The observer may still take a returned agent for away, and the core would then advise --force.
	err = set.withAgents(ctx, command.Team, func(one *tenant) error {
		volume, _, retained := volumes.ParseAside(command.Volume)
		if one.core.IsDeleted(command.Volume) {
			command.Verb = api.PurgeVolume
		}
		if isCopy = command.Verb == api.RemoveVolume && (retained || command.Agent != ""); isCopy {
			return nil
		}
		if err := cmp.Or(one.allowDestroy(c), one.checkVolume(c, volume)); err != nil {
			return err
		}
		plan, err = one.command(ctx, c, command)
		return err
	})
	if isCopy {
		return set.removeOldCopy(ctx, c, command)
	}
	return plan, err
}

// deleteOnAgent makes the agent of a volume delete it, with the permissions of c.
//
// Errors: errs.NotFound if the agent does not have it; errs.Unavailable; others if it refuses.
func (set *Set) deleteOnAgent(ctx context.Context, c access.Caller, v api.Volume) error {
	a, err := set.deps.Cluster.FindAgent(ctx, v.AgentID)
	if err != nil {
		return err
	}
	_, err = set.deps.Cluster.CallAgent(ctx, c, a, &agent.Call{
		Type:         agent.Call_REMOVE_VOLUME.Enum(),
		RemoveVolume: &agent.Call_RemoveVolume{Name: &v.Name, Role: &v.Team, Principal: new(teams.Principal(v.Team))},
	})
	return err
}

// useVolume ties a volume to an agent. It does not look for the data: without it, the volume's tasks fail to start.
//
// Errors: those of the core; errs.Invalid; errs.Forbidden; errs.Unavailable.
func (set *Set) useVolume(ctx context.Context, c access.Caller, command api.Command) (plan api.Plan, err error) {
	if err := taskinfo.CheckVolumeName(command.Volume); err != nil {
		return plan, err
	}
	a, err := set.deps.Cluster.FindAgent(ctx, command.Agent)
	if errors.Is(err, cluster.ErrNotRegistered) {
		if err := set.withAgents(ctx, command.Team, (*tenant).checkReconnected); err != nil {
			return plan, err
		}
		return plan, failure.NotFound.Errorf("agent %.100q is not registered; `mezzo agents` lists them: %w", command.Agent, errs.Invalid)
	}
	if err != nil {
		return plan, err
	}
	err = set.with(ctx, command.Team, func(one *tenant) error {
		if err := cmp.Or(one.checkSpace(), one.checkVolume(c, command.Volume)); err != nil {
			return err
		}
		if plan, err = one.core.UseVolume(time.Now(), command, cluster.PlaceOf(a)); err != nil {
			return err
		}
		if !command.DryRun {
			one.recordVolumes(c, command.Project, fmt.Sprintf("volume %s tied to %s", command.Volume, cluster.PlaceOf(a).Host), command.Volume)
		}
		plan = one.complete(plan)
		return nil
	})
	return plan, err
}

// checkVolume returns an error unless c has the powers of the services that a volume reaches.
func (t *tenant) checkVolume(c access.Caller, name string) error { return t.volumeChecker(c)(name) }

// volumeChecker is like checkVolume for the volumes of one request. It lists the team's tasks only once.
func (t *tenant) volumeChecker(c access.Caller) func(name string) error {
	policy, list := t.policy(), sync.OnceValues(t.fullPowerIndex)
	return func(name string) error {
		if policy.HasAllPowers(c) {
			return nil
		}
		index, err := list()
		if err != nil {
			return err
		}
		return index.CheckInputs(policy, c, access.VolumeInput, name)
	}
}

// pinVolume performs the commands api.PinVolume and api.UnpinVolume.
func (set *Set) pinVolume(ctx context.Context, c access.Caller, command api.Command) (plan api.Plan, err error) {
	err = set.with(ctx, command.Team, func(one *tenant) (err error) {
		if err := one.checkVolume(c, command.Volume); err != nil {
			return err
		}
		if command.DryRun {
			plan, err = one.core.PlanCommand(command)
		} else if plan, err = one.core.Command(time.Now(), command, one.author(c)); err == nil {
			verb := strings.TrimSuffix(string(command.Verb), "_volume")
			one.recordVolumes(c, one.core.ProjectOf(command.Volume), "volume "+command.Volume+" "+verb+"ned", command.Volume)
		}
		plan.Team = one.team
		return err
	})
	return plan, err
}

// removeOldCopy deletes a copy that was set aside, and then lets the core forget it.
//
// Errors: errs.NotFound; errs.Forbidden; errs.Conflict.
func (set *Set) removeOldCopy(ctx context.Context, c access.Caller, command api.Command) (api.Plan, error) {
	plan := api.Plan{Team: command.Team, Project: command.Project, Changes: []api.Change{}}
	volume, _, _ := strings.Cut(command.Volume, "@")
	var old api.OldCopy
	var agent string
	err := set.with(ctx, command.Team, func(one *tenant) error {
		if err := cmp.Or(one.allowDestroy(c), one.checkVolume(c, volume)); err != nil {
			return err
		}
		var found bool
		if old, agent, found = one.core.FindOldCopy(command.Volume, command.Agent); !found {
			if _, err := one.core.OwnNames(command.Volume); err != nil {
				return err
			}
			if err := one.checkReconnected(); err != nil { // Only its agent may know the copy.
				return err
			}
			return fmt.Errorf("there is no old copy %.150q, or it is on another agent; `mezzo volumes transfers` lists them: %w",
				command.Volume, errs.NotFound)
		}
		if agent == "" {
			return one.checkReconnected()
		}
		return nil
	})
	if err != nil || command.DryRun {
		return plan, err
	}
	switch err := set.deleteOnAgent(ctx, c, api.Volume{Scope: command.Scope, Name: old.Name, AgentID: agent}); {
	case err == nil || errors.Is(err, errs.NotFound):
	case errors.Is(err, errs.Unavailable) && command.Force:
		plan.Warnings = append(plan.Warnings, fmt.Sprintf("the data of %s may still be on %s", command.Volume, old.Host))
	case errors.Is(err, errs.Unavailable):
		return plan, fmt.Errorf("can't delete the data on %s: %s; try again, or use --force to forget the copy: %w",
			old.Host, errs.Text(err), errs.Conflict)
	default:
		return plan, fmt.Errorf("agent %s: %w", old.Host, err)
	}
	return plan, set.with(ctx, command.Team, func(one *tenant) error {
		one.core.ForgetOldCopy(time.Now(), old)
		one.recordVolumes(c, one.core.ProjectOf(volume), fmt.Sprintf("old copy %s on %s removed", command.Volume, old.Host), volume)
		return nil
	})
}

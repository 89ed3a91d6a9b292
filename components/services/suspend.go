package services

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/features"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/services"
	"mezzo/components/services/core/effect"
	"mezzo/components/services/core/state"
)

// A suspended team has a tenant that loads no core and refuses every request. So all other code treats the team like one whose
// scheduler has failed: its state is unknown, and its uploads, secrets and snapshots are kept. Its framework does not subscribe, and
// the master keeps the tasks of such a framework.

// suspendedError is the answer to each request for a suspended team. Its class is errs.Unavailable, so that other components wait
// and change nothing.
type suspendedError struct {
	team     string
	projects []string
}

func (e *suspendedError) Error() string {
	text := "an admin has suspended the scheduler of team " + e.team + " (--suspend_teams of the masters): its tasks keep running, " +
		"but none is replaced, and nothing can be shown or changed; ask an admin to resume it"
	if len(e.projects) > 0 {
		text += fmt.Sprintf(". An admin can remove one of its projects (%.1000s) with `mezzo down PROJECT --team %s`",
			strings.Join(e.projects, ", "), e.team)
	}
	return text
}

func (e *suspendedError) Unwrap() error { return errs.Unavailable }

// suspends reports whether the scheduler of a team must not run.
func (c Config) suspends(team string) bool { return slices.Contains(c.Suspended, team) }

// suspension returns the error for the requests of a suspended team.
func (t *term) suspension(team string) error {
	r := loadRecords(t, team)
	return &suspendedError{team, state.StoredProjects(r.below(r.core))}
}

// refuseSuspended answers all requests until the term ends. first may be nil.
func (t *tenant) refuseSuspended(first *request) {
	t.log.Warn("the scheduler of a team is suspended")
	t.suspension.Store(new(t.term.suspension(t.team)))
	if first != nil {
		first.done <- *t.suspension.Load()
	}
	for {
		select {
		case r := <-t.requests:
			r.done <- *t.suspension.Load()
		case <-t.term.ctx.Done():
			return
		}
	}
}

// discard performs `mezzo down` for a suspended team: it kills the tasks of a project and deletes its records. See state.Discard.
//
// Errors: errs.Forbidden; errs.Invalid; errs.NotFound; errNotSaved; those of KILL_TASK.
func (t *term) discard(ctx context.Context, c access.Caller, command api.Command) (api.Plan, error) {
	switch {
	case c.Level != "" && c.Level != access.Admin: // without a level, the rule for KILL_TASK decides
		return api.Plan{}, fmt.Errorf("the scheduler of team %s is suspended, so only an admin may remove its projects: %w",
			command.Team, errs.Forbidden)
	case command.Service != "" || command.IfRevision != nil:
		return api.Plan{}, fmt.Errorf("the scheduler of team %s is suspended, so you can only remove a whole project, at any revision: %w",
			command.Team, errs.Invalid)
	}
	t.discarding.Lock()
	defer t.discarding.Unlock()
	r := loadRecords(t, command.Team)
	d := state.PlanDiscard(time.Now(), r.below(r.core), command.Project)
	if len(d.Services) == 0 {
		return api.Plan{}, fmt.Errorf("team %s has no project %.70q: %w", command.Team, command.Project, errs.NotFound)
	}
	plan := api.Plan{Team: command.Team, Project: command.Project}
	for _, name := range d.Services {
		plan.Changes = append(plan.Changes, api.Change{Service: name, Action: api.Remove})
	}
	h, err := decodeHeader(r.saved[r.header].Value())
	if err == nil {
		err = features.Services.Check(h.Features, "the tenant", "upgrade this master")
	}
	if err != nil || command.DryRun {
		return plan, err
	}
	if err := r.commitSteps(t.ctx, d.Marks); err != nil {
		return api.Plan{}, err
	}
	for _, task := range d.Tasks {
		kill := &master.Call_KillTask{FrameworkId: &v1.FrameworkID{Value: &h.Framework}, TaskId: &v1.TaskID{Value: &task}}
		// The scheduler kills a task that the master does not know now, once it runs again and the task's agent is back.
		_, err := t.call(ctx, c, &master.Call{Type: master.Call_KILL_TASK.Enum(), KillTask: kill})
		if err != nil && !errors.Is(err, errs.NotFound) {
			return api.Plan{}, fmt.Errorf("the project is only partly removed, so run the command again: kill task %s: %w", task, err)
		}
	}
	if err := r.commitSteps(t.ctx, d.Steps); err != nil {
		return api.Plan{}, err
	}
	for _, one := range t.list(func(team string) bool { return team == command.Team }) {
		one.suspension.Store(new(t.suspension(command.Team)))
	}
	return plan, nil
}

// commitSteps saves changes of the core's records in order, in transactions that fit into the log. It splits no step.
//
// Errors: errNotSaved.
func (r *records) commitSteps(ctx context.Context, steps [][]effect.Record) error {
	const enoughBytes = 1 << 20
	var changes []effect.Record
	bytes := 0
	for i, step := range steps {
		for _, c := range step {
			changes = append(changes, effect.Record{Key: r.core + c.Key, Value: c.Value})
			bytes += state.RecordBytes(r.core+c.Key, c.Value)
		}
		if bytes < enoughBytes && i < len(steps)-1 {
			continue
		}
		if err := r.commit(ctx, changes); err != nil {
			return err
		}
		changes, bytes = nil, 0
	}
	return nil
}

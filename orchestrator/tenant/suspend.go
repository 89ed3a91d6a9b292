package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/features"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/messages"
)

// A suspended team has a tenant that loads no core and refuses every request. So all other code treats the team like one whose
// scheduler has failed: its state is unknown, and its uploads, secrets and snapshots are kept. Its framework does not subscribe, and
// the master keeps the tasks of such a framework. The master also keeps its published ports; see KeptPorts.

// suspendedError is the answer to each request for a suspended team. Its class is errs.Unavailable, so that other components wait
// and change nothing.
type suspendedError struct {
	team     string
	projects []string
	jobs     []string // the IDs of the one-off jobs that wait or run
}

func (e *suspendedError) Error() string {
	text := "an admin has suspended the scheduler of team " + e.team + " (--suspend_teams of the masters): its tasks keep running, " +
		"but none is replaced, and nothing can be shown or changed; ask an admin to resume it"
	if len(e.projects) > 0 {
		text += fmt.Sprintf(". An admin can remove one of its projects (%.1000s) with `mezzo down PROJECT --team %s`",
			strings.Join(e.projects, ", "), e.team)
	}
	if len(e.jobs) > 0 {
		text += fmt.Sprintf(". An admin can remove one of its one-off jobs (%.1000s) with `mezzo queue kill ID --team %s`",
			strings.Join(e.jobs, ", "), e.team)
	}
	return text
}

func (e *suspendedError) Unwrap() error { return errs.Unavailable }

// FailureReason implements failure.Explained.
func (*suspendedError) FailureReason() failure.Reason { return failure.Conflict }

// suspends reports whether the scheduler of a team must not run.
func (c Config) suspends(team string) bool { return slices.Contains(c.Suspended, team) }

// suspension returns the error for the requests of a suspended team.
func (set *Set) suspension(team string) error {
	r := loadRecords(set, team)
	records := r.below(r.core)
	return &suspendedError{team, state.StoredProjects(records), sorted.Keys(state.StoredJobs(records))}
}

// refuseSuspended answers all requests until the term ends. first may be nil.
func (t *tenant) refuseSuspended(first *request) {
	t.log.Warn("the scheduler of a team is suspended")
	t.suspension.Store(new(t.set.suspension(t.team)))
	if first != nil {
		first.done <- *t.suspension.Load()
	}
	for {
		select {
		case r := <-t.requests:
			r.done <- *t.suspension.Load()
		case <-t.set.ctx.Done():
			return
		}
	}
}

// discard performs `mezzo down` for a suspended team: it kills the tasks of a project and deletes its records. See state.Discard.
//
// Errors: errs.Invalid; errs.NotFound; those of mayDiscard and performDiscard.
func (set *Set) discard(ctx context.Context, c access.Caller, command api.Command) (api.Plan, error) {
	if err := mayDiscard(c, command.Team); err != nil {
		return api.Plan{}, err
	}
	if command.Service != "" || command.IfRevision != nil {
		return api.Plan{}, fmt.Errorf("the scheduler of team %s is suspended, so you can only remove a whole project, at any revision: %w",
			command.Team, errs.Invalid)
	}
	set.discarding.Lock()
	defer set.discarding.Unlock()
	r := loadRecords(set, command.Team)
	d := state.PlanDiscard(time.Now(), r.below(r.core), command.Project)
	if len(d.Services) == 0 {
		return api.Plan{}, fmt.Errorf("team %s has no project %.70q: %w", command.Team, command.Project, errs.NotFound)
	}
	plan := api.Plan{Team: command.Team, Project: command.Project}
	for _, name := range d.Services {
		plan.Changes = append(plan.Changes, api.Change{Service: name, Action: api.Remove})
	}
	if command.DryRun {
		return plan, nil
	}
	if err := set.performDiscard(ctx, c, command.Team, r, d, nil); err != nil {
		return api.Plan{}, err
	}
	// The team's scheduler would record that the project's host names are no longer in use, but it does not run.
	users := map[string]sites.Use{}
	for _, name := range set.deps.Names.Of(command.Team) {
		if user := set.deps.Names.All()[name].Use(); !strings.HasPrefix(user.Service, command.Project+"/") {
			users[name] = user
		}
	}
	return plan, set.deps.Names.Use(command.Team, users)
}

// DiscardJobs performs `mezzo queue kill` for a suspended team. See batch.PlanDiscard.
//
// Errors: errs.NotFound; those of mayDiscard and performDiscard.
func (set *Set) DiscardJobs(ctx context.Context, c access.Caller, k api.OneOffKill) (api.OneOff, error) {
	if err := mayDiscard(c, k.Team); err != nil {
		return api.OneOff{}, err
	}
	set.discarding.Lock()
	defer set.discarding.Unlock()
	r, now := loadRecords(set, k.Team), time.Now()
	d, ended := batch.PlanDiscard(now, r.below(r.core), k.ID)
	if len(ended) == 0 {
		return api.OneOff{}, fmt.Errorf("no job with the ID %.130q waits or runs in the suspended team %s; name a single job, a whole "+
			"array or a whole gang by the ID that `mezzo queue --team %[2]s` shows: %w", k.ID, k.Team, errs.NotFound)
	}
	job := ended[0]
	if k.ID == api.AnyOneOff {
		job = api.OneOff{ID: k.ID, State: job.State, Ended: now, Message: fmt.Sprint("jobs removed: ", len(ended))}
	}
	job.Team = k.Team
	var policy *v1.KillPolicy
	if k.Grace != nil {
		policy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: new(k.Grace.D().Nanoseconds())}}
	}
	return job, set.performDiscard(ctx, c, k.Team, r, d, policy)
}

// mayDiscard returns an errs.Forbidden unless a caller may remove the work of a suspended team.
func mayDiscard(c access.Caller, team string) error {
	if c.Level != "" && c.Level != access.Admin { // without a level, the rule for KILL_TASK decides
		return fmt.Errorf("the scheduler of team %s is suspended, so only an admin may remove its projects and jobs: %w", team, errs.Forbidden)
	}
	return nil
}

// performDiscard kills the tasks of d, and saves its changes. The caller must hold set.discarding. policy may be nil.
//
// Errors: errNotSaved; those of KILL_TASK.
func (set *Set) performDiscard(
	ctx context.Context, c access.Caller, team string, r *records, d state.Discard, policy *v1.KillPolicy,
) error {
	h, err := decodeHeader(r.saved[r.header].Value())
	if err == nil {
		err = features.Services.Check(h.Features, "the tenant", "upgrade this master")
	}
	if err != nil {
		return err
	}
	if err := r.commitSteps(set.ctx, d.Marks); err != nil {
		return err
	}
	for _, task := range d.Tasks {
		kill := &master.Call_KillTask{FrameworkId: &v1.FrameworkID{Value: &h.Framework}, TaskId: &v1.TaskID{Value: &task}, KillPolicy: policy}
		// The scheduler kills a task that the master does not know now, once it runs again and the task's agent is back.
		_, err := set.deps.Cluster.Call(ctx, c, &master.Call{Type: master.Call_KILL_TASK.Enum(), KillTask: kill})
		if err != nil && !errors.Is(err, errs.NotFound) {
			return fmt.Errorf("the removal is not complete, so run the command again: kill task %s: %w", task, err)
		}
	}
	if err := r.commitSteps(set.ctx, d.Steps); err != nil {
		return err
	}
	for _, one := range set.list(func(other string) bool { return other == team }) {
		one.suspension.Store(new(set.suspension(team)))
	}
	// This fails only at the end of the term, and the next leader reads the ports from the records.
	_ = set.deps.Master.KeepPorts(ids.FrameworkID(h.Framework), messages.Ports(state.StoredPorts(r.below(r.core))))
	return nil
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

package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/pause"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/core/adoption"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/messages"
)

// During the pause after a restore, the tenants adopt the tasks and volumes that the backup lacks. core/adoption has the
// rules. This file finds them: the master lists the tasks, and the agents list the volumes.

// paused reports whether the masters were restored from a backup, and the operator has not resumed the cluster yet.
func (set *Set) paused() bool { return !set.cfg.Restored.IsZero() }

// keepAdopting waits adoptRestFactor times as long as its last round took, within these limits.
const (
	minAdoptInterval = time.Second
	maxAdoptInterval = 30 * time.Second
	adoptRestFactor  = 5
)

// keepAdopting adopts the tasks of returning agents until the term ends.
func (set *Set) keepAdopting() {
	for wait := time.Duration(0); pause.For(set.ctx, wait) == nil; {
		began := time.Now()
		if _, _, err := set.adoptTasks(set.ctx); err != nil && set.ctx.Err() == nil {
			set.deps.Log.Warn("can't adopt the tasks that the backup lacks; retrying", "err", err)
		}
		wait = min(max(minAdoptInterval, adoptRestFactor*time.Since(began)), maxAdoptInterval)
	}
}

// adoptTasks passes the live tasks of all frameworks of services to their tenants. It returns the agents, and what is
// left to adopt.
func (set *Set) adoptTasks(ctx context.Context) (agents *master.Response_GetAgents, obstacles []string, err error) {
	resp, err := set.deps.Cluster.Call(ctx, cluster.Viewer, &master.Call{Type: master.Call_GET_STATE.Enum()})
	if err != nil {
		return nil, nil, err
	}
	found, ended := messages.FoundTasks(resp.GetGetState()), messages.EndedTasks(resp.GetGetState())
	teams := slices.Concat(sorted.Keys(found), sorted.Keys(ended))
	slices.Sort(teams)
	failures, err := set.visit(ctx, slices.Compact(teams), func(one *tenant) {
		if live := found[one.team]; len(live) > 0 {
			obstacles = append(obstacles, one.adoptInto(live)...)
		}
		for _, tasks := range ended[one.team] {
			one.core.NoteEnded(time.Now(), tasks)
		}
		one.dirty = true
	})
	return resp.GetGetState().GetGetAgents(), append(obstacles, failures...), err
}

// visitPatience is how long visit waits for a tenant to end its step.
const visitPatience = 20 * time.Second

// visit calls f on the goroutine of each tenant. If that fails for a tenant, visit notes it in failures and goes on, so that
// one broken tenant can't keep the whole cluster paused.
//
// Errors: errs.Unavailable if ctx or the term has ended.
func (set *Set) visit(ctx context.Context, names []string, f func(*tenant)) (failures []string, err error) {
	for _, team := range names {
		patience, cancel := context.WithTimeoutCause(ctx, visitPatience, errors.New("its scheduler is busy"))
		err := set.with(patience, team, func(one *tenant) error {
			f(one)
			return nil
		})
		cancel()
		if ctx.Err() != nil || set.ctx.Err() != nil {
			return nil, ErrNotLeading
		}
		if err != nil {
			failures = append(failures, fmt.Sprintf("the services of team %s: %s", team, errs.Text(err)))
		}
	}
	return failures, nil
}

// adoptInto adopts the tasks of the tenant's frameworks, which are keyed by ID, and returns the remaining work. A tenant
// gets a new framework whenever it has had no services, so the backup may name an earlier one, or none.
func (t *tenant) adoptInto(frameworks map[string][]adoption.Found) (obstacles []string) {
	ids := sorted.Keys(frameworks)
	if len(frameworks[t.header.Framework]) == 0 {
		t.log.Info("the tenant continues with a framework that the backup lacks", "framework_id", ids[0])
		t.stopFramework()
		t.header.Framework = ids[0]
		t.header.TornDown = false
		t.handle(event.Disconnected{})
	}
	for _, id := range ids {
		if id != t.header.Framework {
			obstacles = append(obstacles, fmt.Sprintf("the services of team %s have tasks in the frameworks %s and %s; tear down the older one",
				t.team, t.header.Framework, id))
		}
	}
	if n := t.core.Adopt(time.Now(), frameworks[t.header.Framework]); n > 0 {
		obstacles = append(obstacles, fmt.Sprintf("%d tasks of team %s are not adopted yet", n, t.team))
	}
	return obstacles
}

// adoptionTime is how long Review waits for adoptions. A tenant must first subscribe, and get the status of each task.
const adoptionTime = 3 * time.Second

// Review compares the services with the tasks and volumes in the cluster, during the pause after a restore. It asks the
// agents as c. If final returns true for the obstacles that it has found, it saves what the next term needs.
//
// Errors: errs.Unavailable.
func (set *Set) Review(ctx context.Context, c access.Caller, final func(obstacles []string) bool) (r backup.Review, err error) {
	if !set.paused() {
		return r, ErrNotLeading
	}
	agents, obstacles, err := set.adoptTasks(ctx)
	for began := time.Now(); err == nil && len(obstacles) > 0 && time.Since(began) < adoptionTime; {
		if err = pause.For(ctx, adoptionTime/6); err == nil {
			agents, obstacles, err = set.adoptTasks(ctx)
		}
	}
	if err != nil {
		return r, err
	}
	asked, places, silent := set.deps.Cluster.FindVolumes(ctx, c, agents.GetAgents())
	for _, one := range set.list(AnyTeam) {
		if places[one.team] == nil {
			places[one.team] = map[string][]volumes.Place{}
		}
	}
	review := func(saves bool) (failures []string, err error) {
		r.Findings = nil
		return set.visit(ctx, sorted.Keys(places), func(one *tenant) {
			for _, f := range one.core.Review(time.Now(), adoption.Inventory{Asked: asked, Volumes: places[one.team]}, saves) {
				f.Team = one.team
				r.Findings = append(r.Findings, f)
			}
			one.dirty = true
		})
	}
	failures, err := review(false)
	r.Obstacles = slices.Concat(cluster.AbsentAgents(agents), obstacles, silent, failures)
	slices.Sort(r.Obstacles)
	r.Obstacles = slices.Compact(r.Obstacles)
	if err != nil || !final(r.Obstacles) {
		return r, err
	}
	unsaved, err := review(true)
	for more := true; more && err == nil; {
		more = false
		var others []string
		others, err = set.visit(ctx, sorted.Keys(places), func(one *tenant) {
			more = one.core.OneOffs().EndJobsOfBackup() || more
			one.dirty = true
		})
		unsaved = append(unsaved, others...)
		more = more && !slices.ContainsFunc(others, func(failure string) bool { return !slices.Contains(failures, failure) })
	}
	for _, failure := range unsaved {
		if !slices.Contains(failures, failure) { // final has not seen it
			return r, fmt.Errorf("%s: %w", failure, errs.Unavailable)
		}
	}
	return r, err
}

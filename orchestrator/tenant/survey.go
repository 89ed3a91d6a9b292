package tenant

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/operations"
	"mezzo/orchestrator/taskinfo"
)

// A survey asks the stores which volumes of a team they have, because the catalogue may lack some: in a new cluster, or after a
// restore of the masters. The master itself reads only the names. Agents then list the snapshots, as for any other scan.

// Repositories is what a Set needs to know about the stores of snapshots.
type Repositories interface {
	operations.Repositories
	// Stored returns the names of the team's volumes that have a repository in a store, or of the teams if team is empty. at is
	// as for Access.
	Stored(ctx context.Context, team string, store volumes.Store, at volumes.Endpoint) ([]string, error)
	// Keyring returns a text that changes when an operator imports a key.
	Keyring() string
}

const (
	// surveyPatience is how long a request waits for the names, and then for the snapshots. scanPatience is that for a user's scan.
	surveyPatience = 5 * time.Second
	scanPatience   = 10 * time.Second
	// surveyRetry is how long after a failure a store is left alone, so that an outage does not slow down each deployment.
	surveyRetry   = time.Minute
	storesAtOnce  = 32
	maxUnanswered = 5 // the stores that a survey names in its warnings
)

// surveyedStore is a store with its endpoint, which is empty for the bucket.
type surveyedStore struct {
	volumes.Store
	at volumes.Endpoint
}

func (s surveyedStore) String() string {
	if s.S3 != "" {
		return s.S3
	}
	return "agent " + s.Host
}

// storesOn returns the stores of the agents that match.
func storesOn(agents *master.Response_GetAgents, match func(volumes.Place) bool) (all []surveyedStore) {
	for _, a := range agents.GetAgents() {
		if match(cluster.PlaceOf(a)) {
			all = append(all, surveyedStore{cluster.PlaceOf(a).Store(), cluster.EndpointOf(a)})
		}
	}
	return all
}

// survey adds a team's repositories in some stores to its catalogue; again is as for snapshots.Controller.Found. It returns the
// names that it has found, and a warning for each store that it could not list.
//
// Errors: those of Set.with.
func (set *Set) survey(ctx context.Context, team string, stores []surveyedStore, again bool) (names, warnings []string, err error) {
	found, failures := make([][]string, len(stores)), make([]error, len(stores))
	patience := surveyPatience
	if again {
		patience = scanPatience
	}
	intake.EndTurn(ctx)
	listing, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("it has not answered for %v", patience))
	defer cancel()
	g := supervise.Limited(storesAtOnce)
	for i, s := range stores {
		g.Go(ctx, func() {
			found[i], failures[i] = set.deps.Repositories.Stored(listing, team, s.Store, s.at)
			if failures[i] != nil && listing.Err() != nil {
				failures[i] = context.Cause(listing)
			}
			found[i] = slices.DeleteFunc(found[i], func(name string) bool { return taskinfo.CheckVolumeName(name) != nil })
		})
	}
	g.Wait()
	if err := cmp.Or(intake.TakeTurn(ctx), g.Err()); err != nil {
		return nil, nil, err
	}
	if names = slices.Concat(found...); len(names) > 0 {
		err = set.addFound(ctx, team, func(one *tenant) {
			for i, s := range stores {
				if len(found[i]) == 0 {
					continue
				}
				if failures[i] = one.checkSpace(); failures[i] == nil {
					failures[i] = one.core.Snapshots(time.Now()).Found(s.Store, found[i], again)
				}
			}
		})
	}
	for i, failure := range failures {
		if failure != nil && len(warnings) < maxUnanswered {
			warnings = append(warnings, fmt.Sprintf("can't tell which volumes have snapshots in %s: %s", stores[i], errs.Text(failure)))
		}
	}
	return names, warnings, err
}

// addFound calls add on the goroutine of a tenant that knows the agents, and saves the result.
func (set *Set) addFound(ctx context.Context, team string, add func(*tenant)) error {
	return set.withAgents(ctx, team, func(one *tenant) error {
		add(one)
		one.dirty = true
		return nil
	})
}

// awaitScans waits until the agents have listed the snapshots of some volumes, but at most for surveyPatience.
func (set *Set) awaitScans(ctx context.Context, team string, names []string) error {
	for end := time.Now().Add(surveyPatience); len(names) > 0 && time.Now().Before(end); {
		err := set.with(ctx, team, func(one *tenant) error {
			controller := one.core.Snapshots(time.Now())
			names = slices.DeleteFunc(names, func(name string) bool { return !controller.Scans(name) })
			return nil
		})
		if err != nil || len(names) == 0 {
			return err
		}
		intake.EndTurn(ctx)
		_ = pause.For(ctx, 200*time.Millisecond) // TakeTurn or with notices the end of ctx
		if err := intake.TakeTurn(ctx); err != nil {
			return err
		}
	}
	return nil
}

// lastSurveys remembers the last survey of some stores for each team. The zero value is empty.
type lastSurveys struct {
	mu     sync.Mutex
	byTeam map[string]lastSurvey
}

type lastSurvey struct {
	of       [sha256.Size]byte // the stores and the keyring
	warnings []string
	ended    time.Time
}

// planAfterSurveys surveys the stores, and then calls makePlan on the tenant's goroutine. Use it for each request that may give a
// service a new volume. If a store has not answered, the plan has a warning, and asks about each such volume.
//
// Errors: that of makePlan; those of Set.with.
func (set *Set) planAfterSurveys(ctx context.Context, team string, makePlan func(*tenant) (api.Plan, error)) (plan api.Plan, err error) {
	unlisted, err := set.surveyBucket(ctx, team)
	if err != nil {
		return plan, err
	}
	unasked, err := set.surveyAfterRestore(ctx, team)
	if err != nil {
		return plan, err
	}
	err = set.withAgents(ctx, team, func(one *tenant) (err error) {
		snapshots := one.core.Snapshots(time.Now())
		snapshots.Unsurveyed = cmp.Or(slices.Concat(unlisted, unasked)...)
		defer func() { snapshots.Unsurveyed = "" }()
		plan, err = makePlan(one)
		if slices.ContainsFunc(plan.Changes, func(c api.Change) bool { return c.Action != api.Unchanged }) {
			plan.Warnings = slices.Concat(plan.Warnings, unlisted, unasked, snapshots.Unlisted())
		}
		return err
	})
	return plan, err
}

// surveyBucket surveys the bucket before a plan that may start a volume empty, unless this leader has done so with the present keys.
// It returns warnings if the bucket is down, which must not stop an update. The plan then asks about each new volume.
//
// Errors: those of Set.with.
func (set *Set) surveyBucket(ctx context.Context, team string) (warnings []string, err error) {
	r := set.deps.Repositories
	if r == nil || r.Bucket() == "" || set.paused() {
		return nil, nil
	}
	return set.surveyOnce(ctx, &set.bucketSurveys, team, []surveyedStore{{Store: volumes.Store{S3: r.Bucket()}}})
}

// surveyAfterRestore surveys the agents before a plan, if the masters were restored lately. Their backup may be older than a volume
// whose machine is lost. It returns a warning for each agent that it could not ask, and the plan then asks about each new volume.
//
// Without a restore, a team that has no project gets the survey too, because a new cluster's agents may have the snapshots of an
// earlier one. It gets no warnings, since nothing suggests that a silent agent has any.
//
// Errors: those of Set.with and of Observer.ReadAgents.
func (set *Set) surveyAfterRestore(ctx context.Context, team string) (warnings []string, err error) {
	if set.deps.Repositories == nil || set.paused() {
		return nil, nil
	}
	restored, known := false, false
	err = set.with(ctx, team, func(one *tenant) error {
		restored, known = one.core.Snapshots(time.Now()).Searching(), one.core.HasProjects()
		return nil
	})
	if err != nil || known && !restored {
		return nil, err
	}
	current, err := set.deps.Observer.ReadAgents(ctx) // the observer's last round may lack an agent that has returned
	if err != nil {
		return nil, err
	}
	agents := current.Agents
	warnings, err = set.surveyOnce(ctx, &set.agentSurveys, team, storesOn(agents, func(p volumes.Place) bool { return p.Disk != "" }))
	if err != nil || !restored {
		return nil, err
	}
	for _, absent := range cluster.AbsentAgents(agents) {
		if len(warnings) < maxUnanswered {
			warnings = append(warnings, "the masters were restored from a backup that may lack some volumes, and "+absent)
		}
	}
	return warnings, nil
}

// surveyOnce surveys some stores and waits for their snapshots, unless all has a survey of the same stores with the present keys.
//
// Errors: those of Set.with.
func (set *Set) surveyOnce(ctx context.Context, all *lastSurveys, team string, stores []surveyedStore) (warnings []string, err error) {
	of := sha256.Sum256(fmt.Append(nil, stores, set.deps.Repositories.Keyring()))
	all.mu.Lock()
	last := all.byTeam[team]
	all.mu.Unlock()
	if last.of == of && (last.warnings == nil || time.Since(last.ended) < surveyRetry) {
		return slices.Clone(last.warnings), nil
	}
	names, warnings, err := set.survey(ctx, team, stores, false)
	if err == nil {
		err = set.awaitScans(ctx, team, names)
	}
	if err != nil {
		return nil, err
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byTeam == nil || len(all.byTeam) > teams.Max { // Without certificates, every name is a team.
		all.byTeam = map[string]lastSurvey{}
	}
	all.byTeam[team] = lastSurvey{of, slices.Clone(warnings), time.Now()}
	return warnings, nil
}

// surveyAgents surveys the other agents before the recovery of one, if its plan leaves a volume without a snapshot. It returns
// the warnings of that survey.
//
// Errors: those of Set.with.
func (set *Set) surveyAgents(
	ctx context.Context, team, lost string, plan api.Transfers, agents *master.Response_GetAgents,
) (warnings []string, err error) {
	lacks := func(v api.TransferVolume) bool { return v.Snapshot == "" }
	incomplete := slices.ContainsFunc(plan.Transfers, func(one api.Transfer) bool { return slices.ContainsFunc(one.Volumes, lacks) })
	if !incomplete || set.deps.Repositories == nil || set.paused() {
		return nil, nil
	}
	others := storesOn(agents, func(p volumes.Place) bool { return p.Agent != lost && p.Host != lost })
	names, warnings, err := set.survey(ctx, team, others, false)
	if err != nil {
		return nil, err
	}
	return warnings, set.awaitScans(ctx, team, names)
}

// scanAll performs a scan that names no volume. It returns before the agents have listed the snapshots. If host is set, it asks only
// the agents with that name.
//
// Errors: errs.Unsupported; errs.NotFound; errs.Conflict; those of Set.with.
func (set *Set) scanAll(ctx context.Context, c access.Caller, team, host string, agents *master.Response_GetAgents) (api.Catalogue, error) {
	var answer api.Catalogue
	r := set.deps.Repositories
	stores := storesOn(agents, func(p volumes.Place) bool { return host == "" || p.Host == host })
	switch {
	case r == nil:
		return answer, fmt.Errorf("these masters can't store keys for snapshots; give them a --work_dir: %w", errs.Unsupported)
	case len(stores) == 0:
		return answer, failure.NotFound.Errorf("no agent %.100sis registered; `mezzo agents` lists them: %w",
			strings.TrimLeft(host+" ", " "), errs.Conflict)
	}
	bucket := volumes.Store{S3: r.Bucket()}
	asksBucket := bucket.S3 != "" && host == ""
	if asksBucket {
		stores = slices.Insert(stores, 0, surveyedStore{Store: bucket})
	}
	_, warnings, err := set.survey(ctx, team, stores, true)
	if err == nil {
		err = set.with(ctx, team, func(one *tenant) error {
			answer = one.core.Snapshots(time.Now()).Catalogue()
			return nil
		})
	}
	answer.Warnings = append(warnings, warnOfReconnecting(agents, host)...)
	if err == nil && asksBucket {
		listing, cancel := context.WithTimeout(ctx, surveyPatience)
		defer cancel()
		found, _ := r.Stored(listing, "", bucket, volumes.Endpoint{}) // the survey has reported a bucket that is down
		hidden := func(other string) bool { return other == team || !set.Visible(c, other) }
		answer.OtherTeams = slices.DeleteFunc(found, hidden)
	}
	return answer, err
}

// warnOfReconnecting returns a warning for each agent whose store a scan has missed because the agent has not reconnected to this
// leader yet. It leaves out the agents that the master has declared lost. If host is set, only agents with that name count.
func warnOfReconnecting(agents *master.Response_GetAgents, host string) (warnings []string) {
	lost := map[string]bool{}
	for _, a := range agents.GetSuspectAgents() {
		lost[a.GetAgentId().GetValue()] = a.GetLost()
	}
	for _, info := range agents.GetRecoveredAgents() {
		wanted := host == "" || host == info.GetHostname()
		if wanted && !lost[info.GetId().GetValue()] && len(warnings) < maxUnanswered {
			warnings = append(warnings, fmt.Sprintf("can't tell which volumes have snapshots in agent %s: it has not reconnected "+
				"to the leading master yet; repeat the command when it has", info.GetHostname()))
		}
	}
	return warnings
}

package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/url"
	"strconv"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// Services calls the API for services and jobs, whose JSON package api/mezzo/services defines.
type Services struct{ c *Client }

// Services returns the client of the API for services and jobs.
func (c *Client) Services() *Services { return &Services{c} }

// IncompleteError says that a list about all teams lacks some of them. Status, StatusWith, Runs, Volumes and Transfers return it
// together with the rest of the list. It is an errs.Unavailable.
type IncompleteError struct{ Text string }

func (e *IncompleteError) Error() string { return e.Text }

// Unwrap returns the error class, errs.Unavailable.
func (e *IncompleteError) Unwrap() error { return errs.Unavailable }

// complete adds an *IncompleteError to a list that lacks teams, so that no caller takes it for the whole by mistake.
func complete[T interface{ Describe() string }](list *T, err error) (*T, error) {
	if err == nil && (*list).Describe() != "" {
		err = &IncompleteError{(*list).Describe()}
	}
	return list, err
}

// Oversized returns the services and jobs of a team that reserve far more than they use. team is as in services.Scope.
func (s *Services) Oversized(ctx context.Context, team string) (*services.OversizedList, error) {
	return complete(fetch[services.OversizedList](ctx, s.c, Request{Path: services.OversizedPath, Query: query(services.Scope{Team: team})}))
}

// Owners returns the teams that have one of some names, as far as the caller may see them.
func (s *Services) Owners(ctx context.Context, n services.Names) (*services.Owners, error) {
	q := url.Values{"project": {n.Project}, "data": {n.Data}, "service": {n.Service}, "job": {n.Job}, "volume": {n.Volume}, "site": {n.Site}}
	return fetch[services.Owners](ctx, s.c, Request{Path: services.OwnersPath, Query: q})
}

// Queues returns the beginning of the queue of each team that the caller may see.
func (s *Services) Queues(ctx context.Context) (*services.Queues, error) {
	q := query(services.Scope{Team: services.AllTeams})
	return complete(fetch[services.Queues](ctx, s.c, Request{Path: services.OneOffQueuesPath, Query: q}))
}

// Plan returns what Submit would change.
func (s *Services) Plan(ctx context.Context, sub *services.Submission) (*services.Plan, error) {
	return fetch[services.Plan](ctx, s.c, Request{Path: services.PlanPath, JSON: sub, Repeatable: true})
}

// Submit makes sub the desired state of its project. It returns when that is saved, before the tasks have changed.
// It chooses an ID if sub has none.
func (s *Services) Submit(ctx context.Context, sub *services.Submission) (*services.Plan, error) {
	named := *sub
	named.ID = cmp.Or(sub.ID, rand.Text())
	return fetch[services.Plan](ctx, s.c, Request{Path: services.SubmitPath, JSON: &named, Repeatable: sub.IfRevision == nil})
}

// Do sends a command. It returns when the command is saved, before the tasks have changed.
func (s *Services) Do(ctx context.Context, command services.Command) (*services.Plan, error) {
	repeatable := command.Verb == services.Scale || command.Verb == services.Retry || command.Verb == services.Rebalance
	return fetch[services.Plan](ctx, s.c, Request{Path: services.CommandPath, JSON: command, Repeatable: repeatable})
}

// Verdict returns how far the changes of a plan have got.
func (s *Services) Verdict(ctx context.Context, wait *services.Wait) (*services.Verdict, error) {
	return fetch[services.Verdict](ctx, s.c, Request{Path: services.VerdictPath, JSON: wait, Repeatable: true})
}

// Status returns the state of the selected services. It is empty if there are none.
func (s *Services) Status(ctx context.Context, scope services.Scope) (*services.Status, error) {
	return complete(fetch[services.Status](ctx, s.c, Request{Path: services.Path, Query: query(scope)}))
}

// StatusWith is like Status, with only some tasks of each service: those of one slot, unless that is negative, and at most
// maxTasks, unless that is 0. Ready tasks are preferred, and then running ones.
func (s *Services) StatusWith(ctx context.Context, scope services.Scope, slot, maxTasks int) (*services.Status, error) {
	q := query(scope)
	if slot >= 0 {
		q.Set("slot", strconv.Itoa(slot))
	}
	if maxTasks > 0 {
		q.Set("max_tasks", strconv.Itoa(maxTasks))
	}
	return complete(fetch[services.Status](ctx, s.c, Request{Path: services.Path, Query: q}))
}

// Versions returns the kept versions of one service.
func (s *Services) Versions(ctx context.Context, scope services.Scope) (*services.Versions, error) {
	return fetch[services.Versions](ctx, s.c, Request{Path: services.VersionsPath, Query: query(scope)})
}

// Releases returns the kept releases of the selected projects.
func (s *Services) Releases(ctx context.Context, scope services.Scope) (*services.Releases, error) {
	return complete(fetch[services.Releases](ctx, s.c, Request{Path: services.ReleasesPath, Query: query(scope)}))
}

// Changes returns the latest n events that record a change of the selected services, with its author.
func (s *Services) Changes(ctx context.Context, scope services.Scope, n int) (*services.Events, error) {
	q := query(scope)
	q.Set("kind", string(services.ChangeEvent))
	q.Set("last", strconv.Itoa(n))
	return fetch[services.Events](ctx, s.c, Request{Path: services.EventsPath, Query: q})
}

// Failures returns the last failures of the selected services, with their output if the caller may read it.
func (s *Services) Failures(ctx context.Context, scope services.Scope) (*services.Failures, error) {
	return fetch[services.Failures](ctx, s.c, Request{Path: services.FailuresPath, Query: query(scope)})
}

// Runs returns the kept runs of the selected jobs.
func (s *Services) Runs(ctx context.Context, scope services.Scope) (*services.Runs, error) {
	return complete(fetch[services.Runs](ctx, s.c, Request{Path: services.RunsPath, Query: query(scope)}))
}

// Volumes returns the volumes of the selected projects.
func (s *Services) Volumes(ctx context.Context, scope services.Scope) (*services.Volumes, error) {
	return complete(fetch[services.Volumes](ctx, s.c, Request{Path: services.VolumesPath, Query: query(scope)}))
}

// VolumesStoredOn returns the scopes and names of the volumes of all teams that have snapshots on the agents with these IDs.
func (s *Services) VolumesStoredOn(ctx context.Context, agents []string) (*services.Volumes, error) {
	q := query(services.Scope{Team: services.AllTeams})
	q["stored_on"] = agents
	return complete(fetch[services.Volumes](ctx, s.c, Request{Path: services.VolumesPath, Query: q}))
}

// DrainPlan returns what a drain of the agents with these IDs would do. grace is its max_grace_period, or nil, and jobs is
// its job_deadline.
func (s *Services) DrainPlan(ctx context.Context, agents []string, grace *time.Duration, jobs time.Duration) (*services.DrainPlan, error) {
	q := url.Values{"agent": agents, "job_deadline": {jobs.String()}}
	if grace != nil {
		q.Set("grace", grace.String())
	}
	return fetch[services.DrainPlan](ctx, s.c, Request{Path: services.DrainPath, Query: q})
}

// DrainProgress counts the volumes that are still on the drained agents with these IDs.
func (s *Services) DrainProgress(ctx context.Context, agents []string) (*services.DrainProgress, error) {
	return fetch[services.DrainProgress](ctx, s.c, Request{Path: services.DrainProgressPath, Query: url.Values{"agent": agents}})
}

// ResultsOn returns the results of jobs that one machine keeps, in the field Results. agents and hosts are its IDs and its names.
func (s *Services) ResultsOn(ctx context.Context, agents, hosts []string) (*services.DrainProgress, error) {
	q := url.Values{"agent": agents, "results_on": hosts}
	return fetch[services.DrainProgress](ctx, s.c, Request{Path: services.DrainProgressPath, Query: q})
}

// Snapshots returns the policies and snapshots of a team's volumes, or only of volume if that is not empty.
func (s *Services) Snapshots(ctx context.Context, team, volume string) (*services.Catalogue, error) {
	q := query(services.Scope{Team: team})
	if volume != "" {
		q.Set("volume", volume)
	}
	return fetch[services.Catalogue](ctx, s.c, Request{Path: services.SnapshotsPath, Query: q})
}

// DoSnapshots sends a command about policies or snapshots. It returns when the command is saved, before an agent has done the
// work. Snapshots then shows a request with the command's ID, which DoSnapshots chooses if it is empty.
func (s *Services) DoSnapshots(ctx context.Context, command services.SnapshotCommand) (*services.Catalogue, error) {
	command.ID = cmp.Or(command.ID, rand.Text())
	return fetch[services.Catalogue](ctx, s.c, Request{Path: services.SnapshotCommandPath, JSON: command, Repeatable: true})
}

// maxEventBytes limits one line of the stream of events.
const maxEventBytes = 64 << 10

// Events calls handle for each event of the selected services, including heartbeats, until ctx ends or handle
// fails. after is the ID of the last event that the caller has seen, or Status.LastEvent; if it is empty,
// the stream begins with the events that the leader still has. Events resumes a broken stream, and waits
// for a leader without limit. Missed events are reported as services.Gap.
//
// Errors: that of handle; the cause of ctx; *Error if the leader refuses the stream.
func (s *Services) Events(ctx context.Context, scope services.Scope, after string, handle func(services.Event) error) error {
	retry := liveness.NewRetry(backoff.Cluster)
	for {
		r := Request{Path: services.EventsPath, Query: query(scope), MaxBytes: maxEventBytes}
		r.Query.Set("after", after)
		var stop error
		err := readLines(ctx, s.c, r, 5*services.HeartbeatInterval, func(e services.Event) error {
			retry.Reset()
			after = e.ID
			stop = handle(e)
			return stop
		})
		if stop != nil || StatusOf(err) != 0 && !errors.Is(err, errs.Unavailable) && !errors.Is(err, errs.Exhausted) {
			return err
		}
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

func query(s services.Scope) url.Values {
	q := url.Values{}
	for name, value := range map[string]string{"team": s.Team, "project": s.Project, "service": s.Service} {
		if value != "" {
			q.Set(name, value)
		}
	}
	return q
}

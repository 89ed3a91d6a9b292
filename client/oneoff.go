package client

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"sync"
	"time"

	"mezzo/api/mezzo/services"
)

// SubmitOneOff asks the cluster to run a task once. It returns when the job is saved, before its task has started. It can be
// repeated with the same ID until services.OneOffRetention after the job's end, unless 10,000 more jobs end; see OneOffSince.
func (s *Services) SubmitOneOff(ctx context.Context, sub *services.OneOffSubmission) (*services.OneOff, error) {
	return fetch[services.OneOff](ctx, s.c, Request{Path: services.OneOffSubmitPath, JSON: sub, Repeatable: true})
}

// KillOneOff ends a one-off job for good. It returns when that is saved, before a running task has ended.
func (s *Services) KillOneOff(ctx context.Context, kill services.OneOffKill) (*services.OneOff, error) {
	return fetch[services.OneOff](ctx, s.c, Request{Path: services.OneOffKillPath, JSON: kill, Repeatable: true})
}

// ChangeOneOff holds, releases or changes a one-off job that waits. It returns when that is saved.
func (s *Services) ChangeOneOff(ctx context.Context, change services.OneOffChange) (*services.OneOff, error) {
	return fetch[services.OneOff](ctx, s.c, Request{Path: services.OneOffChangePath, JSON: change, Repeatable: true})
}

// RetryOneOff starts what has failed of a job again, and returns when that is saved. Without retry.Key it sends the request only once,
// because the job could fail again before a second one.
func (s *Services) RetryOneOff(ctx context.Context, retry services.OneOffRetry) (*services.Retried, error) {
	return fetch[services.Retried](ctx, s.c, Request{Path: services.OneOffRetryPath, JSON: retry, Repeatable: retry.Key != ""})
}

// SetQueueDefaults replaces the defaults of a team's new one-off jobs. Queue returns them.
func (s *Services) SetQueueDefaults(ctx context.Context, d services.QueueDefaults) (*services.QueueDefaults, error) {
	return fetch[services.QueueDefaults](ctx, s.c, Request{Path: services.QueueDefaultsPath, JSON: d, Repeatable: true})
}

// JobHistory returns the summaries of a team's one-off jobs that have ended.
func (s *Services) JobHistory(ctx context.Context, team string, f services.HistoryFilter) (*services.JobHistory, error) {
	query := url.Values{
		"team": {team}, "name": {f.Name}, "user": {f.User}, "failed": {strconv.FormatBool(f.Failed)}, "limit": {strconv.Itoa(f.Limit)},
	}
	if !f.Since.IsZero() {
		query.Set("since", f.Since.UTC().Format(time.RFC3339))
	}
	return fetch[services.JobHistory](ctx, s.c, Request{Path: services.OneOffHistoryPath, Query: query})
}

// OneOff returns the state of a one-off job. team may be empty, as in services.Scope.
func (s *Services) OneOff(ctx context.Context, team, id string) (*services.OneOff, error) {
	return fetch[services.OneOff](ctx, s.c, Request{Path: services.OneOffPath, Query: url.Values{"team": {team}, "id": {id}}})
}

// FindOneOff is like OneOff, and also takes a name, or NAME.INDEX for an element. A name means the job that waits or runs, and
// otherwise the one that was submitted last. The error is errs.Conflict if several wait or run. All other calls take only IDs.
func (s *Services) FindOneOff(ctx context.Context, team, ref string) (*services.OneOff, error) {
	query := url.Values{"team": {team}, "id": {ref}, "or_name": {"true"}}
	return fetch[services.OneOff](ctx, s.c, Request{Path: services.OneOffPath, Query: query})
}

// OneOffSince is like OneOff, for a job that may have been submitted at a time or later. After errs.NotFound, no such submission
// has reached the cluster. The error is errs.Conflict if the cluster may have forgotten the job.
func (s *Services) OneOffSince(ctx context.Context, team, id string, since time.Time) (*services.OneOff, error) {
	query := url.Values{"team": {team}, "id": {id}, "submitted_since": {since.UTC().Format(time.RFC3339)}}
	return fetch[services.OneOff](ctx, s.c, Request{Path: services.OneOffPath, Query: query})
}

// Queue returns the one-off jobs of a team that wait or run, or the elements of array if that is not empty.
// array may also be the ID of a single job.
func (s *Services) Queue(ctx context.Context, team, array string) (*services.Queue, error) {
	return fetch[services.Queue](ctx, s.c, Request{Path: services.OneOffQueuePath, Query: url.Values{"team": {team}, "array": {array}}})
}

// ArrayEnds returns how and where all elements of an array or a gang have ended, and which have not. It joins the answers for a large
// array, so several entries of Ends can have the same values. Whole is from the first answer, so the sets are at least as new.
func (s *Services) ArrayEnds(ctx context.Context, team, id string) (*services.ArrayEnds, error) {
	read := func(from int) (*services.ArrayEnds, error) {
		query := url.Values{"team": {team}, "id": {id}, "from": {strconv.Itoa(from)}}
		return fetch[services.ArrayEnds](ctx, s.c, Request{Path: services.OneOffEndsPath, Query: query})
	}
	all, err := read(0)
	if err != nil {
		return nil, err
	}
	for from := 0; all.Next > from; {
		from = all.Next
		more, err := read(from)
		if err != nil {
			return nil, err
		}
		all.Ends, all.Next = append(all.Ends, more.Ends...), more.Next
		all.Running, all.Waiting = all.Running.Union(more.Running), all.Waiting.Union(more.Waiting)
	}
	return all, nil
}

// NextSteps returns the commands that would help the caller with the failures or the lost results of a one-off job.
func (s *Services) NextSteps(ctx context.Context, team, id string) (*services.NextSteps, error) {
	return fetch[services.NextSteps](ctx, s.c, Request{Path: services.OneOffNextPath, Query: url.Values{"team": {team}, "id": {id}}})
}

var errEnded = errors.New("the job has ended")

// WatchOneOff calls handle with the state of a one-off job, and then with each new one. It returns nil after the job's end.
// With attach, the watch keeps an attached job alive. After a transient error, call it again.
//
// Errors: that of handle; the cause of ctx; *Error if the leader refuses; others, for which IsTransient is true.
func (s *Services) WatchOneOff(ctx context.Context, team, id string, attach bool, handle func(*services.OneOff) error) error {
	query := url.Values{"team": {team}, "id": {id}, "attach": {strconv.FormatBool(attach)}}
	r := Request{Path: services.OneOffWatchPath, Query: query, MaxBytes: maxEventBytes}
	err := readLines(ctx, s.c, r, 3*services.HeartbeatInterval, func(u services.OneOffUpdate) error {
		if u.Job == nil {
			return nil
		}
		if err := handle(u.Job); err != nil || u.Job.Ended.IsZero() {
			return err
		}
		return errEnded
	})
	if errors.Is(err, errEnded) {
		return nil
	}
	return err
}

// WatchOneOffs calls handle with each new state of the team's jobs whose IDs have a prefix. It calls begun once it can miss no
// further change, so the caller can read the present states then.
//
// Errors: as for WatchOneOff; it never returns nil.
func (s *Services) WatchOneOffs(ctx context.Context, team, prefix string, begun func(), handle func(*services.OneOff)) error {
	query := url.Values{"team": {team}, "id": {services.AnyOneOff}, "prefix": {prefix}}
	r := Request{Path: services.OneOffWatchPath, Query: query, MaxBytes: maxEventBytes}
	begun = sync.OnceFunc(begun)
	return readLines(ctx, s.c, r, 3*services.HeartbeatInterval, func(u services.OneOffUpdate) error {
		begun()
		if u.Job != nil {
			handle(u.Job)
		}
		return nil
	})
}

package resolve

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"strings"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
)

// FindArchived returns the newest task that ref means among the agents' records of ended tasks, which outlast the master's
// memory. If there is none, it warns about agents that did not answer, and returns notFound.
func FindArchived(ctx context.Context, op *cmdutil.Operator, ref string, notFound error) (*KnownTask, error) {
	l, err := readLookup(ctx, op, url.Values{"ref": {ref}, "archive": {"true"}})
	if err != nil {
		return nil, err
	}
	NoteTeam(op, l, ref)
	t, err := TaskOf(l, ref, true /* includeEnded */)
	if errors.Is(err, ErrUnknown) {
		cmdutil.WarnIncomplete(op.Progress, l.Incomplete)
		return nil, notFound
	}
	return t, err
}

// WithRecord returns an ended task with what its agent's record adds, such as its last output. If the result is not
// Recorded, it has warned about agents that did not answer.
func WithRecord(ctx context.Context, op *cmdutil.Operator, t *KnownTask) (*KnownTask, error) {
	if t.Recorded {
		return t, nil
	}
	query := url.Values{"id": {t.ID}, "framework": {t.Framework}}
	if t.IsOnRegisteredAgent() { // otherwise a new agent on its machine may have the record
		query.Set("agent", t.Agent)
	}
	d, err := cmdutil.View[views.TaskDetail](ctx, op, "task", query)
	if cmdutil.IsNotFound(err) {
		return t, nil
	}
	if err != nil {
		return nil, err
	}
	cmdutil.WarnIncomplete(op.Progress, d.Incomplete)
	return &KnownTask{*d, t.AgentView}, nil
}

// EndedTasks returns up to limit tasks that pass the filters in query, and have ended since a time, which may be zero. It
// includes those that only the agents remember. The task that ended last comes first. If the caller wants all tasks, and an agent
// does not answer, the command fails at its end.
func EndedTasks(ctx context.Context, op *cmdutil.Operator, query url.Values, since time.Time, limit int) ([]views.Task, error) {
	all := url.Values{"state": {"ended"}, "sort": {"-ended"}, "since": {TimeParameter(since)}, "records_since": {TimeParameter(since)}}
	maps.Copy(all, query)
	list, err := cmdutil.ReadList[views.Task](ctx, op, "tasks", all, limit)
	if err != nil {
		return nil, err
	}
	if limit == client.Everything {
		op.NoteIncomplete(list.Incomplete)
	} else if len(list.Items) < limit {
		cmdutil.WarnIncomplete(op.Progress, list.Incomplete)
	}
	return list.Items, nil
}

// ParseSince parses the value of --since: a time, or a duration like 90m, 24h or 7d before
// now.
func ParseSince(text string, now time.Time) (time.Time, error) {
	// time.ParseDuration has no unit for days, so parse "7d" as "7h" and multiply by 24.
	span := text
	if days, ok := strings.CutSuffix(text, "d"); ok {
		span = days + "h"
	}
	d, err := time.ParseDuration(span)
	if span != text {
		d *= 24
	}
	if err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02 15:04", "2006-01-02"} {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at, nil
		}
	}
	return time.Time{}, failure.Invalid.Errorf("--since %q: want a duration like 90m, 24h or 7d, or a time like '2026-01-31 22:00'", text)
}

// TimeParameter converts a time for a request of /views. The zero time stands for the beginning of time.
func TimeParameter(at time.Time) string {
	if at.Unix() < 0 {
		at = time.Unix(0, 0)
	}
	return at.UTC().Format(time.RFC3339)
}

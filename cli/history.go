package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/history"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// history queries the task history: the records of ended tasks that agents keep for some days, even
// after the master has forgotten the tasks. The master collects them from the given agents, or from
// all agents if none is given.
func (o *operator) history(ctx context.Context, q *history.Query, agents ...*v1.AgentID) (*master.Response_GetHistory, error) {
	resp, err := o.call(ctx, &master.Call{
		Type: master.Call_GET_HISTORY.Enum(), GetHistory: &master.Call_GetHistory{Query: q, AgentIds: agents},
	})
	return resp.GetGetHistory(), err
}

// missingHistory returns a warning that names the agents that did not send their records, or "" if
// all did.
func missingHistory(h *master.Response_GetHistory) string {
	// "Unheard" agents are those that sent no records. The count may exceed the length of the list.
	if h.GetUnheardCount() == 0 {
		return ""
	}
	const maxShown = 3
	var names []string
	for _, u := range h.GetUnheard()[:min(maxShown, len(h.GetUnheard()))] {
		name := u.GetHostname()
		if name == "" {
			name = u.GetAgentId().GetValue()
		}
		names = append(names, fmt.Sprintf("%s (%s)", oneLine(name), oneLine(u.GetWhy())))
	}
	if more := int(h.GetUnheardCount()) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return "this list may be incomplete; some agents did not send their records of ended tasks: " + strings.Join(names, ", ")
}

// warnMissingHistory prints a warning to stderr if some agents did not send their records.
func warnMissingHistory(d Deps, h *master.Response_GetHistory) {
	if text := missingHistory(h); text != "" {
		fmt.Fprintf(d.Stderr, "mezzo: %s\n", text)
	}
}

// findEnded returns the history record, including the output, of the newest ended task that ref identifies (see
// snapshot.resolve), or nil if there is none. It also returns the whole response, which lists the agents that did not answer.
//
// If known is not nil, findEnded looks for that task and ignores ref. It then asks only the task's
// agent, or all agents if that one is no longer registered.
func findEnded(
	ctx context.Context, op *operator, snap *snapshot, ref string, known *v1.Task,
) (*history.Record, *master.Response_GetHistory, error) {
	var agents []*v1.AgentID
	if known != nil {
		ref = fullIDOf(known)
		if snap.agents[known.GetAgentId().GetValue()] != nil {
			agents = append(agents, known.GetAgentId())
		}
	}
	q := &history.Query{Task: &ref, Output: proto.Bool(true), Limit: proto.Uint32(100)}
	if framework, id, ok := splitFullID(ref); ok {
		q.Task, q.FrameworkId = &id, &v1.FrameworkID{Value: &framework}
	}
	h, err := op.history(ctx, q, agents...)
	if err != nil {
		return nil, nil, err
	}
	past := &snapshot{frameworks: map[string]*master.Response_GetFrameworks_Framework{}, formerHosts: map[string]string{}}
	past.mergeHistory(h)
	x, err := past.resolve(ctx, op, ref, true /* includeEnded */)
	if errors.Is(err, errUnknown) {
		return nil, h, nil
	}
	if err != nil {
		return nil, h, err
	}
	return h.GetRecords()[slices.IndexFunc(h.GetRecords(), func(r *history.Record) bool { return r.GetTask() == x })], h, nil
}

// mergeHistory adds to t the ended tasks of h that the master has forgotten, and returns
// them.
func (t *snapshot) mergeHistory(h *master.Response_GetHistory) (added []*v1.Task) {
	type key struct{ framework, task string }
	keyOf := func(x *v1.Task) key { return key{x.GetFrameworkId().GetValue(), x.GetTaskId().GetValue()} }
	known := make(map[key]bool)
	for _, x := range t.all() {
		known[keyOf(x)] = true
	}
	for _, r := range h.GetRecords() {
		x := r.GetTask()
		if known[keyOf(x)] {
			continue
		}
		known[keyOf(x)] = true
		added = append(added, x)
		// The master may have forgotten the task's framework and agent too, so take their names from
		// the record.
		if id := x.GetFrameworkId().GetValue(); t.frameworks[id] == nil {
			t.frameworks[id] = &master.Response_GetFrameworks_Framework{
				FrameworkInfo: &v1.FrameworkInfo{Name: r.FrameworkName, Principal: r.Principal, Id: x.GetFrameworkId()},
			}
		}
		if id := x.GetAgentId().GetValue(); t.agents[id] == nil && r.GetHostname() != "" {
			t.formerHosts[id] = r.GetHostname()
		}
	}
	t.ended = append(t.ended, added...)
	slices.SortFunc(t.ended, byStart)
	return added
}

// parseSince parses the value of --since: a time, or a duration like 90m, 24h or 7d before
// now.
func parseSince(text string, now time.Time) (time.Time, error) {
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
	return time.Time{}, fmt.Errorf("--since %q: want a duration like 90m, 24h or 7d, or a time like '2026-01-31 22:00'", text)
}

// timeInfo converts a time for use in a history.Query. The zero time becomes nil.
func timeInfo(at time.Time) *v1.TimeInfo {
	if at.IsZero() {
		return nil
	}
	return &v1.TimeInfo{Nanoseconds: proto.Int64(at.UnixNano())}
}

package catalog

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/api/wire/history"
	"mezzo/master/workload"
)

// Limits of the lists in details.
const (
	maxOthers = 10
	maxEvents = 30
	maxLabels = 100
)

// findTask returns the task with that ID that has not ended, or else the newest, or nil.
func (c *Catalog) findTask(vis *Visibility, id string, q *Query) (found *task) {
	lower := strings.ToLower(id)
	queued := c.backlogRows(vis, q, func(other, _ string) bool { return other == id })
	for t := range concat(c.visibleTasks(vis, q), slices.Values(queued)) {
		if t.id != lower || string(t.src.ID) != id || !t.passes(q) {
			continue
		}
		if found == nil || found.isEnded && (!t.isEnded || t.ended > found.ended) {
			found = t
		}
	}
	return found
}

// Task returns the details of task q.ID. record may be nil; otherwise it is an agent's record with that ID, which vis may see.
//
// Errors: errs.NotFound.
func (c *Catalog) Task(vis *Visibility, q *Query, record *history.Record) (api.TaskDetail, error) {
	t := c.findTask(vis, q.ID, q)
	if t == nil && record != nil {
		t = taskOfRecord(record, c.now)
	}
	if t == nil {
		return api.TaskDetail{}, notFound(api.KindTask, q.ID)
	}
	explainer := newExplainer(c, vis)
	d := explainer.showDetails(t, record)
	// A framework with one task may have earlier attempts in other frameworks.
	others := &Query{Principal: t.account.principal, Limit: maxOthers}
	if len(t.framework.tasks)+t.framework.backlog.len() > 1 {
		others.Framework = string(t.framework.key.id)
	}
	p, _ := newPager(taskOrder, others) // the query is valid
	for o := range c.visibleTasks(vis, others) {
		if o != t && o.name == t.name && o.account.principal == t.account.principal {
			p.add(o)
		}
	}
	for f := range c.visibleBacklogs(vis, others) {
		rows, _ := f.backlogPage(vis, others, func(o *task) bool {
			isSame := t.state == waiting && o.src.ID == t.src.ID
			return !isSame && o.name == t.name && o.account.principal == t.account.principal
		})
		for _, o := range rows {
			p.add(o)
		}
	}
	d.Others = finish(p, nil, explainer.show).Items
	return d, nil
}

// showDetails converts t, without its Others. record is its agent's record, or nil.
func (r *explainer) showDetails(t *task, record *history.Record) api.TaskDetail {
	info := t.src.Info
	d := api.TaskDetail{
		Task: r.show(t), User: cmp.Or(t.account.user, t.account.frameworkUser), Executor: info.GetExecutorId().GetValue(),
		Image:  cmp.Or(info.GetContainer().GetDocker().GetImage(), info.GetContainer().GetMesos().GetImage().GetDocker().GetName()),
		Labels: showLabels(info.GetLabels()), Events: []api.Event{}, Others: []api.Task{}, May: r.vis.mayWithTask(t),
	}
	if n := len(t.src.Statuses); n > 0 {
		d.ExclusiveCPUs = readable.Cut(labels.Value(t.src.Statuses[n-1].GetLabels(), labels.ExclusiveCPUs), maxMessage)
	}
	if d.Project != "" {
		d.Version, _ = strconv.Atoi(t.label("mezzo.version")) // 0 without the label
		d.Run, _ = strconv.Atoi(t.label("mezzo.run"))
	}
	for _, status := range slices.Backward(t.src.Statuses) {
		if len(d.Events) < maxEvents {
			d.Events = append(d.Events, eventOf(status))
		}
		d.Container = cmp.Or(d.Container, containerOf(status))
	}
	if record != nil && t.isEnded {
		d.Recorded = true
		if used := (measured{}); record.GetUsed() != nil { // it has the totals of the task's whole life
			used.take(r.c.now, record.GetUsed())
			d.Used = used.show()
		}
		d.Runs, d.Sandbox = readable.Cut(record.GetWhat(), maxMessage), readable.Cut(record.GetSandbox(), maxMessage)
		d.Stdout, d.Stderr = outputOf(record.GetStdout()), outputOf(record.GetStderr())
		d.Host, d.Container = cmp.Or(d.Host, record.GetHostname()), cmp.Or(d.Container, record.GetContainerId())
	}
	return d
}

// containerOf returns the ID of the container that a status names, as in api.TaskDetail.
func containerOf(s *v1.TaskStatus) string {
	var parts []string
	for id := s.GetContainerStatus().GetContainerId(); id != nil; id = id.GetParent() {
		parts = append(parts, id.GetValue())
	}
	slices.Reverse(parts)
	return readable.Cut(strings.Join(parts, "."), maxMessage)
}

func eventOf(s *v1.TaskStatus) api.Event {
	e := api.Event{
		Time: timeOf(s.GetTimestamp()), What: strings.ToLower(strings.TrimPrefix(s.GetState().String(), "TASK_")),
		Reason: reasonOf(s), Message: readable.Cut(s.GetMessage(), maxMessage),
	}
	switch state := s.GetState(); {
	case workload.IsTerminal(state):
		e.Bad = state != v1.TaskState_TASK_FINISHED && state != v1.TaskState_TASK_KILLED
	case s.Healthy != nil && s.GetHealthy():
		e.What += " (healthy)"
	case labels.ShownHealth(s) != nil:
		e.What += " (unhealthy)"
		e.Bad = true
	}
	return e
}

// maxOutput is the size of the output that an agent keeps in a record, in bytes.
const maxOutput = 4 << 10

func outputOf(o *history.Output) string {
	tail := o.GetTail()
	return strings.ToValidUTF8(string(tail[max(0, len(tail)-maxOutput):]), "?")
}

func showLabels(l *v1.Labels) []api.Label {
	out := []api.Label{}
	for _, label := range l.GetLabels()[:min(len(l.GetLabels()), maxLabels)] {
		out = append(out, api.Label{Key: readable.Cut(label.GetKey(), maxName), Value: readable.Cut(label.GetValue(), maxMessage)})
	}
	return out
}

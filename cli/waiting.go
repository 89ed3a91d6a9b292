package cli

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources/shortage"
	"mezzo/api/views"
)

// The master has no task queue, and learns of a task only when a framework launches it. To make
// tasks visible before that, `mezzo run` adds a label to its FrameworkInfo for each task, with the
// task's ID and resources. Commands such as ps, explain and kill read these labels. A task counts
// as waiting while its framework is connected and the master does not know the task.

// maxWaiting bounds the number of labels per framework, both written and read.
const maxWaiting = 100

// waitingLabels returns l plus the labels that announce r's tasks as waiting.
func (r *request) waitingLabels(l *v1.Labels) *v1.Labels {
	var tasks []labels.Waiting
	for _, p := range r.parts[:min(len(r.parts), maxWaiting)] {
		tasks = append(tasks, labels.Waiting{TaskID: p.task.GetTaskId().GetValue(), Resources: amountsText(p.want)})
	}
	return labels.WithWaiting(l, tasks)
}

// demand is the sum of the resources that one framework's waiting tasks need.
type demand struct {
	framework *v1.FrameworkID
	role      string
	revocable bool               // the framework accepts revocable CPUs
	want      map[string]float64 // amounts by resource name
	tasks     int                // number of waiting tasks
}

// whyUnmet explains to the user why the tasks are still waiting. It checks quota limits first, then
// the agents' capacity, and finally asks the allocator through EXPLAIN. recovered is the number of agents
// that have not reregistered after a failover. They may have room, or even run the tasks already.
func (w *demand) whyUnmet(ctx context.Context, op *operator, agents []*master.Response_GetAgents_Agent, recovered int) string {
	if roles, err := loadRoles(ctx, op); err == nil {
		if why := w.overQuota(roles); why != "" {
			return why
		}
	}
	why, causeFound := lackOf(w.want, w.role, w.revocable, agents)
	switch {
	case recovered > 0 && causeFound && len(agents) > 0:
		return shortage.NotReregistered(recovered) + "; of the others, " + why
	case recovered > 0:
		return shortage.NotReregistered(recovered)
	}
	// If no cause was found, the text is only a guess, and EXPLAIN may know better. That call needs a
	// framework ID, which `mezzo run` lacks until it has subscribed.
	if causeFound || w.framework == nil {
		return why
	}
	resp, err := op.call(ctx, &master.Call{Type: master.Call_EXPLAIN.Enum(), Explain: &master.Call_Explain{FrameworkId: w.framework}})
	if err != nil {
		return why
	}
	for _, s := range resp.GetExplain().GetStandings() { // one per role of the framework
		for _, r := range s.GetReasons() {
			// Skip reasons that add nothing to the guess. "refused", for example, only means that `mezzo
			// run` itself declined an offer that was too small.
			if !slices.Contains([]string{"refused", "eligible", "below minimum"}, r.GetWhy()) && r.GetDetail() != "" {
				return r.GetWhy() + ": " + r.GetDetail()
			}
		}
	}
	return why
}

// overQuota returns a message if w would exceed a quota limit of its role or of an ancestor role,
// and "" otherwise.
func (w *demand) overQuota(roles []views.Role) string {
	d := shortage.Demand{Role: w.role, Revocable: w.revocable, Want: w.want, Tasks: w.tasks}
	return shortage.OfQuota(d, func(name, resource string) (limit, used float64, limited bool) {
		i := slices.IndexFunc(roles, func(r views.Role) bool { return r.Name == name })
		if i < 0 || roles[i].Quota == nil {
			return 0, 0, false
		}
		q := roles[i].Quota
		limit, limited = q.Limit[resource]
		// q.Consumed includes outstanding offers. Subtract them, because the tasks may still get those resources.
		return limit, max(q.Consumed[resource]-amountsByName(roles[i].Offered)[resource], 0), limited
	})
}

// waitingError is the error for commands that need a task to have started.
type waitingError struct {
	task      *views.Task
	recovered int // how many agents have yet to report their tasks to a new leader; the task may run on one of them
}

func (e *waitingError) Error() string {
	if e.recovered > 0 {
		return fmt.Sprintf("task %s: not known to have started, but %s", oneLine(e.task.ID), mayStillReport(e.recovered))
	}
	return fmt.Sprintf("task %s: has not started yet; `mezzo ps` shows what it waits for", oneLine(e.task.ID))
}

// cancelWaiting cancels a waiting task by ending the framework that would launch it. It also sets the
// state of t to killed.
func cancelWaiting(ctx context.Context, op *operator, t *views.Task) error {
	teardown := &master.Call_Teardown{FrameworkId: &v1.FrameworkID{Value: &t.Framework}}
	_, err := op.call(ctx, &master.Call{Type: master.Call_TEARDOWN.Enum(), Teardown: teardown})
	if err != nil {
		return fmt.Errorf("cancel task %s: %w", t.ID, err)
	}
	t.State = views.TaskKilled
	return nil
}

// assignTaskIDs sets the task IDs of r that are not set yet.
func (r *request) assignTaskIDs() {
	for _, p := range r.parts {
		if p.task.GetTaskId().GetValue() == "" {
			p.task.TaskId = &v1.TaskID{Value: proto.String(newTaskID(p.task.GetName()))}
		}
	}
}

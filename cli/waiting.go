package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/ids"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources/shortage"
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

// waitingTasks returns placeholders, without agent or status, for the tasks that frameworks have
// announced but not launched. The oldest framework comes first. Tasks in the known lists, which come
// from the master, count as launched.
func waitingTasks(frameworks []*master.Response_GetFrameworks_Framework, known ...[]*v1.Task) []*v1.Task {
	launched := make(map[string]bool)
	for _, x := range slices.Concat(known...) {
		launched[x.GetFrameworkId().GetValue()+" "+x.GetTaskId().GetValue()] = true
	}
	frameworks = slices.SortedStableFunc(slices.Values(frameworks), func(a, b *master.Response_GetFrameworks_Framework) int {
		return cmp.Compare(a.GetRegisteredTime().GetNanoseconds(), b.GetRegisteredTime().GetNanoseconds())
	})
	var out []*v1.Task
	for _, f := range frameworks {
		// `mezzo run` launches all its tasks at once, so none is waiting if it has allocated
		// resources.
		if !f.GetConnected() || len(f.GetAllocatedResources()) > 0 {
			continue
		}
		id := f.GetFrameworkInfo().GetId()
		waiting := labels.WaitingOf(f.GetFrameworkInfo().GetLabels())
		for _, w := range waiting[:min(len(waiting), maxWaiting)] {
			if !launched[id.GetValue()+" "+w.TaskID] && ids.Validate("task", w.TaskID) == nil { // the master does not check labels
				out = append(out, &v1.Task{
					Name: &w.TaskID, TaskId: &v1.TaskID{Value: &w.TaskID}, FrameworkId: id, Resources: parseWaitingLabel(w.Resources),
				})
			}
		}
	}
	return out
}

// parseWaitingLabel parses the resources in the value of a waiting label. It returns nil if the
// value is malformed.
func parseWaitingLabel(text string) []*v1.Resource {
	amounts, err := parseAmounts("", text)
	if err != nil {
		return nil
	}
	var out []*v1.Resource
	for _, name := range slices.Sorted(maps.Keys(amounts)) {
		out = append(out, &v1.Resource{Name: &name, Type: v1.Value_SCALAR.Enum(), Scalar: amounts[name]})
	}
	return out
}

// findWaiting returns the framework that ref identifies, and all waiting tasks. ref may also
// identify a waiting task of the framework.
func findWaiting(ctx context.Context, op *operator, ref string) (*master.Response_GetFrameworks_Framework, []*v1.Task, error) {
	resp, err := op.get(ctx, master.Call_GET_FRAMEWORKS)
	if err != nil {
		return nil, nil, err
	}
	frameworks := resp.GetGetFrameworks().GetFrameworks()
	waiting := waitingTasks(frameworks)
	if found := matchRef(ref, waiting, taskNames); len(found) == 1 {
		ref = found[0].GetFrameworkId().GetValue()
	}
	f, err := findFramework(ctx, op, ref)
	return f, waiting, err
}

// isWaiting reports whether x is a placeholder created by waitingTasks.
func isWaiting(x *v1.Task) bool { return x.AgentId == nil }

// maxExplained bounds the frameworks for which `mezzo ps` finds out why they wait, because
// each takes several calls to the master.
const maxExplained = 20

// whyWaiting maps framework IDs to the reason why the framework's tasks wait.
func (t *snapshot) whyWaiting(ctx context.Context, op *operator) map[string]string {
	why := make(map[string]string)
	for _, x := range t.waiting {
		id := x.GetFrameworkId().GetValue()
		if _, known := why[id]; known || len(why) == maxExplained {
			continue
		}
		w := demandOf(t.frameworks[id], t.waiting)
		why[id] = w.whyUnmet(ctx, op, slices.Collect(maps.Values(t.agents)), len(t.recovered))
	}
	return why
}

// demand is the sum of the resources that one framework's waiting tasks need.
type demand struct {
	framework *v1.FrameworkID
	role      string
	revocable bool               // the framework accepts revocable CPUs
	want      map[string]float64 // amounts by resource name
	tasks     int                // number of waiting tasks
}

// demandOf sums up the tasks in waiting that belong to f.
func demandOf(f *master.Response_GetFrameworks_Framework, waiting []*v1.Task) demand {
	w := demand{framework: f.GetFrameworkInfo().GetId(), role: frameworkRoles(f), want: make(map[string]float64)}
	for _, c := range f.GetFrameworkInfo().GetCapabilities() {
		w.revocable = w.revocable || c.GetType() == v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES
	}
	for _, x := range waiting {
		if x.GetFrameworkId().GetValue() == w.framework.GetValue() {
			w.tasks++
			for name, v := range sumScalars(x.GetResources()) {
				w.want[name] += v
			}
		}
	}
	return w
}

// whyUnmet explains to the user why the tasks are still waiting. It checks quota limits first, then
// the agents' capacity, and finally asks the allocator through EXPLAIN. recovered is the number of agents
// that have not reregistered after a failover. They may have room, or even run the tasks already.
func (w *demand) whyUnmet(ctx context.Context, op *operator, agents []*master.Response_GetAgents_Agent, recovered int) string {
	if roles, _, err := loadRoles(ctx, op); err == nil {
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
func (w *demand) overQuota(roles []role) string {
	d := shortage.Demand{Role: w.role, Revocable: w.revocable, Want: w.want, Tasks: w.tasks}
	return shortage.OfQuota(d, func(name, resource string) (limit, used float64, limited bool) {
		i := slices.IndexFunc(roles, func(r role) bool { return r.Name == name })
		if i < 0 || roles[i].Quota == nil {
			return 0, 0, false
		}
		q := roles[i].Quota
		limit, limited = q.Limit[resource]
		// q.Consumed includes outstanding offers. Subtract them, because the tasks may still get those resources.
		return limit, max(q.Consumed[resource]-roles[i].Offered[resource], 0), limited
	})
}

// waitingError is the error for commands that need a task to have started.
type waitingError struct {
	task      *v1.Task
	recovered int // how many agents have yet to report their tasks to a new leader; the task may run on one of them
}

func (e *waitingError) Error() string {
	if e.recovered > 0 {
		return fmt.Sprintf("task %s: not known to have started, but %s", e.task.GetTaskId().GetValue(), mayStillReport(e.recovered))
	}
	return fmt.Sprintf("task %s: has not started yet; `mezzo ps` shows what it waits for", e.task.GetTaskId().GetValue())
}

// cancelWaiting cancels a waiting task by ending the framework that would launch it. It also sets the
// state of the placeholder x to TASK_KILLED.
func cancelWaiting(ctx context.Context, op *operator, x *v1.Task) error {
	_, err := op.call(ctx, &master.Call{Type: master.Call_TEARDOWN.Enum(), Teardown: &master.Call_Teardown{FrameworkId: x.GetFrameworkId()}})
	if err != nil {
		return fmt.Errorf("cancel task %s: %w", x.GetTaskId().GetValue(), err)
	}
	x.State = v1.TaskState_TASK_KILLED.Enum()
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

package core

import (
	"cmp"
	"errors"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/wire/features"
	"mezzo/api/wire/grant"
	"mezzo/api/wire/link"
	"mezzo/master/routing"
	"mezzo/master/validation"
	"mezzo/master/workload"
)

// launch describes a single task or a task group of an ACCEPT call, and its executor. checkLaunch
// validates it, and Core.launch then carries it out. Both work on an acceptance (accept.go), which
// holds the offered resources that the call has not used yet.
type launch struct {
	infos    []*v1.TaskInfo
	executor *v1.ExecutorInfo // as the framework sent it; nil for a command task
	inGroup  bool

	// checkLaunch sets these.

	used        []resources.Resources // the resources of each task
	sizes       []bounds.Size         // the size of each task
	runsIn      *workload.Executor    // the master's record of the executor; nil for a command task
	newExecutor bool                  // runsIn is not on the agent yet
	claimed     resources.Tally       // the resources of all tasks, and of the executor if it is new
	need        resources.Resources   // the final value of claimed
	routes      routing.Claim         // what they need of the cluster network
}

// claim adds the resources of a task or of the executor to l.claimed. It returns an error if a task of
// l has already claimed some of them, such as a port.
func (l *launch) claim(r resources.Resources) error {
	if !l.claimed.AddDisjoint(r) {
		return invalid("its resources %v overlap those of the tasks launched with it", brief(r))
	}
	return nil
}

// launchTask launches one task of a LAUNCH operation.
func (c *Core) launchTask(acc *acceptance, info *v1.TaskInfo) {
	validation.InferHealthCheck(info) // Old frameworks omit the health check's type.
	l := &launch{infos: []*v1.TaskInfo{info}, executor: info.Executor}
	acc.resolveMesosBridge(l)
	if err := acc.checkLaunch(c, l); err != nil {
		c.refuseTasks(acc.framework, l.infos, refusalOf(v1.TaskStatus_REASON_TASK_INVALID, err))
		return
	}
	if l.runsIn != nil {
		info.Executor = l.runsIn.Info // normalized: it has the framework ID and the parsed resources
	}
	run := &link.RunTask{Framework: acc.framework.Info, Task: info, Grant: acc.grantOf(info)}
	if labels.Value(info.GetLabels(), labels.Lease) != "" {
		run.LeaseFromMillis = acc.agent.uptime
	}
	c.launch(acc, l, &link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: run}})
}

// refusalOf returns the outcome of a launch that has failed its check. A full agent is no fault of the task, so the framework gets the
// same answer as for a rescinded offer, and launches again.
func refusalOf(ifInvalid v1.TaskStatus_Reason, err error) workload.Outcome {
	refusal := taskError(ifInvalid, errs.Text(err))
	refusal.Code = reasons.Of(err)
	if errors.Is(err, workload.ErrAgentFull) {
		refusal.State, refusal.Reason = v1.TaskState_TASK_DROPPED, v1.TaskStatus_REASON_INVALID_OFFERS
	}
	return refusal
}

// grantOf returns what the container of a task may use.
func (acc *acceptance) grantOf(info *v1.TaskInfo) *grant.Grant {
	return cmp.Or(acc.grants[info.GetTaskId().GetValue()], acc.grant)
}

// launchGroup launches the task group of a LAUNCH_GROUP operation: all its tasks or none.
func (c *Core) launchGroup(acc *acceptance, op *v1.Offer_Operation_LaunchGroup) {
	l := &launch{infos: op.GetTaskGroup().GetTasks(), executor: op.GetExecutor(), inGroup: true}
	err := checkGroup(op)
	if err == nil {
		acc.resolveMesosBridge(l)
		err = acc.checkLaunch(c, l)
	}
	if err != nil {
		refusal := refusalOf(v1.TaskStatus_REASON_TASK_GROUP_INVALID, err)
		refusal.Message = "task group: " + refusal.Message
		c.refuseTasks(acc.framework, l.infos, refusal)
		return
	}
	c.launch(acc, l, &link.FromMaster{Message: &link.FromMaster_RunTaskGroup{RunTaskGroup: &link.RunTaskGroup{
		Framework: acc.framework.Info, Executor: l.runsIn.Info, Group: op.GetTaskGroup(), Grant: acc.grant,
	}}})
}

// launch records the tasks of l, which must have passed checkLaunch, sends the agent the message
// that starts them, and deducts their resources from acc.
func (c *Core) launch(acc *acceptance, l *launch, message *link.FromMaster) {
	f, a := acc.framework, acc.agent
	if l.newExecutor {
		l.runsIn.Launched = c.now
		c.workload.AddExecutor(l.runsIn)
	}
	tasks := make([]*workload.Task, len(l.infos))
	for i, info := range l.infos {
		info.Resources = l.used[i].Proto()
		t := workload.NewTask(f.ID, info, l.sizes[i], l.used[i])
		t.Bytes += acc.secrets[info]
		if l.runsIn != nil {
			t.Info.ExecutorId = l.runsIn.ID.Proto()
		}
		tasks[i] = t
		t.Launched = c.now
		c.workload.Add(t)
		c.gangs.launched(acc, t, info)
		c.notify(TaskAdded{t, f.Info})
		c.trace(Info, "task launched", "task_id", string(t.ID), "framework_id", string(f.ID),
			"agent_id", string(a.ID), "resources", l.used[i].String())
	}
	c.routes.Launch(c.now, l.routes)
	proofs := c.prove(a, tasks, l.runsIn)
	if l.inGroup {
		message.GetRunTaskGroup().Proofs = proofs
	} else {
		message.GetRunTask().Proofs = proofs
	}
	c.sendAgent(a, message)
	acc.remaining.MustSub(l.need.NonShared())
	acc.shared.Add(l.need.Shared())
	acc.ports.Use(l.need)
}

// checkGroup validates a task group as a whole. checkTask validates the individual tasks.
//
// Source: Mesos, master/validation.cpp, namespace task::group.
func checkGroup(op *v1.Offer_Operation_LaunchGroup) error {
	if len(op.GetTaskGroup().GetTasks()) == 0 {
		return invalid("it has no tasks")
	}
	if err := errors.Join(bounds.Group.Check(op.GetTaskGroup()), bounds.Executor.Check(op.GetExecutor())); err != nil {
		return err
	}
	if err := validation.GroupExecutor(op.GetExecutor()); err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, t := range op.GetTaskGroup().GetTasks() {
		id := t.GetTaskId().GetValue()
		if seen[id] {
			return invalid("two tasks have the id %q", id)
		}
		seen[id] = true
	}
	return nil
}

// isConfined reports whether a task is in internal networks only.
func isConfined(task *v1.TaskInfo, executor *v1.ExecutorInfo) bool {
	r, _ := request.OfTask(task, executor) // an invalid task is refused later
	return r.Confined()
}

// checkLaunch checks that the tasks of l are valid and fit into the remaining offered resources. It
// fills in l's resources and executor, and changes no other state.
func (acc *acceptance) checkLaunch(c *Core, l *launch) error {
	if err := acc.agent.farewells.check(acc.framework.ID); err != nil {
		return err
	}
	for _, info := range l.infos {
		if features.IsBefore05(acc.agent.Release) && isConfined(info, l.executor) {
			return invalid("upgrade the agent %s, because its release would let a task in an internal network reach the outside",
				acc.agent.Info.GetHostname())
		}
		used, err := acc.checkTask(info, l.inGroup)
		if err == nil {
			err = l.claim(used)
		}
		if err != nil && l.inGroup {
			return fmt.Errorf("task %q: %w", info.GetTaskId().GetValue(), err)
		}
		if err != nil {
			return err
		}
		l.used = append(l.used, used)
		l.sizes = append(l.sizes, acc.sizes[info])
	}
	var addedExecutor *workload.Executor
	if l.executor != nil {
		executor, err := workload.NewExecutor(acc.framework.ID, acc.agent.ID, acc.role, l.executor)
		if err != nil {
			return err
		}
		// Reuse the running executor with this ID, if any. Its ExecutorInfo must be the same.
		if l.runsIn, err = acc.agent.work.SameExecutor(executor); err != nil {
			return err
		}
		if l.runsIn == nil { // The executor is not running yet, so the offers must cover it too.
			l.runsIn = executor
			l.newExecutor = true
			addedExecutor = executor
			if err := l.claim(executor.Resources); err != nil {
				return fmt.Errorf("executor %q: %w", executor.ID, err)
			}
		}
	}
	l.need = l.claimed.Resources()
	if !acc.remaining.Contains(l.need) {
		return invalid("tasks and executor use %v, but only %v is left of the offers", brief(l.need), acc.left())
	}
	// To mount a persistent volume, the framework must be authorized for the principal that created it.
	if err := acc.creators.Check(l.need, &acc.volumes); err != nil {
		return err
	}
	if err := cmp.Or(acc.crowded, acc.checkBackfill(l)); err != nil {
		return err
	}
	if err := acc.checkLaunchPorts(c, l); err != nil {
		return err
	}
	// Enforce the limits on the number and total size of the account's tasks.
	if err := workload.CheckLoad(acc.framework.Work, &acc.agent.work, addedExecutor, acc.secrets[l.infos[0]], l.sizes); err != nil {
		return err
	}
	if err := workload.CheckContainers(acc.framework.Work, &acc.agent.work, acc.agent.maxTasks, l.runsIn, l.used); err != nil {
		return err
	}
	return acc.checkRoutes(l)
}

// checkTask validates one task and returns its resources.
func (acc *acceptance) checkTask(info *v1.TaskInfo, inGroup bool) (resources.Resources, error) {
	var none resources.Resources
	if err := bounds.CheckTask(info); err != nil {
		return none, err
	}
	id := ids.TaskID(info.GetTaskId().GetValue())
	if err := ids.Validate("task", string(id)); err != nil {
		return none, err
	}
	switch agentID := info.GetAgentId().GetValue(); {
	case acc.framework.Work.Task(id) != nil:
		return none, invalid("task id %q is in use", id)
	case acc.framework.Work.IsUnreachable(id):
		return none, invalid("task id %q is in use by a task on an unreachable agent", id)
	case agentID != string(acc.agent.ID):
		return none, invalid("task is for agent %q, but the offers are for agent %q", agentID, acc.agent.ID)
	}
	used, err := validation.Task(info, acc.role, inGroup)
	if err == nil && !acc.remaining.Contains(used) {
		err = invalid("task uses %v, but only %v is left of the offers", brief(used), acc.left())
	}
	return used, err
}

// brief describes resources for an error. One call can fail for thousands of tasks, and an offer can have thousands of reservations.
func brief(r resources.Resources) string {
	const maxItems, maxLength = 32, 4 * bounds.KiB
	if r.Len() > maxItems || describedLength(r, maxLength) > maxLength {
		return fmt.Sprintf("%d different resources", r.Len())
	}
	return r.String()
}

// describedLength estimates the bytes of a description of r, without making one. It stops counting above limit.
func describedLength(r resources.Resources, limit int) (bytes int) {
	for item := range r.All() {
		bytes += itemWork*(1+len(item.Ranges())+len(item.Set())) + len(item.Name()) + len(item.PersistenceID())
		for _, v := range item.Reservations() {
			bytes += itemWork + len(v.Role) + len(v.Principal)
			for _, l := range v.Labels {
				bytes += itemWork + len(l.Key) + len(l.Value)
			}
		}
		if bytes > limit {
			break
		}
	}
	return bytes
}

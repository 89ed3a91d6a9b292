package services

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/grant"
	"mezzo/api/ids"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler"
	"mezzo/components/services/core"
	"mezzo/components/services/taskinfo"
)

// drainNotice is how long a drain waits for the core to move a task.
const drainNotice = "5m"

// maxResizes limits the operations in one call, so that it does not keep the master busy for long.
const maxResizes = 1000

// perform makes the calls that the core asks for, and acknowledges the updates whose results are saved. If a call fails,
// it subscribes again: the core then asks the master what has happened.
func (t *tenant) perform(ctx context.Context, e *core.Effects) {
	f, unacked := t.framework, t.unacked
	t.unacked = nil
	if f == nil || !f.subscribed {
		return // agents repeat their updates
	}
	limit := maxCalls
	if time.Since(f.limited) < cautionTime {
		limit = 1
	}
	calls := newCalls(limit)
	defer calls.close()
	if err := t.callMaster(ctx, calls, e, unacked); err != nil && ctx.Err() == nil {
		if calls.limited.Load() {
			f.limited = time.Now()
		}
		t.log.Warn("a call of the framework failed; subscribing again", "err", err)
		(*f.renew.Load())()
		t.disconnected(f)
	}
}

// callMaster makes the calls of perform, in steps. It begins no further call after one has failed.
func (t *tenant) callMaster(ctx context.Context, calls *calls, e *core.Effects, unacked []*v1.TaskStatus) error {
	client := t.framework.client
	step := func(wanted bool, call func() error) {
		if wanted {
			calls.wait()
			calls.start(call)
			calls.wait()
		}
	}
	for _, k := range e.Kill {
		var policy *v1.KillPolicy
		if grace := t.core.OneOffs().GraceOf(k.Task); grace != nil {
			policy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: new(int64(*grace))}}
		}
		calls.start(func() error { return client.Kill(ctx, ids.TaskID(k.Task).Proto(), agentID(k.Agent), policy) })
	}
	for _, ref := range e.Verify {
		t.verify(ctx, ref)
	}
	tasks := make([]*wire.Call_Reconcile_Task, len(e.Reconcile))
	for i, r := range e.Reconcile {
		tasks[i] = &wire.Call_Reconcile_Task{TaskId: ids.TaskID(r.Task).Proto(), AgentId: agentID(r.Agent)}
	}
	step(len(tasks) > 0, func() error { return client.Reconcile(ctx, tasks...) })
	step(e.ReconcileAll, func() error { return client.Reconcile(ctx) })
	for batch := range slices.Chunk(resizeOperations(e.Resize), maxResizes) {
		calls.start(func() error { return client.Accept(ctx, nil, batch, nil) })
	}
	refused := make([][]core.Refused, len(e.Accept))
	for i, a := range e.Accept {
		var infos []*v1.TaskInfo
		infos, refused[i] = t.buildTasks(a)
		grants := map[string]*grant.Grant{}
		for _, l := range a.Launches {
			grants[l.Task] = l.Grant
		}
		calls.start(func() error { return accept(guard.WithGrants(ctx, grants), client, a, infos, &refused[i]) })
	}
	step(len(e.Decline) > 0, func() error { return client.Decline(ctx, refuseFilter(), offers(e.Decline)...) })
	step(len(e.AcceptInverse) > 0, func() error { return client.AcceptInverseOffers(ctx, refuseFilter(), offerIDs(e.AcceptInverse)...) })
	step(len(e.DeclineInverse) > 0, func() error { return client.DeclineInverseOffers(ctx, refuseFilter(), offerIDs(e.DeclineInverse)...) })
	step(e.Revive, func() error { return client.Revive(ctx) })
	step(e.Suppress, func() error { return client.Suppress(ctx) })
	for _, s := range unacked {
		calls.start(func() error { return client.Acknowledge(ctx, s) })
	}
	calls.wait()
	for _, r := range slices.Concat(refused...) {
		t.handle(r)
	}
	return calls.err()
}

// buildTasks returns the tasks for one agent, and the launches that can't be built.
func (t *tenant) buildTasks(a core.Accept) (tasks []*v1.TaskInfo, refused []core.Refused) {
	for _, l := range a.Launches {
		launch := taskinfo.Launch{
			Task: l.Task, Agent: a.Agent, Host: a.Host, Project: l.Project, Service: l.Spec, Version: l.Version, Slot: l.Slot, Run: l.Run,
			Resources: l.Resources, Size: l.Size, Existing: l.Existing, OneOff: l.OneOff,
			Secret: t.secrets().forTask, Labels: map[string]string{},
		}
		if l.Moves {
			launch.Labels[labels.DrainNotice] = drainNotice
		}
		build := taskinfo.Build
		if l.Pull {
			build = taskinfo.BuildPull
		}
		if info, err := build(launch); err != nil {
			refused = append(refused, core.Refused{Task: l.Task, Reason: errs.Text(err)})
		} else {
			tasks = append(tasks, info)
		}
	}
	return tasks, refused
}

// resizeOperations returns the operations that resize tasks.
func resizeOperations(resizes []core.Resize) (all []*v1.Offer_Operation) {
	for _, r := range resizes {
		limits := map[string]float64{"cpus": cmp.Or(r.Size.CPULimit, math.Inf(1)), "mem": cmp.Or(r.Size.MemLimitMB, math.Inf(1))}
		all = append(all, scheduler.Resize(ids.TaskID(r.Task).Proto(), map[string]float64{"cpus": r.Size.CPUs, "mem": r.Size.MemMB}, limits))
	}
	return all
}

// accept launches and resizes tasks with the offers of one agent. It adds new tasks to refused if they certainly reach no agent.
func accept(ctx context.Context, client *scheduler.Client, a core.Accept, tasks []*v1.TaskInfo, refused *[]core.Refused) error {
	operations := resizeOperations(a.Resizes) // after the launches, which name the resources that they take
	if len(tasks) > 0 {
		launch := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks}}
		operations = slices.Insert(operations, 0, launch)
	}
	if len(operations) > 0 {
		err := client.Accept(ctx, offers(a.Offers), operations, refuseFilter())
		refusal, ok := errors.AsType[*scheduler.RefusedError](err)
		if !ok || errors.Is(err, scheduler.ErrDisconnected) || refusal.Status/100 != 4 {
			return err
		}
		for _, task := range tasks {
			*refused = append(*refused, core.Refused{Task: task.GetTaskId().GetValue(), Reason: refusal.Message})
		}
	}
	return client.Decline(ctx, refuseFilter(), offers(a.Offers)...)
}

func refuseFilter() *v1.Filters {
	return &v1.Filters{RefuseSeconds: proto.Float64(core.RefuseFor.Seconds())}
}

// agentID returns nil for an agent that is not known.
func agentID(id string) *v1.AgentID {
	if id == "" {
		return nil
	}
	return &v1.AgentID{Value: &id}
}

func offerIDs(values []string) (all []*v1.OfferID) {
	for _, value := range values {
		all = append(all, &v1.OfferID{Value: &value})
	}
	return all
}

// offers returns offers that have only their IDs, which is all that the client reads.
func offers(values []string) (all []*v1.Offer) {
	for _, id := range offerIDs(values) {
		all = append(all, &v1.Offer{Id: id})
	}
	return all
}

package run

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/mesosjson"
	netrequest "mezzo/api/mesos/network/request"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/shortage"
	"mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/client/sandbox"
	"mezzo/client/scheduler"
	"mezzo/internal/pause"
)

const (
	// failoverSeconds is how long the tasks of a group survive a `mezzo run` that has died.
	failoverSeconds = 60
	// refuseSeconds is how long the master waits before it offers declined resources again.
	refuseSeconds = 1
)

// groupRun is the framework behind `mezzo run --group`. It launches the group on the first offer that is large enough, copies
// the output, and tears itself down when all tasks have ended. Its event handlers (the on… methods) run one at a time.
type groupRun struct {
	*console
	spec   *runSpec
	group  *group
	client *scheduler.Client
	stop   context.CancelCauseFunc // makes run return

	subscribed bool // has been subscribed at least once

	mu       sync.Mutex // guards members and their field final; held during a launch, so that a kill does not overtake it
	members  []*member  // the launched tasks; empty while there is no offer
	launched atomic.Bool
}

// member is a launched task of a group.
type member struct {
	*runTask
	last, final *v1.TaskStatus // its newest and its terminal status; nil until there is one
	followed    bool           // its output is being copied
}

// run returns the exit code of the group once its tasks have ended.
func (g *groupRun) run(ctx context.Context) (code int, err error) {
	if err := cmdutil.Interruptibly(ctx, g.d, g.initClient); err != nil {
		return 0, err
	}
	var digest string
	g.streamKey, digest = sandbox.NewStreamKey()
	for _, t := range g.group.tasks {
		stream := &v1.Label{Key: new(labels.Stream), Value: &digest}
		t.Labels = &v1.Labels{Labels: append([]*v1.Label{stream}, t.GetLabels().GetLabels()...)}
	}
	ctx, g.stop = context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	var aborted error
	helpers.Go(func() { aborted = g.handleInterrupts(ctx) })
	helpers.Go(func() { g.explainWaiting(ctx) })
	helpers.Go(func() { g.stop(cmdutil.WatchOutages(ctx, g.client.Outage, g.spec.masterTimeout, g.warn)) })
	err = g.client.Run(ctx, scheduler.Handler{
		Subscribed: g.onSubscribed, Disconnected: g.onDisconnected, Offers: g.onOffers, Update: g.onUpdate,
	})
	g.stop(nil)
	helpers.Wait()
	switch {
	case errors.Is(aborted, cmdutil.ErrInterrupted):
		return cmdutil.CodeInterrupted, nil
	case aborted != nil:
		return 0, aborted
	case g.launched.Load() && len(g.active()) == 0:
		return groupExitCode(g.members), nil
	}
	return 0, g.op.Advise(err)
}

func (g *groupRun) initClient(ctx context.Context) (err error) {
	hostname, _ := os.Hostname() // only for display, so it may be empty
	info := &v1.FrameworkInfo{
		User: proto.String(""), // use the image's user, or the agent's
		Name: proto.String("mezzo run " + g.group.name), Hostname: &hostname, Roles: []string{resources.DefaultRole},
		FailoverTimeout: proto.Float64(failoverSeconds), Checkpoint: proto.Bool(true),
		Labels: &v1.Labels{Labels: []*v1.Label{{Key: new(labels.GroupRun), Value: new("true")}}},
	}
	add := func(wanted bool, capabilities ...v1.FrameworkInfo_Capability_Type) {
		for i := 0; wanted && i < len(capabilities); i++ {
			info.Capabilities = append(info.Capabilities, &v1.FrameworkInfo_Capability{Type: &capabilities[i]})
		}
	}
	add(true, v1.FrameworkInfo_Capability_MULTI_ROLE, v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT,
		v1.FrameworkInfo_Capability_PARTITION_AWARE, v1.FrameworkInfo_Capability_TASK_KILLING_STATE)
	add(g.group.wantsDevices(), v1.FrameworkInfo_Capability_GPU_RESOURCES) // an agent with other devices may have GPUs too
	add(g.borrows(), v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES)
	if need := g.group.unborrowable(); g.spec.queue.preemptible && need != "" {
		g.progress("not preemptible, because it needs %s, which agents can't lend; it gets a reservation", need)
	}
	if err := g.op.ActForTeam(ctx, info); err != nil {
		return err
	}
	if err := g.chooseNetwork(ctx); err != nil {
		return err
	}
	g.client, err = scheduler.New(scheduler.Config{Master: g.op.Masters, HTTP: g.d.HTTP, Framework: info})
	return err
}

// chooseNetwork puts a group that names no network into the default network, if the login's access level forbids the host's network.
func (g *groupRun) chooseNetwork(ctx context.Context) error {
	wantsHost := len(g.spec.network.networks) > 0 || g.spec.hostFiles || g.d.Env(networkVariable) == "host"
	if wantsHost || g.group.executor.GetContainer() != nil {
		return nil
	}
	me, err := g.op.Identity(ctx)
	if err != nil || me.Access != "member" && me.Access != "framework" {
		return err
	}
	return netrequest.Request{Networks: []netrequest.Network{{Name: netrequest.Default}}}.ApplyGroup(g.group.executor, g.group.tasks[0])
}

// active returns the launched tasks that have not ended.
func (g *groupRun) active() []*member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.members), func(m *member) bool { return m.final != nil })
}

// onSubscribed asks for the states of the tasks, because updates may have been lost with the old connection.
func (g *groupRun) onSubscribed(ctx context.Context, _ *wire.Event_Subscribed) error {
	g.subscribed = true
	if g.borrows() && !g.launched.Load() { // The master must keep no regular resources for the group.
		call := &wire.Call{Type: wire.Call_REQUEST.Enum(), Request: &wire.Call_Request{BorrowsOnly: new(true)}}
		if err := g.client.Call(ctx, call); err != nil {
			return err
		}
	}
	var tasks []*wire.Call_Reconcile_Task
	for _, m := range g.active() {
		tasks = append(tasks, &wire.Call_Reconcile_Task{TaskId: &v1.TaskID{Value: &m.id}, AgentId: &v1.AgentID{Value: &m.agent}})
	}
	if len(tasks) == 0 {
		return nil
	}
	return g.client.Reconcile(ctx, tasks...)
}

// onDisconnected fails if the run has never subscribed and no leader responds. Otherwise the client reconnects.
func (g *groupRun) onDisconnected(_ context.Context, err error) error {
	if !g.subscribed {
		return g.op.GiveUpSubscribing(err)
	}
	return nil
}

// borrows reports whether the group runs on idle capacity. Only CPUs and memory can be borrowed.
func (g *groupRun) borrows() bool { return g.spec.queue.preemptible && g.group.unborrowable() == "" }

// choose returns the first offer that has enough for the group, and the resources of its tasks.
func (g *groupRun) choose(offers []*v1.Offer) (*v1.Offer, [][]*v1.Resource) {
	take := scheduler.TakeAll
	if g.borrows() {
		take = scheduler.TakeRevocable
	}
	for _, o := range offers {
		if res, fits := take(o, g.group.wants...); fits {
			return o, res
		}
	}
	return nil, nil
}

func (g *groupRun) onOffers(ctx context.Context, offers []*v1.Offer) (err error) {
	chosen, res := g.choose(offers)
	for i := 0; err == nil && i < len(offers); i++ {
		if offers[i] == chosen && !g.launched.Load() {
			err = g.launch(ctx, chosen, res)
		} else {
			err = g.client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(refuseSeconds)}, offers[i])
		}
	}
	return err
}

// launch accepts offer o and suppresses further offers. res has the resources of each task.
func (g *groupRun) launch(ctx context.Context, o *v1.Offer, res [][]*v1.Resource) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range g.group.tasks {
		task := newRunTask(t.GetTaskId().GetValue(), t.GetName(), o.GetFrameworkId().GetValue(), o.GetAgentId().GetValue())
		g.members = append(g.members, &member{runTask: task})
	}
	g.launched.Store(true)
	if err := g.client.Accept(ctx, []*v1.Offer{o}, []*v1.Offer_Operation{g.group.operation(o, res)}, nil); err != nil {
		return err
	}
	for i, m := range g.members {
		g.progress("task %s: sent to %s with %s", m.id, o.GetHostname(), shortage.AllRounded(g.group.wants[i]))
	}
	return g.client.Suppress(ctx)
}

// onUpdate prints a status update, copies output once a task is running, and ends the run once all tasks have ended.
func (g *groupRun) onUpdate(ctx context.Context, s *v1.TaskStatus) error {
	active := g.active()
	i := slices.IndexFunc(active, func(m *member) bool { return m.id == s.GetTaskId().GetValue() })
	if i < 0 {
		return nil
	}
	m, ended := active[i], scheduler.Ended(s.GetState())
	if s.GetReason() == v1.TaskStatus_REASON_INVALID_OFFERS { // The master rescinded the offer before it got our ACCEPT.
		if i < len(active)-1 {
			return nil // the update of the last task follows
		}
		g.mu.Lock()
		g.members = nil
		g.launched.Store(false)
		g.mu.Unlock()
		return g.client.Revive(ctx)
	}
	if m.last == nil || s.GetState() != m.last.GetState() || s.GetReason() != v1.TaskStatus_REASON_RECONCILIATION {
		g.print(s)
	}
	m.last = s
	if !m.followed && (s.GetState() == v1.TaskState_TASK_RUNNING || ended && commandRan(s)) {
		m.followed = true
		g.copyOutput(ctx, m.runTask)
	}
	if !ended {
		return nil
	}
	g.mu.Lock()
	m.final = s
	g.mu.Unlock()
	m.end(s)
	if len(active) == 1 {
		g.finish(ctx, s)
	}
	return nil
}

func (g *groupRun) print(s *v1.TaskStatus) {
	if !g.json {
		g.printStatus(s)
	} else if b, err := mesosjson.Marshal(s); err == nil && !g.quiet {
		fmt.Fprintf(g.d.Stderr, "%s\n", b)
	}
}

// finish waits for the remaining output, acknowledges the last update s, and tears the framework down, which ends the run. If
// either call fails, the run ends anyway, and the master removes the framework after its failover timeout.
func (g *groupRun) finish(ctx context.Context, s *v1.TaskStatus) {
	for _, m := range g.members {
		if m.followed {
			<-m.outputCopied
		}
	}
	err := g.client.Acknowledge(ctx, s)
	if err == nil {
		err = g.client.Teardown(ctx)
	}
	if err != nil {
		g.stop(err)
	}
}

// kill kills the tasks that have not ended. why is appended verbatim to the progress message.
func (g *groupRun) kill(ctx context.Context, why string) {
	for _, m := range g.active() {
		g.progress("killing task %s%s", m.id, why)
		// Without a master, the client sends the kill as soon as there is one.
		err := g.client.Kill(ctx, &v1.TaskID{Value: &m.id}, &v1.AgentID{Value: &m.agent}, nil)
		if err != nil && !errors.Is(err, scheduler.ErrDisconnected) {
			g.stop(err)
		}
	}
}

// handleInterrupts escalates with each Ctrl-C, as jobRun.interrupt does, and kills the tasks if their output can't be written.
// It returns the cause when ctx ends, or nil if neither has happened.
func (g *groupRun) handleInterrupts(ctx context.Context) (cause error) {
	for n := 0; ; {
		select {
		case <-ctx.Done():
			if n == 0 && len(g.failures) > 0 {
				return <-g.failures
			}
			return cause
		case err := <-g.failures:
			if n == 0 {
				cause = err
			}
			go g.kill(ctx, ": "+err.Error())
			continue
		case <-g.d.Interrupts:
		}
		n++
		cause = cmdutil.ErrInterrupted
		switch {
		case n == 1 && g.launched.Load():
			go g.kill(ctx, "; press Ctrl-C again to kill it at once")
		case n <= 2:
			go func() { g.stop(errors.Join(g.client.Teardown(ctx), cmdutil.ErrInterrupted)) }()
		default:
			g.stop(cmdutil.ErrInterrupted)
		}
	}
}

// explainWaiting prints why the group waits, and again whenever the reason changes. The master knows that from a REQUEST.
func (g *groupRun) explainWaiting(ctx context.Context) {
	for printed := ""; pause.For(ctx, noOfferAfter) == nil; {
		if g.launched.Load() {
			continue // keep going, because the tasks wait again if the offer is rescinded
		}
		why := ""
		query := url.Values{"id": {g.client.FrameworkID().GetValue()}, "current": {"true"}}
		if refusal, ok := errors.AsType[*scheduler.RefusedError](g.client.Request(ctx, g.group.request())); ok {
			why = refusal.Message
		} else if e, err := client.View[views.Explanation](ctx, g.op.Client, "explain", query); err == nil {
			why = e.Waiting
		}
		if why != "" && why != printed && !g.launched.Load() && ctx.Err() == nil {
			g.warn("waiting: %s", output.OneLine(why))
			printed = why
		}
	}
}

// groupExitCode returns the exit code of the first task that failed, in the order of the
// group. A killed task counts only if none failed, because the agent kills the rest of a group
// when one task fails.
func groupExitCode(members []*member) int {
	code := 0
	for _, m := range members {
		switch m.final.GetState() {
		case v1.TaskState_TASK_FINISHED:
		case v1.TaskState_TASK_KILLED:
			if code == 0 {
				code = exitCode(m.final)
			}
		default:
			return exitCode(m.final)
		}
	}
	return code
}

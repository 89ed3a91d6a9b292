package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mesosjson"
	"mezzo/election"
	"mezzo/internal/errs"
	"mezzo/internal/pause"
	"mezzo/scheduler"
)

const (
	// If `mezzo run` dies, its task is kept for this long. A detached task is kept to
	// its end: the master acknowledges the task's updates, and removes the framework.
	failoverSeconds = 60
	detachedSeconds = 100 * 365 * 24 * 3600
	// Time after which the master may offer the same resources again if they were too few.
	refuseSeconds = 1
	// How long the last output may take to arrive after a task has ended.
	drainTimeout = 10 * time.Second
)

// runFramework is the framework of `mezzo run`. It runs a task, or a task group, from the
// offer to its end. The event handlers run one at a time; other goroutines copy output, pass
// on input and handle interrupts.
type runFramework struct {
	d         Deps                    // streams, clock and HTTP client of this process
	json      bool                    // print status updates as JSON
	quiet     bool                    // print only problems
	detach    bool                    // leave the tasks running once they have started
	wait      time.Duration           // how long to wait for an offer, before the background process takes over
	continued bool                    // this is the background process
	role      string                  // the role whose resources the tasks use
	masters   string                  // the value of --master, for the background process
	op        *operator               // client of the operator API
	client    *scheduler.Client       // client of the scheduler API
	req       *request                // the tasks to launch
	leave     context.CancelCauseFunc // ends run

	subscribed bool   // has been subscribed at least once
	outage     outage // tracks a time without a leader; only the event handlers use it

	writing sync.Mutex  // held while a line of a group's output is written
	typing  atomic.Bool // the terminal has been connected to the task, so print no progress

	mu          sync.Mutex // guards the fields below
	members     []*member  // the launched tasks; empty while there is no offer
	handed      bool       // the background process launches the tasks instead
	over        bool       // all members have ended
	interrupted int        // number of interrupts so far
	unwritten   error      // why output could not be written; nil if it could
}

// errDetached ends run after the tasks of a detached run have started.
var errDetached = errors.New("detached from the running tasks")

// run runs the tasks of s and returns the exit code.
func run(ctx context.Context, d Deps, o *options, s *runSpec) (int, error) {
	if err := o.check(); err != nil {
		return 0, err
	}
	req, err := s.request(d.Env)
	if err != nil {
		return 0, err
	}
	f, err := newRunFramework(d, o, s, req)
	if err != nil {
		return 0, err
	}
	return f.run(ctx)
}

func newRunFramework(d Deps, o *options, s *runSpec, req *request) (*runFramework, error) {
	op, err := newOperator(o.master, d)
	if err != nil {
		return nil, err
	}
	f := &runFramework{d: d, json: o.json(), quiet: s.quiet, detach: s.detach, wait: s.wait, role: s.role, masters: o.master, op: op, req: req}
	f.client, err = newClient(op.masters, d, s, req)
	return f, err
}

func newClient(masters election.Detector, d Deps, s *runSpec, req *request) (*scheduler.Client, error) {
	capability := func(t v1.FrameworkInfo_Capability_Type) *v1.FrameworkInfo_Capability {
		return &v1.FrameworkInfo_Capability{Type: t.Enum()}
	}
	capabilities := []*v1.FrameworkInfo_Capability{
		capability(v1.FrameworkInfo_Capability_MULTI_ROLE),
		capability(v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT),
		capability(v1.FrameworkInfo_Capability_PARTITION_AWARE),
		capability(v1.FrameworkInfo_Capability_TASK_KILLING_STATE),
	}
	if s.revocable {
		capabilities = append(capabilities, capability(v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES))
	}
	failover, tags := float64(failoverSeconds), (*v1.Labels)(nil)
	if s.detach {
		failover, tags = detachedSeconds, labels.WithDetached()
	}
	hostname, _ := os.Hostname() // only for display, so it may be empty
	return scheduler.New(scheduler.Config{
		Master: masters,
		HTTP:   d.HTTP,
		Framework: &v1.FrameworkInfo{
			Id:              req.framework,
			User:            proto.String(""), // use the image's user, or the agent's
			Name:            proto.String("mezzo run " + req.name),
			Hostname:        &hostname,
			Roles:           []string{s.role},
			FailoverTimeout: &failover,
			Labels:          req.waitingLabels(tags),
			Checkpoint:      proto.Bool(true),
			Capabilities:    capabilities,
		},
	})
}

func (f *runFramework) run(ctx context.Context) (int, error) {
	ctx, f.leave = context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	helpers.Go(func() { f.handleInterrupts(ctx) })
	helpers.Go(func() { f.explainWaiting(ctx) })
	helpers.Go(func() { f.waitInBackground(ctx) })
	err := f.client.Run(ctx, scheduler.Handler{
		Subscribed:   f.onSubscribed,
		Disconnected: f.onDisconnected,
		Offers:       f.onOffers,
		Update:       f.onUpdate,
	})
	f.leave(nil)
	helpers.Wait()
	f.outage.over(func() {})
	if errors.Is(err, errHandedOver) {
		return 0, f.handOver()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.interrupted > 0:
		return codeInterrupted, nil
	case f.unwritten != nil:
		return 0, f.unwritten
	case f.over:
		return groupExitCode(f.members), nil
	case errors.Is(err, errDetached):
		return 0, nil
	}
	return 0, err
}

func (f *runFramework) onSubscribed(ctx context.Context, _ *wire.Event_Subscribed) error {
	if f.continued && !f.subscribed {
		fmt.Fprintln(f.d.Stdout, StartedLine) // the parent process stops reading here
	}
	f.subscribed = true
	f.outage.over(func() { f.warn("connected to a master again") })
	var tasks []*wire.Call_Reconcile_Task
	for _, m := range f.launched() {
		tasks = append(tasks, &wire.Call_Reconcile_Task{TaskId: m.task.GetTaskId(), AgentId: m.task.GetAgentId()})
	}
	if len(tasks) == 0 {
		return nil
	}
	// Status updates may have been lost with the old connection.
	return f.client.Reconcile(ctx, tasks...)
}

func (f *runFramework) onDisconnected(ctx context.Context, err error) error {
	if !f.subscribed {
		if _, err := f.op.get(ctx, master.Call_GET_HEALTH); err != nil {
			return err // no master answers; the error says what to do
		}
	}
	f.outage.begin(func() { f.warn("no master leads; retrying: %s", errs.Text(err)) })
	return nil
}

func (f *runFramework) onOffers(ctx context.Context, offers []*v1.Offer) error {
	for _, o := range offers {
		res, fits := f.req.take(o)
		if !fits || f.launched() != nil {
			if err := f.client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(refuseSeconds)}, o); err != nil {
				return err
			}
			continue
		}
		if err := f.launch(ctx, o, res); err != nil {
			return err
		}
	}
	return nil
}

func (f *runFramework) launch(ctx context.Context, o *v1.Offer, res [][]*v1.Resource) error {
	op, tasks := f.req.operation(o, res)
	members := make([]*member, len(tasks))
	for i, t := range tasks {
		members[i] = newMember(t)
	}
	f.mu.Lock()
	handed := f.handed
	if !handed {
		f.members = members
	}
	f.mu.Unlock()
	if handed {
		return nil // the master rescinds the offer when this framework disconnects
	}
	if err := f.client.Accept(ctx, []*v1.Offer{o}, []*v1.Offer_Operation{op}, nil); err != nil {
		return err
	}
	for i, m := range members {
		f.say("task %s: sent to %s with %s", m.id(), o.GetHostname(), quantities(f.req.parts[i].want))
	}
	return f.client.Suppress(ctx)
}

func (f *runFramework) launched() []*member {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members
}

// member returns the task that s is about; nil if there is none, or if it has ended.
func (f *runFramework) member(s *v1.TaskStatus) *member {
	for _, m := range f.launched() {
		if m.id() == s.GetTaskId().GetValue() && m.final == nil {
			return m
		}
	}
	return nil
}

func (f *runFramework) onUpdate(ctx context.Context, s *v1.TaskStatus) error {
	m := f.member(s)
	if m == nil {
		return nil
	}
	if s.GetReason() == v1.TaskStatus_REASON_INVALID_OFFERS && s.Reason != nil {
		// The master rescinded the offer before it got our ACCEPT: wait for another offer.
		f.mu.Lock()
		f.members = nil
		f.mu.Unlock()
		return f.client.Revive(ctx)
	}
	f.printStatus(s)
	if id := s.GetContainerStatus().GetContainerId(); id != nil {
		m.container = id
	}
	if s.GetState() == v1.TaskState_TASK_RUNNING {
		m.running = true
		if !f.detach && !m.followed {
			f.follow(ctx, m)
			if f.req.interactive && !f.req.hasTerminal() {
				go f.feed(ctx, m)
			}
		}
	}
	if terminal(s.GetState()) {
		if !m.followed && ran(s) {
			f.follow(ctx, m)
		}
		if f.end(m, s) {
			f.finish(ctx, s)
			return nil
		}
	}
	if f.detach && f.allStarted() {
		return f.detachFrom(ctx, s)
	}
	return nil
}

func (f *runFramework) allStarted() bool {
	for _, m := range f.launched() {
		if !m.running && m.final == nil {
			return false
		}
	}
	return true
}

// detachFrom prints the tasks' IDs and leaves the tasks running. s is the last status update.
func (f *runFramework) detachFrom(ctx context.Context, s *v1.TaskStatus) error {
	if err := f.client.Acknowledge(ctx, s); err != nil {
		return err
	}
	switch {
	case f.continued: // nothing reads the output
	case f.json:
		if err := f.op.print(s); err != nil {
			return err
		}
	default:
		for _, m := range f.launched() {
			if _, err := fmt.Fprintln(f.d.Stdout, m.id()); err != nil {
				return err
			}
		}
	}
	return errDetached
}

// end records the terminal status of m, and returns whether all members have ended.
func (f *runFramework) end(m *member, s *v1.TaskStatus) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m.final = s
	close(m.ended)
	f.over = !slices.ContainsFunc(f.members, func(m *member) bool { return m.final == nil })
	return f.over
}

// finish waits for the rest of the output, and ends the framework. If that fails, the master
// removes the framework after its failover timeout.
func (f *runFramework) finish(ctx context.Context, s *v1.TaskStatus) {
	for _, m := range f.launched() {
		if m.followed {
			<-m.drained
		}
	}
	err := f.client.Acknowledge(ctx, s)
	if err == nil {
		err = f.client.Teardown(ctx)
	}
	if err != nil {
		f.leave(err)
	}
}

// follow starts to copy the output of m.
func (f *runFramework) follow(ctx context.Context, m *member) {
	m.followed = true
	go func() {
		defer close(m.drained)
		err := errNotAttached
		if f.req.hasTerminal() {
			err = f.attachTerminal(ctx, m)
		}
		if errors.Is(err, errNotAttached) {
			err = f.copyOutput(ctx, m)
		}
		var unwritten *writeError
		switch {
		case errors.As(err, &unwritten):
			f.giveUp(ctx, unwritten)
		case err != nil && ctx.Err() == nil:
			f.warn("can't read the output of task %s: %v", m.id(), err)
		}
	}()
}

// giveUp kills the tasks because their output can't be written, or their input can't be read.
func (f *runFramework) giveUp(ctx context.Context, err error) {
	f.mu.Lock()
	f.unwritten = err
	over := f.over
	f.mu.Unlock()
	if over {
		return
	}
	if err := f.kill(ctx, ": "+err.Error()); err != nil {
		f.leave(err)
	}
}

// kill kills all tasks that have not ended.
func (f *runFramework) kill(ctx context.Context, why string) error {
	f.mu.Lock()
	var left []*member
	for _, m := range f.members {
		if m.final == nil {
			left = append(left, m)
		}
	}
	f.mu.Unlock()
	for _, m := range left {
		f.say("killing task %s%s", m.id(), why)
		if err := f.client.Kill(ctx, m.task.GetTaskId(), m.task.GetAgentId(), nil); err != nil {
			return err
		}
	}
	return nil
}

func (f *runFramework) copyOutput(ctx context.Context, m *member) error {
	ctx, cancel := m.whileDraining(ctx)
	defer cancel()
	a, err := f.agentOf(ctx, m)
	if err != nil {
		return err
	}
	s, err := findSandbox(ctx, f.d.HTTP, a, f.client.FrameworkID(), m.task.GetTaskId())
	if err != nil {
		return err
	}
	if !f.req.group() {
		return s.output(f.d.Stdout, f.d.Stderr).follow(ctx, m.ended)
	}
	name := m.task.GetName()
	stdout, stderr := labelledLines(name, &f.writing, f.d.Stdout), labelledLines(name, &f.writing, f.d.Stderr)
	err = s.output(stdout, stderr).follow(ctx, m.ended)
	return errors.Join(err, stdout.flush(), stderr.flush())
}

// agentOf returns the agent on which m runs, or ran.
func (f *runFramework) agentOf(ctx context.Context, m *member) (*master.Response_GetAgents_Agent, error) {
	resp, err := f.op.get(ctx, master.Call_GET_AGENTS)
	if err != nil {
		return nil, err
	}
	for _, a := range resp.GetGetAgents().GetAgents() {
		if agentID(a) == m.task.GetAgentId().GetValue() {
			return a, nil
		}
	}
	return nil, fmt.Errorf("agent %s is not registered", m.task.GetAgentId().GetValue())
}

// printStatus prints a status update.
func (f *runFramework) printStatus(s *v1.TaskStatus) {
	if f.json {
		if b, err := mesosjson.Marshal(s); err == nil && !f.quiet {
			fmt.Fprintf(f.d.Stderr, "%s\n", b)
		}
		return
	}
	text := ""
	if s.GetMessage() != "" {
		text = ": " + oneLine(s.GetMessage())
	}
	print := f.say
	if isProblem(s) {
		print = f.warn
	}
	print("task %s: %s%s%s", s.GetTaskId().GetValue(), stateName(s.GetState()), health(s), text)
}

// say prints a progress message.
func (f *runFramework) say(format string, args ...any) {
	if !f.quiet && !f.typing.Load() {
		f.warn(format, args...)
	}
}

// warn prints a message that the user needs even with --quiet.
func (f *runFramework) warn(format string, args ...any) {
	if !f.json {
		fmt.Fprintf(f.d.Stderr, "mezzo: "+format+"\n", args...)
	}
}

// explainWaiting prints why the tasks wait, and again whenever the reason changes.
func (f *runFramework) explainWaiting(ctx context.Context) {
	printed := ""
	for pause.For(ctx, noOfferAfter) == nil {
		if f.continued || f.launched() != nil {
			continue // not return: the tasks wait again if the offer is rescinded
		}
		if why := f.whyWaiting(ctx); why != "" && why != printed && f.launched() == nil && ctx.Err() == nil {
			f.warn("waiting: %s", why)
			printed = why
		}
	}
}

// whyWaiting returns why no offer is large enough; "" if the master does not answer.
func (f *runFramework) whyWaiting(ctx context.Context) string {
	resp, err := f.op.get(ctx, master.Call_GET_AGENTS)
	if err != nil {
		return ""
	}
	w := wish{framework: f.client.FrameworkID(), role: f.role, revocable: f.req.revocable, want: f.req.total(), tasks: len(f.req.parts)}
	return w.unmet(ctx, f.op, resp.GetGetAgents().GetAgents())
}

// handleInterrupts handles Ctrl-C. The first interrupt kills the tasks with their grace period,
// the second ends the framework and with it the tasks at once, the third ends this process.
func (f *runFramework) handleInterrupts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.d.Interrupts:
		}
		f.mu.Lock()
		f.interrupted++
		n, launched := f.interrupted, len(f.members) > 0
		f.mu.Unlock()
		err := error(nil)
		switch {
		case n == 1 && launched:
			err = f.kill(ctx, "; press Ctrl-C again to kill it at once")
		case n <= 2:
			err = f.client.Teardown(ctx)
		}
		if err != nil || n > 2 {
			f.leave(errInterrupted)
		}
	}
}

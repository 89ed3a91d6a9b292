package cli

import (
	"context"
	"encoding/json"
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
	"mezzo/api/resources/shortage"
	"mezzo/api/teams"
	"mezzo/api/views"
	"mezzo/client/election"
	"mezzo/client/scheduler"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

const (
	// Failover timeouts of the framework. If `mezzo run` dies, its tasks survive for
	// failoverSeconds. A detached run uses a practically infinite timeout, so that its tasks run to
	// completion. The master then acknowledges their updates and removes the framework itself.
	failoverSeconds = 60
	detachedSeconds = 100 * 365 * 24 * 3600
	// refuseSeconds is how long the master waits before it offers declined resources again.
	refuseSeconds = 1
	// drainTimeout is how long to wait for a silent agent after a task has ended.
	drainTimeout = 10 * time.Second
)

// runFramework is the Mesos framework behind `mezzo run`. It subscribes, launches a task or task
// group on the first offer that is large enough, copies the output from the agent, and tears itself
// down when all tasks have ended. With --detach, it disconnects once the tasks have started, or
// hands over to a background process if no offer fits (see background.go).
//
// The event handlers (the on… methods) run one at a time. Other goroutines copy output, forward
// input and handle interrupts.
type runFramework struct {
	d            Deps                    // streams, clock and HTTP client of this process
	json         bool                    // print status updates as JSON
	quiet        bool                    // print only problems
	detach       bool                    // leave the tasks running once they have started
	wait         time.Duration           // with detach: how long to wait for an offer before handing over
	inBackground bool                    // this is the background process
	role         string                  // the role whose resources the tasks use
	gpus         string                  // the value of --gpus, for the background process
	op           *operator               // client of the operator API
	client       *scheduler.Client       // client of the scheduler API
	req          *request                // the tasks to launch
	volumes      *volumeRun              // nil unless the task has persistent volumes
	stop         context.CancelCauseFunc // makes run return

	subscribed    bool          // has been subscribed at least once
	masterTimeout time.Duration // how long the run survives without a leader; 0 means forever

	launchMu sync.Mutex  // held during a launch, so that a kill does not overtake it
	outputMu sync.Mutex  // held while a line of a group's output is written
	attached atomic.Bool // the keyboard is connected to the task's terminal, so print no progress

	mu             sync.Mutex // guards the fields below
	members        []*member  // the launched tasks; empty while there is no offer
	handedOver     bool       // the background process launches the tasks instead
	allEnded       bool       // all members have ended
	interruptCount int        // number of interrupts so far
	ioErr          error      // why writing the output, forwarding the input or finding the volumes failed, if it did
}

// errDetached ends run after the tasks of a detached run have started.
var errDetached = errors.New("detached from the running tasks")

func newRunFramework(ctx context.Context, d Deps, o *options, s *runSpec, req *request) (*runFramework, error) {
	op, err := newOperator(o.clusterFlags, d)
	if err != nil {
		return nil, err
	}
	owner := &v1.FrameworkInfo{Roles: []string{s.role}}
	if s.role == "*" || s.role == op.chosenTeam() || s.role == teams.Default {
		if err := op.actForTeam(ctx, owner); err != nil {
			return nil, err
		}
	}
	s.role, s.principal = owner.GetRoles()[0], owner.Principal
	op = op.silenced() // watchOutages speaks for it
	f := &runFramework{d: d, json: o.json(), quiet: s.quiet, detach: s.detach, wait: s.wait, role: s.role, op: op, req: req}
	f.masterTimeout = s.masterTimeout
	f.gpus = s.devices.gpus
	if len(req.parts) == 1 && req.parts[0].claim != nil {
		f.volumes = &volumeRun{runFramework: f, claim: req.parts[0].claim}
	}
	f.client, err = newClient(op.masters, d, s, req)
	return f, err
}

// newClient returns a scheduler API client with the FrameworkInfo for req. It does not subscribe
// yet.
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
	if s.devices.gpus != "" || req.wantsDevices() { // an agent with other devices may have GPUs too
		capabilities = append(capabilities, capability(v1.FrameworkInfo_Capability_GPU_RESOURCES))
	}
	if s.revocable {
		capabilities = append(capabilities, capability(v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES))
	}
	failover, frameworkLabels := float64(failoverSeconds), (*v1.Labels)(nil)
	if s.detach {
		failover, frameworkLabels = detachedSeconds, labels.WithDetached()
	}
	hostname, _ := os.Hostname() // only for display, so it may be empty
	return scheduler.New(scheduler.Config{
		Master: masters,
		HTTP:   d.HTTP,
		Framework: &v1.FrameworkInfo{
			Id:              req.framework,
			User:            proto.String(""), // use the image's user, or the agent's
			Name:            proto.String(runFrameworkPrefix + req.name),
			Hostname:        &hostname,
			Roles:           []string{s.role},
			Principal:       s.principal,
			FailoverTimeout: &failover,
			Labels:          req.waitingLabels(frameworkLabels), // plus a label for each task that waits for an offer
			Checkpoint:      proto.Bool(true),
			Capabilities:    capabilities,
		},
	})
}

// run subscribes and handles events until the tasks have ended or the run is detached, handed over
// or interrupted. It returns the exit code for `mezzo run`.
func (f *runFramework) run(ctx context.Context) (int, error) {
	ctx, f.stop = context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	helpers.Go(func() { f.handleInterrupts(ctx) })
	helpers.Go(func() { f.explainWaiting(ctx) })
	helpers.Go(func() { f.handOverAfterWait(ctx) })
	helpers.Go(func() { f.explainSilence(ctx) })
	helpers.Go(func() { f.stop(watchOutages(ctx, f.client, f.masterTimeout, f.warn)) })
	err := f.client.Run(ctx, scheduler.Handler{
		Subscribed:      f.onSubscribed,
		Disconnected:    f.onDisconnected,
		Offers:          f.onOffers,
		Update:          f.onUpdate,
		OperationUpdate: f.volumes.onOperationUpdate, // only a run with volumes has operations
	})
	f.stop(nil)
	helpers.Wait()
	if errors.Is(err, errHandedOver) {
		return 0, f.handOver()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.interruptCount > 0:
		return codeInterrupted, nil
	case f.ioErr != nil:
		return 0, f.ioErr
	case f.allEnded:
		return groupExitCode(f.members), nil
	case errors.Is(err, errDetached):
		return 0, nil
	}
	return 0, f.op.adviseLogin(err)
}

func (f *runFramework) onSubscribed(ctx context.Context, _ *wire.Event_Subscribed) error {
	if f.inBackground && !f.subscribed {
		fmt.Fprintln(f.d.Stdout, StartedLine) // the parent process stops reading here
	}
	f.subscribed = true
	if f.volumes != nil {
		f.volumes.begin(ctx)
	}
	var tasks []*wire.Call_Reconcile_Task
	for _, m := range f.launched() {
		if m.final != nil {
			continue
		}
		m.reconciled = true
		m.unwatched = f.mayHaveMissedEnd(m)
		m.reported.Store(false)
		tasks = append(tasks, &wire.Call_Reconcile_Task{TaskId: m.task.GetTaskId(), AgentId: m.task.GetAgentId()})
	}
	if len(tasks) == 0 {
		return nil
	}
	// Status updates may have been lost with the old connection.
	return f.client.Reconcile(ctx, tasks...)
}

// onDisconnected fails if the run has never subscribed and no leader responds. Otherwise it returns
// nil, and the client reconnects.
func (f *runFramework) onDisconnected(_ context.Context, err error) error {
	if !f.subscribed {
		return f.op.giveUpSubscribing(err)
	}
	return nil
}

func (f *runFramework) onOffers(ctx context.Context, offers []*v1.Offer) error {
	if f.volumes != nil {
		unused, err := f.volumes.useOffer(ctx, offers)
		if err != nil {
			return err
		}
		return f.client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(refuseSeconds)}, unused...)
	}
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

// launch accepts offer o and suppresses further offers. res has the resources of each task. launch
// does nothing if the run has been handed over to the background process.
func (f *runFramework) launch(ctx context.Context, o *v1.Offer, res [][]*v1.Resource) error {
	f.launchMu.Lock()
	defer f.launchMu.Unlock()
	op, tasks := f.req.operation(o, res)
	members := make([]*member, len(tasks))
	for i, t := range tasks {
		members[i] = newMember(t, o.GetHostname(), f.d.Now())
	}
	f.mu.Lock()
	handedOver := f.handedOver
	if !handedOver {
		f.members = members
	}
	f.mu.Unlock()
	if handedOver {
		return nil // the master rescinds the offer when this framework disconnects
	}
	if err := f.client.Accept(ctx, []*v1.Offer{o}, []*v1.Offer_Operation{op}, nil); err != nil {
		return err
	}
	for i, m := range members {
		f.progress("task %s: sent to %s with %s", m.id(), o.GetHostname(), shortage.AllRounded(f.req.parts[i].want))
	}
	return f.client.Suppress(ctx)
}

// launched returns the launched tasks, or nil while the run is waiting for an offer.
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

// onUpdate prints a status update and acts on it. It starts copying output once a task is running,
// and finishes the run once all tasks have ended or, with --detach, started.
func (f *runFramework) onUpdate(ctx context.Context, s *v1.TaskStatus) error {
	m := f.member(s)
	if m == nil || m.isStale(s) {
		return nil
	}
	m.reported.Store(true)
	if f.neverArrived(ctx, m, s) {
		return f.launchAgain(ctx, m, s)
	}
	isNews := m.record(s)
	if isNews {
		f.printStatus(s)
	}
	if id := s.GetContainerStatus().GetContainerId(); id != nil {
		m.container.Store(id)
	}
	if s.GetState() == v1.TaskState_TASK_RUNNING {
		m.running = true
		if !f.detach && !m.followed {
			f.follow(ctx, m)
			if f.req.interactive && !f.req.hasTerminal() {
				go f.feedStdin(ctx, m) // with a terminal, follow forwards the input too
			}
		}
	}
	if scheduler.Ended(s.GetState()) {
		// The task may have produced output that nothing has copied yet.
		if !m.followed && commandRan(s) {
			f.follow(ctx, m)
		}
		if f.markEnded(m, s) {
			f.finish(ctx, s)
			return nil
		}
	}
	if f.detach && f.allStarted() {
		return f.detachFrom(ctx, s)
	}
	return nil
}

// allStarted reports whether every task has been running or has already ended.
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
	// Acknowledge explicitly: the client does so only if the handler returns nil, and this one
	// returns errDetached.
	if err := f.client.Acknowledge(ctx, s); err != nil {
		return err
	}
	switch {
	case f.inBackground: // nothing reads the output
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

// markEnded records the terminal status of m, and returns whether all members have ended.
func (f *runFramework) markEnded(m *member, s *v1.TaskStatus) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m.final = s
	close(m.ended)
	f.allEnded = !slices.ContainsFunc(f.members, func(m *member) bool { return m.final == nil })
	return f.allEnded
}

// finish waits for the remaining output, acknowledges the last update s, and tears the framework
// down, which ends the run. If either call fails, the run ends anyway, and the master removes the
// framework after its failover timeout.
func (f *runFramework) finish(ctx context.Context, s *v1.TaskStatus) {
	for _, m := range f.launched() {
		if m.followed {
			<-m.outputCopied
		}
	}
	err := f.client.Acknowledge(ctx, s)
	if err == nil {
		err = f.client.Teardown(ctx)
	}
	if err != nil {
		f.stop(err)
	}
}

// follow starts a goroutine that copies m's output, from its terminal if possible and otherwise from
// its sandbox. The goroutine closes m.outputCopied when it is done.
func (f *runFramework) follow(ctx context.Context, m *member) {
	m.followed = true
	go func() {
		defer close(m.outputCopied)
		err := errNotAttached
		if f.req.hasTerminal() {
			err = f.attachTerminal(ctx, m)
		}
		if errors.Is(err, errNotAttached) {
			err = f.copyOutput(ctx, m)
		}
		var writeErr *writeError
		switch {
		case errors.As(err, &writeErr):
			f.abort(ctx, writeErr)
		case err != nil && ctx.Err() == nil:
			f.warn("can't read the output of task %s: %v", m.id(), err)
		}
	}()
}

// abort kills the tasks after an error in writing their output or forwarding their input. run later
// returns err.
func (f *runFramework) abort(ctx context.Context, err error) {
	f.mu.Lock()
	f.ioErr = err
	allEnded := f.allEnded
	f.mu.Unlock()
	if allEnded {
		return
	}
	if err := f.kill(ctx, ": "+err.Error()); err != nil {
		f.stop(err)
	}
}

// kill kills all tasks that have not ended. why is appended verbatim to the progress message.
func (f *runFramework) kill(ctx context.Context, why string) error {
	f.launchMu.Lock()
	defer f.launchMu.Unlock()
	f.mu.Lock()
	var active []*member
	for _, m := range f.members {
		if m.final == nil {
			active = append(active, m)
		}
	}
	f.mu.Unlock()
	for _, m := range active {
		f.progress("killing task %s%s", m.id(), why)
		// Without a master, the client sends the kill as soon as there is one.
		err := f.client.Kill(ctx, m.task.GetTaskId(), m.task.GetAgentId(), nil)
		if err != nil && !errors.Is(err, scheduler.ErrDisconnected) {
			return err
		}
	}
	return nil
}

// copyOutput copies stdout and stderr from m's sandbox until m has ended. In a task group, it
// prefixes each line with the task's name.
func (f *runFramework) copyOutput(ctx context.Context, m *member) error {
	ctx, cancel := m.drainContext(ctx)
	defer cancel()
	s, err := f.sandboxOf(ctx, m)
	if err != nil {
		return err
	}
	if !f.req.group() {
		return s.output(m.output(f.d.Stdout), m.output(f.d.Stderr)).follow(ctx, m.ended)
	}
	name := m.task.GetName()
	stdout := labelledLines(name, &f.outputMu, f.d.Stdout)
	stderr := labelledLines(name, &f.outputMu, f.d.Stderr)
	err = s.output(m.output(stdout), m.output(stderr)).follow(ctx, m.ended)
	return errors.Join(err, stdout.flush(), stderr.flush())
}

// sandboxOf returns m's sandbox. It waits for an agent that is restarting or unreachable.
func (f *runFramework) sandboxOf(ctx context.Context, m *member) (*sandbox, error) {
	retry := liveness.NewRetry(backoff.Cluster)
	notice := remindAfter(electionTime, f.warn)
	for {
		var s *sandbox
		a, err := f.agentOf(ctx, m)
		if err == nil {
			s, err = findSandbox(ctx, f.op.agentHTTP(a), a, f.client.FrameworkID().GetValue(), m.task.GetTaskId().GetValue())
		}
		if err == nil {
			m.steps.Add(1)
			s.answered = func() { m.steps.Add(1) }
			s.followAgent(f.op, m.task.GetAgentId().GetValue(), f.warn)
			return s, nil
		}
		if !isTransient(err) || pause.For(ctx, retry.Next()) != nil {
			return nil, err
		}
		notice.remind("can't read the output of task %s; retrying: %v", m.id(), err)
	}
}

// agentOf returns the agent on which m runs, or ran. It waits for the end of a failover.
func (f *runFramework) agentOf(ctx context.Context, m *member) (*views.Agent, error) {
	retry := liveness.NewRetry(backoff.Cluster)
	for {
		a, err := f.op.agent(ctx, m.task.GetAgentId().GetValue())
		if !isTransient(err) || pause.For(ctx, retry.Next()) != nil {
			return a, err
		}
	}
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
	print := f.progress
	if isProblem(s) {
		print = f.warn
	}
	print("task %s: %s%s%s", s.GetTaskId().GetValue(), stateName(s.GetState()), healthSuffix(s), text)
}

// progress prints a progress message, except with --quiet, -o json, or once the keyboard is connected to the
// task's terminal.
func (f *runFramework) progress(format string, args ...any) {
	if !f.quiet && !f.json && !f.attached.Load() {
		f.warn(format, args...)
	}
}

// warn prints a message even with --quiet. With -o json, where each line of stderr is an object, it
// prints {"warning": message}.
func (f *runFramework) warn(format string, args ...any) {
	if !f.json {
		fmt.Fprintf(f.d.Stderr, "mezzo: "+format+"\n", args...)
		return
	}
	_ = json.NewEncoder(f.d.Stderr).Encode(map[string]string{"warning": fmt.Sprintf(format, args...)}) // nowhere to report an error
}

// explainWaiting prints why the tasks wait, and again whenever the reason changes.
func (f *runFramework) explainWaiting(ctx context.Context) {
	printed := ""
	for pause.For(ctx, noOfferAfter) == nil {
		if f.inBackground || f.launched() != nil {
			continue // keep going, because the tasks wait again if the offer is rescinded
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
	w := demand{framework: f.client.FrameworkID(), role: f.role, revocable: f.req.revocable, want: f.req.total(), tasks: len(f.req.parts)}
	if f.volumes != nil {
		return f.volumes.explain(ctx, w)
	}
	return w.whyUnmet(ctx, f.op, resp.GetGetAgents().GetAgents(), len(resp.GetGetAgents().GetRecoveredAgents()))
}

// handleInterrupts escalates with each Ctrl-C. The first kills the tasks with their grace period.
// The second tears the framework down, which kills them immediately. The third exits without
// waiting. If nothing has been launched yet, the first already tears the framework down.
func (f *runFramework) handleInterrupts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.d.Interrupts:
		}
		f.mu.Lock()
		f.interruptCount++
		n, launched := f.interruptCount, len(f.members) > 0
		f.mu.Unlock()
		go f.interrupt(ctx, n, launched) // a silent master must not delay the next Ctrl-C
	}
}

// interrupt handles the nth Ctrl-C.
func (f *runFramework) interrupt(ctx context.Context, n int, launched bool) {
	err := errInterrupted
	switch {
	case n == 1 && launched:
		err = f.kill(ctx, "; press Ctrl-C again to kill it at once")
	case n <= 2:
		err = f.client.Teardown(ctx)
	}
	if err != nil {
		f.stop(errInterrupted)
	}
}

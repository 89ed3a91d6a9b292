package failover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// framework is a scheduler that generates load and checks every status update that it receives. It
// keeps a fixed number of long tasks running, which sleep, and launches a stream of short tasks,
// which exit immediately.
type framework struct {
	t           *testing.T
	client      *scheduler.Client
	image       string
	runsDir     string // host directory in which each short task logs its runs, in a file named by its ID; optional
	tasksMayDie bool   // the test kills shims and tasks, so running tasks may be lost
	stop        func()

	mu             sync.Mutex
	id             string // framework ID from the first subscription
	created        int    // number of tasks created so far
	tasks          map[string]*task
	wantLong       int   // number of long tasks to keep running
	failedLaunches int   // number of updates that reported a tolerated launch failure
	launchShort    bool  // whether to launch short tasks
	violations     error // violated invariants, which check reports
}

// task is the framework's record of one task.
type task struct {
	info      *v1.TaskInfo
	state     v1.TaskState
	status    *v1.TaskStatus // latest status, up to and including the first terminal one
	sent      bool           // the ACCEPT call has returned; the task must not be reconciled earlier
	container string         // container ID, once a status has reported it
	long      bool
}

// newFramework subscribes a framework, which launches nothing until launchLong or startShortTasks
// is called. master has the format of the --master flag.
func newFramework(t *testing.T, master, image string) *framework {
	t.Helper()
	info := schedulertest.Info("survivor", v1.FrameworkInfo_Capability_PARTITION_AWARE)
	info.FailoverTimeout, info.Checkpoint = new(3600.0), new(true)
	f := &framework{t: t, image: image, tasks: map[string]*task{}}
	f.client = schedulertest.New(t, master, scheduler.Config{
		Framework: info, MinBackoff: 50 * time.Millisecond, MaxBackoff: 200 * time.Millisecond, CallTimeout: 3 * time.Second,
	})
	f.stop = schedulertest.Run(t, f.client, scheduler.Handler{Subscribed: f.subscribed, Offers: f.offers, Update: f.update})
	go f.reconcile(t.Context())
	return f
}

// subscribed records the framework ID, and stops the scheduler if a resubscription changes it.
func (f *framework) subscribed(_ context.Context, ev *wire.Event_Subscribed) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := ev.GetFrameworkId().GetValue()
	if f.id != "" && f.id != id {
		return fmt.Errorf("framework %s became %s", f.id, id)
	}
	f.id = id
	return nil
}

// reconcile periodically requests the state of all non-terminal tasks until ctx is done.
func (f *framework) reconcile(ctx context.Context) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		var ask []*wire.Call_Reconcile_Task
		f.mu.Lock()
		for _, x := range f.tasks {
			if x.sent && !scheduler.Ended(x.state) {
				ask = append(ask, &wire.Call_Reconcile_Task{TaskId: x.info.TaskId, AgentId: x.info.AgentId})
			}
		}
		f.mu.Unlock()
		if len(ask) > 0 {
			_ = f.client.Reconcile(ctx, ask...) // retried on the next tick
		}
	}
}

// offers launches the tasks that are due, and declines offers that it does not need.
func (f *framework) offers(ctx context.Context, offers []*v1.Offer) error {
	for _, o := range offers {
		tasks := f.tasksFor(o)
		var err error
		if len(tasks) == 0 {
			err = f.client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(0.1)}, o)
		} else {
			err = f.client.Accept(ctx, []*v1.Offer{o}, []*v1.Offer_Operation{schedulertest.Launch(tasks...)},
				&v1.Filters{RefuseSeconds: proto.Float64(0)})
		}
		f.mu.Lock()
		for _, info := range tasks {
			f.tasks[info.GetTaskId().GetValue()].sent = true
		}
		f.mu.Unlock()
		// Calls are expected to fail during a failover. reconcile finds out if the tasks launched.
		if err != nil && !errors.Is(err, scheduler.ErrDisconnected) {
			return err
		}
	}
	return nil
}

// tasksFor returns the tasks to launch on an offer: any missing long tasks, and one short task if
// those are enabled and fewer than four are active.
func (f *framework) tasksFor(o *v1.Offer) (tasks []*v1.TaskInfo) {
	f.mu.Lock()
	defer f.mu.Unlock()
	long, activeShort := 0, 0
	for _, x := range f.tasks {
		switch {
		case x.long && !scheduler.Ended(x.state):
			long++
		case !scheduler.Ended(x.state):
			activeShort++
		}
	}
	want := map[string]float64{"cpus": 0.1, "mem": 32}
	for ; long < f.wantLong; long++ {
		picked, ok := scheduler.Take(o, want)
		if !ok {
			return tasks
		}
		// The no-op ": of DIR" marks the command line so that tests can find the process and kill it.
		tasks = append(tasks, f.newTask(o, picked, "sleep 100000; : of "+f.runsDir, true /* long */))
	}
	if f.launchShort && activeShort < 4 {
		if picked, ok := scheduler.Take(o, want); ok {
			tasks = append(tasks, f.newTask(o, picked, f.shortCommand(), false /* long */))
		}
	}
	return tasks
}

// shortCommand returns the command for the short task that newTask creates next.
func (f *framework) shortCommand() string {
	if f.runsDir == "" {
		return "exit 0"
	}
	return fmt.Sprintf("echo ran >> /runs/t%d", f.created+1)
}

// newTask creates and records a task with the next ID. The caller must hold f.mu.
func (f *framework) newTask(o *v1.Offer, picked []*v1.Resource, command string, long bool) *v1.TaskInfo {
	f.created++
	id := fmt.Sprint("t", f.created)
	info := &v1.TaskInfo{
		Name: proto.String(id), TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Resources: picked,
		Command: &v1.CommandInfo{Value: &command},
		Container: &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Mesos: &v1.ContainerInfo_MesosInfo{
			Image: &v1.Image{Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: &f.image}},
		}},
	}
	if f.runsDir != "" {
		info.Container.Volumes = []*v1.Volume{{ContainerPath: proto.String("/runs"), HostPath: &f.runsDir, Mode: v1.Volume_RW.Enum()}}
	}
	f.tasks[id] = &task{info: info, state: v1.TaskState_TASK_STAGING, long: long}
	return info
}

// update records a status update. It adds to f.violations if a task runs in two containers, leaves
// a terminal state, has two different terminal states or is lost after it started, or if a long
// task finishes.
func (f *framework) update(_ context.Context, s *v1.TaskStatus) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.tasks[s.GetTaskId().GetValue()]
	if x == nil {
		return fmt.Errorf("status update for an unknown task: %v", s)
	}
	if c := s.GetContainerStatus().GetContainerId().GetValue(); c != "" {
		if x.container != "" && x.container != c {
			f.violations = errors.Join(f.violations, fmt.Errorf("task %s runs twice: in %s and %s", s.GetTaskId().GetValue(), x.container, c))
		}
		x.container = c
	}
	hasContainer := x.container != ""
	switch s.GetState() {
	case v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING:
		// A reply to reconciliation may be stale, so it is not a violation.
		if scheduler.Ended(x.state) && s.GetReason() != v1.TaskStatus_REASON_RECONCILIATION {
			f.violations = errors.Join(f.violations,
				fmt.Errorf("task %s left its terminal state: %v, then %v", s.GetTaskId().GetValue(), x.status, s))
		}
	case v1.TaskState_TASK_FINISHED:
		if x.long {
			f.violations = errors.Join(f.violations, fmt.Errorf("long task %s finished unexpectedly: %v", s.GetTaskId().GetValue(), s))
		}
	default:
		// Any other state counts as a loss. That is acceptable while the task has no container,
		// because a launch may be lost with a master. Afterwards it is a violation, with two
		// exceptions:
		//   - The test kills tasks on purpose (tasksMayDie).
		//   - The test kills containerd (such tests set runsDir), and the launch of a short task
		//     failed: the status has one of the two reasons below, or the command never ran.
		launchFailed := f.runsDir != "" && !x.long && (s.GetReason() == v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED ||
			s.GetReason() == v1.TaskStatus_REASON_EXECUTOR_TERMINATED || !f.hasRun(s.GetTaskId().GetValue()))
		if launchFailed {
			f.failedLaunches++
			f.t.Logf("a launch failed: %v: %s", s.GetReason(), s.GetMessage())
		}
		if hasContainer && !scheduler.Ended(x.state) && !launchFailed && !f.tasksMayDie {
			f.violations = errors.Join(f.violations, fmt.Errorf("task %s was lost after it started: %v", s.GetTaskId().GetValue(), s))
		}
	}
	// Only distinct updates from the agent can conflict. A status without a UUID was generated by
	// the master, and one with the same UUID is a retransmission.
	if scheduler.Ended(x.state) && len(s.GetUuid()) > 0 && scheduler.Ended(s.GetState()) &&
		!bytes.Equal(s.GetUuid(), x.status.GetUuid()) && s.GetState() != x.state {
		f.violations = errors.Join(f.violations,
			fmt.Errorf("task %s has two terminal states: %v, then %v", s.GetTaskId().GetValue(), x.status, s))
	}
	if !scheduler.Ended(x.state) {
		x.state, x.status = s.GetState(), s
	}
	return nil
}

// hasRun reports whether a short task has recorded a run in f.runsDir.
func (f *framework) hasRun(id string) bool {
	_, err := os.Stat(filepath.Join(f.runsDir, id))
	return err == nil
}

// launchLong makes the framework keep n long tasks running, and waits until they are.
func (f *framework) launchLong(n int) {
	f.t.Helper()
	f.mu.Lock()
	f.wantLong = n
	f.mu.Unlock()
	testenv.Until(f.t, "long tasks run", func() bool { return f.count(longTasks, v1.TaskState_TASK_RUNNING) == n })
}

func (f *framework) startShortTasks() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.launchShort = true
}

// Values for the first argument of count.
const longTasks, shortTasks = true, false

// count returns the number of long tasks, or of short tasks if long is false, in the given state.
func (f *framework) count(long bool, state v1.TaskState) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range f.tasks {
		if x.long == long && x.state == state {
			n++
		}
	}
	return n
}

// awaitProgress waits until two more short tasks have finished, and then calls check.
func (f *framework) awaitProgress(when string) {
	f.t.Helper()
	before := f.count(shortTasks, v1.TaskState_TASK_FINISHED)
	testenv.Until(f.t, when+": tasks run", func() bool { return f.count(shortTasks, v1.TaskState_TASK_FINISHED) >= before+2 })
	f.check()
}

// check fails the test if an invariant was violated.
func (f *framework) check() {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.violations != nil {
		f.t.Fatal(f.violations)
	}
}

// finish stops launching short tasks and waits for the remaining ones. It then checks that the
// given number of long tasks is running, and tears the framework down.
func (f *framework) finish(long int) {
	f.t.Helper()
	f.mu.Lock()
	f.launchShort = false
	f.mu.Unlock()
	testenv.Until(f.t, "all short tasks are over", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, x := range f.tasks {
			if !x.long && !scheduler.Ended(x.state) {
				return false
			}
		}
		return true
	})
	f.check()
	testenv.Until(f.t, fmt.Sprintf("%d long tasks run", long), func() bool { return f.count(longTasks, v1.TaskState_TASK_RUNNING) == long })
	// Guard against a run that passes only because hardly any short tasks were launched.
	if f.created < long+10 {
		f.t.Errorf("only %d tasks were created", f.created)
	}
	f.t.Logf("%d tasks, %d finished", f.created, f.count(shortTasks, v1.TaskState_TASK_FINISHED))
	ctx, cancel := context.WithTimeout(context.Background(), daemons.WaitTimeout)
	defer cancel()
	var err error
	testenv.Until(f.t, "teardown", func() bool { // the client may still be reconnecting to a new leader
		err = f.client.Teardown(ctx)
		return !errors.Is(err, scheduler.ErrDisconnected)
	})
	if err != nil {
		f.t.Errorf("teardown: %v", err)
	}
	f.stop()
}

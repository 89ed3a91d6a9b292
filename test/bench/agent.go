package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
)

// wave holds the results of one step of the agent benchmark (-waves), in which n containers are
// launched at once.
type wave struct {
	n              int
	launchTimes    []time.Duration // time from ACCEPT to each TASK_RUNNING, shortest first
	ctrTime        time.Duration   // time to start n containers one by one with `ctr run`; 0: not measured
	agentPSS       int64           // the agent's memory in bytes, minus its memory without tasks
	agentCPU       float64         // fraction of one CPU that the agent uses while the containers just run
	killTime       time.Duration   // time from the kills to the last TASK_KILLED
	recoveryTime   time.Duration   // time from the start of a new agent until it is registered with its tasks
	loggedRecovery string          // recovery time according to the agent's log
}

const (
	waveTimeout = 5 * time.Minute
	idleWindow  = 20 * time.Second // how long to measure the CPU usage of an idle agent
)

// measureWaves launches and kills one wave of containers of each given size. For comparison, it then
// starts the same number with ctr, containerd's own CLI. During the last wave it also restarts the
// agent to measure recovery.
func measureWaves(ctx context.Context, c *cluster, fw *framework, baseline ctr, sizes []int) (waves []wave, err error) {
	idlePSS, err := pss(c.agentProcess.Process.Pid)
	if err != nil {
		return nil, err
	}
	for i, n := range sizes {
		w := wave{n: n}
		fmt.Fprintf(os.Stderr, "bench: %d containers\n", n)
		if w.launchTimes, err = fw.launchMany(ctx, n); err != nil {
			return nil, err
		}
		if n >= 100 { // the agent's cost per container is measured only in large waves
			if w.agentCPU, err = cpuOf(ctx, c.agentProcess.Process.Pid, idleWindow); err != nil {
				return nil, err
			}
			busyPSS, err := pss(c.agentProcess.Process.Pid)
			if err != nil {
				return nil, err
			}
			w.agentPSS = busyPSS - idlePSS
		}
		if i == len(sizes)-1 {
			if w.recoveryTime, w.loggedRecovery, err = c.recoverAgent(ctx); err != nil {
				return nil, err
			}
		}
		if w.killTime, err = fw.killMany(ctx); err != nil {
			return nil, err
		}
		start := time.Now()
		for j := range n {
			if err := baseline.start(ctx, fmt.Sprint("wave", j)); err != nil {
				return nil, err
			}
		}
		w.ctrTime = time.Since(start)
		for j := range n {
			if err := baseline.remove(ctx, fmt.Sprint("wave", j)); err != nil {
				return nil, err
			}
		}
		waves = append(waves, w)
	}
	return waves, nil
}

// launchMany launches n tasks with one ACCEPT, and returns how long each took to reach TASK_RUNNING.
func (f *framework) launchMany(ctx context.Context, n int) (running []time.Duration, err error) {
	o, err := f.largeOffer(ctx)
	if err != nil {
		return nil, err
	}
	var tasks []*v1.TaskInfo
	waiting := make(map[string]bool, n)
	for range n {
		f.taskSeq++
		t := f.task(o)
		// Request little, so that the whole wave fits in one offer, but allow bursts of a full CPU.
		t.Resources = []*v1.Resource{schedulertest.Scalar("cpus", 0.01), schedulertest.Scalar("mem", 8)}
		t.Limits = map[string]*v1.Value_Scalar{"cpus": {Value: proto.Float64(1)}}
		tasks = append(tasks, t)
		waiting[t.GetTaskId().GetValue()] = true
	}
	start := time.Now()
	op := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks}}
	if err := f.client.Accept(ctx, []*v1.Offer{o}, []*v1.Offer_Operation{op}, &v1.Filters{RefuseSeconds: proto.Float64(0)}); err != nil {
		return nil, err
	}
	err = f.waitForAll(waiting, v1.TaskState_TASK_RUNNING, func(s *v1.TaskStatus) {
		running = append(running, time.Since(start))
		f.live = append(f.live, s)
	})
	return running, err
}

// killMany ends all tasks that launchMany started, and returns how long that took.
func (f *framework) killMany(ctx context.Context) (time.Duration, error) {
	waiting := make(map[string]bool, len(f.live))
	start := time.Now()
	for _, s := range f.live {
		waiting[s.GetTaskId().GetValue()] = true
		if err := f.client.Kill(ctx, s.GetTaskId(), s.GetAgentId(), nil); err != nil {
			return 0, err
		}
	}
	f.live = nil
	err := f.waitForAll(waiting, v1.TaskState_TASK_KILLED, func(*v1.TaskStatus) {})
	return time.Since(start), err
}

// waitForAll waits until all the given tasks are in the wanted state. As each task gets there,
// waitForAll deletes its ID from the map and passes its status to the callback.
func (f *framework) waitForAll(waiting map[string]bool, want v1.TaskState, reached func(*v1.TaskStatus)) error {
	timeout := time.After(waveTimeout)
	for len(waiting) > 0 {
		select {
		case s := <-f.status:
			id := s.GetTaskId().GetValue()
			switch {
			case !waiting[id]: // another task, or a duplicate update
			case s.GetState() == want:
				delete(waiting, id)
				reached(s)
			case s.GetState() == v1.TaskState_TASK_FAILED || s.GetState() == v1.TaskState_TASK_ERROR || s.GetState() == v1.TaskState_TASK_LOST:
				return fmt.Errorf("task %s is %v: %s", id, s.GetState(), s.GetMessage())
			}
		case err := <-f.failed:
			return fmt.Errorf("framework: %w", err)
		case <-timeout:
			return fmt.Errorf("%d tasks did not become %v within %v", len(waiting), want, waveTimeout)
		}
	}
	return nil
}

// ticksPerSecond is the unit of CPU times in /proc (USER_HZ), the same on every
// architecture that Go runs Linux on.
const ticksPerSecond = 100

// cpuOf measures the fraction of one CPU that a process uses.
func cpuOf(ctx context.Context, pid int, during time.Duration) (float64, error) {
	before, err := cpuTicks(pid)
	if err != nil {
		return 0, err
	}
	select {
	case <-time.After(during):
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	after, err := cpuTicks(pid)
	return float64(after-before) / ticksPerSecond / during.Seconds(), err
}

// cpuTicks returns the CPU time of a process (proc(5), stat).
func cpuTicks(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(b), ") ") // skip the command name, which may contain spaces
	f := strings.Fields(rest)
	if len(f) < 13 {
		return 0, fmt.Errorf("process %d: unexpected stat %q", pid, b)
	}
	user, err := strconv.ParseInt(f[11], 10, 64) // utime
	if err != nil {
		return 0, err
	}
	system, err := strconv.ParseInt(f[12], 10, 64) // stime
	return user + system, err
}

// recoverAgent kills and restarts the agent. It returns the time until the agent has reregistered,
// and the recovery time that the agent logged. Both depend on the wording of the agent's log.
func (c *cluster) recoverAgent(ctx context.Context) (took time.Duration, logged string, err error) {
	if err := c.agentProcess.Process.Kill(); err != nil {
		return 0, "", err
	}
	_ = c.agentProcess.Wait() // the error only reports the kill
	began := time.Now()
	if err := c.startAgent(); err != nil {
		return 0, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for ctx.Err() == nil {
		// startAgent truncated the log, so all its lines are from the new process.
		b, err := os.ReadFile(filepath.Join(c.dir, "agent.log"))
		if err != nil {
			return 0, "", err
		}
		if log := string(b); strings.Contains(log, `msg="registered with master"`) {
			_, logged, _ = strings.Cut(log, "rebooted=false took=")
			logged, _, _ = strings.Cut(logged, "\n")
			return time.Since(began), logged, nil
		}
		<-time.After(time.Millisecond)
	}
	return 0, "", errors.New("the agent did not register again within a minute")
}

// measureUpdates makes an executor send two updates for each of n tasks, as fast as the agent
// accepts them. It returns the time until the framework has received all.
func measureUpdates(ctx context.Context, fw *framework, n int) (time.Duration, error) {
	o, err := fw.largeOffer(ctx)
	if err != nil {
		return 0, err
	}
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	executor := &v1.ExecutorInfo{
		ExecutorId: &v1.ExecutorID{Value: proto.String("updater")}, Type: v1.ExecutorInfo_CUSTOM.Enum(),
		Command:   &v1.CommandInfo{Value: proto.String("exec " + self + " -executor")}, // this program is also the executor
		Resources: []*v1.Resource{schedulertest.Scalar("cpus", 1), schedulertest.Scalar("mem", 128)},
	}
	newTasks := func(n int) (tasks []*v1.TaskInfo, waiting map[string]bool) {
		waiting = map[string]bool{}
		for range n {
			fw.taskSeq++
			t := fw.task(o)
			t.Command = nil
			t.Container = nil
			t.KillPolicy = nil
			t.Executor = executor
			t.Resources = []*v1.Resource{schedulertest.Scalar("cpus", 0.001), schedulertest.Scalar("mem", 1)}
			tasks = append(tasks, t)
			waiting[t.GetTaskId().GetValue()] = true
		}
		return tasks, waiting
	}
	// Launch a single task first to start the executor. Only the second launch counts.
	var took time.Duration
	for _, n := range []int{1, n} {
		tasks, waiting := newTasks(n)
		start := time.Now()
		op := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks}}
		if err := fw.client.Accept(ctx, []*v1.Offer{o}, []*v1.Offer_Operation{op}, &v1.Filters{RefuseSeconds: proto.Float64(0)}); err != nil {
			return 0, err
		}
		if err := fw.waitForAll(waiting, v1.TaskState_TASK_FINISHED, func(*v1.TaskStatus) {}); err != nil {
			return 0, err
		}
		took = time.Since(start)
		if n == 1 { // the second launch needs a new offer
			if o, err = fw.largeOffer(ctx); err != nil {
				return 0, err
			}
		}
	}
	return took, nil
}

func printWaves(out io.Writer, waves []wave, updates int, updatesTook time.Duration) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "containers at once\tfirst runs\tp50\tlast runs\tlaunches/s\tctr run in a loop\tlaunches/s\tall ended\t\n")
	for _, x := range waves {
		last := x.launchTimes[len(x.launchTimes)-1]
		fmt.Fprintf(w, "%d\t%v\t%v\t%v\t%.1f\t%v\t%.1f\t%v\t\n",
			x.n, x.launchTimes[0].Round(time.Millisecond), percentile(x.launchTimes, 50).Round(time.Millisecond),
			last.Round(time.Millisecond), float64(x.n)/last.Seconds(), x.ctrTime.Round(time.Millisecond),
			float64(x.n)/x.ctrTime.Seconds(), x.killTime.Round(time.Millisecond))
	}
	fmt.Fprintln(w)
	for _, x := range waves {
		if x.agentPSS != 0 {
			fmt.Fprintf(w, "agent with %d containers\t%s more\t%.1f kB each\t%.2f %% of a CPU\t%.4f %% each\t\n",
				x.n, mib(x.agentPSS), float64(x.agentPSS)/float64(x.n)/1000, 100*x.agentCPU, 100*x.agentCPU/float64(x.n))
		}
		if x.recoveryTime > 0 {
			fmt.Fprintf(w, "recovery of %d containers\t%v to be registered\t%s according to the agent's log\t\n",
				x.n, x.recoveryTime.Round(time.Millisecond), x.loggedRecovery)
		}
	}
	fmt.Fprintf(w, "status updates, executor to framework\t%d in %v\t%.0f/s\t\n",
		2*updates, updatesTook.Round(time.Millisecond), float64(2*updates)/updatesTook.Seconds())
	return w.Flush()
}

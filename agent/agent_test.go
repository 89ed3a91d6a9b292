package agent

// These tests run a complete agent with a real gRPC stream and HTTP port on loopback. The test acts
// as the master, and containers are faked. A task's command selects the fake's behavior: "sleep" runs
// until it is killed, "stubborn" also ignores SIGTERM, "exit N" exits at once, "pull" never finishes
// launching, "fail" does not start, and "lose" starts although its launch returns an error.
//
// On the master's stream, expect checks the state of the next update and acknowledges it.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/runner"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/ingress"
	"mezzo/api/wire/link"
	"mezzo/api/wire/usage"
	"mezzo/client/election"
	"mezzo/internal/testenv"
)

// testAgent is an agent under test.
type testAgent struct {
	*Agent
	t          *testing.T
	containers *fakeContainers
	cancel     context.CancelFunc
	runErr     chan error // receives the result of Run
}

// startAgent runs an agent that connects to the given masters, until the test ends. change, if not nil,
// adjusts its configuration, and setUp adjusts its fakeContainers. Those start out with a leftover
// container, "orphan", which the agent should destroy at startup.
func startAgent(t *testing.T, masters string, change func(*Config), setUp ...func(*fakeContainers)) *testAgent {
	t.Helper()
	f := newFakeContainers()
	f.orphans = []ids.ContainerID{"orphan"}
	for _, adjust := range setUp {
		adjust(f)
	}
	return startAgentOn(t, masters, f, change)
}

// startAgentOn is like startAgent, but uses f, which may hold the containers of a previous agent.
func startAgentOn(t *testing.T, masters string, f *fakeContainers, change func(*Config)) *testAgent {
	t.Helper()
	r, err := newAgentOn(t, masters, f, change)
	if err != nil {
		t.Fatal(err)
	}
	r.start()
	return r
}

// newAgentOn creates an agent that uses f, but does not start it.
func newAgentOn(t *testing.T, masters string, f *fakeContainers, change func(*Config)) (*testAgent, error) {
	t.Helper()
	det, err := election.Parse(masters)
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{
		IP: "127.0.0.1", Hostname: "host", WorkDir: t.TempDir(), Resources: "cpus:4;mem:1024;disk:100", Attributes: "rack:r1",
		UsageInterval: 10 * time.Millisecond, RegistrationBackoffFactor: time.Millisecond,
	}
	cfg.Guard.JSONP = true
	if change != nil {
		change(&cfg)
	}
	cfg.SetDefaults()
	r := &testAgent{t: t, containers: f, runErr: make(chan error, 1)}
	r.Agent, err = New(t.Context(), cfg, Deps{
		Log: testLog(t), Containers: r.containers, Containerd: f, Projects: f.projects, TryLaunch: f.try,
		Detector: det, Flags: map[string]string{"work_dir": cfg.WorkDir},
		Version: &v1.VersionInfo{Version: proto.String("1.2.3")},
	})
	return r, err
}

// start runs the agent in the background until the test ends.
func (r *testAgent) start() {
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go func() { r.runErr <- r.Run(ctx) }()
	r.t.Cleanup(func() { r.stop() })
}

// waitForExit waits until Run returns, without asking the agent to stop, and returns Run's error.
func (r *testAgent) waitForExit() error {
	r.t.Helper()
	err := receive(r.t, "the agent's exit", r.runErr)
	r.cancel = nil // so that stop does not wait for a second result
	return err
}

// stop stops the agent and returns Run's error. It does nothing after waitForExit or an earlier stop.
func (r *testAgent) stop() error {
	r.t.Helper()
	if r.cancel == nil {
		return nil
	}
	r.cancel()
	r.cancel = nil
	return receive(r.t, "the agent's exit", r.runErr)
}

// get requests path from the agent, and returns the response's body and status code.
func (r *testAgent) get(path string) (string, int) {
	r.t.Helper()
	resp, err := http.Get("http://" + r.Addr() + path)
	if err != nil {
		r.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	return string(body), resp.StatusCode
}

// wantEqual reports an error that names the value, unless got equals want.
func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// TestTaskLifeCycle checks the normal life cycle: the agent registers, launches a
// task, reports its usage, kills it on request, and removes its container.
func TestTaskLifeCycle(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()

	// The agent's Hello reflects the configuration in newAgentOn.
	h := s.welcome("a1")
	wantEqual(t, "agent ID in the first Hello", h.GetAgent().GetId(), nil)
	wantEqual(t, "host name", h.GetAgent().GetHostname(), "host")
	wantEqual(t, "address", h.GetAddress(), a.Addr())
	wantEqual(t, "version", h.GetVersion(), "1.2.3")
	wantEqual(t, "number of tasks", len(h.GetTasks()), 0)
	wantEqual(t, "first attribute", h.GetAgent().GetAttributes()[0].GetName(), "rack")
	wantEqual(t, "number of resources", len(h.GetAgent().GetResources()), 4) // cpus, mem, disk and the default ports
	s.send(ping())
	for receive(t, "a Pong", s.in).GetPong() == nil {
	}

	// Launch a task. A command task is its own executor, and every fake process has PID 42.
	s.run("t1", "sleep")
	starting := s.expect(v1.TaskState_TASK_STARTING)
	wantEqual(t, "executor ID in the status", starting.GetExecutorId().GetValue(), "t1")
	wantEqual(t, "agent ID in the status", starting.GetAgentId().GetValue(), "a1")
	wantEqual(t, "length of the status's UUID", len(starting.GetUuid()), 16)
	if got := s.expect(v1.TaskState_TASK_RUNNING); got.GetContainerStatus().GetExecutorPid() != 42 {
		t.Errorf("unexpected status %v", got)
	}

	// s.run asks for 0.5 CPUs and 64 MiB, and a fake container always reports 1024 bytes of anonymous memory.
	u := s.nextUsage()
	c := u.GetContainers()[0]
	wantEqual(t, "task ID in the usage", c.GetTaskId().GetValue(), "t1")
	wantEqual(t, "framework ID in the usage", c.GetFrameworkId().GetValue(), "f1")
	wantEqual(t, "CPU limit", c.GetCpu().GetLimitCpus(), 0.5)
	wantEqual(t, "memory limit", c.GetMemory().GetLimitBytes(), 64<<20)
	wantEqual(t, "anonymous memory", c.GetMemory().GetAnonBytes(), 1024)
	wantEqual(t, "the machine's memory is reported", u.GetNode().GetMemory().GetLimitBytes() != 0, true)

	// Kill the task.
	s.kill("t1", 3*time.Second)
	if got := s.expect(v1.TaskState_TASK_KILLED); got.GetMessage() != "Command exited with status 143 (SIGTERM)" {
		t.Errorf("unexpected status %v", got)
	}
	// The framework is completed once the container is gone and the terminal update is acknowledged.
	a.waitForBody("/state", `"completed_frameworks":[{`)
	if a.containers.count() > 0 || !a.containers.destroyed["orphan"] {
		t.Error("containers are left")
	}
	if err := a.stop(); err != nil {
		t.Error(err)
	}
}

// waitForBody polls path until the response body contains part.
func (r *testAgent) waitForBody(path, part string) {
	r.t.Helper()
	testenv.Until(r.t, fmt.Sprintf("%s with %q in it", path, part), func() bool {
		body, _ := r.get(path)
		return strings.Contains(body, part)
	})
}

// TestShortTask checks that the usage and exit code of a task are reported even if it exits before
// the first periodic sample.
func TestShortTask(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, func(c *Config) { c.UsageInterval = time.Hour })
	s := m.accept()
	s.welcome("a1")
	run := runMessage("t1", "exit 3")
	run.GetRunTask().Task.Labels = &v1.Labels{Labels: []*v1.Label{{Key: new(labels.OneOff), Value: new("true")}}}
	s.send(run)
	var used []*usage.ContainerUsage
	var states []v1.TaskState
	var end *v1.TaskStatus
	// Collect the usage report and the task's three updates, which may interleave in any way.
	for len(used) == 0 || len(states) < 3 {
		switch m := receive(t, "usage or an update", s.in).GetMessage().(type) {
		case *link.FromAgent_Usage:
			used = append(used, m.Usage.GetContainers()...)
		case *link.FromAgent_StatusUpdate:
			// Known marks a repeat of an update that was already sent.
			if !m.StatusUpdate.GetKnown() {
				s.ack(m.StatusUpdate)
				end = m.StatusUpdate.GetStatus()
				states = append(states, end.GetState())
			}
		}
	}
	if len(used) != 1 || used[0].GetCpu().GetUsageMicros() != 1e6 {
		t.Errorf("got usage %v, want one report with the fake's 1s of CPU time", used)
	}
	if want := []v1.TaskState{v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_FAILED}; !slices.Equal(states, want) {
		t.Errorf("got states %v, want %v", states, want)
	}
	if code, ok := labels.ExitCodeOf(end.GetLabels()); !ok || code != 3 {
		t.Errorf("unexpected status %v", end)
	}
	times, _ := labels.TimesOf(end.GetLabels())
	if times.Arrived.IsZero() || times.Started.Before(times.Arrived) || times.Ended.Before(times.Arrived) {
		t.Errorf("the last status of a one-off job lacks its times: %v", end)
	}
	if totals, _ := labels.UsedOf(end.GetLabels()); totals.CPU != time.Second {
		t.Errorf("the last status of a one-off job lacks its CPU time: %v", end)
	}
}

// TestKillEscalatesToSIGKILL checks that a task which ignores SIGTERM gets SIGKILL after its grace period.
func TestKillEscalatesToSIGKILL(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "stubborn")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	const grace = 50 * time.Millisecond
	began := time.Now()
	s.kill("t1", grace)
	got := s.expect(v1.TaskState_TASK_KILLED)
	if got.GetMessage() != "Command exited with status 137 (SIGKILL)" || time.Since(began) < grace {
		t.Errorf("got %v after %v, want SIGKILL after at least %v", got, time.Since(began), grace)
	}
}

// TestKillWithoutContainerd checks that SIGTERM is retried if containerd is briefly unavailable, so
// that the task can still exit gracefully.
func TestKillWithoutContainerd(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, nil, func(f *fakeContainers) { f.signalFailures = 1 })
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.kill("t1", time.Minute)
	if got := s.expect(v1.TaskState_TASK_KILLED); got.GetMessage() != "Command exited with status 143 (SIGTERM)" {
		t.Errorf("unexpected status %v", got)
	}
}

// TestDestroyIsRetried checks that a container which can't be destroyed blocks neither startup
// nor the task's terminal update, and that the agent keeps retrying until it is gone.
func TestDestroyIsRetried(t *testing.T) {
	m := startMaster(t)
	// Fail all of the agent's immediate attempts, so that only the background retry succeeds.
	a := startAgent(t, m.addr, nil, func(f *fakeContainers) { f.destroyFailures = runner.DestroyTries })
	s := m.accept() // the agent connects although it failed to destroy the orphan
	s.welcome("a1")
	testenv.Until(t, "the orphan's removal", func() bool { return a.containers.isDestroyed("orphan") })

	// The same happens to the container of a task.
	a.containers.mu.Lock()
	a.containers.destroyFailures = runner.DestroyTries
	a.containers.mu.Unlock()
	s.run("t1", "exit 0")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.expect(v1.TaskState_TASK_FINISHED)
	a.waitForBody("/metrics/snapshot", `"containerizer/mesos/container_destroy_errors":1`)
	testenv.Until(t, "the container's removal", func() bool { return a.containers.count() == 0 })
}

// TestFailedLaunchIsCleanedUp checks that the agent removes a container which a failed launch left behind, as
// happens when containerd dies during the launch.
func TestFailedLaunchIsCleanedUp(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	a.containers.mu.Lock()
	a.containers.destroyFailures = 1 // the first attempt to clean up fails too
	a.containers.mu.Unlock()
	s.run("t1", "lose")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_FAILED)
	testenv.Until(t, "the container's removal", func() bool { return a.containers.count() == 0 })
}

// TestLargeTask checks that a task's data may be exactly as large as the limit, but no larger.
func TestLargeTask(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	for size, want := range map[int]v1.TaskState{
		bounds.TaskData.Bytes: v1.TaskState_TASK_STARTING, bounds.TaskData.Bytes + 1: v1.TaskState_TASK_ERROR,
	} {
		// A "pull" task stays in TASK_STARTING, so each task sends exactly one update.
		m := runMessage(ids.TaskID(fmt.Sprint("t", size)), "pull")
		m.GetRunTask().Task.Data = make([]byte, size)
		s.send(m)
		s.expect(want)
	}
}

// TestKillDuringPull checks that a kill aborts a launch which is still pulling the image.
func TestKillDuringPull(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "pull")
	s.expect(v1.TaskState_TASK_STARTING)
	s.kill("t1", time.Minute)
	if got := s.expect(v1.TaskState_TASK_KILLED); got.GetReason() != v1.TaskStatus_REASON_TASK_KILLED_DURING_LAUNCH {
		t.Errorf("unexpected status %v", got)
	}
}

// TestTasksThatCannotRun checks that a failed launch, an invalid task and an unwritable work_dir
// each produce a terminal update with the cause, and that the agent keeps running.
func TestTasksThatCannotRun(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "fail")
	s.expect(v1.TaskState_TASK_STARTING)
	got := s.expect(v1.TaskState_TASK_FAILED)
	if got.GetReason() != v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED || !strings.Contains(got.GetMessage(), `command "fail"`) {
		t.Errorf("unexpected status %v", got)
	}
	s.run("t2", "")
	if got := s.expect(v1.TaskState_TASK_ERROR); !strings.Contains(got.GetMessage(), "command.value is missing") {
		t.Errorf("unexpected status %v", got)
	}
	// A work_dir that cannot be written fails the task, not the agent. To simulate one, replace the
	// directory of all sandboxes with a regular file.
	if err := os.RemoveAll(filepath.Join(a.cfg.WorkDir, "slaves")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(a.cfg.WorkDir, "slaves"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	s.run("t3", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	if got := s.expect(v1.TaskState_TASK_FAILED); !strings.Contains(got.GetMessage(), "make sandbox") {
		t.Errorf("unexpected status %v", got)
	}
	// The agent survives malformed messages from the master.
	s.send(&link.FromMaster{})
	s.send(&link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: &link.RunTask{}}})
	s.send(ping())
	for receive(t, "a Pong", s.in).GetPong() == nil {
	}
}

// TestUpdatesResentAfterReconnect checks that after a reconnect the agent keeps its ID and resends
// unacknowledged status updates in order.
func TestUpdatesResentAfterReconnect(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "sleep")
	first := s.nextUpdate() // not acknowledged
	s.end()

	// The agent reconnects, reports its task, and resends TASK_STARTING.
	s = m.accept()
	h := s.welcome("a1")
	wantEqual(t, "agent ID in the second Hello", h.GetAgent().GetId().GetValue(), "a1")
	wantEqual(t, "number of tasks", len(h.GetTasks()), 1)
	wantEqual(t, "number of frameworks", len(h.GetFrameworks()), 1)
	again := s.nextUpdate()
	if !proto.Equal(again.GetStatus(), first.GetStatus()) {
		t.Errorf("resent update is %v, want %v", again, first)
	}
	s.ack(again)

	// Break the stream again with TASK_RUNNING unacknowledged. TASK_KILLED must not overtake it.
	second := s.nextUpdate()
	s.kill("t1", time.Second)
	s.end() // the kill may or may not have arrived
	s = m.accept()
	s.welcome("a1")
	if got := s.nextUpdate(); string(got.GetStatus().GetUuid()) != string(second.GetStatus().GetUuid()) {
		t.Errorf("sent %v before %v was acknowledged", got, second)
	} else {
		s.ack(got)
	}
	s.kill("t1", time.Second)
	s.expect(v1.TaskState_TASK_KILLED)
}

// TestDestroyOnExit checks that an agent with DestroyOnExit kills both running and starting tasks
// before it exits.
func TestDestroyOnExit(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, func(c *Config) {
		c.DestroyOnExit = true
		c.ExecutorShutdownGrace = 20 * time.Millisecond
	})
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "stubborn")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.run("t2", "pull")
	s.expect(v1.TaskState_TASK_STARTING)
	a.cancel()
	for range 2 { // the connected master gets an update for each task
		if got := s.expect(v1.TaskState_TASK_KILLED); !strings.HasPrefix(got.GetMessage(), "The agent shuts down; ") {
			t.Errorf("unexpected status %v", got)
		}
	}
	if err := a.waitForExit(); err != nil {
		t.Error(err)
	}
	if a.containers.count() > 0 {
		t.Error("containers are left")
	}
}

// TestExitDuringTrial checks that an agent which has no successor exits only after its trial launch has removed its container.
func TestExitDuringTrial(t *testing.T) {
	began, removed := make(chan struct{}), make(chan struct{})
	m := startMaster(t)
	a := startAgent(t, m.addr, func(c *Config) { c.DestroyOnExit = true }, func(f *fakeContainers) {
		f.try = func(ctx context.Context) error {
			began <- struct{}{}
			<-ctx.Done()
			<-removed
			return ctx.Err()
		}
	})
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "fail") // the agent suspects itself
	receive(t, "the trial", began)
	a.cancel()
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_KILLED)
	select {
	case err := <-a.runErr:
		t.Error("the agent has exited before the trial's container was removed")
		a.runErr <- err
	case <-time.After(500 * time.Millisecond):
	}
	close(removed)
	if err := a.waitForExit(); err != nil {
		t.Error(err)
	}
}

// TestMasterShutsTheAgentDown checks that a Shutdown message makes the agent destroy its containers,
// forget its ID and exit with an error.
func TestMasterShutsTheAgentDown(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.send(&link.FromMaster{Message: &link.FromMaster_Shutdown{Shutdown: &link.Shutdown{Message: "marked gone"}}})
	err := a.waitForExit()
	if !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "marked gone") {
		t.Errorf("Run = %v, want errs.Conflict with the master's message", err)
	}
	if a.containers.count() > 0 {
		t.Error("containers are left")
	}
	h, err := openHome(a.cfg.WorkDir)
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	if id, err := h.load(); err != nil || id.AgentID != "" {
		t.Errorf("saved identity = %v, %v; want none", id, err)
	}
}

// TestNewErrors checks that New fails for a busy port or an invalid configuration, and
// releases the work_dir when it fails.
func TestNewErrors(t *testing.T) {
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	cfg := Config{IP: "127.0.0.1", Port: busy.Addr().(*net.TCPAddr).Port, WorkDir: t.TempDir()}
	cfg.SetDefaults()
	d := Deps{Log: testLog(t), Containers: newFakeContainers()}
	if _, err := New(t.Context(), cfg, d); err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("a busy port: %v", err)
	}
	for name, c := range map[string]Config{
		"resources":  {Resources: "cpus:x"},
		"attributes": {Attributes: "x"},
		"work_dir":   {WorkDir: "relative"},
	} {
		c.IP, c.Hostname = "127.0.0.1", "h"
		if c.WorkDir == "" {
			c.WorkDir = t.TempDir()
		}
		c.SetDefaults()
		if _, err := New(t.Context(), c, d); !errors.Is(err, errs.Invalid) {
			t.Errorf("invalid %s: got %v, want errs.Invalid", name, err)
		}
	}
	// The first, failed call must have unlocked the work_dir.
	cfg.Port = 0
	a, err := New(t.Context(), cfg, d)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(a.listener.Close(), a.home.close()); err != nil {
		t.Error(err)
	}
}

// TestFilesOfATask checks that the /files endpoints serve a task's sandbox, even after the task has
// ended, and that neither symlinks nor ".." escape from it.
func TestFilesOfATask(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)

	// Look up the task's sandbox, and plant a symlink in it to a file outside.
	body, _ := a.get("/slave(1)/state.json")
	var state struct {
		Frameworks []struct {
			Executors []struct{ ID, Directory string }
		}
	}
	if err := json.Unmarshal([]byte(body), &state); err != nil {
		t.Fatal(err)
	}
	e := state.Frameworks[0].Executors[0]
	secret := filepath.Join(a.cfg.WorkDir, "meta", "identity.json")
	if err := os.Symlink(secret, filepath.Join(e.Directory, "link")); err != nil {
		t.Fatal(err)
	}
	const content = "hello from sleep\n" // the 17 bytes that the fake container wrote to stdout
	latest := filepath.Join(filepath.Dir(e.Directory), "latest")
	for _, tc := range []struct {
		path, query string
		status      int
		contains    string
	}{
		// Valid requests. Without an offset, or with -1, /files/read returns only the file's size.
		{"/files/read", "path=" + e.Directory + "/stdout&offset=0", 200, `{"data":"hello from sleep\n","offset":0}`},
		{"/files/read.json", "path=" + e.Directory + "/stdout&offset=6&length=4", 200, `{"data":"from","offset":6}`},
		{"/slave(1)/files/read", "path=" + e.Directory + "/stdout", 200, `{"data":"","offset":17}`},
		{"/files/read", "path=" + e.Directory + "/stdout&offset=-1", 200, `{"data":"","offset":17}`},
		{"/files/read", "path=" + latest + "/stdout&offset=0", 200, "from sleep"},
		{"/files/read", "path=/frameworks/f1/executors/t1/runs/latest/stdout&offset=0", 200, "from sleep"},
		{"/files/read", "jsonp=cb&path=" + e.Directory + "/stdout", 200, `cb({"data":"","offset":17});`},
		{"/files/download", "path=" + e.Directory + "/stdout", 200, content},
		{"/files/browse", "path=" + e.Directory, 200, `"mode":"-rw-r--r--"`},
		{"/files/browse.json", "path=" + e.Directory + "/", 200, `"size":17`},

		// Invalid parameters and missing files.
		{"/files/read", "", 400, "path"},
		{"/files/read", "path=" + e.Directory, 400, "not a regular file"},
		{"/files/read", "path=" + e.Directory + "/stdout&offset=x", 400, "offset"},
		{"/files/read", "path=" + e.Directory + "/stdout&offset=-2", 400, "offset"},
		{"/files/read", "path=" + e.Directory + "/stdout&length=-2", 400, "length"},
		{"/files/read", "path=" + e.Directory + "/stdout&length=99999999999999999999", 400, "length"},
		{"/files/read", "jsonp=alert(1)&path=" + e.Directory + "/stdout", 400, "jsonp"},
		{"/files/read", "path=" + e.Directory + "/none", 404, "not found"},
		{"/files/browse", "path=" + e.Directory + "/none", 404, "not found"},
		{"/files/download", "path=" + e.Directory + "/none", 404, "not found"},
		{"/files/download", "path=" + e.Directory, 400, "not a regular file"},

		// Attempts to leave the sandbox.
		{"/files/read", "path=" + secret + "&offset=0", 404, "no sandbox"},
		{"/files/read", "path=" + e.Directory + "/link&offset=0", 400, "invalid"},
		{"/files/download", "path=" + e.Directory + "/link", 400, "invalid"},
		{"/files/read", "path=" + e.Directory + "/../../../../../../../../meta/identity.json&offset=0", 404, "no sandbox"},
		// The sandbox's path is only a string prefix of this one.
		{"/files/read", "path=" + e.Directory + url.QueryEscape("x/stdout") + "&offset=0", 404, "not found"},
		{"/files/browse", "path=" + a.cfg.WorkDir, 404, "no sandbox"},
		{"/files/browse", "path=/", 404, "no sandbox"},
	} {
		body, status := a.get(tc.path + "?" + tc.query)
		leaksSecret := strings.Contains(body, `agent_id":"a1"`) // part of identity.json
		if status != tc.status || !strings.Contains(body, tc.contains) || leaksSecret {
			t.Errorf("%s?%s: %d %q, want %d with %q", tc.path, tc.query, status, body, tc.status, tc.contains)
		}
	}

	// The sandbox stays readable after the task has completed.
	s.kill("t1", 0)
	s.expect(v1.TaskState_TASK_KILLED)
	a.waitForBody("/state", `"completed_frameworks":[{`)
	if body, status := a.get("/files/read?offset=0&path=" + e.Directory + "/stdout"); status != 200 || !strings.Contains(body, "from sleep") {
		t.Errorf("stdout of the completed task: got %d %q, want its content", status, body)
	}
}

// TestWhenSitesEnd checks which starts and ends of an agent remove the HTTPS proxy with its keys.
func TestWhenSitesEnd(t *testing.T) {
	m, dir := startMaster(t), t.TempDir()
	for _, c := range []struct {
		name             string
		destroy, removed bool
		want             int
	}{
		{name: "a new agent, which must not inherit keys", want: 1}, {name: "a restart"},
		{name: "the end of mezzo local", destroy: true, want: 1}, {name: "a removal", removed: true, want: 1},
	} {
		a, err := newAgentOn(t, m.addr, newFakeContainers(), func(cfg *Config) { cfg.WorkDir, cfg.DestroyOnExit = dir, c.destroy })
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		a.server.SyncSites = func(*ingress.Table) (ingress.Report, error) {
			got++
			return ingress.Report{}, nil
		}
		a.start()
		s := m.accept()
		s.welcome("a1")
		testenv.Until(t, "the agent has saved its ID", func() bool {
			_, err := os.Stat(a.home.identityPath())
			return err == nil
		})
		if c.removed {
			s.send(&link.FromMaster{Message: &link.FromMaster_Shutdown{Shutdown: &link.Shutdown{}}})
		} else {
			a.cancel()
		}
		_ = a.waitForExit() // a removal is an error
		if got != c.want {
			t.Errorf("%s: the sites were removed %d times, want %d", c.name, got, c.want)
		}
	}
}

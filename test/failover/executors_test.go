package failover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/election"
	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/scheduler"
)

// testCluster is the fixture of most tests in this package: a master, an agent that the test can
// kill, and a subscribed framework. The framework only records the events that it receives. The
// test launches tasks with accept and waits for them with awaitTask.
type testCluster struct {
	t         *testing.T
	master    string // comma-separated addresses of the masters
	agentAddr string // host:port
	agent     *process
	work      string // the agent's work_dir
	image     string // reference of a busybox image
	client    *scheduler.Client

	mu         sync.Mutex                  // guards the recorded events below
	offers     []*v1.Offer                 // neither accepted nor rescinded yet
	statuses   map[string][]*v1.TaskStatus // by task ID, oldest first
	messages   []string                    // from executors
	failures   []*wire.Event_Failure
	operations map[string][]*v1.OperationStatus // by operation ID, oldest first
}

// newTestCluster starts a testCluster with one master. The change functions modify the
// FrameworkInfo before the framework subscribes.
func newTestCluster(t *testing.T, change ...func(*v1.FrameworkInfo)) *testCluster {
	t.Helper()
	addr := freeAddrs(t, 1)
	launchMasters(t, addr).awaitLeader()
	return newTestClusterWith(t, addr[0], "", change...)
}

// workspace creates a temporary directory that contains a busybox image archive, and returns both
// paths. It skips the test if containerd cannot run on this machine.
func workspace(t *testing.T) (dir, archive string) {
	t.Helper()
	testenv.NeedContainerd(t)
	dir, err := os.MkdirTemp("", "mezzo") // t.TempDir is too long for unix socket paths (108 bytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	archive = filepath.Join(dir, "busybox.tar")
	if err := imagetest.WriteBusybox(archive, imagetest.Options{}); err != nil {
		t.Fatal(err)
	}
	return dir, archive
}

// newTestClusterWith is like newTestCluster, but uses masters that are already running. bin is the
// agent's binary; empty means the mezzo under test.
func newTestClusterWith(t *testing.T, masters, bin string, change ...func(*v1.FrameworkInfo)) *testCluster {
	t.Helper()
	dir, archive := workspace(t)
	s := &testCluster{t: t, work: dir + "/a", image: "file://" + archive,
		statuses: map[string][]*v1.TaskStatus{}, operations: map[string][]*v1.OperationStatus{}}
	s.master = masters
	s.agentAddr = freeAddrs(t, 1)[0]
	s.agent = launchAs(t, bin, "agent", "--ip=127.0.0.1", "--port="+strings.Split(s.agentAddr, ":")[1],
		"--master="+masters, "--work_dir="+s.work,
		"--isolation=none", "--containerd=private", "--resources=cpus:8;mem:4096", "--registration_backoff_factor=50ms",
		"--executor_registration_timeout=5secs", "--executor_shutdown_grace_period=2secs")
	t.Cleanup(func() { stopAgentAndContainerd(t, s.agent, s.work) })
	s.subscribe(change...)
	return s
}

// subscribe starts the framework, which records its events until the test ends.
func (s *testCluster) subscribe(change ...func(*v1.FrameworkInfo)) {
	s.t.Helper()
	detector, err := election.Parse(s.master)
	if err != nil {
		s.t.Fatal(err)
	}
	info := &v1.FrameworkInfo{
		User: proto.String("root"), Name: proto.String("own"), FailoverTimeout: proto.Float64(3600),
		Capabilities: []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_PARTITION_AWARE.Enum()}},
	}
	for _, f := range change {
		f(info)
	}
	s.client, err = scheduler.New(scheduler.Config{
		Master: detector, MinBackoff: 50 * time.Millisecond, MaxBackoff: 200 * time.Millisecond, Framework: info,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- s.client.Run(ctx, scheduler.Handler{
			Offers: func(_ context.Context, o []*v1.Offer) error {
				s.withLock(func() { s.offers = append(s.offers, o...) })
				return nil
			},
			Rescind: func(_ context.Context, id *v1.OfferID) error {
				s.withLock(func() {
					s.offers = slices.DeleteFunc(s.offers, func(o *v1.Offer) bool { return o.GetId().GetValue() == id.GetValue() })
				})
				return nil
			},
			Update: func(_ context.Context, st *v1.TaskStatus) error {
				id := st.GetTaskId().GetValue()
				s.withLock(func() { s.statuses[id] = append(s.statuses[id], st) })
				return nil
			},
			OperationUpdate: func(_ context.Context, st *v1.OperationStatus) error {
				id := st.GetOperationId().GetValue()
				s.withLock(func() { s.operations[id] = append(s.operations[id], st) })
				return nil
			},
			Message: func(_ context.Context, m *wire.Event_Message) error {
				s.withLock(func() { s.messages = append(s.messages, string(m.GetData())) })
				return nil
			},
			Failure: func(_ context.Context, f *wire.Event_Failure) error {
				s.withLock(func() { s.failures = append(s.failures, f) })
				return nil
			},
		})
	}()
	s.t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			s.t.Errorf("the framework ended: %v", err)
		}
	})
}

func (s *testCluster) withLock(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// accept waits until the outstanding offers total at least one CPU, and accepts them all with the
// operation that newOp builds from the first. It combines them because a single offer may contain
// only the resources that one task has just released.
func (s *testCluster) accept(newOp func(o *v1.Offer) *v1.Offer_Operation) {
	s.t.Helper()
	var offers []*v1.Offer
	testenv.Until(s.t, "at least one CPU is offered", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		var cpus float64
		for _, o := range s.offers {
			for _, r := range o.GetResources() {
				if r.GetName() == "cpus" {
					cpus += r.GetScalar().GetValue()
				}
			}
		}
		if cpus < 1 {
			return false
		}
		offers, s.offers = s.offers, nil
		return true
	})
	if err := s.client.Accept(s.t.Context(), offers, []*v1.Offer_Operation{newOp(offers[0])},
		&v1.Filters{RefuseSeconds: proto.Float64(0)}); err != nil {
		s.t.Fatal(err)
	}
}

func scalar(name string, v float64) *v1.Resource {
	return &v1.Resource{Name: &name, Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: &v}}
}

// awaitTask waits until the latest status of a task has the given state, and returns that status.
func (s *testCluster) awaitTask(id string, state v1.TaskState) (last *v1.TaskStatus) {
	s.t.Helper()
	testenv.Until(s.t, fmt.Sprintf("%s is %s", id, state), func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if all := s.statuses[id]; len(all) > 0 {
			last = all[len(all)-1]
		}
		return last.GetState() == state && last != nil
	})
	return last
}

// buildProgram builds the Go program in testdata/name and returns the path of the binary.
func buildProgram(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	cmd := exec.Command("go", "build", "-o", path, "./testdata/"+name)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, out)
	}
	return path
}

// TestExecutor checks that a custom executor runs tasks, exchanges messages with its scheduler and
// survives an agent restart, and that both its shutdown and its crash are reported. The executor is
// testdata/runner, which uses package executor.
func TestExecutor(t *testing.T) {
	s := newTestCluster(t)
	testExecutor(t, s, buildProgram(t, "runner"))
}

// testExecutor implements TestExecutor. path is the command line of an executor that behaves like
// testdata/runner.
func testExecutor(t *testing.T, s *testCluster, path string) {
	custom := &v1.ExecutorInfo{
		ExecutorId: &v1.ExecutorID{Value: proto.String("own")}, Type: v1.ExecutorInfo_CUSTOM.Enum(), Name: proto.String("own executor"),
		Command:   &v1.CommandInfo{Value: proto.String("exec " + path)},
		Resources: []*v1.Resource{scalar("cpus", 0.1), scalar("mem", 32)},
	}
	launchTasks := func(x *v1.ExecutorInfo, tasks map[string]string) {
		s.accept(func(o *v1.Offer) *v1.Offer_Operation {
			op := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{}}
			for id, data := range tasks {
				op.Launch.TaskInfos = append(op.Launch.TaskInfos, &v1.TaskInfo{
					Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Executor: x, Data: []byte(data),
					Resources: []*v1.Resource{scalar("cpus", 0.1), scalar("mem", 32)},
				})
			}
			return op
		})
	}
	launchTasks(custom, map[string]string{"quick": "exit 0", "bad": "exit 3", "long": "sleep 1000", "victim": "sleep 1000"})
	s.awaitTask("quick", v1.TaskState_TASK_FINISHED)
	s.awaitTask("bad", v1.TaskState_TASK_FAILED)
	st := s.awaitTask("long", v1.TaskState_TASK_RUNNING)
	s.awaitTask("victim", v1.TaskState_TASK_RUNNING)
	if st.GetExecutorId().GetValue() != "own" || st.GetSource() != v1.TaskStatus_SOURCE_EXECUTOR ||
		st.GetContainerStatus().GetContainerId() == nil {
		t.Errorf("status %v", st)
	}
	agentID := st.GetAgentId()
	var containers []struct {
		Executor  string `json:"executor_id"`
		Container string `json:"container_id"`
	}
	if code := get(s.agentAddr, "/containers", &containers); code != 200 || len(containers) != 1 || containers[0].Executor != "own" ||
		containers[0].Container != st.GetContainerStatus().GetContainerId().GetValue() {
		t.Errorf("/containers: %d, %v", code, containers)
	}

	if err := s.client.Message(t.Context(), custom.ExecutorId, agentID, []byte("how many")); err != nil {
		t.Fatal(err)
	}
	lastMessageIs := func(text string) func() bool {
		return func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.messages) > 0 && s.messages[len(s.messages)-1] == text
		}
	}
	testenv.Until(t, "the executor reports two running tasks", lastMessageIs("how many 2"))
	if err := s.client.Kill(t.Context(), &v1.TaskID{Value: proto.String("victim")}, agentID, nil); err != nil {
		t.Fatal(err)
	}
	s.awaitTask("victim", v1.TaskState_TASK_KILLED)

	// A task that finishes while the agent is down is reported after the agent restarts.
	launchTasks(custom, map[string]string{"meanwhile": "sleep 1; exit 0"})
	s.awaitTask("meanwhile", v1.TaskState_TASK_RUNNING)
	s.agent.kill()
	<-time.After(1500 * time.Millisecond) // longer than that task
	s.agent.start()
	s.awaitTask("meanwhile", v1.TaskState_TASK_FINISHED)
	launchTasks(custom, map[string]string{"after": "exit 0"})
	s.awaitTask("after", v1.TaskState_TASK_FINISHED)
	s.awaitTask("long", v1.TaskState_TASK_RUNNING)

	// The framework shuts the executor down. The next task then starts a new one with the same ID.
	if err := s.client.Shutdown(t.Context(), custom.ExecutorId, agentID); err != nil {
		t.Fatal(err)
	}
	s.awaitTask("long", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "the executor's exit is reported", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.failures) > 0 && s.failures[len(s.failures)-1].GetExecutorId().GetValue() == "own" &&
			s.failures[len(s.failures)-1].GetStatus() == 0
	})
	launchTasks(custom, map[string]string{"again": "sleep 1000"})
	s.awaitTask("again", v1.TaskState_TASK_RUNNING)
	if out, err := exec.Command("pkill", "-9", "-f", path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if st := s.awaitTask("again", v1.TaskState_TASK_FAILED); st.GetReason() != v1.TaskStatus_REASON_EXECUTOR_TERMINATED ||
		!strings.Contains(st.GetMessage(), "SIGKILL") {
		t.Errorf("after its executor was killed: %v", st)
	}

	// A task fails if its executor never subscribes or cannot be started.
	mute := proto.CloneOf(custom)
	mute.ExecutorId, mute.Command = &v1.ExecutorID{Value: proto.String("mute")}, &v1.CommandInfo{Value: proto.String("sleep 1000")}
	launchTasks(mute, map[string]string{"unheard": "true"})
	if st := s.awaitTask("unheard", v1.TaskState_TASK_FAILED); st.GetReason() != v1.TaskStatus_REASON_EXECUTOR_REGISTRATION_TIMEOUT {
		t.Errorf("status of a task whose executor never subscribes: %v", st)
	}
	unstartable := proto.CloneOf(custom)
	unstartable.ExecutorId, unstartable.Command = &v1.ExecutorID{Value: proto.String("none")},
		&v1.CommandInfo{Shell: proto.Bool(false), Value: proto.String("/none")}
	launchTasks(unstartable, map[string]string{"unstarted": "true"})
	if st := s.awaitTask("unstarted", v1.TaskState_TASK_FAILED); st.GetReason() != v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED {
		t.Errorf("status of a task whose executor cannot start: %v", st)
	}
	testenv.Until(t, "no container is left", func() bool { return len(shimPIDs(s.work)) == 0 })
}

// TestGroup checks that the tasks of a task group can share a volume in their parent's sandbox, and
// that when one of them fails or is killed, the rest of that group is killed too. The agent is
// killed and restarted midway.
func TestGroup(t *testing.T) {
	s := newTestCluster(t)
	launchGroup := func(executor string, tasks map[string]string) {
		s.accept(func(o *v1.Offer) *v1.Offer_Operation {
			group := &v1.TaskGroupInfo{}
			for id, command := range tasks {
				group.Tasks = append(group.Tasks, &v1.TaskInfo{
					Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Command: &v1.CommandInfo{Value: &command},
					Resources: []*v1.Resource{scalar("cpus", 0.1), scalar("mem", 32)},
					Container: &v1.ContainerInfo{
						Type: v1.ContainerInfo_MESOS.Enum(),
						Mesos: &v1.ContainerInfo_MesosInfo{Image: &v1.Image{
							Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: &s.image},
						}},
						Volumes: []*v1.Volume{{
							ContainerPath: proto.String("/shared"), Mode: v1.Volume_RW.Enum(),
							Source: &v1.Volume_Source{Type: v1.Volume_Source_SANDBOX_PATH.Enum(), SandboxPath: &v1.Volume_Source_SandboxPath{
								Type: v1.Volume_Source_SandboxPath_PARENT.Enum(), Path: proto.String("data"),
							}},
						}},
					},
				})
			}
			return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: &v1.Offer_Operation_LaunchGroup{
				Executor: &v1.ExecutorInfo{
					Type: v1.ExecutorInfo_DEFAULT.Enum(), ExecutorId: &v1.ExecutorID{Value: &executor},
					Resources: []*v1.Resource{scalar("cpus", 0.1), scalar("mem", 32)},
				},
				TaskGroup: group,
			}}
		})
	}
	launchGroup("pod", map[string]string{
		"writer": "echo hello > /shared/file; sleep 1000",
		"reader": "until grep -q hello /shared/file; do sleep 0.1; done; touch /shared/seen; sleep 1000",
		"both":   "until test -e /shared/seen; do sleep 0.1; done; exit 0",
	})
	st := s.awaitTask("both", v1.TaskState_TASK_FINISHED) // a successful exit does not kill the group
	if id := st.GetContainerStatus().GetContainerId(); st.GetExecutorId().GetValue() != "pod" || id.GetParent() == nil {
		t.Errorf("status %v", st)
	}
	launchGroup("pod", map[string]string{"other": "sleep 1000"})
	for _, id := range []string{"writer", "reader", "other"} {
		s.awaitTask(id, v1.TaskState_TASK_RUNNING)
	}
	s.agent.kill()
	s.agent.start()
	if err := s.client.Kill(t.Context(), &v1.TaskID{Value: proto.String("writer")}, st.GetAgentId(), nil); err != nil {
		t.Fatal(err)
	}
	s.awaitTask("writer", v1.TaskState_TASK_KILLED)
	if st := s.awaitTask("reader", v1.TaskState_TASK_KILLED); !strings.Contains(st.GetMessage(), `"writer"`) {
		t.Errorf("the reader's status does not name the writer as the cause: %v", st)
	}
	s.awaitTask("other", v1.TaskState_TASK_RUNNING)
	launchGroup("second", map[string]string{"fails": "sleep 0.3; exit 4", "innocent": "sleep 1000"})
	s.awaitTask("fails", v1.TaskState_TASK_FAILED)
	s.awaitTask("innocent", v1.TaskState_TASK_KILLED)
	launchGroup("third", map[string]string{"fine": "sleep 1000", "unstartable": "exec /none"})
	s.awaitTask("unstartable", v1.TaskState_TASK_FAILED)
	s.awaitTask("fine", v1.TaskState_TASK_KILLED)
	if err := s.client.Shutdown(t.Context(), &v1.ExecutorID{Value: proto.String("pod")}, st.GetAgentId()); err != nil {
		t.Fatal(err)
	}
	s.awaitTask("other", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "no container is left", func() bool { return len(shimPIDs(s.work)) == 0 })
}

// gocode is the GOPATH of Debian's Go packages.
const gocode = "/usr/share/gocode"

// TestMesosGoExecutor repeats TestExecutor with an executor built on the third-party library
// mesos-go, with both protobuf and JSON encoding.
func TestMesosGoExecutor(t *testing.T) {
	if _, err := os.Stat(filepath.Join(gocode, "src/github.com/mesos/mesos-go")); err != nil {
		testenv.Skip(t, "Debian package golang-github-mesos-mesos-go-dev is not installed")
	}
	bin := filepath.Join(t.TempDir(), "mesosgoexec")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", bin, ".")
	build.Dir = "../clients/testdata/mesosgoexec"
	build.Env = append(os.Environ(), "GO111MODULE=off", "GOPATH="+gocode, "GOFLAGS=", "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, codec := range []string{"protobuf", "json"} {
		t.Run(codec, func(t *testing.T) { testExecutor(t, newTestCluster(t), bin+" -codec="+codec) })
	}
}

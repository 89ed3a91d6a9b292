package tasks

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestExecutor checks that a custom executor runs tasks, exchanges messages with its scheduler and
// survives an agent restart, and that both its shutdown and its crash are reported. The executor is
// that of daemons.BuildExecutor, which uses package executor.
func TestExecutor(t *testing.T) {
	t.Parallel()
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t)
	testExecutor(t, s, daemons.BuildExecutor(t))
}

// testExecutor implements TestExecutor. path is the command line of an executor that behaves like
// that of daemons.BuildExecutor.
func testExecutor(t *testing.T, s *daemons.Cluster, path string) {
	custom := &v1.ExecutorInfo{
		ExecutorId: &v1.ExecutorID{Value: proto.String("own")}, Type: v1.ExecutorInfo_CUSTOM.Enum(), Name: proto.String("own executor"),
		Command:   &v1.CommandInfo{Value: proto.String("exec " + path)},
		Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
	}
	// launchTasks launches a task on executor x for each pair of task ID and shell command. The executor
	// reads the command from the task's data.
	launchTasks := func(x *v1.ExecutorInfo, tasks map[string]string) {
		s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
			op := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{}}
			for id, data := range tasks {
				op.Launch.TaskInfos = append(op.Launch.TaskInfos, &v1.TaskInfo{
					Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Executor: x, Data: []byte(data),
					Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
				})
			}
			return op
		})
	}

	// Four tasks run in the executor's single container.
	launchTasks(custom, map[string]string{"quick": "exit 0", "bad": "exit 3", "long": "sleep 1000", "victim": "sleep 1000"})
	s.AwaitTask("quick", v1.TaskState_TASK_FINISHED)
	s.AwaitTask("bad", v1.TaskState_TASK_FAILED)
	st := s.AwaitTask("long", v1.TaskState_TASK_RUNNING)
	s.AwaitTask("victim", v1.TaskState_TASK_RUNNING)
	if st.GetExecutorId().GetValue() != "own" || st.GetSource() != v1.TaskStatus_SOURCE_EXECUTOR ||
		st.GetContainerStatus().GetContainerId() == nil {
		t.Errorf("status is %v, want the executor's ID, SOURCE_EXECUTOR and a container ID", st)
	}
	agentID := st.GetAgentId()
	var containers []struct {
		Executor  string `json:"executor_id"`
		Container string `json:"container_id"`
	}
	if code := daemons.Get(s.AgentAddr, "/containers", &containers); code != 200 || len(containers) != 1 || containers[0].Executor != "own" ||
		containers[0].Container != st.GetContainerStatus().GetContainerId().GetValue() {
		t.Errorf("/containers: %d, %v; want only the executor's container", code, containers)
	}

	// The executor echoes a message with the number of its running tasks appended. Here those are
	// "long" and "victim".
	if err := s.Client.Message(t.Context(), custom.ExecutorId, agentID, []byte("how many")); err != nil {
		t.Fatal(err)
	}
	lastMessageIs := func(text string) func() bool {
		return func() bool {
			return string(s.Client.Last(func(ev *wire.Event) bool { return ev.Message != nil }).GetMessage().GetData()) == text
		}
	}
	testenv.Until(t, "the executor reports two running tasks", lastMessageIs("how many 2"))
	if err := s.Client.Kill(t.Context(), &v1.TaskID{Value: proto.String("victim")}, agentID, nil); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask("victim", v1.TaskState_TASK_KILLED)

	// A task that finishes while the agent is down is reported after the agent restarts.
	launchTasks(custom, map[string]string{"meanwhile": "sleep 1; exit 0"})
	s.AwaitTask("meanwhile", v1.TaskState_TASK_RUNNING)
	s.Agent.Kill()
	<-time.After(1500 * time.Millisecond) // long enough for "meanwhile" to finish
	s.Agent.Start()
	s.AwaitTask("meanwhile", v1.TaskState_TASK_FINISHED)
	launchTasks(custom, map[string]string{"after": "exit 0"})
	s.AwaitTask("after", v1.TaskState_TASK_FINISHED)
	s.AwaitTask("long", v1.TaskState_TASK_RUNNING)

	// The framework shuts the executor down. The next task then starts a new one with the same ID.
	if err := s.Client.Shutdown(t.Context(), custom.ExecutorId, agentID); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask("long", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "the executor's exit is reported", func() bool {
		// A FAILURE event reports an executor's exit, even a clean one with status 0.
		failure := s.Client.Last(func(ev *wire.Event) bool { return ev.Failure != nil }).GetFailure()
		return failure.GetExecutorId().GetValue() == "own" && failure.GetStatus() == 0
	})
	launchTasks(custom, map[string]string{"again": "sleep 1000"})
	s.AwaitTask("again", v1.TaskState_TASK_RUNNING)

	// When the executor crashes, its task fails.
	if out, err := exec.Command("pkill", "-9", "-f", path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if st := s.AwaitTask("again", v1.TaskState_TASK_FAILED); st.GetReason() != v1.TaskStatus_REASON_EXECUTOR_TERMINATED ||
		!strings.Contains(st.GetMessage(), "SIGKILL") {
		t.Errorf("after its executor was killed: %v", st)
	}

	// A task fails if its executor never subscribes or cannot be started.
	silent := proto.CloneOf(custom)
	silent.ExecutorId = &v1.ExecutorID{Value: proto.String("silent")}
	silent.Command = &v1.CommandInfo{Value: proto.String("sleep 1000")}
	launchTasks(silent, map[string]string{"undelivered": "true"})
	if st := s.AwaitTask("undelivered", v1.TaskState_TASK_FAILED); st.GetReason() != v1.TaskStatus_REASON_EXECUTOR_REGISTRATION_TIMEOUT {
		t.Errorf("status of a task whose executor never subscribes: %v", st)
	}
	unstartable := proto.CloneOf(custom)
	unstartable.ExecutorId, unstartable.Command = &v1.ExecutorID{Value: proto.String("none")},
		&v1.CommandInfo{Shell: proto.Bool(false), Value: proto.String("/none")}
	launchTasks(unstartable, map[string]string{"unstarted": "true"})
	if st := s.AwaitTask("unstarted", v1.TaskState_TASK_FAILED); st.GetReason() != v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED {
		t.Errorf("status of a task whose executor cannot start: %v", st)
	}
	testenv.Until(t, "no container is left", func() bool { return len(daemons.ShimPIDs(s.Work)) == 0 })
}

// TestGroup checks that the tasks of a task group can share a volume in their parent's sandbox, and
// that when one of them fails or is killed, the rest of that group is killed too. The agent is
// killed and restarted midway.
func TestGroup(t *testing.T) {
	t.Parallel()
	s := daemons.NewCluster(t)
	// launchGroup launches one group, with a task for each pair of task ID and shell command. Each task
	// mounts the same directory of the executor's sandbox at /shared.
	launchGroup := func(executor string, tasks map[string]string) {
		s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
			group := &v1.TaskGroupInfo{}
			for id, command := range tasks {
				group.Tasks = append(group.Tasks, &v1.TaskInfo{
					Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Command: &v1.CommandInfo{Value: &command},
					Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
					Container: &v1.ContainerInfo{
						Type: v1.ContainerInfo_MESOS.Enum(),
						Mesos: &v1.ContainerInfo_MesosInfo{Image: &v1.Image{
							Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: &s.Image},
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
					Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
				},
				TaskGroup: group,
			}}
		})
	}

	// "observer" finishes only after "reader" has seen the file from "writer".
	launchGroup("pod", map[string]string{
		"writer":   "echo hello > /shared/file; sleep 1000",
		"reader":   "until grep -q hello /shared/file; do sleep 0.1; done; touch /shared/seen; sleep 1000",
		"observer": "until test -e /shared/seen; do sleep 0.1; done; exit 0",
	})
	st := s.AwaitTask("observer", v1.TaskState_TASK_FINISHED) // a successful exit does not kill the group
	if id := st.GetContainerStatus().GetContainerId(); st.GetExecutorId().GetValue() != "pod" || id.GetParent() == nil {
		t.Errorf("status is %v, want the executor's ID and a nested container", st)
	}

	// Add a second group to the same executor. After an agent restart, killing "writer" must kill
	// the rest of the first group, but not the second group.
	launchGroup("pod", map[string]string{"other": "sleep 1000"})
	for _, id := range []string{"writer", "reader", "other"} {
		s.AwaitTask(id, v1.TaskState_TASK_RUNNING)
	}
	s.Agent.Kill()
	s.Agent.Start()
	if err := s.Client.Kill(t.Context(), &v1.TaskID{Value: proto.String("writer")}, st.GetAgentId(), nil); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask("writer", v1.TaskState_TASK_KILLED)
	if st := s.AwaitTask("reader", v1.TaskState_TASK_KILLED); !strings.Contains(st.GetMessage(), `"writer"`) {
		t.Errorf("the reader's status does not name the writer as the cause: %v", st)
	}
	s.AwaitTask("other", v1.TaskState_TASK_RUNNING)

	// A task that fails, whether later or right at its start, also takes its group down.
	launchGroup("second", map[string]string{"fails": "sleep 0.3; exit 4", "sibling": "sleep 1000"})
	s.AwaitTask("fails", v1.TaskState_TASK_FAILED)
	s.AwaitTask("sibling", v1.TaskState_TASK_KILLED)
	launchGroup("third", map[string]string{"fine": "sleep 1000", "unstartable": "exec /none"})
	s.AwaitTask("unstartable", v1.TaskState_TASK_FAILED)
	s.AwaitTask("fine", v1.TaskState_TASK_KILLED)

	// Shutting the first executor down kills its remaining group.
	if err := s.Client.Shutdown(t.Context(), &v1.ExecutorID{Value: proto.String("pod")}, st.GetAgentId()); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask("other", v1.TaskState_TASK_KILLED)
	testenv.Until(t, "no container is left", func() bool { return len(daemons.ShimPIDs(s.Work)) == 0 })
}

// gocode is the GOPATH of Debian's Go packages.
const gocode = "/usr/share/gocode"

// TestMesosGoExecutor repeats TestExecutor with an executor built on the third-party library
// mesos-go, with both protobuf and JSON encoding.
func TestMesosGoExecutor(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(filepath.Join(gocode, "src/github.com/mesos/mesos-go")); err != nil {
		testenv.Skip(t, "Debian package golang-github-mesos-mesos-go-dev is not installed")
	}
	bin := filepath.Join(t.TempDir(), "mesosgoexec")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", bin, ".")
	build.Dir = "../../compat/clients/testdata/mesosgoexec"
	build.Env = append(os.Environ(), "GO111MODULE=off", "GOPATH="+gocode, "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, codec := range []string{"protobuf", "json"} {
		t.Run(codec, func(t *testing.T) { testExecutor(t, daemons.NewCluster(t), bin+" -codec="+codec) })
	}
}

package agent

// These tests cover nested and standalone containers, which are launched through the operator API.
// A nested container must end with its parent, and both kinds must survive a restart of the agent.
// The tests call a real agent over HTTP, with fakeContainers.

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/nested"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/internal/testenv"
	"mezzo/isolator"
)

// containerID builds a nested container ID from its parts, outermost first.
func containerID(parts ...string) (id *v1.ContainerID) {
	for _, p := range parts {
		id = &v1.ContainerID{Value: proto.String(p), Parent: id}
	}
	return id
}

// call sends an operator API call, and returns the HTTP status and the response, which is empty if
// the call failed.
func (r *testAgent) call(c *agent.Call) (int, *agent.Response) {
	r.t.Helper()
	body, err := proto.Marshal(c)
	if err != nil {
		r.t.Fatal(err)
	}
	req, err := http.NewRequest(http.MethodPost, "http://"+r.Addr()+"/api/v1", bytes.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-protobuf")
	req.Header.Set("Accept", "application/x-protobuf")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		r.t.Fatal(err)
	}
	defer resp.Body.Close()
	out, err := io.ReadAll(resp.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	answer := &agent.Response{}
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "application/x-protobuf" {
		r.t.Logf("%v: %d %s", c.GetType(), resp.StatusCode, out)
		return resp.StatusCode, answer
	}
	if err := proto.Unmarshal(out, answer); err != nil {
		r.t.Fatal(err)
	}
	return resp.StatusCode, answer
}

// launchContainer calls LAUNCH_CONTAINER and returns the HTTP status. Here and in the helpers below,
// id is given as for containerID.
func (r *testAgent) launchContainer(command string, id ...string) int {
	r.t.Helper()
	status, _ := r.call(&agent.Call{Type: agent.Call_LAUNCH_CONTAINER.Enum(), LaunchContainer: &agent.Call_LaunchContainer{
		ContainerId: containerID(id...), Command: &v1.CommandInfo{Value: &command},
	}})
	return status
}

func (r *testAgent) waitContainer(id ...string) (int, *agent.Response_WaitContainer) {
	r.t.Helper()
	status, answer := r.call(&agent.Call{
		Type: agent.Call_WAIT_CONTAINER.Enum(), WaitContainer: &agent.Call_WaitContainer{ContainerId: containerID(id...)},
	})
	return status, answer.GetWaitContainer()
}

func (r *testAgent) killContainer(id ...string) int {
	r.t.Helper()
	status, _ := r.call(&agent.Call{
		Type: agent.Call_KILL_CONTAINER.Enum(), KillContainer: &agent.Call_KillContainer{ContainerId: containerID(id...)},
	})
	return status
}

func (r *testAgent) removeContainer(id ...string) int {
	r.t.Helper()
	status, _ := r.call(&agent.Call{
		Type: agent.Call_REMOVE_CONTAINER.Enum(), RemoveContainer: &agent.Call_RemoveContainer{ContainerId: containerID(id...)},
	})
	return status
}

// listContainers returns the space-separated IDs from GET_CONTAINERS, including nested and
// standalone containers.
func (r *testAgent) listContainers() string {
	r.t.Helper()
	_, answer := r.call(&agent.Call{
		Type:          agent.Call_GET_CONTAINERS.Enum(),
		GetContainers: &agent.Call_GetContainers{ShowNested: proto.Bool(true), ShowStandalone: proto.Bool(true)},
	})
	var all []string
	for _, c := range answer.GetGetContainers().GetContainers() {
		all = append(all, nested.Path(c.GetContainerId()))
	}
	return strings.Join(all, " ")
}

// nameOf returns the flat ID under which the containerizer knows a nested or standalone container.
func nameOf(id ...string) ids.ContainerID { return nested.Name(containerID(id...)) }

func (f *fakeContainers) process(id ids.ContainerID) *fakeProcess {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.running[id]
}

// startTask launches a task, waits for TASK_RUNNING, and returns the task's container ID.
func startTask(a *testAgent, s *masterStream, task ids.TaskID, command string) string {
	s.run(task, command)
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	return string(a.containers.containerOf(string(task)))
}

// TestNestedContainer checks the life cycle of a container nested in a task: launch, list, kill,
// wait, remove, and reuse of its ID. Exit statuses are in wait(2) format, so 9 means SIGKILL and
// 3<<8 means exit code 3.
func TestNestedContainer(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	task := startTask(a, s, "t1", "sleep")
	if got := a.launchContainer("sleep", task, "in"); got != 200 {
		t.Fatalf("launch: %d", got)
	}
	if got := a.launchContainer("sleep", task, "in"); got != 202 {
		t.Errorf("launch again: %d, want 202", got)
	}
	if got := a.launchContainer("sleep", task, "in", "deep"); got != 200 {
		t.Errorf("launch in a nested one: %d", got)
	}
	spec := a.containers.process(nameOf(task, "in")).spec
	if spec.Within != ids.ContainerID(task) ||
		spec.Limits.MemLimitBytes != isolator.Unlimited ||
		spec.Sandbox != filepath.Join(a.cfg.WorkDir, "nested", string(spec.ID)) ||
		strings.Contains(strings.Join(spec.Env, " "), "MESOS_TASK_ID") ||
		!strings.Contains(strings.Join(spec.Env, " "), "MESOS_FRAMEWORK_ID=f1") ||
		spec.User != "root" {
		t.Errorf("spec %+v", spec)
	}
	if got := a.listContainers(); got != task+" "+task+".in "+task+".in.deep" {
		t.Errorf("listed: %s", got)
	}
	a.waitForBody("/containers?show_nested=true", `"cpus_system_time_secs"`)
	if body, _ := a.get("/containers"); strings.Count(body, `"status"`) != 1 {
		t.Errorf("/containers shows nested containers without show_nested: %s", body)
	}
	if body, _ := a.get("/files/read?offset=0&path=" + spec.Sandbox + "/stdout"); !strings.Contains(body, "hello from sleep") {
		t.Errorf("its output: %s", body)
	}
	if got := a.removeContainer(task, "in"); got != 409 {
		t.Errorf("remove a running container: %d, want 409", got)
	}
	if got := a.killContainer(task, "in"); got != 200 {
		t.Errorf("kill: %d", got)
	}
	if status, end := a.waitContainer(task, "in"); status != 200 ||
		end.GetExitStatus() != 9 ||
		!strings.Contains(end.GetMessage(), "SIGKILL") {
		t.Errorf("wait: %d %v", status, end)
	}
	testenv.Until(t, "the removal of the inner container", func() bool { return a.containers.isDestroyed(nameOf(task, "in", "deep")) })
	if got := a.killContainer(task, "in"); got != 200 {
		t.Errorf("kill an exited container: %d", got)
	}
	if got := a.removeContainer(task, "in"); got != 200 {
		t.Errorf("remove: %d", got)
	}
	if _, err := os.Stat(spec.Sandbox); !os.IsNotExist(err) {
		t.Errorf("its sandbox is left: %v", err)
	}
	if status, _ := a.waitContainer(task, "in"); status != 404 {
		t.Errorf("wait for a removed container: %d, want 404", status)
	}
	if got := a.removeContainer(task, "in"); got != 200 {
		t.Errorf("remove again: %d", got)
	}
	if got := a.launchContainer("exit 3", task, "in"); got != 200 {
		t.Errorf("launch under the same id: %d", got)
	}
	if status, end := a.waitContainer(task, "in"); status != 200 || end.GetExitStatus() != 3<<8 {
		t.Errorf("wait: %d %v", status, end)
	}
}

// TestNestedRefusals checks the HTTP status of invalid container calls, and that they leave no
// container behind.
func TestNestedRefusals(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	task := startTask(a, s, "t1", "sleep")
	for _, c := range []struct {
		name, command string
		id            []string
		status        int
	}{
		{"an unknown parent", "sleep", []string{"nobody", "x"}, 404},
		{"a path as id", "sleep", []string{"..", "x"}, 400},
		{"a slash in the nested id", "sleep", []string{task, "a/b"}, 400},
		{"no command", "", []string{"alone"}, 400},
		{"a command that does not start", "fail", []string{"alone"}, 404},
	} {
		if got := a.launchContainer(c.command, c.id...); got != c.status {
			t.Errorf("%s: %d, want %d", c.name, got, c.status)
		}
	}
	for _, c := range []*agent.Call{
		{Type: agent.Call_LAUNCH_CONTAINER.Enum()},
		{Type: agent.Call_WAIT_CONTAINER.Enum()},
		{Type: agent.Call_KILL_CONTAINER.Enum()},
		{Type: agent.Call_REMOVE_CONTAINER.Enum()},
		{Type: agent.Call_LAUNCH_NESTED_CONTAINER.Enum()},
		{Type: agent.Call_WAIT_NESTED_CONTAINER.Enum()},
		{Type: agent.Call_KILL_NESTED_CONTAINER.Enum()},
		{Type: agent.Call_REMOVE_NESTED_CONTAINER.Enum()},
		{
			Type:                  agent.Call_LAUNCH_NESTED_CONTAINER.Enum(),
			LaunchNestedContainer: &agent.Call_LaunchNestedContainer{ContainerId: containerID("alone")},
		},
		{
			Type:                agent.Call_WAIT_NESTED_CONTAINER.Enum(),
			WaitNestedContainer: &agent.Call_WaitNestedContainer{ContainerId: containerID("alone")},
		},
		{
			Type:                agent.Call_KILL_NESTED_CONTAINER.Enum(),
			KillNestedContainer: &agent.Call_KillNestedContainer{ContainerId: containerID("alone")},
		},
		{
			Type:                  agent.Call_REMOVE_NESTED_CONTAINER.Enum(),
			RemoveNestedContainer: &agent.Call_RemoveNestedContainer{ContainerId: containerID("alone")},
		},
		{
			Type:          agent.Call_KILL_CONTAINER.Enum(),
			KillContainer: &agent.Call_KillContainer{ContainerId: containerID(task), Signal: proto.Int32(-1)},
		},
	} {
		if status, _ := a.call(c); status != 400 {
			t.Errorf("%v: %d, want 400", c, status)
		}
	}
	if got := a.killContainer("alone"); got != 404 {
		t.Errorf("kill an unknown container: %d", got)
	}
	if got := a.listContainers(); got != task {
		t.Errorf("listed: %s", got)
	}
}

// TestNestedEndsWithItsParent checks that nested containers are destroyed with their parent, and
// that pending WAIT and LAUNCH calls for them get a response.
func TestNestedEndsWithItsParent(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	task := startTask(a, s, "t1", "sleep")
	if got := a.launchContainer("stubborn", task, "in"); got != 200 {
		t.Fatalf("launch: %d", got)
	}
	waited := make(chan int, 1)
	go func() {
		status, _ := a.waitContainer(task, "in")
		waited <- status
	}()
	if status, _ := a.call(&agent.Call{Type: agent.Call_LAUNCH_NESTED_CONTAINER.Enum(),
		LaunchNestedContainer: &agent.Call_LaunchNestedContainer{
			ContainerId: containerID(task, "old"), Command: &v1.CommandInfo{Value: proto.String("sleep")},
		}}); status != 200 {
		t.Errorf("launch by the older call: %d", status)
	}
	launching := make(chan int, 1)
	go func() { launching <- a.launchContainer("pull", task, "pulling") }()
	testenv.Until(t, "the launch", func() bool {
		names, _ := ask(t.Context(), a.loop.inbox, func() int { return len(a.loop.core.View().Nested) })
		return names == 3
	})
	s.kill("t1", 0)
	s.expect(v1.TaskState_TASK_KILLED)
	if status := receive(t, "the response to WAIT_CONTAINER", waited); status != 200 {
		t.Errorf("wait: %d", status)
	}
	if status := receive(t, "the response to LAUNCH_CONTAINER", launching); status < 400 {
		t.Errorf("launch: %d", status)
	}
	testenv.Until(t, "the removal of all containers", func() bool { return a.containers.count() == 0 && a.listContainers() == "" })
	if got := a.launchContainer("sleep", task, "late"); got != 404 {
		t.Errorf("launch in a destroyed parent: %d", got)
	}
}

// TestNestedInGroup checks that a container nested in a task group's container lives as long as the
// group has a task, even across a restart of the agent.
func TestNestedInGroup(t *testing.T) {
	m, f, work := startMaster(t), newFakeContainers(), t.TempDir()
	start := func() *testAgent {
		return startAgentOn(t, m.addr, f, func(c *Config) { c.WorkDir = work })
	}
	a := start()
	s := m.accept()
	s.welcome("a1")
	one := runMessage("t1", "sleep").GetRunTask()
	s.send(&link.FromMaster{Message: &link.FromMaster_RunTaskGroup{RunTaskGroup: &link.RunTaskGroup{
		Framework: one.Framework, Group: &v1.TaskGroupInfo{Tasks: []*v1.TaskInfo{one.Task}},
		Executor: &v1.ExecutorInfo{
			Type: v1.ExecutorInfo_DEFAULT.Enum(), ExecutorId: ids.ExecutorID("pod").Proto(), FrameworkId: one.Framework.Id,
		},
	}}})
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	group := string(a.containers.process(a.containers.containerOf("t1")).spec.Group.ID)
	if got := a.launchContainer("sleep", group, "side"); got != 200 {
		t.Fatalf("launch: %d", got)
	}
	if got := a.launchContainer("sleep", group, string(a.containers.containerOf("t1")), "side"); got != 200 {
		t.Errorf("launch in a task of the group: %d", got)
	}
	spec := a.containers.process(nameOf(group, "side")).spec
	if spec.Group == nil || spec.Group.ID != ids.ContainerID(group) || !spec.Group.Uncounted || spec.Within != "" {
		t.Errorf("spec %+v", spec)
	}
	// The standalone ID "group.task" prints like the task's nested ID, but is a different container.
	if got := a.launchContainer("sleep", group+"."+string(f.containerOf("t1"))); got != 200 {
		t.Errorf("launch standalone: %d", got)
	}
	if got := a.killContainer(group + "." + string(f.containerOf("t1"))); got != 200 {
		t.Errorf("kill: %d", got)
	}
	if got := a.launchContainer("sleep", group, string(f.containerOf("t1")), "other"); got != 200 {
		t.Errorf("launch in the task whose id looks the same: %d", got)
	}

	// The container survives a restart of the agent, because the group's task is still running.
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	a = start()
	s = m.accept()
	s.welcome("a1")
	if got := a.launchContainer("sleep", group, "side"); got != 202 || f.isDestroyed(nameOf(group, "side")) {
		t.Errorf("after a restart: %d, want 202; gone: %t", got, f.isDestroyed(nameOf(group, "side")))
	}
	s.kill("t1", 0)
	s.expect(v1.TaskState_TASK_KILLED)
	testenv.Until(t, "the removal of all containers", func() bool { return a.containers.count() == 0 && a.listContainers() == "" })
}

// TestNestedOutliveTheirAgent checks that a restarted agent takes over running nested and standalone
// containers, remembers how the others exited, and destroys those whose parent is gone.
func TestNestedOutliveTheirAgent(t *testing.T) {
	prev := newStoppedAgent(t)
	a, _, _ := prev.restart()
	going, killed := string(prev.containers.containerOf("going")), string(prev.containers.containerOf("killed"))
	for _, id := range [][]string{{going, "runs"}, {going, "runs", "deep"}, {going, "lost"}, {killed, "with it"}, {"alone"}, {"ends"}} {
		command := "sleep"
		if id[0] == "ends" {
			command = "exit 1"
		}
		if got := a.launchContainer(command, id...); got != 200 {
			t.Fatalf("launch %v: %d", id, got)
		}
	}
	if status, end := a.waitContainer("ends"); status != 200 || end.GetExitStatus() != 1<<8 {
		t.Errorf("wait: %d %v", status, end)
	}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	prev.containers.mu.Lock()
	delete(prev.containers.running, nameOf(going, "lost"))
	prev.containers.mu.Unlock()

	a, s, _ := prev.restart()
	s.ack(s.nextUpdate())
	if got, want := a.listContainers(), strings.Join([]string{going, killed}, " "); !strings.Contains(got,
		going+".runs "+going+".runs.deep") ||
		!strings.Contains(got, "alone") {
		t.Errorf("listed: %s, want %s and their nested containers", got, want)
	}
	if status, end := a.waitContainer("ends"); status != 200 || end.GetExitStatus() != 1<<8 {
		t.Errorf("wait for a container that exited before the restart: %d %v", status, end)
	}
	if status, end := a.waitContainer(going, "lost"); status != 200 || end.ExitStatus != nil || end.GetMessage() == "" {
		t.Errorf("wait for a container that vanished: %d %v", status, end)
	}
	if got := a.launchContainer("sleep", "alone"); got != 202 {
		t.Errorf("launch a running container again: %d, want 202", got)
	}
	if got := a.killContainer("alone"); got != 200 {
		t.Errorf("kill: %d", got)
	}
	if status, end := a.waitContainer("alone"); status != 200 || end.GetExitStatus() != 9 {
		t.Errorf("wait: %d %v", status, end)
	}
	if got := a.removeContainer("alone"); got != 200 {
		t.Errorf("remove: %d", got)
	}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}

	// The parent of a nested container vanishes while the agent is down.
	prev.containers.mu.Lock()
	delete(prev.containers.running, ids.ContainerID(killed))
	prev.containers.mu.Unlock()
	a, s, _ = prev.restart()
	for s.nextUpdate().GetStatus().GetTaskId().GetValue() != "killed" {
	}
	testenv.Until(t, "the removal of the nested container", func() bool { return prev.containers.isDestroyed(nameOf(killed, "with it")) })
	if status, _ := a.waitContainer("alone"); status != 404 {
		t.Errorf("wait for a removed container: %d", status)
	}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}

	// With --recover=cleanup no container survives, not even one launched during the cleanup.
	a = startAgentOn(t, prev.master.addr, prev.containers, func(c *Config) {
		prev.config(c)
		c.Recover = RecoverCleanup
	})
	// The agent may exit before it responds, so a connection error is fine.
	launch := `{"type":"LAUNCH_CONTAINER","launch_container":{"container_id":{"value":"last"},"command":{"value":"sleep"}}}`
	if resp, err := http.Post("http://"+a.Addr()+"/api/v1", "application/json", strings.NewReader(launch)); err == nil {
		if resp.Body.Close(); resp.StatusCode != 200 && resp.StatusCode != 503 {
			t.Errorf("launch: %d", resp.StatusCode)
		}
	}
	if err := receive(t, "the agent's exit", a.runErr); err != nil {
		t.Errorf("cleanup: %v", err)
	}
	if prev.containers.count() > 0 {
		t.Errorf("%d containers are left", prev.containers.count())
	}
	a.cancel = nil
}

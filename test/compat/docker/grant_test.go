package docker

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	oci "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/prototext"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// grantRules ban root and daemon for everyone but the admins and the framework any. The operator ops may
// read all sandboxes but root's.
const grantRules = `{
	"register_frameworks": [{"principals": {"type": "ANY"}, "roles": {"values": ["web"]}}],
	"run_tasks": [
		{"principals": {"values": ["ann", "any", "root"]}, "users": {"type": "ANY"}},
		{"principals": {"type": "NONE"}, "users": {"values": ["root", "daemon"]}}],
	"use_host": [{"principals": {"values": ["web", "any"]}, "features": {"values": ["files", "network"]}}],
	"access_sandboxes": [
		{"principals": {"values": ["ann", "web", "root"]}, "users": {"type": "ANY"}},
		{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}`

// secretOf returns the secret of a login in TestGrants.
func secretOf(principal string) string { return "secret-of-" + principal }

// TestGrants checks, on a closed cluster with real containers, that rules apply to what really runs.
func TestGrants(t *testing.T) {
	r, dir := newRegistry(t), t.TempDir()
	must(t, os.WriteFile(dir+"/acls", []byte(grantRules), 0o600))
	must(t, os.WriteFile(dir+"/logins", fmt.Appendf(nil, `{"credentials": [{"principal": "ann", "secret": %q, "access": "admin"},
		{"principal": "web", "secret": %q, "access": "framework"}, {"principal": "ops", "secret": %q, "access": "operator"},
		{"principal": "any", "secret": %q, "access": "framework"}, {"principal": "plain", "secret": %q, "access": "framework"}]}`,
		secretOf("ann"), secretOf("web"), secretOf("ops"), secretOf("any"), secretOf("plain")), 0o600))
	c := native.Start(t, "--acls="+dir+"/acls", "--credentials="+dir+"/logins", "--allow_privileged", "--allocation_interval=50ms")
	login := func(t *testing.T, principal string) *framework {
		return subscribeWith(t, c, principal, "nobody", &v1.Credential{Principal: &principal, Secret: new(secretOf(principal))})
	}
	t.Run("users", func(t *testing.T) { bannedUsers(t, login(t, "web"), r) })
	t.Run("nested", func(t *testing.T) { nestedUsers(t, login(t, "web"), r) })
	t.Run("network and priority", func(t *testing.T) { withoutFeatures(t, login(t, "plain"), r) })
	t.Run("root session", func(t *testing.T) { rootSession(t, login(t, "web"), r) })
	t.Run("closed directory", func(t *testing.T) { closedDirectory(t, login(t, "any")) })
	t.Run("user namespace", func(t *testing.T) { keptUserNamespace(t, login(t, "ann"), r) })
	t.Run("sandboxes", func(t *testing.T) { rootSandboxes(t, login(t, "ann"), r) })
	t.Run("the fix", func(t *testing.T) {
		allow := exec.CommandContext(t.Context(), native.Binary(t), "acl", "allow", "web", "run_tasks", "daemon", "--master="+c.Master)
		if out, err := allow.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		login(t, "web").check([]taskCase{{"by number", docker(r.image("fixed", oci.Config{}), "user=1"), shell("id -u"), "1\n"}})
	})
}

// perform launches the tasks of an operation in protobuf text format, and returns their first statuses with
// the state until, or else their terminal ones.
func (f *framework) perform(t *testing.T, text string, until v1.TaskState) []*v1.TaskStatus {
	t.Helper()
	op := &v1.Offer_Operation{}
	must(t, prototext.UnmarshalOptions{AllowPartial: true}.Unmarshal([]byte(text), op))
	tasks := append(op.GetLaunch().GetTaskInfos(), op.GetLaunchGroup().GetTaskGroup().GetTasks()...)
	o := f.client.AwaitOffer(t, func(o *v1.Offer) bool {
		_, fits := scheduler.Take(o, map[string]float64{"cpus": 1, "mem": 512})
		return fits
	})
	for _, task := range tasks {
		f.n++
		id := fmt.Sprintf("%s-%d", strings.ReplaceAll(t.Name(), "/", "-"), f.n)
		task.Name, task.TaskId, task.AgentId = &id, &v1.TaskID{Value: &id}, o.GetAgentId()
	}
	if x := op.GetLaunchGroup().GetExecutor(); x != nil {
		x.FrameworkId = f.client.FrameworkID()
	}
	f.client.Perform(t, []*v1.Offer{o}, op)
	var statuses []*v1.TaskStatus
	for _, task := range tasks {
		statuses = append(statuses, f.client.AwaitFirst(t, task.GetName(), until))
	}
	if slices.ContainsFunc(statuses, cameTooLate) {
		return f.perform(t, text, until)
	}
	return statuses
}

const untilEnd = v1.TaskState_TASK_FINISHED

// task returns the fields of a task or an executor, in protobuf text format.
func task(container, command string) string {
	return fmt.Sprintf("container { %s } command { %s } ", container, command)
}

func customExecutor(id, fields string) string {
	return fmt.Sprintf(`executor { executor_id { value: %q } %s %s } `, id, cpuAndMemory, fields)
}

// bannedUsers checks that a ban holds however the user is selected. The framework's user, nobody, is allowed.
func bannedUsers(t *testing.T, f *framework, r registry) {
	passwd := file{name: "etc/passwd", content: "toor:x:0:0::/:\nalias:x:1:1::/:\ndaemon:x:1:1::/:\napp:x:1000:1000::/:\n"}
	image := r.image("no-user", oci.Config{}, passwd)
	renamed := r.image("renamed", oci.Config{User: "alias"}, file{name: "etc/passwd", content: "alias:x:1:1::/:\n"})
	id := shell("id -u")
	for _, tc := range []struct{ name, launch, banned string }{
		{"by name", single(task(docker(image), id+`user: "daemon"`)), "daemon"},
		{"by number", single(task(docker(image), id+`user: "1"`)), "daemon"},
		{"with a group", single(task(docker(image), id+`user: "daemon:1"`)), "daemon"},
		{"by parameter", single(task(docker(image, "user=daemon"), id)), "daemon"},
		{"no USER", single(task(mesos(image), id)), "root"},
		{"renamed USER", single(task(mesos(renamed), id)), "daemon"},
		{"renamed root", single(task(docker(image), id+`user: "toor"`)), "root"},
		{"on the host", single(task("type: MESOS", id+`user: "1"`)), "daemon"},
		{"executor", single(customExecutor("banned", task(docker(image), id))), "root"},
		{"check", single(task(docker(image, "user=app"), id) + `health_check { type: COMMAND command { value: "id" user: "alias" } }`), "daemon"},
		{"group", group("", task(mesos(image), id), task(mesos(image), shell("sleep 1000")+`user: "app"`)), "root"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := f.perform(t, tc.launch, untilEnd)[0] // the other task of the group must end, too
			rule := fmt.Sprintf(`web may not run_tasks for users %q: denied by rule 2 of run_tasks`, tc.banned)
			if s.GetState() != v1.TaskState_TASK_ERROR || s.GetReason() != v1.TaskStatus_REASON_TASK_UNAUTHORIZED ||
				!strings.Contains(s.GetMessage(), rule) || !strings.Contains(s.GetMessage(), "mezzo acl allow web run_tasks "+tc.banned) {
				t.Errorf("%s, %s: %s; output %q", s.GetState(), s.GetReason(), s.GetMessage(), f.output(s.GetTaskId().GetValue()))
			}
		})
	}
	path, err := exec.LookPath("busybox")
	must(t, err)
	busybox, err := os.ReadFile(path)
	must(t, err)
	// The program has the file capability SETUID, number 7 (struct vfs_cap_data).
	setuid := r.image("setuid", oci.Config{User: "app"}, file{name: "opt/awk", content: string(busybox),
		records: map[string]string{"SCHILY.xattr.security.capability": "\x01\x00\x00\x02\x80" + strings.Repeat("\x00", 15)}})
	f.check([]taskCase{
		{"an allowed USER", docker(setuid), id, "1000\n"},
		{"no way back to root", docker(setuid), `shell: false arguments: ["/opt/awk", "/CapEff/", "/proc/self/status"]`,
			"CapEff:\t0000000000000000\n"},
		{"no root group on the host", "type: MESOS", shell("id -g") + `user: "12345"`, "65534\n"},
		{"the framework's user on the host", "type: MESOS", shell("id -un"), "nobody\n"},
		{"mounts that need no rule", docker(r.image("volume", oci.Config{User: "app", Volumes: map[string]struct{}{"/a": {}}}),
			"volume=/b", "volume=named:/c", "tmpfs=/d", "add-host=a:1.2.3.4", "network=none") +
			` volumes { container_path: "/e" mode: RO source { type: SECRET secret { type: VALUE value { data: "e" } } } }`,
			shell("cat /e"), "e"},
	})
}

// agentRequest sends a request to the agent with a bearer token, and returns the status and the body.
func (f *framework) agentRequest(t *testing.T, token, path, call string) (int, string) {
	t.Helper()
	method := http.MethodGet
	if call != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+f.cluster.Agents[0]+path, strings.NewReader(call))
	must(t, err)
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(body)
}

// tokenOf logs in at the master.
func (f *framework) tokenOf(t *testing.T, principal string) string {
	t.Helper()
	var answer struct{ Token string }
	must(t, f.cluster.Get(t.Context(), "http://"+principal+":"+secretOf(principal)+"@"+f.cluster.Master+"/login", &answer))
	return answer.Token
}

// nestedUsers checks that neither a task nor its framework gets a banned user through the agent's API.
func nestedUsers(t *testing.T, f *framework, r registry) {
	image := r.image("parent", oci.Config{}, file{name: "etc/passwd", content: "alias:x:1:1::/:\napp:x:1000:1000::/:\n"})
	parent := f.perform(t, single(task(docker(image, "user=app"), shell("echo $MESOS_EXECUTOR_AUTHENTICATION_TOKEN; sleep 1000"))),
		v1.TaskState_TASK_RUNNING)[0]
	var own string
	testenv.Until(t, "the task has printed its token", func() bool {
		own = f.output(parent.GetTaskId().GetValue())
		return strings.HasSuffix(own, "\n")
	})
	for caller, token := range map[string]string{"task": strings.TrimSpace(own), "framework": f.tokenOf(t, "web")} {
		for i, tc := range []struct {
			call, user string
			want       int
		}{
			{"launch_nested_container_session", "alias", http.StatusForbidden},
			{"launch_nested_container_session", "0", http.StatusForbidden},
			{"launch_nested_container_session", "2000", http.StatusOK},
			{"launch_nested_container_session", "", http.StatusOK},
			{"launch_nested_container", "", http.StatusForbidden}, // the image has no USER
			{"launch_nested_container", "alias", http.StatusForbidden},
			{"launch_nested_container", "app", http.StatusOK},
		} {
			container := ""
			if tc.call == "launch_nested_container" {
				container = fmt.Sprintf(`, "container": {"type": "DOCKER", "docker": {"image": %q}}`, image)
			}
			status, body := f.agentRequest(t, token, "/api/v1", fmt.Sprintf(`{"type": %q, %q: {
				"container_id": {"value": "%s%d", "parent": {"value": %q}}, "command": {"value": "true", "user": %q}%s}}`,
				strings.ToUpper(tc.call), tc.call, caller, i, parent.GetContainerStatus().GetContainerId().GetValue(), tc.user, container))
			if status != tc.want {
				t.Errorf("%s by the %s as %q: %d %s; want %d", tc.call, caller, tc.user, status, body, tc.want)
			}
		}
	}
	s := f.perform(t, single(task(docker(image, "user=app", "userns=host"), shell("true"))), untilEnd)[0]
	if !strings.Contains(s.GetMessage(), "mezzo acl allow web use_host privileged") {
		t.Errorf("a tenant that asks for the host's users: %s: %s", s.GetState(), s.GetMessage())
	}
}

// withoutFeatures checks that a login without any rule gets neither the host's network nor real-time priority.
func withoutFeatures(t *testing.T, f *framework, r registry) {
	image, sleep := r.image("plain", oci.Config{User: "1000"}), shell("sleep 1000")
	for _, tc := range []struct{ name, launch, feature string }{
		{"by default", single(task(mesos(image), sleep)), "network"},
		{"by parameter", single(task(docker(image, "network=host"), sleep)), "network"},
		{"executor", single(customExecutor("on-host", task(docker(image), sleep))), "network"},
		{"group", group("", task(mesos(image), sleep)), "network"},
		{"capability", single(task(docker(image, "network=none", "cap-add=sys_nice"), sleep)), "realtime"},
		{"ulimit", single(task(docker(image, "network=none", "ulimit=rtprio=0:1"), sleep)), "realtime"},
		{"rlimit", single(task(docker(image, "network=none")+` rlimit_info { rlimits { type: RLMT_NICE } }`, sleep)), "realtime"},
	} {
		s := f.perform(t, tc.launch, v1.TaskState_TASK_RUNNING)[0]
		if !strings.Contains(s.GetMessage(), "mezzo acl allow plain use_host "+tc.feature) {
			t.Errorf("%s: %s: %s", tc.name, s.GetState(), s.GetMessage())
		}
	}
	// A container that is nested in one without a network would get the host's, and so would its URIs.
	local := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the agent has fetched a URI from its own loopback address")
	}))
	defer local.Close()
	parent := f.perform(t, single(task(docker(image, "network=none"), sleep)), v1.TaskState_TASK_RUNNING)[0]
	for i, tc := range []struct{ uris, want string }{{"", "use_host network"}, {`{"value": "` + local.URL + `/x"}`, "can't fetch"}} {
		status, body := f.agentRequest(t, f.tokenOf(t, "plain"), "/api/v1", fmt.Sprintf(`{"type": "LAUNCH_NESTED_CONTAINER",
			"launch_nested_container": {"container_id": {"value": "out%d", "parent": {"value": %q}},
			"command": {"value": "true", "user": "1000", "uris": [%s]}, "container": {"type": "DOCKER", "docker": {"image": %q}}}}`,
			i, parent.GetContainerStatus().GetContainerId().GetValue(), tc.uris, image))
		if status == http.StatusOK || !strings.Contains(body, tc.want) {
			t.Errorf("a nested container: %d %s", status, body)
		}
	}
}

// rootSession checks that an admin's session as root has root's powers, although a ban has confined the task.
func rootSession(t *testing.T, f *framework, r registry) {
	task := f.perform(t, single(task(docker(r.image("confined", oci.Config{User: "1000"})),
		shell("cd $MESOS_SANDBOX; umask 77; echo canary >file; echo ready; sleep 1000"))), v1.TaskState_TASK_RUNNING)[0]
	id := task.GetTaskId().GetValue()
	testenv.Until(t, "the task has written its file", func() bool { return f.output(id) != "" })
	session := exec.CommandContext(t.Context(), native.Binary(t), "exec", "--master="+f.cluster.Master, "--user=root", id, "--",
		"cat", "/mnt/mesos/sandbox/file")
	if out, err := session.CombinedOutput(); string(out) != "canary\n" {
		t.Errorf("%v: %s", err, out)
	}
}

// closedDirectory checks that a task on the host's files can't start a program that only root can reach. Without
// an init, the runtime executes the program itself, while it still has the container's capabilities.
func closedDirectory(t *testing.T, f *framework) {
	dir, err := os.MkdirTemp("/var/tmp", "closed") // only root may enter it; the task has a /tmp of its own
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	program, err := os.ReadFile("/bin/echo")
	must(t, err)
	must(t, os.WriteFile(dir+"/echo", program, 0o700))
	run := func(path string) string {
		return fmt.Sprintf(`shell: false value: %q arguments: ["echo", "ran"]
			environment { variables { name: "MEZZO_CONTAINER_INIT" value: "false" } }`, path)
	}
	f.check([]taskCase{
		{"a public program", "type: MESOS", run("/bin/echo"), "ran\n"},
		{"root's program", "type: MESOS", run(dir + "/echo"), "error: " + dir},
	})
}

// keptUserNamespace checks that a volume that can't be idmapped does not make root the host's root.
func keptUserNamespace(t *testing.T, f *framework, r registry) {
	image, volume := r.image("plain", oci.Config{}), t.TempDir()
	must(t, unix.Mount("ramfs", volume, "ramfs", 0, ""))
	t.Cleanup(func() { must(t, unix.Unmount(volume, unix.MNT_DETACH)) })
	mapped := shell("awk '{print ($2 > 0)}' /proc/self/uid_map")
	run := f.cluster.Command(t.Context(), "run", "-q", "--userns=host", "-v", volume+":/mnt", image,
		"grep", "-q", "4294967295", "/proc/self/uid_map")
	f.check([]taskCase{
		{"without the volume", docker(image), mapped, "1\n"},
		{"with it", docker(image, "volume="+volume+":/mnt"), mapped, "error: userns=host"},
		{"read-only", docker(image, "volume="+volume+":/mnt:ro"), mapped, "1\n"},
		{"a hidden directory in it", docker(image, "volume=/:/host:ro"), shell("ls -A /host/run/mezzo && echo end"), "end\n"},
		{"all of the host, as exporters of metrics mount it", docker(image, "volume=/:/host:ro"),
			shell("head -c 9 /host/proc/meminfo; cat /host/etc/shadow || echo closed"), "MemTotal:closed\n"},
		{"with the fix", docker(image, "volume="+volume+":/mnt", "userns=host"), mapped, "0\n"},
	})
	f.client.Stop() // release the offers
	if out, err := run.CombinedOutput(); err != nil {
		t.Errorf("mezzo run --userns=host: %v: %s", err, out)
	}
}

// rootSandboxes checks that a rule for root protects the sandbox of whatever runs as root, and no other.
func rootSandboxes(t *testing.T, f *framework, r registry) {
	image, ops, ann := r.image("sandboxes", oci.Config{}), f.tokenOf(t, "ops"), f.tokenOf(t, "ann")
	write := shell("echo canary >$MESOS_SANDBOX/file")
	for _, tc := range []struct {
		name, task string
		want       int
	}{
		{"executor", customExecutor("root", task(docker(image), write+`user: "root"`)), http.StatusNotFound},
		{"executor without USER", customExecutor("image", task(docker(image), write)), http.StatusNotFound},
		{"task without USER", task(docker(image), write), http.StatusNotFound},
		{"executor of another user", customExecutor("app", task(docker(image, "user=app"), write)), http.StatusOK},
	} {
		s := f.perform(t, single(tc.task), untilEnd)[0]
		files, err := filepath.Glob(filepath.Join(f.cluster.Dir, "w/agent0/slaves/*/frameworks/*/executors", s.GetExecutorId().GetValue(),
			"runs/latest/file"))
		if err != nil || len(files) != 1 {
			t.Fatalf("%s: found %q, %v; %v", tc.name, files, err, s)
		}
		read := "/files/read?offset=0&path=" + url.QueryEscape(files[0])
		if status, body := f.agentRequest(t, ops, read, ""); status != tc.want {
			t.Errorf("%s: the operator gets %d %s; want %d", tc.name, status, body, tc.want)
		}
		if status, body := f.agentRequest(t, ann, read, ""); !strings.Contains(body, "canary") {
			t.Errorf("%s: the admin gets %d %s", tc.name, status, body)
		}
	}
}

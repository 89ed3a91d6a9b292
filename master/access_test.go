package master_test

// Goal: tenants of one master can't act for each other, and each refusal says why.
// Method: the framework "web" and the operator "ann" log in; rules forbid some of what they
// try. Each row was possible for anybody who reached the port before there were logins.

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/codec"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master"
)

// closed is a configuration with logins for web, ads and ann.
func closed(t *testing.T, rules string) func(*master.Config) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "credentials")
	text := `{"credentials": [{"principal": "web", "secret": "w"}, {"principal": "ads", "secret": "a"}, {"principal": "ann", "secret": "x", "access": "viewer"}]}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return func(c *master.Config) {
		c.Guard = guard.Config{Login: guard.Logins{Read: true, Write: true, Schedulers: true}, Credentials: path, Level: access.Framework, Rules: rules}
	}
}

func TestLogins(t *testing.T) {
	m := start(t, closed(t, `{"register_frameworks": [{"principals": {"type": "NONE"}, "roles": {"values": ["secret"]}}],
		"view_roles": [{"principals": {"type": "NONE"}, "roles": {"values": ["*"]}}]}`))
	register(t, m, "a1", "cpus:4;mem:4096")
	web := subscribe(t, m, codec.JSON, &v1.FrameworkInfo{}, "web", "w")
	framework := fmt.Sprintf(`"framework_id":{"value":%q}`, web.id.GetValue())
	subscription := func(more string) string {
		return `{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"u","name":"n"` + more + `}}}`
	}
	const schedulerPath, operatorPath = "/api/v1/scheduler", "/api/v1"
	for _, row := range []struct {
		name, who, path, body string
		status                int
		says                  string
	}{
		{"nobody subscribes", "", schedulerPath, subscription(""), 401, "log in"},
		{"a wrong secret", "web:x", schedulerPath, subscription(""), 401, "wrong principal or secret"},
		{"with another's name", "ads:a", schedulerPath, subscription(`,"principal":"web"`), 403, `names the principal "web", but you logged in as "ads"`},
		{"in a forbidden role", "ads:a", schedulerPath, subscription(`,"role":"secret"`), 403, `ads may not register_frameworks for roles "secret"`},
		{"in another's role", "ads:a", schedulerPath, subscription(`,"role":"web"`), 403, "has the roles *, ads and ads/…"},
		{"in a role that begins like its own", "ads:a", schedulerPath, subscription(`,"role":"adsense"`), 403, "may not register"},
		{"on another's stream", "ads:a", schedulerPath, `{"type":"TEARDOWN",` + framework + `}`, 403, `belongs to the principal "web"`},
		{"on its own stream, without its name", "web:w", schedulerPath, `{"type":"UPDATE_FRAMEWORK",` + framework +
			`,"update_framework":{"framework_info":{"id":{"value":"` + web.id.GetValue() + `"},"user":"nobody","name":"test"}}}`, 200, ""},
		{"nobody looks", "", operatorPath, `{"type":"GET_STATE"}`, 401, "log in"},
		{"nobody ends a framework", "", "/teardown", "frameworkId=" + web.id.GetValue(), 401, "log in"},
		{"another ends it", "ads:a", "/teardown", "frameworkId=" + web.id.GetValue(), 403, `ads may not teardown_frameworks for framework_principals "web"`},
		{"a viewer ends it", "ann:x", operatorPath, `{"type":"TEARDOWN","teardown":{` + framework + `}}`, 403, "ann may not teardown_frameworks"},
		{"a viewer looks", "ann:x", operatorPath, `{"type":"GET_AGENTS"}`, 200, "a1"},
		{"its owner sees it", "web:w", operatorPath, `{"type":"GET_FRAMEWORKS"}`, 200, web.id.GetValue()},
		{"another does not", "ads:a", operatorPath, `{"type":"GET_FRAMEWORKS"}`, 200, `{"type":"GET_FRAMEWORKS","get_frameworks":{}}`},
		{"nor by older endpoints", "ads:a", "/frameworks", "", 200, `"frameworks":[]`},
		{"a framework sets quota", "web:w", operatorPath, `{"type":"UPDATE_QUOTA","update_quota":{"quota_configs":[{"role":"web"}]}}`, 403, "web may not update_quotas"},
		{"a framework reserves without an offer", "web:w", operatorPath, `{"type":"RESERVE_RESOURCES","reserve_resources":{"agent_id":{"value":"x"},"resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":1},"reservations":[{"type":"DYNAMIC","role":"ads","principal":"web"}]}]}}`, 403, `web may not reserve_resources for roles "ads"`},
		{"a framework drains an agent", "web:w", operatorPath, `{"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"x"}}}`, 403, "web may not drain_agents"},
		{"a role that a rule hides", "ann:x", "/roles", "", 200, `"roles":[]`},
		{"the same by call", "ann:x", operatorPath, `{"type":"GET_ROLES"}`, 200, `"get_roles":{}`},
		{"a viewer sees flags", "ann:x", "/state", "", 200, `"flags":{`},
		{"health is for all", "", "/health", "", 200, ""},
		{"its owner ends it", "web:w", "/teardown", "frameworkId=" + web.id.GetValue(), 200, ""},
	} {
		header := map[string]string{"Content-Type": "application/json"}
		if strings.Contains(row.name, "stream") {
			header["Mesos-Stream-Id"] = web.stream
		}
		at := m.Addr()
		if row.who != "" {
			at = row.who + "@" + at
		}
		resp, body := do(t, "POST", "http://"+at+row.path, header, []byte(row.body))
		if resp.StatusCode != row.status || !strings.Contains(body, row.says) {
			t.Errorf("%s: %d %q, want %d with %q", row.name, resp.StatusCode, body, row.status, row.says)
		}
	}
}

// TestRulesAboutAgents: rules decide which agents may register, and who sees what is reserved on them.
func TestRulesAboutAgents(t *testing.T) {
	m := start(t, closed(t, `{"register_agents": [{"principals": {"type": "NONE"}, "agents": {"values": ["bad"]}}],
		"view_roles": [{"principals": {"values": ["ads"]}, "roles": {"type": "NONE"}}]}`))
	register(t, m, "good", "cpus:4;mem(secret):4096")
	if a := attach(t, m, helloOf(t, "bad", "cpus:4")); a.next() != nil || !strings.Contains(fmt.Sprint(a.err), `anonymous may not register_agents for agents "bad"`) {
		t.Errorf("the bad agent: %v", a.err)
	}
	for _, login := range []string{"ann:x", "ads:a"} {
		_, state := do(t, "GET", "http://"+login+"@"+m.Addr()+"/state", nil, nil)
		_, agents := do(t, "POST", "http://"+login+"@"+m.Addr()+"/api/v1", map[string]string{"Content-Type": "application/json"}, []byte(`{"type":"GET_AGENTS"}`))
		sees := login == "ann:x"
		if !strings.Contains(state, "good") || strings.Contains(state, `"secret"`) != sees || strings.Contains(agents, `"secret"`) != sees {
			t.Errorf("%s sees %s and %s", login, state, agents)
		}
		if strings.Contains(state, `"flags"`) != sees {
			t.Errorf("%s sees the flags: %v", login, !sees)
		}
	}
}

// TestForbiddenTasks: what a framework may not launch ends with the reason, and the rest of
// the same call runs.
func TestForbiddenTasks(t *testing.T) {
	m := start(t, closed(t, `{"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}],
		"use_host": [{"principals": {"type": "ANY"}, "features": {"values": ["files"]}}]}`))
	a := register(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{User: proto.String("joe"), Name: proto.String("web")}, "web", "w")
	offer := s.offer()
	task := func(id, user string) *v1.TaskInfo {
		return &v1.TaskInfo{
			Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: offer.GetAgentId(), Resources: parse(t, "cpus:1"),
			Command: &v1.CommandInfo{Value: proto.String("true"), User: &user},
		}
	}
	s.acceptTasks(offer, nil, task("bad", "root"), task("good", "joe"))
	if got := s.awaitState("bad", v1.TaskState_TASK_ERROR); got.GetReason() != v1.TaskStatus_REASON_TASK_UNAUTHORIZED || !strings.Contains(got.GetMessage(), `web may not run_tasks for users "root"`) {
		t.Errorf("status is %v", got)
	}
	if run := a.next().GetRunTask(); run.GetTask().GetTaskId().GetValue() != "good" || run.GetFramework().GetPrincipal() != "web" {
		t.Errorf("the agent gets %v", run)
	}
}

// TestFrameworkKeepsUser: a framework that subscribes again as another user still runs its tasks as
// the first one, and the rules are about that.
func TestFrameworkKeepsUser(t *testing.T) {
	m := start(t, closed(t, `{"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}],
		"use_host": [{"principals": {"type": "ANY"}, "features": {"type": "ANY"}}]}`))
	register(t, m, "a1", "cpus:4;mem:4096")
	first := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{User: proto.String("root"), Name: proto.String("web"), FailoverTimeout: proto.Float64(60)}, "web", "w")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{Id: first.id, User: proto.String("joe"), Name: proto.String("web"), FailoverTimeout: proto.Float64(60)}, "web", "w")
	offer := s.offer()
	s.acceptTasks(offer, nil, &v1.TaskInfo{
		Name: proto.String("t"), TaskId: &v1.TaskID{Value: proto.String("t")}, AgentId: offer.GetAgentId(), Resources: parse(t, "cpus:1"),
		Command: &v1.CommandInfo{Value: proto.String("true")},
	})
	if got := s.awaitState("t", v1.TaskState_TASK_ERROR); got.GetReason() != v1.TaskStatus_REASON_TASK_UNAUTHORIZED {
		t.Errorf("status is %v", got)
	}
}

// TestEveryPathIsKnown: a path that somebody adds is refused until package access says who
// may use it.
func TestEveryPathIsKnown(t *testing.T) {
	paths := master.Paths()
	for _, path := range paths {
		if _, ok := access.MasterPaths[path]; !ok {
			t.Errorf("access.MasterPaths has no %q", path)
		}
	}
	if len(paths) != len(access.MasterPaths) {
		t.Errorf("the master has %d paths, access.MasterPaths %d", len(paths), len(access.MasterPaths))
	}
}

// TestCallOvertakesClose: a framework closes its stream and launches a task at the same moment. The launch
// can reach the core first, when nobody knows any more what the framework may do.
func TestCallOvertakesClose(t *testing.T) {
	m := start(t, closed(t, ""))
	register(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{}, "web", "w")
	offer := s.offer()
	m.ForgetStreams()
	asRoot := &v1.TaskInfo{
		Name: new("t"), TaskId: &v1.TaskID{Value: new("t")}, AgentId: offer.GetAgentId(), Resources: parse(t, "cpus:1"),
		Command: &v1.CommandInfo{Value: new("true"), User: new("root")},
	}
	launch := &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{asRoot}}}
	accept := &scheduler.Call_Accept{OfferIds: []*v1.OfferID{offer.Id}, Operations: []*v1.Offer_Operation{launch}}
	if status := s.call(&scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), Accept: accept}); status != http.StatusForbidden {
		t.Errorf("the launch as root of the host: status %d", status)
	}
}

// TestAuditOfFrameworks: the audit log has what a framework launches, and why it may not.
func TestAuditOfFrameworks(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "audit"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	m := start(t, closed(t, ""), func(d *master.Deps) { d.Audit = slog.New(slog.NewJSONHandler(file, nil)) })
	register(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{}, "web", "w")
	s.launch(s.offer(), "t1", "cpus:1")
	text, _ := os.ReadFile(file.Name())
	for _, want := range []string{`"caller":"web"`, "SUBSCRIBE of", s.id.GetValue() + ": LAUNCH t1", "web may not use_host"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
}

// TestUpdateOfAnotherAgent: an agent can't report the end of a task that runs elsewhere.
func TestUpdateOfAnotherAgent(t *testing.T) {
	m := start(t, nil)
	register(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{})
	s.launch(s.offer(), "t1", "cpus:1")
	thief := register(t, m, "a2", "cpus:4;mem:4096")
	thief.update(s.id, "t1", v1.TaskState_TASK_FAILED)
	thief.update(s.id, "marker", v1.TaskState_TASK_FAILED)
	if got := s.await(scheduler.Event_UPDATE).GetUpdate().GetStatus(); got.GetTaskId().GetValue() != "marker" {
		t.Errorf("the framework gets %v", got)
	}
}

// TestReturningTasksOfAnother: an agent returns with a task of a forgotten framework, whose ID another tenant has taken.
func TestReturningTasksOfAnother(t *testing.T) {
	m := start(t, closed(t, ""))
	ads := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{}, "ads", "a")
	hello := helloOf(t, "a1", "cpus:4;mem:4096")
	hello.Agent.Id = &v1.AgentID{Value: new("old")}
	hello.Frameworks = []*v1.FrameworkInfo{{Id: ads.id, Name: new("n"), User: new("u"), Principal: new("web")}}
	used := parse(t, "cpus:1")
	used[0].AllocationInfo = &v1.Resource_AllocationInfo{Role: new("*")}
	hello.Tasks = []*v1.Task{{
		Name: new("private"), TaskId: &v1.TaskID{Value: new("t")}, FrameworkId: ads.id, AgentId: hello.Agent.Id,
		State: v1.TaskState_TASK_RUNNING.Enum(), Resources: used,
	}}
	if a := attach(t, m, hello); a.next().GetWelcome() == nil || a.next().GetShutdownFramework() == nil {
		t.Errorf("the agent is not asked to end the task: %v", a.err)
	}
}

package master_test

// These tests check that tenants of one master cannot act on each other's behalf, and that every
// rejection states its reason. withLogins defines the principals that they use.

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/mesos/codec"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/testenv"
	"mezzo/master"
)

// withLogins returns an option for startMaster that requires a login and applies rules, which are
// ACLs in JSON. The logins, as principal:secret, are web:w and ads:a with framework access, and
// ann:x with viewer access. As in Mesos, a rule whose principals or objects are NONE denies access.
func withLogins(t *testing.T, rules string) func(*master.Config) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "credentials")
	text := `{"credentials": [{"principal": "web", "secret": "w"}, {"principal": "ads", "secret": "a"}, {"principal": "ann", "secret": "x", "access": "viewer"}]}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return func(c *master.Config) {
		c.Guard = guard.Config{
			Login: guard.Logins{Read: true, Write: true, Schedulers: true}, Credentials: path, Level: access.Framework, Rules: rules,
		}
	}
}

// TestLogins checks the status and message of requests by anonymous callers, by the owner of a
// framework (web), by another tenant (ads) and by a viewer (ann). The cases run in order. Those with
// "stream" in their name send web's stream ID.
func TestLogins(t *testing.T) {
	m := startMaster(t, withLogins(t, `{"register_frameworks": [{"principals": {"type": "NONE"}, "roles": {"values": ["secret"]}}],
		"view_roles": [{"principals": {"type": "NONE"}, "roles": {"values": ["*"]}}]}`))
	registerAgent(t, m, "a1", "cpus:4;mem:4096")
	web := subscribe(t, m, codec.JSON, &v1.FrameworkInfo{}, "web", "w")
	framework := fmt.Sprintf(`"framework_id":{"value":%q}`, web.id.GetValue())
	// subscription returns a SUBSCRIBE call with more JSON fields appended to its FrameworkInfo.
	subscription := func(more string) string {
		return `{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"u","name":"n"` + more + `}}}`
	}
	const schedulerPath, operatorPath = "/api/v1/scheduler", "/api/v1"
	for _, row := range []struct {
		name, login, path, body string
		status                  int
		wantBody                string
	}{
		{"anonymous SUBSCRIBE", "", schedulerPath, subscription(""), 401, "log in"},
		{"a wrong secret", "web:x", schedulerPath, subscription(""), 401, "wrong user name or secret"},
		{"SUBSCRIBE as another principal", "ads:a", schedulerPath, subscription(`,"principal":"web"`),
			403, `names the principal "web", but you logged in as "ads"`},
		{"SUBSCRIBE in a forbidden role", "ads:a", schedulerPath, subscription(`,"role":"secret"`),
			403, `ads may not register_frameworks for roles "secret"`},
		{"patterns are compiled only for a caller that may subscribe", "ads:a", schedulerPath,
			subscription(`,"role":"web"},"offer_constraints":{"role_constraints":{"web":{"groups":[{"attribute_constraints":[
				{"selector":{"attribute_name":"a"},"predicate":{"text_matches":{"regex":"("}}}]}]}}`), 403, "may not register"},
		{"SUBSCRIBE in another tenant's role", "ads:a", schedulerPath, subscription(`,"role":"web"`),
			403, "has the roles *, ads and ads/…"},
		{"SUBSCRIBE in a role that only shares a prefix", "ads:a", schedulerPath, subscription(`,"role":"adsense"`),
			403, "may not register"},
		{"call on another tenant's stream", "ads:a", schedulerPath, `{"type":"TEARDOWN",` + framework + `}`,
			403, `belongs to the principal "web"`},
		{"update on own stream, principal omitted", "web:w", schedulerPath, `{"type":"UPDATE_FRAMEWORK",` + framework +
			`,"update_framework":{"framework_info":{"id":{"value":"` + web.id.GetValue() + `"},"user":"nobody","name":"test"}}}`, 200, ""},
		{"anonymous read", "", operatorPath, `{"type":"GET_STATE"}`, 401, "log in"},
		{"anonymous teardown", "", "/teardown", "frameworkId=" + web.id.GetValue(), 401, "log in"},
		{"teardown by another tenant", "ads:a", "/teardown", "frameworkId=" + web.id.GetValue(),
			403, `ads may not teardown_frameworks: no rule matches`},
		{"teardown by a viewer", "ann:x", operatorPath, `{"type":"TEARDOWN","teardown":{` + framework + `}}`,
			403, "ann may not teardown_frameworks"},
		{"read by a viewer", "ann:x", operatorPath, `{"type":"GET_AGENTS"}`, 200, "a1"},
		{"framework visible to its owner", "web:w", operatorPath, `{"type":"GET_FRAMEWORKS"}`, 200, web.id.GetValue()},
		{"framework hidden from another tenant", "ads:a", operatorPath, `{"type":"GET_FRAMEWORKS"}`,
			200, `{"type":"GET_FRAMEWORKS","get_frameworks":{}}`},
		{"framework hidden in /frameworks", "ads:a", "/frameworks", "", 200, `"frameworks":[]`},
		{"a framework sets quota", "web:w", operatorPath,
			`{"type":"UPDATE_QUOTA","update_quota":{"quota_configs":[{"role":"web"}]}}`, 403, "web may not update_quotas"},
		{"a framework reserves without an offer", "web:w", operatorPath,
			`{"type":"RESERVE_RESOURCES","reserve_resources":{"agent_id":{"value":"x"},"resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":1},"reservations":[{"type":"DYNAMIC","role":"ads","principal":"web"}]}]}}`,
			403, `web may not reserve_resources for roles "ads"`},
		{"a framework drains an agent", "web:w", operatorPath, `{"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"x"}}}`,
			403, "web may not drain_agents"},
		// The only role in use is *, which the view_roles rule hides from everyone.
		{"role hidden in /roles", "ann:x", "/roles", "", 200, `"roles":[]`},
		{"role hidden in GET_ROLES", "ann:x", operatorPath, `{"type":"GET_ROLES"}`, 200, `"get_roles":{}`},
		{"a viewer sees flags", "ann:x", "/state", "", 200, `"flags":{`},
		{"anonymous health check", "", "/health", "", 200, ""},
		{"teardown by the owner", "web:w", "/teardown", "frameworkId=" + web.id.GetValue(), 200, ""},
	} {
		header := map[string]string{"Content-Type": "application/json"}
		if strings.Contains(row.name, "stream") {
			header["Mesos-Stream-Id"] = web.stream
		}
		addr := m.Addr()
		if row.login != "" {
			addr = row.login + "@" + addr
		}
		resp, body := do(t, "POST", "http://"+addr+row.path, header, []byte(row.body))
		if resp.StatusCode != row.status || !strings.Contains(body, row.wantBody) {
			t.Errorf("%s: %d %q, want %d with %q", row.name, resp.StatusCode, body, row.status, row.wantBody)
		}
	}
}

// TestAgentACLs checks that ACLs decide which agents may register, and which callers see
// their reservations.
func TestAgentACLs(t *testing.T) {
	m := startMaster(t, withLogins(t, `{"register_agents": [{"principals": {"type": "NONE"}, "agents": {"values": ["bad"]}}],
		"view_roles": [{"principals": {"values": ["ads"]}, "roles": {"type": "NONE"}}]}`))
	registerAgent(t, m, "good", "cpus:4;mem(secret):4096")
	if a := attachAgent(t, m, newHello(t, "bad", "cpus:4")); a.next() != nil ||
		!strings.Contains(fmt.Sprint(a.err), `anonymous may not register_agents for agents "bad"`) {
		t.Errorf("forbidden agent: got error %v, want a rejection by register_agents", a.err)
	}
	for _, login := range []string{"ann:x", "ads:a"} {
		_, state := do(t, "GET", "http://"+login+"@"+m.Addr()+"/state", nil, nil)
		_, agents := do(t, "POST", "http://"+login+"@"+m.Addr()+"/api/v1", map[string]string{"Content-Type": "application/json"},
			[]byte(`{"type":"GET_AGENTS"}`))
		// The viewer ann sees both the role "secret" and the flags. ads sees neither: the view_roles rule
		// hides the role, and the access level framework hides the flags.
		wantVisible := login == "ann:x"
		if !strings.Contains(state, "good") {
			t.Errorf("%s: the agent is missing from %s", login, state)
		}
		if strings.Contains(state, `"secret"`) != wantVisible || strings.Contains(agents, `"secret"`) != wantVisible {
			t.Errorf("%s: want the reservation visible = %t; got %s and %s", login, wantVisible, state, agents)
		}
		if strings.Contains(state, `"flags"`) != wantVisible {
			t.Errorf("%s sees the flags: %v", login, !wantVisible)
		}
	}
}

// TestForbiddenTasks checks that an unauthorized task fails with TASK_ERROR and the reason, while
// the other task of the same ACCEPT is launched.
func TestForbiddenTasks(t *testing.T) {
	// use_host is needed because a task without an image runs on the host's file system.
	m := startMaster(t, withLogins(t, `{"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}],
		"use_host": [{"principals": {"type": "ANY"}, "features": {"values": ["files", "network"]}}]}`))
	a := registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{User: proto.String("joe"), Name: proto.String("web")}, "web", "w")
	offer := s.offer()
	task := func(id, user string) *v1.TaskInfo {
		return &v1.TaskInfo{
			Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: offer.GetAgentId(), Resources: parseResources(t, "cpus:1"),
			Command: &v1.CommandInfo{Value: proto.String("true"), User: &user},
		}
	}
	s.acceptTasks(offer, nil, task("bad", "root"), task("good", "joe"))
	if got := s.awaitState("bad", v1.TaskState_TASK_ERROR); got.GetReason() != v1.TaskStatus_REASON_TASK_UNAUTHORIZED ||
		!strings.Contains(got.GetMessage(), `web may not run_tasks for users "root"`) {
		t.Errorf("status is %v, want REASON_TASK_UNAUTHORIZED", got)
	}
	if run := a.next().GetRunTask(); run.GetTask().GetTaskId().GetValue() != "good" || run.GetFramework().GetPrincipal() != "web" {
		t.Errorf("the agent received %v, want the task good of the principal web", run)
	}
}

// TestFrameworkKeepsUser checks that a framework cannot evade an ACL by resubscribing as another
// user. Its tasks still run as the original user, so they must be authorized as that user.
func TestFrameworkKeepsUser(t *testing.T) {
	m := startMaster(t, withLogins(t, `{"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}],
		"use_host": [{"principals": {"type": "ANY"}, "features": {"type": "ANY"}}]}`))
	registerAgent(t, m, "a1", "cpus:4;mem:4096")
	first := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{
		User: proto.String("root"), Name: proto.String("web"), FailoverTimeout: proto.Float64(60),
	}, "web", "w")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{
		Id: first.id, User: proto.String("joe"), Name: proto.String("web"), FailoverTimeout: proto.Float64(60),
	}, "web", "w")
	offer := s.offer()
	s.acceptTasks(offer, nil, &v1.TaskInfo{
		Name: proto.String("t"), TaskId: &v1.TaskID{Value: proto.String("t")}, AgentId: offer.GetAgentId(),
		Resources: parseResources(t, "cpus:1"),
		Command:   &v1.CommandInfo{Value: proto.String("true")},
	})
	if got := s.awaitState("t", v1.TaskState_TASK_ERROR); got.GetReason() != v1.TaskStatus_REASON_TASK_UNAUTHORIZED {
		t.Errorf("status is %v, want REASON_TASK_UNAUTHORIZED", got)
	}
}

// TestCallRacesWithStreamClose checks the race between an ACCEPT and the closing of the framework's
// stream. The handler has already forgotten the stream and cannot authorize the call, while the core
// still considers the stream open. The call must be rejected.
func TestCallRacesWithStreamClose(t *testing.T) {
	m := startMaster(t, withLogins(t, ""))
	registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{}, "web", "w")
	offer := s.offer()
	m.ForgetStreams()
	asRoot := &v1.TaskInfo{
		Name: new("t"), TaskId: &v1.TaskID{Value: new("t")}, AgentId: offer.GetAgentId(), Resources: parseResources(t, "cpus:1"),
		Command: &v1.CommandInfo{Value: new("true"), User: new("root")},
	}
	launch := &v1.Offer_Operation{
		Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{asRoot}},
	}
	accept := &scheduler.Call_Accept{OfferIds: []*v1.OfferID{offer.Id}, Operations: []*v1.Offer_Operation{launch}}
	if status := s.call(&scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), Accept: accept}); status != http.StatusForbidden {
		t.Errorf("launch on a closed stream: status %d, want 403", status)
	}
}

// TestAuditOfFrameworks checks that the audit log records a framework's subscription, its launch,
// and the reason why the launch was denied.
func TestAuditOfFrameworks(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "audit"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	m := startMaster(t, withLogins(t, ""), func(d *master.Deps) { d.Audit = slog.New(slog.NewJSONHandler(file, nil)) })
	registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{}, "web", "w")
	// The task has no image, so it needs use_host, which no rule grants.
	s.launch(s.offer(), "t1", "cpus:1")
	text, _ := os.ReadFile(file.Name())
	for _, want := range []string{`"caller":"web"`, `"verb":"subscribe"`, s.id.GetValue(), `"tasks":"t1"`, "web may not use_host"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
}

// TestUpdateFromWrongAgent checks that the master drops an agent's update for a task that runs on
// another agent. A second update serves as a marker: it must be the first to reach the framework.
func TestUpdateFromWrongAgent(t *testing.T) {
	m := startMaster(t, nil)
	registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{})
	s.launch(s.offer(), "t1", "cpus:1")
	otherAgent := registerAgent(t, m, "a2", "cpus:4;mem:4096")
	otherAgent.update(s.id, "t1", v1.TaskState_TASK_FAILED)
	otherAgent.update(s.id, "marker", v1.TaskState_TASK_FAILED) // an update for an unknown task is forwarded
	if got := s.await(scheduler.Event_UPDATE).GetUpdate().GetStatus(); got.GetTaskId().GetValue() != "marker" {
		t.Errorf("the first update is %v, want the marker", got)
	}
}

// TestReusedFrameworkIDAdoptsNoTasks checks that a tenant cannot adopt another tenant's tasks by
// reusing a framework ID. An agent reregisters with a task of web under an ID that now belongs to
// ads. The master must ask the agent to shut the framework down.
func TestReusedFrameworkIDAdoptsNoTasks(t *testing.T) {
	m := startMaster(t, withLogins(t, ""))
	ads := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{}, "ads", "a")
	hello := newHello(t, "a1", "cpus:4;mem:4096")
	hello.Agent.Id = &v1.AgentID{Value: new("old")}
	hello.Frameworks = []*v1.FrameworkInfo{{Id: ads.id, Name: new("n"), User: new("u"), Principal: new("web")}}
	used := parseResources(t, "cpus:1")
	used[0].AllocationInfo = &v1.Resource_AllocationInfo{Role: new("*")}
	hello.Tasks = []*v1.Task{{
		Name: new("private"), TaskId: &v1.TaskID{Value: new("t")}, FrameworkId: ads.id, AgentId: hello.Agent.Id,
		State: v1.TaskState_TASK_RUNNING.Enum(), Resources: used,
	}}
	if a := attachAgent(t, m, hello); a.next().GetWelcome() == nil || a.next().GetShutdownFramework() == nil {
		t.Errorf("the agent did not receive Welcome and then ShutdownFramework: %v", a.err)
	}
}

// TestRulesWithStaleView checks that ACLs protect an agent and a framework that have only just
// registered. In a large cluster, read requests are served from a cached view that may not contain
// them yet. FreezeView simulates that.
func TestRulesWithStaleView(t *testing.T) {
	m := startMaster(t, func(c *master.Config) {
		c.Guard.Rules = `{"drain_agents": [{"principals": {"type": "NONE"}, "agents": {"values": ["a1"]}}],
			"teardown_frameworks": [{"principals": {"type": "NONE"}, "framework_principals": {"values": ["web"]}}]}`
	})
	if err := m.FreezeView(); err != nil {
		t.Fatal(err)
	}
	a := registerAgent(t, m, "a1", "cpus:1;mem:32")
	s := subscribe(t, m, codec.JSON, &v1.FrameworkInfo{Principal: new("web")})
	checkRequests(t, m, []requestCase{
		{"POST", "/teardown", "frameworkId=" + s.id.GetValue(), 403, "may not teardown_frameworks"},
		{"POST", "/api/v1", jsonCall("DRAIN_AGENT", fmt.Sprintf(`{"agent_id":{"value":%q}}`, a.id.GetValue())), 403, "may not drain_agents"},
	})
}

// TestUnreachableAgentACLs checks that ACLs still protect an agent after it became unreachable.
func TestUnreachableAgentACLs(t *testing.T) {
	m := startMaster(t, func(c *master.Config) {
		c.AgentPingTimeout = 50 * time.Millisecond
		c.AgentReregisterTimeout = 50 * time.Millisecond
		c.Guard.Rules = `{"mark_agents_gone": [{"principals": {"type": "NONE"}, "agents": {"values": ["a1"]}}]}`
	})
	// The subtest's cleanup closes the agent's connection. GET_STATE then lists the agent among the
	// registered ones until it times out.
	var id string
	t.Run("the agent registers and disconnects", func(t *testing.T) { id = registerAgent(t, m, "a1", "cpus:1;mem:32").id.GetValue() })
	testenv.Until(t, "the agent is unreachable", func() bool { return len(getState(t, m).GetGetAgents().GetAgents()) == 0 })
	checkRequests(t, m, []requestCase{
		{"POST", "/api/v1", jsonCall("MARK_AGENT_GONE", fmt.Sprintf(`{"agent_id":{"value":%q}}`, id)), 403, "may not mark_agents_gone"},
	})
}

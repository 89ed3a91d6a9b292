package httpapi

// These tests check that a caller of the agent's API can see and do only what its login or
// container token allows. The server from newTestServer has one framework, f1 in role "web", whose
// last task is running. The server always uses the same snapshot, so a test can edit it in place.

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/access/token"
	"mezzo/agent/core"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
)

// TestEveryPathHasAccessRule checks that the server's routes and the rules in access.AgentPaths list the
// same paths.
func TestEveryPathHasAccessRule(t *testing.T) {
	paths := (&Server{Config: Config{Blobs: http.NotFoundHandler()}}).routes()
	for path := range paths {
		if _, ok := access.AgentPaths[path]; !ok {
			t.Errorf("access.AgentPaths has no %q", path)
		}
	}
	if len(paths) != len(access.AgentPaths) {
		t.Errorf("the agent has %d paths, access.AgentPaths %d", len(paths), len(access.AgentPaths))
	}
}

// TestAccess checks the responses that different callers get: the framework's owner, another tenant
// ("stranger"), a viewer, a viewer restricted by ACLs ("restricted"), and containers with a token. It also
// checks that only permitted changes are audited as changes.
func TestAccess(t *testing.T) {
	s := newTestServer(t)
	snap, err := s.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	framework := snap.Frameworks[0]
	running := framework.Tasks[len(framework.Tasks)-1]
	owner := framework.Info.GetPrincipal()
	if owner == "" {
		t.Fatal("the test's framework has no principal")
	}

	// Give the framework more things to hide: a nested container, an operation and a named volume.
	snap.Nested = []core.Nested{{
		ID: &v1.ContainerID{Value: proto.String("inner"), Parent: running.Container.Proto()}, Container: "n1", Outermost: running.Container,
		Framework: "f1", Dir: "nested/n1",
	}}
	snap.Operations = []*v1.Operation{{
		Uuid: &v1.UUID{Value: make([]byte, 16)}, FrameworkId: framework.Info.GetId(),
		Info:         &v1.Offer_Operation{Type: v1.Offer_Operation_CREATE.Enum()},
		LatestStatus: &v1.OperationStatus{State: v1.OperationState_OPERATION_FINISHED.Enum()},
	}}
	s.WorkDir = t.TempDir()
	for _, dir := range []string{
		filepath.Join(s.WorkDir, "nested/n1"),
		// The volume is named "data", and every volume keeps its files in a subdirectory "data".
		filepath.Join(workdir.NamedVolumesDir(s.WorkDir, workdir.Owner{Role: "web", Principal: owner}), "data", "data"),
	} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	nested := "/files/browse?path=" + s.WorkDir + "/nested/n1"

	// Require logins. The owner and the stranger have the default access level, access.Framework.
	path := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(path, []byte(`{"credentials": [{"principal": "`+owner+`", "secret": "a"}, {"principal": "stranger", "secret": "b"},
		{"principal": "viewer", "secret": "c", "access": "viewer"}, {"principal": "restricted", "secret": "d", "access": "viewer"}]}`),
		0o600); err != nil {
		t.Fatal(err)
	}
	key := token.ContainerKey(strings.Repeat("k", token.MinKeyBytes))
	var audit strings.Builder
	quiet := slog.New(slog.DiscardHandler)
	// "restricted" may see no containers, flags or roles, and get_endpoints allows it only one path.
	rules := `{"view_containers": [{"principals": {"values": ["restricted"]}, "users": {"type": "NONE"}}],
		"view_flags": [{"principals": {"values": ["restricted"]}, "flags": {"type": "NONE"}}],
		"view_roles": [{"principals": {"values": ["restricted"]}, "roles": {"type": "NONE"}}],
		"get_endpoints": [{"principals": {"values": ["restricted"]}, "paths": {"values": ["/logging/toggle"]}},
			{"principals": {"values": ["restricted"]}, "paths": {"type": "NONE"}}]}`
	s.Guard, err = guard.New(guard.Config{
		Login: guard.Logins{Read: true, Write: true, Executors: true}, Credentials: path, Level: access.Framework, Rules: rules,
	},
		guard.Deps{Log: quiet, Audit: slog.New(slog.NewTextHandler(&audit, nil)), Token: func(text string) (access.Caller, error) {
			c, err := key.Check(text)
			return access.Caller{Container: &c}, err
		}})
	if err != nil {
		t.Fatal(err)
	}
	// basic returns the Authorization header for a login.
	basic := func(principal, secret string) string {
		r, _ := http.NewRequest(http.MethodGet, "/", nil)
		r.SetBasicAuth(principal, secret)
		return r.Header.Get("Authorization")
	}
	ownerAuth := basic(owner, "a")
	stranger := basic("stranger", "b")
	viewer := basic("viewer", "c")
	restricted := basic("restricted", "d")

	// Add a reservation, which only callers who may view its role should see.
	snap.Agent = proto.CloneOf(snap.Agent)
	snap.Agent.Resources = append(snap.Agent.Resources, &v1.Resource{
		Name: proto.String("cpus"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: proto.Float64(1)},
		Reservations: []*v1.Resource_ReservationInfo{{Role: proto.String("hidden-role"), Type: v1.Resource_ReservationInfo_STATIC.Enum()}},
	})

	// Both tokens name executor "e" of framework "f", but only the first is for the task's
	// container.
	taskToken := "Bearer " + key.MustSign(access.Container{Framework: "f", Executor: "e", ID: running.Container})
	otherToken := "Bearer " + key.MustSign(access.Container{Framework: "f", Executor: "e", ID: "another"})
	quotedTaskID := `"` + running.Info.GetTaskId().GetValue() + `"`
	kill := `{"type":"KILL_NESTED_CONTAINER","kill_nested_container":{"container_id":{"value":"x","parent":{"value":"` +
		string(running.Container) + `"}}}}`
	for _, row := range []struct {
		name, auth, path, body string
		status                 int
		contains, omits        string // substrings that the response must have and must not have; "" skips the check
	}{
		{"an anonymous caller reads /state", "", "/state", "", 401, "log in", ""},
		{"the owner reads /state", ownerAuth, "/state", "", 200, quotedTaskID, ""},
		{"the owner asks for the task", ownerAuth, "/state?task_id=" + running.Info.GetTaskId().GetValue(), "", 200, quotedTaskID, ""},
		{"the owner asks for another framework's task", ownerAuth, "/state?framework_id=other&task_id=" + running.Info.GetTaskId().GetValue(),
			"", 200, "frameworks", quotedTaskID},
		{"the owner asks for another task", ownerAuth, "/state?task_id=other", "", 200, "frameworks", quotedTaskID},
		{"a stranger reads /state", stranger, "/state", "", 200, "frameworks", quotedTaskID},
		{"a stranger calls GET_STATE", stranger, "/api/v1", `{"type":"GET_STATE"}`, 200, "GET_STATE", quotedTaskID},
		{"a stranger reads environments", stranger, "/api/v1", `{"type":"GET_EXECUTORS"}`, 200, `"get_executors":{}`, ""},
		{"a stranger lists containers", stranger, "/containers", "", 200, "[]", quotedTaskID},
		{"a container reads /state", taskToken, "/state", "", 200, "frameworks", quotedTaskID},
		{"a stranger kills a nested container", stranger, "/api/v1", kill, 403, "may not kill_nested_containers", ""},
		{"a container kills inside another container", otherToken, "/api/v1", kill, 403, "limited to its own container", ""},
		{"a container starts a standalone one", taskToken, "/api/v1",
			`{"type":"LAUNCH_CONTAINER","launch_container":{"container_id":{"value":"x"},"command":{"value":"id","user":"root"}}}`,
			403, "limited to its own container", ""},
		{"a container poses as another executor", otherToken, "/api/v1/executor",
			`{"type":"SUBSCRIBE","subscribe":{},"framework_id":{"value":"g"},"executor_id":{"value":"e"}}`,
			403, "the token belongs to executor e", ""},
		{"another tenant poses as an executor", stranger, "/api/v1/executor",
			`{"type":"SUBSCRIBE","subscribe":{},"framework_id":{"value":"f"},"executor_id":{"value":"e"}}`, 403, "not as stranger", ""},
		{"an anonymous caller poses as an executor", "", "/api/v1/executor",
			`{"type":"SUBSCRIBE","subscribe":{},"framework_id":{"value":"f"},"executor_id":{"value":"e"}}`, 401, "log in", ""},
		{"a stranger removes images", stranger, "/api/v1", `{"type":"PRUNE_IMAGES"}`, 403, "may not prune_images", ""},
		{"a stranger reads a sandbox", stranger, "/files/browse?path=" + running.Run.Path(s.WorkDir), "", 404, "no sandbox", ""},
		{"the owner lists nested containers", ownerAuth, "/api/v1",
			`{"type":"GET_CONTAINERS","get_containers":{"show_nested":true}}`, 200, "inner", ""},
		{"a stranger lists nested containers", stranger, "/api/v1",
			`{"type":"GET_CONTAINERS","get_containers":{"show_nested":true}}`, 200, "GET_CONTAINERS", "inner"},
		{"the owner reads a nested sandbox", ownerAuth, nested, "", 200, "[]", ""},
		{"a stranger reads a nested sandbox", stranger, nested, "", 404, "no sandbox", ""},
		{"a viewer lists nested containers", viewer, "/api/v1",
			`{"type":"GET_CONTAINERS","get_containers":{"show_nested":true}}`, 200, "inner", ""},
		{"a viewer learns that sandboxes are denied", viewer, "/state", "", 200, `"denied_sandboxes":[` + quotedTaskID, "/slaves/"},
		{"the owner's sandboxes are not denied", ownerAuth, "/state", "", 200, "/slaves/", "denied_sandboxes"},
		{"a viewer reads a nested sandbox", viewer, nested, "", 404, "no sandbox", ""},
		{"a viewer reads the work_dir", viewer, "/files/browse?path=" + s.WorkDir, "", 404, "no sandbox", ""},
		{"the owner lists operations", ownerAuth, "/api/v1", `{"type":"GET_OPERATIONS"}`, 200, "CREATE", ""},
		{"a stranger lists operations", stranger, "/api/v1", `{"type":"GET_OPERATIONS"}`, 200, "GET_OPERATIONS", "CREATE"},
		{"the owner lists volumes", ownerAuth, "/api/v1", `{"type":"GET_VOLUMES"}`, 200, `"data"`, ""},
		{"a stranger lists volumes", stranger, "/api/v1", `{"type":"GET_VOLUMES"}`, 200, "GET_VOLUMES", `"data"`},
		{"a viewer sees flags and reservations", viewer, "/state", "", 200, `"hidden-role"`, ""},
		{"a viewer sees flags", viewer, "/state", "", 200, `"flags"`, ""},
		{"a restricted viewer sees tasks, but no reservation", restricted, "/state", "", 200, quotedTaskID, `"hidden-role"`},
		{"GET_AGENT hides reservations from a restricted viewer", restricted, "/api/v1", `{"type":"GET_AGENT"}`,
			200, "GET_AGENT", `"hidden-role"`},
		{"a restricted viewer sees no flags", restricted, "/state", "", 200, quotedTaskID, `"flags"`},
		{"a restricted viewer sees no containers", restricted, "/api/v1",
			`{"type":"GET_CONTAINERS","get_containers":{"show_nested":true}}`, 200, `"get_containers":{}`, ""},
		{"a restricted viewer may not use /containers", restricted, "/containers", "",
			403, `restricted may not get_endpoints for paths "/containers"`, ""},
		{"a restricted viewer reads the log level", restricted, "/logging/toggle", "", 200, "0", ""},
		{"a restricted viewer may not set the log level", restricted, "/logging/toggle?level=1&duration=1secs", "",
			403, "restricted may not set_log_level", ""},
	} {
		header := http.Header{"Content-Type": {"application/json"}}
		method := http.MethodPost
		if row.auth != "" {
			header.Set("Authorization", row.auth)
		}
		if row.body == "" {
			method = http.MethodGet
		}
		w := do(s, method, row.path, header, []byte(row.body))
		if text := w.Body.String(); w.Code != row.status ||
			!strings.Contains(text, row.contains) ||
			row.omits != "" && strings.Contains(text, row.omits) {
			t.Errorf("%s: %d %.300s, want %d with %q and without %q", row.name, w.Code, text, row.status, row.contains, row.omits)
		}
	}

	// All changes above were refused. This one is authorized, so it is audited, even though the
	// volume does not exist.
	remove := `{"type":"REMOVE_VOLUME","remove_volume":{"name":"none","role":"web","principal":"` + owner + `"}}`
	do(s, http.MethodPost, "/api/v1", http.Header{"Content-Type": {"application/json"}, "Authorization": {ownerAuth}}, []byte(remove))
	if log := audit.String(); strings.Count(log, "msg=changed") != 1 || !strings.Contains(log, "verb=remove kind=volume") {
		t.Errorf("the audit log should have the one change that was allowed:\n%s", log)
	}
}

// TestNestedContainerWithTaskContainerID checks that a nested container which reuses a task's container ID is not mistaken for
// that task during authorization. It would otherwise gain the task's access to the host.
func TestNestedContainerWithTaskContainerID(t *testing.T) {
	lookup := ownerLookup{s: newTestServer(t), ctx: t.Context()}
	snap, err := lookup.s.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	id := snap.Frameworks[0].Tasks[0].Container.Proto()
	if lookup.Container(id) == (access.ParentContainer{}) {
		t.Fatal("the task itself is not found")
	}
	id.Parent = &v1.ContainerID{Value: new("mine")}
	if got := lookup.Container(id); got != (access.ParentContainer{}) {
		t.Errorf("a nested container with the task's container ID resolves to %+v, want no owner", got)
	}
}

// TestOwnerLookupFails checks that a call is rejected if its container's owner can't be looked up.
// Going on without the owner would bypass the rules that protect a particular user's containers.
func TestOwnerLookupFails(t *testing.T) {
	s := newTestServer(t)
	s.ViewOf = func(context.Context, ids.ContainerID) (*core.View, error) { return nil, errs.Unavailable }
	call := parseText(t, `type: KILL_CONTAINER kill_container { container_id { value: "a" parent { value: "b" } } }`, &agent.Call{})
	w := httptest.NewRecorder()
	if s.authorizeCall(w, httptest.NewRequest(http.MethodPost, "/api/v1", nil), call) {
		t.Error("the call was authorized")
	}
	if w.Code != http.StatusServiceUnavailable {
		t.Errorf("got status %d, want the call to be rejected with 503", w.Code)
	}
}

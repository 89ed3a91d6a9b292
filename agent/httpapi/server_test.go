package httpapi

// These tests check that the API serves the fields and names that Mesos tools expect, and that it
// rejects bad requests cleanly. The server reads from a fixed snapshot of a real core (see
// newTestServer).

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/fetch"
	"mezzo/agent/sandbox/results"
	"mezzo/agent/volume"
	"mezzo/api/errs"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/wire/link"
	"mezzo/images"
	"mezzo/isolator"
)

// testAgent is the AgentInfo of newTestServer, with every type of resource and attribute.
const testAgent = `hostname: "h" port: 5051 id { value: "a1" }
	resources { name: "cpus" type: SCALAR scalar { value: 4 } }
	resources { name: "cpus" type: SCALAR scalar { value: 2 } revocable { } }
	resources { name: "mem" type: SCALAR scalar { value: 1024 } reservations { role: "web" type: STATIC } }
	resources { name: "ports" type: RANGES ranges { range { begin: 31000 end: 32000 } } }
	resources { name: "os" type: SET set { item: "b" item: "a" } }
	attributes { name: "rack" type: TEXT text { value: "r1" } }
	attributes { name: "size" type: SCALAR scalar { value: 4 } }
	attributes { name: "range" type: RANGES ranges { range { begin: 1 end: 2 } } }
	attributes { name: "set" type: SET set { item: "x" } }`

// testTask is the TaskInfo of each of newTestServer's tasks, except for the task ID.
const testTask = `name: "web" agent_id { value: "a1" } command { value: "sleep 1" user: "bob" }
	resources { name: "cpus" type: SCALAR scalar { value: 0.5 } allocation_info { role: "web" } }
	resources { name: "mem" type: SCALAR scalar { value: 64 } allocation_info { role: "web" } }
	limits { key: "cpus" value { value: inf } }
	labels { labels { key: "k" value: "v" } }
	discovery { visibility: CLUSTER name: "d" ports { ports { number: 80 } } }
	container { type: MESOS }`

// parseText parses s, in protobuf text format, into m and returns m.
func parseText[M proto.Message](t testing.TB, s string, m M) M {
	t.Helper()
	if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(s), m); err != nil {
		t.Fatal(err)
	}
	return m
}

// newTestServer returns a Server without access control. Its snapshot has one framework with three
// tasks: "run" is running, "ended" has failed but its updates are not acknowledged, and "done" has
// failed and is completed.
func newTestServer(t testing.TB) *Server {
	t.Helper()
	n := byte(0)
	c := core.New(core.Config{
		Agent: parseText(t, testAgent, &v1.AgentInfo{}), IP: "10.0.0.1", NewID: func() [16]byte { n++; return [16]byte{15: n} },
		MaxCompletedFrameworks: 2, MaxCompletedTasksPerFramework: 2, WorkDir: "/work", CheckURIs: fetch.Check,
	})
	now := time.Unix(1700000000, 0)
	c.Step(now, core.Attached{Welcome: &link.Welcome{AgentId: ids.AgentID("a1").Proto(), Master: &v1.MasterInfo{Hostname: proto.String("m")}}})
	framework := parseText(t, `id { value: "f1" } name: "fw" user: "root" roles: "web" principal: "p" failover_timeout: 5`,
		&v1.FrameworkInfo{})
	// Drive the core through each task's life. After the loop, container is that of "run".
	var container ids.ContainerID
	for _, name := range []string{"done", "ended", "run"} {
		info := parseText(t, testTask, &v1.TaskInfo{})
		info.TaskId = ids.TaskID(name).Proto()
		for _, e := range c.Step(now, core.Message{Message: &link.FromMaster{Message: &link.FromMaster_RunTask{
			RunTask: &link.RunTask{Framework: framework, Task: info},
		}}}) {
			if l, ok := e.(core.Launch); ok {
				container = l.Container
			}
		}
		c.Step(now, core.Launched{Container: container, PID: 7})
		if name == "run" {
			break
		}
		c.Step(now, core.Exited{Container: container, Exit: task.Exited{Code: 1}})
		c.Step(now, core.Destroyed{Container: container})
		// Acknowledge the three updates of "done": STARTING, RUNNING and FAILED.
		for range 3 {
			// The agent's registration message (Hello) has the UUID of the pending update.
			if h := c.Hello(); name == "done" && len(h.GetTasks()) > 0 {
				c.Step(now, core.Message{Message: &link.FromMaster{Message: &link.FromMaster_Acknowledge{Acknowledge: &link.Acknowledge{
					FrameworkId: framework.GetId(), TaskId: info.GetTaskId(), Uuid: h.GetTasks()[0].GetStatusUpdateUuid(),
				}}}})
			}
		}
	}
	snap := &Snapshot{View: c.View(), Usage: map[ids.ContainerID]*isolator.Usage{container: {
		At: now, CPUUser: time.Second, MemAnonBytes: 100, Periods: 3,
	}}}
	openGuard, err := guard.New(guard.Config{JSONP: true},
		guard.Deps{Log: slog.New(slog.DiscardHandler), Audit: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{
		Guard:    openGuard,
		Results:  must(results.Open(t.TempDir(), "boot", func() time.Duration { return 0 })),
		Snapshot: func(context.Context) (*Snapshot, error) { return snap, nil }, Processes: noProcesses{},
		ViewOf:  func(context.Context, ids.ContainerID) (*core.View, error) { return snap.View, nil },
		Volumes: volume.Open(volume.Config{WorkDir: t.TempDir()}), WorkDir: "/work", Endpoint: "10.0.0.1:5051",
		Flags: map[string]string{"work_dir": "/work"}, Version: &v1.VersionInfo{Version: proto.String("1.2.3")},
	})
	s.start = now
	return s
}

// noProcesses is a stub for tests that start no process. Its methods panic.
type noProcesses struct{ Processes }

// do serves one request with h and returns the recorded response.
func do(h http.Handler, method, target string, header http.Header, body []byte) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, bytes.NewReader(body))
	for k, v := range header {
		r.Header[k] = v
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// getJSON requests target, expects a successful JSON response, and returns it decoded.
func getJSON(t *testing.T, h http.Handler, target string) any {
	t.Helper()
	w := do(h, http.MethodGet, target, nil, nil)
	if w.Code != http.StatusOK || w.Header().Get("Content-Type") != "application/json" {
		t.Fatalf("%s: %d %s %s", target, w.Code, w.Header(), w.Body)
	}
	var v any
	if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
		t.Fatalf("%s: %v", target, err)
	}
	return v
}

// at returns the element of decoded JSON at a path of keys and indexes, such as at(t, v,
// "frameworks", 0, "id"). It fails the test if there is none.
func at(t *testing.T, v any, path ...any) any {
	t.Helper()
	for _, p := range path {
		switch p := p.(type) {
		case string:
			o, ok := v.(map[string]any)
			if !ok || o[p] == nil {
				t.Fatalf("no %v in %v", path, v)
			}
			v = o[p]
		case int:
			l, ok := v.([]any)
			if !ok || len(l) <= p {
				t.Fatalf("no %v in %v", path, v)
			}
			v = l[p]
		}
	}
	return v
}

// TestState checks the names and values of the fields in /state.
func TestState(t *testing.T) {
	s := newTestServer(t)
	v := getJSON(t, s, "/slave(1)/state.json")
	for _, tc := range []struct {
		want any
		path []any
	}{
		{"a1", []any{"id"}},
		{"slave(1)@10.0.0.1:5051", []any{"pid"}},
		{"h", []any{"hostname"}},
		{"1.2.3", []any{"version"}},
		{"m", []any{"master_hostname"}},
		{"MULTI_ROLE", []any{"capabilities", 0}},
		{4.0, []any{"resources", "cpus"}},
		{2.0, []any{"resources", "cpus_revocable"}},
		{0.0, []any{"resources", "gpus"}},
		{1024.0, []any{"resources", "mem"}},
		{"[31000-32000]", []any{"resources", "ports"}},
		{"{a, b}", []any{"resources", "os"}},
		{1024.0, []any{"reserved_resources", "web", "mem"}},
		{"mem", []any{"reserved_resources_full", "web", 0, "name"}},
		{0.0, []any{"unreserved_resources", "mem"}},
		{"cpus", []any{"unreserved_resources_full", 0, "name"}},
		{0.5, []any{"unreserved_resources_allocated", "cpus"}},
		{"r1", []any{"attributes", "rack"}},
		{4.0, []any{"attributes", "size"}},
		{"[1-2]", []any{"attributes", "range"}},
		{"{x}", []any{"attributes", "set"}},
		{"/work", []any{"flags", "work_dir"}},
		{"f1", []any{"frameworks", 0, "id"}},
		{"fw", []any{"frameworks", 0, "name"}},
		{"web", []any{"frameworks", 0, "roles", 0}},
		{"p", []any{"frameworks", 0, "principal"}},

		// Each command task appears as an executor with the task's ID.
		{"ended", []any{"frameworks", 0, "executors", 0, "id"}},
		{"ended", []any{"frameworks", 0, "executors", 0, "completed_tasks", 0, "id"}},
		{0.0, []any{"frameworks", 0, "executors", 0, "resources", "cpus"}}, // its task has ended
		{"run", []any{"frameworks", 0, "executors", 1, "source"}},
		// The fake NewID counts up. Each earlier task took four IDs: one container and three
		// updates.
		{"00000000-0000-0000-0000-000000000009", []any{"frameworks", 0, "executors", 1, "container"}},
		{"/work/slaves/a1/frameworks/f1/executors/run/runs/00000000-0000-0000-0000-000000000009",
			[]any{"frameworks", 0, "executors", 1, "directory"}},
		{0.5, []any{"frameworks", 0, "executors", 1, "resources", "cpus"}},
		{"done", []any{"frameworks", 0, "completed_executors", 0, "id"}},

		{"run", []any{"frameworks", 0, "executors", 1, "tasks", 0, "id"}},
		{"web", []any{"frameworks", 0, "executors", 1, "tasks", 0, "name"}},
		{"f1", []any{"frameworks", 0, "executors", 1, "tasks", 0, "framework_id"}},
		{"run", []any{"frameworks", 0, "executors", 1, "tasks", 0, "executor_id"}},
		{"a1", []any{"frameworks", 0, "executors", 1, "tasks", 0, "slave_id"}},
		{"TASK_RUNNING", []any{"frameworks", 0, "executors", 1, "tasks", 0, "state"}},
		{64.0, []any{"frameworks", 0, "executors", 1, "tasks", 0, "resources", "mem"}},
		{"Infinity", []any{"frameworks", 0, "executors", 1, "tasks", 0, "limits", "cpus"}},
		{"web", []any{"frameworks", 0, "executors", 1, "tasks", 0, "role"}},
		{"bob", []any{"frameworks", 0, "executors", 1, "tasks", 0, "user"}},
		{"k", []any{"frameworks", 0, "executors", 1, "tasks", 0, "labels", 0, "key"}},
		{"d", []any{"frameworks", 0, "executors", 1, "tasks", 0, "discovery", "name"}},
		{"MESOS", []any{"frameworks", 0, "executors", 1, "tasks", 0, "container", "type"}},
		{"TASK_STARTING", []any{"frameworks", 0, "executors", 1, "tasks", 0, "statuses", 0, "state"}},
		{"TASK_RUNNING", []any{"frameworks", 0, "executors", 1, "tasks", 0, "statuses", 1, "state"}},
		{1.7e9, []any{"frameworks", 0, "executors", 1, "tasks", 0, "statuses", 1, "timestamp"}},
		{"10.0.0.1", []any{"frameworks", 0, "executors", 1, "tasks", 0, "statuses", 1,
			"container_status", "network_infos", 0, "ip_addresses", 0, "ip_address"}},
	} {
		if got := at(t, v, tc.path...); got != tc.want {
			t.Errorf("%v is %v, want %v", tc.path, got, tc.want)
		}
	}
	if l, ok := at(t, v, "completed_frameworks").([]any); !ok || len(l) > 0 {
		t.Errorf("completed frameworks %v", l)
	}
}

// TestStatisticsAndContainers checks the usage reported by /monitor/statistics and /containers, and
// the query filters of /containers.
func TestStatisticsAndContainers(t *testing.T) {
	s := newTestServer(t)
	for path, hasStatus := range map[string]bool{"/monitor/statistics": false, "/monitor/statistics.json": false, "/containers": true} {
		v := getJSON(t, s, path)
		// The keys are the expected values, from testTask and the usage sample in newTestServer.
		for want, p := range map[any][]any{
			"run": {0, "executor_id"}, "web": {0, "executor_name"}, "f1": {0, "framework_id"},
			1.0: {0, "statistics", "cpus_user_time_secs"}, 100.0: {0, "statistics", "mem_rss_bytes"},
			float64(64 << 20): {0, "statistics", "mem_limit_bytes"}, 1.7e9: {0, "statistics", "timestamp"},
		} {
			if got := at(t, v, p...); got != want {
				t.Errorf("%s: %v is %v, want %v", path, p, got, want)
			}
		}
		if hasStatus && at(t, v, 0, "status", "executor_pid") != 7.0 { // the PID from newTestServer
			t.Errorf("%s: %v", path, v)
		}
	}
	for query, want := range map[string]int{
		"container_id=x": 0, "framework_id=f1&executor_id=run": 1, "executor_id=other": 0, "": 1,
	} {
		if l := getJSON(t, s, "/containers?"+query).([]any); len(l) != want {
			t.Errorf("%q finds %d containers, want %d", query, len(l), want)
		}
	}
}

// TestMetricsThatToolsRead checks that the agent serves the metrics that Telegraf collects from
// Mesos agents, and spot-checks their values.
func TestMetricsThatToolsRead(t *testing.T) {
	s := newTestServer(t)
	v := getJSON(t, s, "/metrics/snapshot?timeout=100ms").(map[string]any)
	names := strings.Fields(`slave/registered slave/uptime_secs slave/frameworks_active slave/executors_registering slave/executors_running
		slave/executors_terminating slave/executors_terminated slave/executors_preempted slave/executor_directory_max_allowed_age_secs
		slave/tasks_staging slave/tasks_starting slave/tasks_running slave/tasks_finished slave/tasks_failed slave/tasks_killed slave/tasks_lost
		slave/valid_status_updates slave/invalid_status_updates slave/valid_framework_messages slave/invalid_framework_messages
		slave/container_launch_errors containerizer/mesos/container_destroy_errors slave/recovery_errors
		system/cpus_total system/load_1min system/load_5min system/load_15min system/mem_total_bytes system/mem_free_bytes`)
	for _, r := range []string{"cpus", "gpus", "mem", "disk"} {
		for _, kind := range []string{"", "revocable_"} {
			for _, n := range []string{"total", "used", "percent"} {
				names = append(names, "slave/"+r+"_"+kind+n)
			}
		}
	}
	for _, n := range names {
		if f, ok := v[n].(float64); !ok || math.IsNaN(f) || f < 0 {
			t.Errorf("%s is %v", n, v[n])
		}
	}
	for n, want := range map[string]float64{
		"slave/registered": 1, "slave/tasks_running": 1, "slave/tasks_failed": 2, "slave/frameworks_active": 1,
		"slave/cpus_total": 4, "slave/cpus_used": 0.5, "slave/cpus_percent": 0.125,
		"slave/cpus_revocable_total": 2, "slave/valid_status_updates": 3, // the acknowledged updates of "done"
	} {
		if v[n] != want {
			t.Errorf("%s is %v, want %v", n, v[n], want)
		}
	}
	if w := do(s, http.MethodGet, "/metrics/snapshot?timeout=soon", nil, nil); w.Code != http.StatusBadRequest {
		t.Errorf("bad timeout: %d", w.Code)
	}
}

// TestSmallEndpoints checks /version, /flags and /health, and the routing of path aliases, unknown
// paths and HTTP methods.
func TestSmallEndpoints(t *testing.T) {
	s := newTestServer(t)
	for target, want := range map[string]string{
		"/version": `{"version":"1.2.3"}`, "/flags": `{"flags":{"work_dir":"/work"}}`, "/slave(1)/flags/": `{"flags":{"work_dir":"/work"}}`,
	} {
		if w := do(s, http.MethodGet, target, nil, nil); w.Code != http.StatusOK || w.Body.String() != want {
			t.Errorf("%s: %d %s", target, w.Code, w.Body)
		}
	}
	for _, target := range []string{"/health", "/slave(1)/health", "/health/"} {
		if w := do(s, http.MethodGet, target, nil, nil); w.Code != http.StatusOK || w.Body.Len() > 0 {
			t.Errorf("%s: %d %q", target, w.Code, w.Body)
		}
	}
	// A path is served by the route that is its longest prefix, so /api/v1/state reaches /api/v1,
	// which rejects GET.
	for target, status := range map[string]int{"/": 404, "/nothing": 404, "/api/v2": 404, "/slave(2)/state": 404, "/api/v1/state": 405} {
		if w := do(s, http.MethodGet, target, nil, nil); w.Code != status {
			t.Errorf("%s: %d", target, w.Code)
		}
	}
	for _, target := range []string{"/state", "/state/below", "/metrics/snapshot", "/health"} { // as in Mesos, any method works
		if w := do(s, http.MethodPost, target, nil, nil); w.Code != http.StatusOK {
			t.Errorf("POST %s: %d %s", target, w.Code, w.Body)
		}
	}
	for _, target := range []string{"/api/v1", "/api/v1/", "/api/v1/operator", "/api/v1/state", "/slave(1)/api/v1/operator"} {
		w := do(s, http.MethodPost, target, http.Header{"Content-Type": {"application/json"}}, []byte(`{"type":"GET_HEALTH"}`))
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"healthy":true`) {
			t.Errorf("POST %s: %d %s", target, w.Code, w.Body)
		}
	}
	s.Snapshot = func(context.Context) (*Snapshot, error) { return nil, errs.Unavailable }
	if w := do(s, http.MethodGet, "/state", nil, nil); w.Code != http.StatusServiceUnavailable {
		t.Errorf("/state of a stopped agent: got %d, want 503", w.Code)
	}
}

// TestOperatorCalls checks the read-only calls of the operator API, in both JSON and protobuf.
func TestOperatorCalls(t *testing.T) {
	s := newTestServer(t)
	call := func(c codec.Codec, m *agent.Call) *agent.Response {
		t.Helper()
		body := must(c.Marshal(m))
		w := do(s, http.MethodPost, "/api/v1", http.Header{"Content-Type": {c.ContentType()}, "Accept": {c.ContentType()}}, body)
		if w.Code != http.StatusOK || w.Header().Get("Content-Type") != c.ContentType() {
			t.Fatalf("%v: %d %s", m, w.Code, w.Body)
		}
		r := &agent.Response{}
		if err := c.Unmarshal(w.Body.Bytes(), r); err != nil {
			t.Fatalf("%v: %v", m, err)
		}
		if r.GetType().String() != m.GetType().String() {
			t.Errorf("%s answered by %s", m.GetType(), r.GetType())
		}
		return r
	}
	for _, c := range []codec.Codec{codec.JSON, codec.Protobuf} {
		get := func(k agent.Call_Type) *agent.Response { return call(c, &agent.Call{Type: k.Enum()}) }
		if !get(agent.Call_GET_HEALTH).GetGetHealth().GetHealthy() {
			t.Error("not healthy")
		}
		if v := get(agent.Call_GET_VERSION).GetGetVersion().GetVersionInfo().GetVersion(); v != "1.2.3" {
			t.Errorf("version %q", v)
		}
		if f := get(agent.Call_GET_FLAGS).GetGetFlags().GetFlags(); len(f) != 1 || f[0].GetValue() != "/work" {
			t.Errorf("flags %v", f)
		}
		// "run" is launched, "ended" is terminated, and "done" is completed. Each has an executor.
		state := get(agent.Call_GET_STATE).GetGetState()
		tasks := state.GetGetTasks()
		if len(tasks.GetLaunchedTasks()) != 1 || len(tasks.GetTerminatedTasks()) != 1 || len(tasks.GetCompletedTasks()) != 1 ||
			!proto.Equal(tasks, get(agent.Call_GET_TASKS).GetGetTasks()) {
			t.Errorf("tasks %v", tasks)
		}
		if e := state.GetGetExecutors(); len(e.GetExecutors()) != 2 || len(e.GetCompletedExecutors()) != 1 ||
			!proto.Equal(e, get(agent.Call_GET_EXECUTORS).GetGetExecutors()) {
			t.Errorf("executors %v", e)
		}
		if f := state.GetGetFrameworks(); len(f.GetFrameworks()) != 1 || !proto.Equal(f, get(agent.Call_GET_FRAMEWORKS).GetGetFrameworks()) {
			t.Errorf("frameworks %v", f)
		}
		if l := get(agent.Call_GET_CONTAINERS).GetGetContainers().GetContainers(); len(l) != 1 ||
			l[0].GetResourceStatistics().GetMemRssBytes() != 100 {
			t.Errorf("containers %v", l)
		}
		if a := get(agent.Call_GET_AGENT).GetGetAgent().GetAgentInfo(); a.GetId().GetValue() != "a1" {
			t.Errorf("agent %v", a)
		}
		// These two have nothing to list, so only the checks in call apply.
		get(agent.Call_GET_OPERATIONS)
		get(agent.Call_GET_RESOURCE_PROVIDERS)
		m := call(c, &agent.Call{Type: agent.Call_GET_METRICS.Enum(), GetMetrics: &agent.Call_GetMetrics{}}).GetGetMetrics().GetMetrics()
		if !slices.ContainsFunc(m, func(m *v1.Metric) bool { return m.GetName() == "slave/registered" && m.GetValue() == 1 }) {
			t.Errorf("metrics %v", m)
		}
	}
}

// TestOperatorRefusals checks the HTTP status of malformed, unsupported and oversized calls, and of
// attempts to read files outside a sandbox.
func TestOperatorRefusals(t *testing.T) {
	s := newTestServer(t)
	for _, tc := range []struct {
		method, contentType, accept, body string
		status                            int
	}{
		{"GET", "application/json", "", `{"type":"GET_HEALTH"}`, 405},
		{"POST", "", "", `{"type":"GET_HEALTH"}`, 400},
		{"POST", "text/plain", "", `{"type":"GET_HEALTH"}`, 415},
		{"POST", "application/json", "text/html", `{"type":"GET_HEALTH"}`, 406},
		{"POST", "application/json", "", `{"type":`, 400},
		{"POST", "application/x-protobuf", "", "\xff\xff", 400},
		{"POST", "application/json", "", `{}`, 400},
		{"POST", "application/json", "", `{"type":"GET_METRICS"}`, 400}, // this call and the next two lack their arguments
		{"POST", "application/json", "", `{"type":"LIST_FILES"}`, 400},
		{"POST", "application/json", "", `{"type":"READ_FILE"}`, 400},
		{"POST", "application/json", "", `{"type":"UNKNOWN"}`, 501},
		{"POST", "application/json", "", `{"type":"PRUNE_IMAGES"}`, 501}, // the test server has no image store
		{"POST", "application/json", "", `{"type":"ADD_RESOURCE_PROVIDER_CONFIG"}`, 501},
		{"POST", "application/json", "", `{"type":"LIST_FILES","list_files":{"path":"/etc"}}`, 404},
		{"POST", "application/json", "", `{"type":"READ_FILE","read_file":{"path":"/etc/passwd","offset":0}}`, 404},
		{"POST", "application/json", "", strings.Repeat(" ", maxCallBytes+1), 413},
	} {
		h := http.Header{}
		if tc.contentType != "" {
			h.Set("Content-Type", tc.contentType)
		}
		if tc.accept != "" {
			h.Set("Accept", tc.accept)
		}
		if w := do(s, tc.method, "/api/v1", h, []byte(tc.body)); w.Code != tc.status {
			t.Errorf("%.60v: %d %s, want %d", tc, w.Code, w.Body, tc.status)
		}
	}
}

// FuzzRequest checks that no path or query causes a panic or a 5xx response.
func FuzzRequest(f *testing.F) {
	for _, s := range [][2]string{
		{"/files/read", "path=/work/slaves/a1/frameworks/f1/executors/run/runs/latest/x&offset=-1"},
		{"/files/browse.json", "path=/..//"}, {"/slave(1)/state/", "jsonp=a.b"}, {"/metrics/snapshot", "timeout=1e400secs"},
		{"/containers", "container_id=%00"}, {"/files/read", "path=%zz&offset=+1&length=0x1"}, {"/api/v1", ""}, {"//health", ";"},
	} {
		f.Add(s[0], s[1])
	}
	s := newTestServer(f)
	f.Fuzz(func(t *testing.T, path, query string) {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.URL = &url.URL{Path: path, RawQuery: query}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		body, err := io.ReadAll(w.Result().Body)
		if err != nil || w.Code < 200 || w.Code >= 500 {
			t.Fatalf("%s?%s: %d %s", path, query, w.Code, body)
		}
	})
}

// TestPrometheus checks that /metrics serves Prometheus names. It also covers /system/stats and
// /help.
func TestPrometheus(t *testing.T) {
	s := newTestServer(t)
	if w := do(s, http.MethodGet, "/slave(1)/system/stats.json", nil, nil); w.Code != 200 ||
		!strings.Contains(w.Body.String(), `"avg_load_15min":`) {
		t.Errorf("/system/stats.json: %d %s", w.Code, w.Body)
	}
	if w := do(s, http.MethodGet, "/help", nil, nil); w.Code != 200 || !strings.Contains(w.Body.String(), "\n/system/stats\n") {
		t.Errorf("/help: %d %s", w.Code, w.Body)
	}
	if w := do(s, http.MethodGet, "/metrics", nil, nil); w.Code != 200 || !strings.Contains(w.Body.String(), "\nmezzo_agent_registered ") {
		t.Errorf("/metrics: %d %s", w.Code, w.Body)
	}
}

// fakeImages implements Images for a fixed list of names. Prune fails if it would remove more than
// two, so a test can tell from the HTTP status whether an image was excluded.
type fakeImages []string

func (f fakeImages) Prune(_ context.Context, keep func(images.Ref) bool) (removed []string, err error) {
	for _, name := range f {
		ref, err := images.ParseRef(name)
		if err != nil {
			return nil, err
		}
		if !keep(ref) {
			removed = append(removed, name)
		}
	}
	if len(removed) > 2 {
		return removed, fmt.Errorf("too many: %w", errs.Unavailable)
	}
	return removed, nil
}

// TestPruneImages checks that PRUNE_IMAGES honors excluded_images, rejects invalid image names, and
// reports errors of the image store.
func TestPruneImages(t *testing.T) {
	s := newTestServer(t)
	s.Log = slog.New(slog.DiscardHandler)
	s.Images = fakeImages{"busybox", "docker.io/library/nginx:1.27", "example.com/a"}
	h := http.Header{"Content-Type": {"application/json"}}
	for _, tc := range []struct {
		body   string
		status int
	}{
		{`{"type":"PRUNE_IMAGES"}`, 503}, // would remove all three, so fakeImages fails
		{`{"type":"PRUNE_IMAGES","prune_images":{"excluded_images":[{"type":"DOCKER","docker":{"name":"nginx:1.27"}}]}}`, 200},
		{`{"type":"PRUNE_IMAGES","prune_images":{"excluded_images":[{"type":"DOCKER","docker":{"name":"UPPER"}}]}}`, 400}, // must be lower case
	} {
		if w := do(s, http.MethodPost, "/api/v1", h, []byte(tc.body)); w.Code != tc.status {
			t.Errorf("%s: %d %s, want %d", tc.body, w.Code, w.Body, tc.status)
		}
	}
}

// TestManyElements checks that a call with almost 1 MB of empty messages is rejected before it is
// decoded, which would take about 50 MB.
func TestManyElements(t *testing.T) {
	s := newTestServer(t)
	for name, body := range map[string][]byte{
		"application/json": []byte(
			`{"type":"LAUNCH_CONTAINER","launch_container":{"container_id":{"value":"c"},"command":{"environment":{"variables":[` +
				strings.Repeat("{},", 300_000) + `{}]}}}}`),
		"application/x-protobuf": func() []byte {
			b := bytes.Repeat([]byte("\x0a\x00"), 400_000)       // variables: field 1, length 0
			for _, field := range []protowire.Number{2, 2, 13} { // environment, command, launch_container
				b = protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), b)
			}
			return b
		}(),
	} {
		w := do(s, http.MethodPost, "/api/v1", http.Header{"Content-Type": {name}}, body)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "more than the 20000 messages") {
			t.Errorf("%s: %d %.300s", name, w.Code, w.Body)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

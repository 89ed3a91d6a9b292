package cli_test

// These tests run the commands against the real /views of a large cluster, and compare tables with their JSON.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/api/mezzo/web"
	"mezzo/api/wire/usage"
	"mezzo/cli"
	"mezzo/internal/taskstream"
	"mezzo/internal/taskstream/streamtest"
	"mezzo/internal/testenv"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// The size of largeCluster. Its IDs are as long as real ones.
const (
	largeTasks, largeAgents, largeFrameworks = 100_000, 2000, 100
	largeMaster                              = "4f2c81d0-7b1e-4c55-9a3e-0d6b5e8f1a27"
)

// runningTask returns a task with an address and a sample, which is all that makes a row long.
func runningTask(name string, n int) *workload.Task {
	return &workload.Task{
		ID: ids.TaskID(fmt.Sprintf("%s.%012x", name, n*7919)), Agent: ids.AgentID(fmt.Sprintf("%s-S%d", largeMaster, n%largeAgents)),
		Info: &v1.Task{Name: &name}, Resources: taskSize, State: v1.TaskState_TASK_RUNNING, Statuses: runningStatuses, Usage: taskUsage,
	}
}

// These are shared by all tasks of largeCluster.
var (
	taskSize        = resources.MustParse("cpus:0.25;mem:256").Allocated("engineering")
	runningStatuses = []*v1.TaskStatus{{
		State: v1.TaskState_TASK_RUNNING.Enum(), Timestamp: new(now - 100.123), Healthy: new(true),
		ContainerStatus: &v1.ContainerStatus{
			ContainerId:  &v1.ContainerID{Value: new(largeMaster)},
			NetworkInfos: []*v1.NetworkInfo{{Name: new("mezzo"), IpAddresses: []*v1.NetworkInfo_IPAddress{{IpAddress: new("10.200.123.234")}}}},
		},
	}}
	taskUsage = &usage.ContainerUsage{
		Cpu:    &usage.CPU{RateCpus: new(0.123), LimitCpus: new(0.25), ThrottledShare: new(0.012), UsageMicros: new(uint64(123456789))},
		Memory: &usage.Memory{WorkingSetBytes: new(uint64(123456789)), PeakBytes: new(uint64(234567890)), LimitBytes: new(uint64(256 << 20))},
	}
)

// largeCluster is a fake cluster with 100,000 tasks. Its leader's index lags by seconds, unless a request asks for more.
type largeCluster struct {
	*cluster
	fetched atomic.Int64 // the bytes of all answers to commands, without compression
	address string       // of the master and of all agents
}

func newLargeCluster(t *testing.T) *largeCluster {
	c := &largeCluster{cluster: newCluster(t)}
	front := httptest.NewServer(c)
	t.Cleanup(front.Close)
	c.address = front.Listener.Addr().String()
	s, total := &core.Snapshot{}, resources.MustParse("cpus:64;mem:65536")
	for i := range largeAgents {
		s.Agents = append(s.Agents, core.Agent{
			ID: ids.AgentID(fmt.Sprintf("%s-S%d", largeMaster, i)), Info: &v1.AgentInfo{Hostname: new(fmt.Sprintf("host%d.example.com", i))},
			Address: c.address, Connected: true, Total: total,
		})
	}
	for i := range largeFrameworks {
		s.Frameworks = append(s.Frameworks, core.FrameworkView{Framework: core.Framework{
			ID: ids.FrameworkID(fmt.Sprintf("%s-%04d", largeMaster, i)), Connected: true,
			Info: &v1.FrameworkInfo{Name: new(fmt.Sprint("scheduler ", i)), Principal: new("ann")},
		}})
	}
	for n := range largeTasks {
		f := &s.Frameworks[n%largeFrameworks]
		f.Tasks = append(f.Tasks, runningTask(fmt.Sprint("worker-", n), n))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.snapshot = s
	return c
}

// change replaces the state with a copy that edit has changed. edit must not change tasks in place.
func (c *largeCluster) change(edit func(*core.Snapshot)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := *c.snapshot
	s.Agents, s.Frameworks = slices.Clone(s.Agents), slices.Clone(s.Frameworks)
	edit(&s)
	c.snapshot = &s
}

// ServeHTTP counts the bytes of each answer. It applies the calls that change the cluster, and runs commands in tasks.
func (c *largeCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.Header.Del("Accept-Encoding")
	if r.URL.Path == web.ExecPath { // each command exits with 0, and has no output
		if r.Method == http.MethodGet {
			command := taskstream.NewPipe(taskstream.MaxUnreadInput)
			_, _ = command.Write(taskstream.Record(taskstream.Exit, []byte{0}))
			command.CloseWrite()
			streamtest.Serve(w, r, command)
		}
		return
	}
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	answer, call := httptest.NewRecorder(), &master.Call{}
	if _ = proto.Unmarshal(body, call); call.Type != nil { // the request may be no call
		c.change(func(s *core.Snapshot) { apply(s, call) })
	}
	c.server.Config.Handler.ServeHTTP(answer, r)
	c.fetched.Add(int64(answer.Body.Len()))
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w)
}

// apply performs KILL_TASK, DRAIN_AGENT and UPDATE_QUOTA, as far as the tests look.
func apply(s *core.Snapshot, call *master.Call) {
	for i := range s.Frameworks {
		if f, kill := &s.Frameworks[i], call.GetKillTask(); string(f.ID) == kill.GetFrameworkId().GetValue() {
			at := slices.IndexFunc(f.Tasks, func(t *workload.Task) bool { return string(t.ID) == kill.GetTaskId().GetValue() })
			killed := *f.Tasks[at]
			killed.State = v1.TaskState_TASK_KILLED
			f.Tasks = slices.Clone(f.Tasks)
			f.Tasks[at] = &killed
		}
	}
	for i := range s.Agents {
		if string(s.Agents[i].ID) == call.GetDrainAgent().GetAgentId().GetValue() {
			s.Agents[i].Drain = &v1.DrainInfo{State: v1.DrainState_DRAINING.Enum()}
		}
	}
	for _, config := range call.GetUpdateQuota().GetQuotaConfigs() {
		var q core.QuotaView
		q.Role = config.GetRole()
		q.Limit = resources.MustParse(fmt.Sprint("cpus:", config.GetLimits()["cpus"].GetValue())).Quantities()
		s.Quotas = []core.QuotaView{q}
	}
}

// must runs a command line that has to succeed. MASTER stands for the flag --master.
func (c *largeCluster) must(line string) result {
	c.t.Helper()
	r := execute(c.t, nil, strings.Split(strings.Replace(line, "MASTER", "--master="+c.address, 1), " ")...)
	if r.err != nil {
		c.t.Fatalf("%s: %v", line, r.err)
	}
	return r
}

func TestLargeCluster(t *testing.T) {
	testenv.Costly(t)
	c := newLargeCluster(t)
	t.Run("commands fetch little", func(t *testing.T) { testFetchedBytes(t, c) })
	t.Run("lists say what they lack", func(t *testing.T) { testLongList(t, c) })
	t.Run("commands see their own writes", func(t *testing.T) { testOwnWrites(t, c) })
}

func testFetchedBytes(t *testing.T, c *largeCluster) {
	id := string(runningTask("worker-77777", 77777).ID)
	c.setSandbox(id, "/box")
	c.write("/box/stdout", "working\n")
	c.addLargeService(id)
	for _, tc := range []struct{ line, want string }{
		{"exec MASTER shop/web true", ""}, {"exec MASTER web.7 true", ""}, {"logs MASTER shop/web.7", "working"},
		{"__complete scale MASTER ", "shop/web"},
		{"ps MASTER", "RUNNING (healthy)"}, {"ps MASTER -o json", `"total": 100000`}, {"ps MASTER -a -o wide", "10.200.123.234"},
		{"logs MASTER worker-77777", "working"}, {"exec MASTER worker-77777 true", ""}, {"describe MASTER worker-77777", id},
		{"kill MASTER worker-77777", id + "\tKILLED"},
		{"__complete kill MASTER ", "worker-"}, {"__complete logs MASTER worker-99999", "worker-99999."},
	} {
		c.fetched.Store(0)
		r := c.must(tc.line)
		// Completion gives up after a second, which a busy machine may need for the index.
		for tries := 0; strings.HasPrefix(tc.line, "__") && !strings.Contains(r.stdout, tc.want) && tries < 100; tries++ {
			c.fetched.Store(0)
			r = c.must(tc.line)
		}
		t.Logf("%s: %d bytes", tc.line, c.fetched.Load())
		if n := c.fetched.Load(); n >= 100_000 || !strings.Contains(r.stdout, tc.want) {
			t.Errorf("%s has fetched %d bytes, and printed %.300q; want under 100 kB, and %q", tc.line, n, r.stdout, tc.want)
		}
	}
}

// addLargeService adds shop/web, with 10,000 replicas that all have the given task of framework 77. It obeys the
// parameters of api/mezzo/openapi.
func (c *largeCluster) addLargeService(task string) {
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("GET /services", func(w http.ResponseWriter, r *http.Request) {
		q, web, status := r.URL.Query(), services.Service{Name: "web"}, services.Status{}
		for slot := 1; slot <= 10_000 && q.Get("max_tasks") != fmt.Sprint(len(web.Tasks)); slot++ {
			if !q.Has("slot") || q.Get("slot") == fmt.Sprint(slot) {
				web.Tasks = append(web.Tasks, services.Task{ID: task, Slot: slot, State: "TASK_RUNNING", Ready: true})
			}
		}
		if (!q.Has("project") || q.Get("project") == "shop") && (!q.Has("service") || q.Get("service") == "web") {
			status.Projects = []services.Project{{Name: "shop", FrameworkID: largeMaster + "-0077", Services: []services.Service{web}}}
		}
		_ = json.NewEncoder(w).Encode(status)
	})
}

func testLongList(t *testing.T, c *largeCluster) {
	for _, tc := range []struct {
		flags string
		rows  int
		note  string
	}{
		{"--filter=worker-5", 100, "mezzo: this shows 100 of 11111 tasks; narrow the list with --filter, or show all with --limit=0\n"},
		{"--filter=worker-55 --limit=1005", 1005, "mezzo: this shows 1005 of 1111 tasks; narrow"},
		{"--filter=worker-55 --limit=0", 1111, ""},
	} {
		table, asJSON := c.must("ps MASTER "+tc.flags), c.must("ps MASTER -o json "+tc.flags)
		ids := columnOf(table.stdout, 0)
		if len(slices.Compact(slices.Sorted(slices.Values(ids)))) != tc.rows || !slices.Equal(ids, fieldOf(t, asJSON.stdout, "id")) {
			t.Errorf("%s: the table has %d rows, want %d different ones, and the same as JSON", tc.flags, len(ids), tc.rows)
		}
		if !strings.HasPrefix(table.stderr, tc.note) || (tc.note == "") != (table.stderr == "") || asJSON.stderr != table.stderr {
			t.Errorf("%s: stderr is %q, and %q with JSON; want %q", tc.flags, table.stderr, asJSON.stderr, tc.note)
		}
	}
}

// testOwnWrites reads before each change, so the leader has an index and an answer that it would use for two more seconds.
func testOwnWrites(t *testing.T, c *largeCluster) {
	want := func(line, text string, has bool) {
		t.Helper()
		if r := c.must(line); strings.Contains(r.stdout, text) != has {
			t.Errorf("%s printed %.500q; want %q in it: %v", line, r.stdout, text, has)
		}
	}
	want("ps MASTER --filter=newcomer", "newcomer", false)
	c.change(func(s *core.Snapshot) { // as `mezzo run -d` does
		s.Frameworks[0].Tasks = append(slices.Clone(s.Frameworks[0].Tasks), runningTask("newcomer", 0))
	})
	want("ps MASTER --filter=newcomer", "newcomer", true)
	want("kill MASTER -d newcomer", "RUNNING", true)
	want("ps MASTER --filter=newcomer", "newcomer", false)

	want("agents MASTER", "DRAINING", false)
	want("drain MASTER -d host1.example.com", "DRAINING", true)
	want("agents MASTER", "DRAINING", true)

	want("roles MASTER", "cpus:77", false)
	want("roles quota set MASTER eng --limit=cpus:77", "cpus:77", true)
	want("roles MASTER", "cpus:77", true)
}

// columnOf returns a column of the first table in text. A negative index counts from the end.
func columnOf(text string, i int) (cells []string) {
	table, _, _ := strings.Cut(text, "\n\n")
	for _, line := range strings.Split(strings.TrimSpace(table), "\n")[1:] {
		row := strings.Fields(line)
		cells = append(cells, row[(i+len(row))%len(row)])
	}
	return cells
}

// fieldOf returns a field of each item of the list in text.
func fieldOf(t *testing.T, text, field string) (values []string) {
	t.Helper()
	var list struct{ Items []map[string]any }
	if err := json.Unmarshal([]byte(text), &list); err != nil {
		t.Fatalf("%v in %.300q", err, text)
	}
	for _, item := range list.Items {
		values = append(values, fmt.Sprint(item[field]))
	}
	return values
}

// mixedCluster has active, ended and forgotten tasks, agents that are away, an ended framework, roles and volumes.
func mixedCluster(t *testing.T) *cluster {
	c := historyCluster(t)
	c.setRoles(roleList)
	c.set(master.Call_GET_AGENTS, `{"get_agents":{"recovered_agents":[{"hostname":"host4","id":{"value":"a4"}}],
	 "agents":[{"agent_info":{"hostname":"host2","id":{"value":"a2"}},"active":true,"version":"1","total_resources":[
	  {"name":"disk","type":"SCALAR","scalar":{"value":64},"reservations":[{"type":"STATIC","role":"eng"}],
	   "disk":{"persistence":{"id":"rows"},"volume":{"container_path":"d","mode":"RW"}}}]}]}}`)
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("GET /services/volumes", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"volumes": [{"name": "shop_data", "project": "shop", "agent_id": "a7", "host": "host7", "lost": true}]}`)
	})
	return c
}

// TestSameRows checks that the table of each list, its JSON, and the request of the web page have the same rows.
func TestSameRows(t *testing.T) {
	t.Parallel()
	c := mixedCluster(t)
	run := func(args ...string) result { // One agent never reregisters, and a list of tasks waits for it until LeaderTimeout.
		return executeWith(t, cli.Deps{LeaderTimeout: 2 * time.Second}, append(args, "--master="+c.addr())...)
	}
	for _, tc := range []struct {
		line   string
		column int
		field  string
		page   string // the page's request
		want   string
	}{
		{"ps", 0, "id", "tasks?state=active", "web-2222 web-1111"},
		{"ps -a", 0, "id", "", "web-2222 web-1111 greedy-4444 done-3333 web-0001 web-0002"},
		{"agents", -1, "id", "agents", "a1 a2 a4"},
		{"frameworks", -1, "id", "frameworks?external=true&state=connected", "fw"},
		{"frameworks -a", -1, "id", "frameworks", "fw old"},
		{"roles", 0, "name", "roles", "* eng ops"},
		{"volumes --filter=rows", 1, "name", "volumes?q=rows", "rows"},
		{"volumes --filter=shop", 2, "name", "volumes?q=shop", "shop_data"}, // its host is "host7 (away)"
	} {
		table, asJSON := run(strings.Fields(tc.line)...), run(strings.Fields(tc.line+" -o json")...)
		for _, err := range []error{table.err, asJSON.err} { // One agent has not reregistered, so its tasks are missing.
			if (err != nil) != strings.HasPrefix(tc.line, "ps") || err != nil && !strings.Contains(err.Error(), "may be incomplete") {
				t.Fatalf("%s: %v", tc.line, err)
			}
		}
		want := strings.Fields(tc.want)
		if a, b := columnOf(table.stdout, tc.column), fieldOf(t, asJSON.stdout, tc.field); !slices.Equal(a, want) || !slices.Equal(b, want) {
			t.Errorf("%s: the table has %v, and JSON %v; want %v", tc.line, a, b, want)
		}
		if tc.page != "" {
			w := httptest.NewRecorder()
			c.server.Config.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/views/"+tc.page, nil))
			if got := slices.Sorted(slices.Values(fieldOf(t, w.Body.String(), tc.field))); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
				t.Errorf("%s: the page has %v, want %v", tc.line, got, want)
			}
		}
	}

	var top struct{ Agents, Tasks json.RawMessage }
	agents, tasks, _ := strings.Cut(run("top", "-a").stdout, "\n\n")
	if err := json.Unmarshal([]byte(run("top", "-a", "-o", "json").stdout), &top); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(columnOf(agents, 0), append([]string{"(total)"}, fieldOf(t, string(top.Agents), "host")...)) ||
		!slices.Equal(columnOf(tasks, 0), fieldOf(t, string(top.Tasks), "id")) || len(columnOf(tasks, 0)) != 4 {
		t.Errorf("top has the tables\n%s\n%s\nand the JSON\n%s\n%s", agents, tasks, top.Agents, top.Tasks)
	}
}

// TestWatchHasSchemaOfPs checks that the first line of `ps -w -o json` has the same items as `ps -o json`.
func TestWatchHasSchemaOfPs(t *testing.T) {
	c := historyCluster(t)
	var once, watched views.List[views.Task]
	interrupts := make(chan os.Signal, 1)
	stdout := writerFunc(func(line []byte) (int, error) {
		interrupts <- interrupt
		return len(line), json.Unmarshal(line, &watched)
	})
	if err := json.Unmarshal([]byte(c.run("ps", "--filter=web", "-o", "json").stdout), &once); err != nil {
		t.Fatal(err)
	}
	executeWith(t, cli.Deps{Stdout: stdout, Interrupts: interrupts}, "ps", "-w", "--filter=web", "-o", "json", "--master="+c.addr())
	slices.Reverse(once.Items) // ps begins with the running task, and the watch with the older one
	if len(once.Items) != 2 || !reflect.DeepEqual(once.Items, watched.Items) {
		t.Errorf("ps has %+v, and the watch %+v", once.Items, watched.Items)
	}
}

// TestWaitingTaskIsInJSON checks that -o json has the tasks that wait.
func TestWaitingTaskIsInJSON(t *testing.T) {
	c := waitingCluster(t)
	table, asJSON := c.run("ps").stdout, c.run("ps", "-o", "json").stdout
	if !slices.Equal(columnOf(table, 0), fieldOf(t, asJSON, "id")) || !slices.Contains(fieldOf(t, asJSON, "state"), "waiting") {
		t.Errorf("the table is\n%s\nand JSON\n%s", table, asJSON)
	}
}

package cli_test

// These tests run commands, mostly read-only ones, against a fake master with canned responses (see
// fake_test.go) and compare their output. Commands run at Unix time 1800000000, so a timestamp of
// 1799999000 is 1000s old and appears as "16m".

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/cli"
	"mezzo/internal/testenv"
)

// clusterState is a GET_STATE response with two active tasks named "web", one of them on an
// unregistered agent (a404), and two ended tasks. cluster.set replaces AGENT with the fake agent's
// address.
const clusterState = `{"type":"GET_STATE","get_state":{
 "get_frameworks":{"frameworks":[{"framework_info":{"user":"","name":"mezzo run web","id":{"value":"fw"}},"active":true,"connected":true,"recovered":false}],
   "completed_frameworks":[{"framework_info":{"user":"","name":"batch","id":{"value":"old"}},"active":false,"connected":false,"recovered":false}]},
 "get_agents":{"agents":[{"agent_info":{"hostname":"host1","id":{"value":"a1"}},"active":true,"version":"0.1.0","pid":"slave(1)@AGENT"}]},
 "get_tasks":{
  "tasks":[
   {"name":"web","task_id":{"value":"web-2222"},"framework_id":{"value":"fw"},"agent_id":{"value":"a1"},"state":"TASK_RUNNING",
    "resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.5}},{"name":"mem","type":"SCALAR","scalar":{"value":64}}],
    "statuses":[{"task_id":{"value":"web-2222"},"state":"TASK_STARTING","timestamp":1799999900.5},{"task_id":{"value":"web-2222"},"state":"TASK_RUNNING","timestamp":1799999901}]},
   {"name":"web","task_id":{"value":"web-1111"},"framework_id":{"value":"fw"},"agent_id":{"value":"a404"},"state":"TASK_STAGING",
    "resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.1}},{"name":"cpus","type":"SCALAR","scalar":{"value":0.2}},{"name":"mem","type":"SCALAR","scalar":{"value":1536}}]},
   {"name":"done","task_id":{"value":"done-3333"},"framework_id":{"value":"fw"},"agent_id":{"value":"a1"},"state":"TASK_FINISHED",
    "statuses":[{"task_id":{"value":"done-3333"},"state":"TASK_FINISHED","timestamp":1799992800}]}],
  "completed_tasks":[
   {"name":"greedy","task_id":{"value":"greedy-4444"},"framework_id":{"value":"old"},"agent_id":{"value":"a1"},"state":"TASK_FAILED",
    "statuses":[{"task_id":{"value":"greedy-4444"},"state":"TASK_FAILED","timestamp":1799740800,"message":"Memory limit exceeded:\n limit 32 MiB"}]}]}}}`

// TestPs checks the output of `mezzo ps` by default, with -a and with -o json.
func TestPs(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState)
	wantOutput(t, c.run("ps"), `
TASK      STATE    AGE   CPUS  MEM     AGENT  FRAMEWORK
web-2222  RUNNING  99s   0.5   64MiB   host1  mezzo run web
web-1111  STAGING  110s  0.3   1.5GiB  a404   mezzo run web
`)
	wantOutput(t, c.run("ps", "-a"), `
TASK         STATE     AGE   CPUS  MEM     AGENT  FRAMEWORK      MESSAGE
web-2222     RUNNING   99s   0.5   64MiB   host1  mezzo run web  -
web-1111     STAGING   110s  0.3   1.5GiB  a404   mezzo run web  -
greedy-4444  FAILED    3d    0     0B      host1  batch          Memory limit exceeded: limit 32 MiB
done-3333    FINISHED  2h0m  0     0B      host1  mezzo run web  -
`)
	if r := c.run("ps", "-o", "json"); !strings.Contains(r.stdout, `"id": "web-2222"`) || strings.Contains(r.stdout, "done-3333") {
		t.Errorf("JSON output is not the list of active tasks: %v\n%s", r.err, r.stdout)
	}
}

// TestAgents checks how agents in different states are listed. The unreachable agent m-S5 must be
// hidden, because m-S0 has taken over its host and port. Offered resources count as allocated, so
// host1 shows 0.5+1 of 4 CPUs.
func TestAgents(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_AGENTS, `{"type":"GET_AGENTS","get_agents":{"agents":[
	 {"agent_info":{"hostname":"host2","id":{"value":"m-S1"}},"active":false,"version":"0.1.0","pid":"slave(1)@10.0.0.2:5051"},
	 {"agent_info":{"hostname":"host1","port":5051,"id":{"value":"m-S0"}},"active":true,"version":"0.1.0","pid":"slave(1)@10.0.0.1:5051",
	  "registered_time":{"nanoseconds":1799999000000000000},
	  "total_resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":4}},{"name":"mem","type":"SCALAR","scalar":{"value":2048}},{"name":"disk","type":"SCALAR","scalar":{"value":10240}}],
	  "allocated_resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.5}},{"name":"mem","type":"SCALAR","scalar":{"value":64}}],
	  "offered_resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":1}}]},
	 {"agent_info":{"hostname":"host3","id":{"value":"m-S2"}},"active":true,"deactivated":true,"version":"0.1.0","pid":"slave(1)@10.0.0.3:5051","drain_info":{"state":"DRAINING","config":{}}}],
	 "recovered_agents":[{"hostname":"host4","id":{"value":"m-S3"}}],
	 "unreachable_agents":[
	  {"agent_id":{"value":"m-S4"},"hostname":"dead","port":5051,"unreachable_time":{"nanoseconds":1799999400000000000}},
	  {"agent_id":{"value":"m-S5"},"hostname":"host1","port":5051,"unreachable_time":{"nanoseconds":1799999400000000000}}]}}`)
	wantOutput(t, c.run("agents"), `
HOST   ADDRESS        STATE                CPUS   MEM         DISK      USED  BORROWED  IDLE  AGE  AGENT
dead   -              UNREACHABLE for 10m  -      -           -         -     -         -     -    m-S4
host1  10.0.0.1:5051  ACTIVE               1.5/4  64MiB/2GiB  0B/10GiB  -     0         off   16m  m-S0
host2  10.0.0.2:5051  DISCONNECTED         0/0    0B/0B       0B/0B     -     0         off   -    m-S1
host3  10.0.0.3:5051  DRAINING             0/0    0B/0B       0B/0B     -     0         off   -    m-S2
host4  -              RECONNECTING         -      -           -         -     -         -     -    m-S3
`)
}

// TestFrameworks checks how frameworks in different states are listed, and that ended ones appear
// only with --all.
func TestFrameworks(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_FRAMEWORKS, `{"type":"GET_FRAMEWORKS","get_frameworks":{
	 "frameworks":[{"framework_info":{"user":"","name":"web","id":{"value":"m-0001"},"roles":["a","b/c"]},"active":true,"connected":true,"recovered":false,"registered_time":{"nanoseconds":1799999000000000000},
	   "allocated_resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.5}},{"name":"mem","type":"SCALAR","scalar":{"value":64}}]},
	  {"framework_info":{"user":"","name":"lost","id":{"value":"m-0000"}},"active":false,"connected":false,"recovered":false}],
	 "completed_frameworks":[{"framework_info":{"user":"","name":"old","id":{"value":"m-0002"}},"active":false,"connected":false,"recovered":false}]}}`)
	wantOutput(t, c.run("frameworks", "--all"), `
NAME  STATE         ROLES  CPUS  MEM    BORROWED  OFFERS  OFFERED  OLDEST  AGE  FRAMEWORK
lost  DISCONNECTED  *      0     0B     0         0       -        -       -    m-0000
web   ACTIVE        a,b/c  0.5   64MiB  0         0       -        -       16m  m-0001
old   ENDED         *      0     0B     0         0       -        -       -    m-0002
`)
	if r := c.run("frameworks"); strings.Contains(r.stdout, "m-0002") {
		t.Errorf("ended framework without --all:\n%s", r.stdout)
	}
}

// clusterUsage is a GET_USAGE response. host1 has a throttled task and one that ran out of memory.
// host2 and its task have no measurements yet. Allocated memory is in MiB, and used memory in bytes.
const clusterUsage = `{"type":"GET_USAGE","get_usage":{
 "agents":[{"agent_id":{"value":"a1"},"hostname":"host1",
  "total":[{"name":"cpus","type":"SCALAR","scalar":{"value":2}},{"name":"mem","type":"SCALAR","scalar":{"value":2048}}],
  "allocated":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.5}},{"name":"mem","type":"SCALAR","scalar":{"value":64}}],
  "used":{"cpu":{"rate_cpus":0.731,"pressure":{"some_avg10":12.34}},"memory":{"working_set_bytes":1181116006}}},
  {"agent_id":{"value":"a2"},"hostname":"host2"}],
 "tasks":[
  {"task_id":{"value":"greedy-1"},"agent_id":{"value":"a1"},"name":"greedy","state":"TASK_FAILED",
   "allocated":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.2}},{"name":"mem","type":"SCALAR","scalar":{"value":32}}],
   "used":{"cpu":{"limit_cpus":0.2,"rate_cpus":0.1},"memory":{"limit_bytes":33554432,"working_set_bytes":30000000,"peak_bytes":33554432,"oom_kills":1}}},
  {"task_id":{"value":"new-1"},"agent_id":{"value":"a2"},"name":"new","state":"TASK_STAGING","allocated":[{"name":"cpus","type":"SCALAR","scalar":{"value":1}}]},
  {"task_id":{"value":"spin-1"},"agent_id":{"value":"a1"},"name":"spin","state":"TASK_RUNNING",
   "allocated":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.5}},{"name":"mem","type":"SCALAR","scalar":{"value":64}}],
   "used":{"cpu":{"limit_cpus":0.5,"rate_cpus":0.5004,"throttled_share":0.987},"memory":{"working_set_bytes":1258291,"peak_bytes":2097152},
    "io":{"read":{"rate_bytes":0},"written":{"rate_bytes":3145728}},"network":{"received":{"rate_bytes":2048},"sent":{"rate_bytes":1024}}}}]}}`

// TestTop checks the tables of `mezzo top`, including missing measurements, executors, and agents
// that share a host name.
func TestTop(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_USAGE, clusterUsage)
	wantOutput(t, c.run("top", "--once", "--all"), `
AGENT    CPUS  RESERVED  USED  BORROWED  IDLE  MEM   RESERVED  USED    BORROWED  IDLE  CPU PRESSURE  MEM PRESSURE
(total)  2     0.5       -     0         off   2GiB  64MiB     -       0B        off   -             -
host1    2     0.5       0.73  0         off   2GiB  64MiB     1.1GiB  0B        off   12.3%         -
host2    0     0         -     0         off   0B    0B        -       0B        off   -             -

TASK      STATE    CPUS  LIMIT  USED  THROTTLED  MEM    LIMIT  USED    PEAK   OOM  DISK  READ/WRITE  NET IN/OUT  AGENT
spin-1    RUNNING  0.5   0.5    0.5   98.7%      64MiB  none   1.2MiB  2MiB   0    -     0B/3MiB     2KiB/1KiB   host1
new-1     STAGING  1     -      -     -          0B     -      -       -      -    -     -           -           host2
greedy-1  FAILED   0.2   0.2    -     -          32MiB  32MiB  -       32MiB  1    -     -           -           host1
`)

	// Executors get a third table.
	withExecutor := strings.Replace(clusterUsage, `"get_usage":{`,
		`"get_usage":{"executors":[{"executor_id":{"value":"own"},"agent_id":{"value":"a1"},
  "allocated":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.7}},{"name":"mem","type":"SCALAR","scalar":{"value":96}}],
  "used":{"cpu":{"limit_cpus":0.7,"rate_cpus":0.4},"memory":{"limit_bytes":100663296,"working_set_bytes":1258291,"peak_bytes":2097152}}}],`, 1)
	c.set(master.Call_GET_USAGE, withExecutor)
	if r := c.run("top", "--once"); !strings.HasSuffix(r.stdout, `
EXECUTOR, WITH ITS TASKS  CPUS  LIMIT  USED  MEM    LIMIT  USED    PEAK  OOM  READ/WRITE  NET IN/OUT  AGENT
own                       0.7   0.7    0.4   96MiB  96MiB  1.2MiB  2MiB  0    -           -           host1
`) {
		t.Errorf("with an executor: %s", r.stdout)
	}

	const stalled = `"io_pressure":{"some_avg10":45},"contention":{"stalled":"IO"},`
	c.set(master.Call_GET_USAGE, strings.Replace(clusterUsage, `"io":`, stalled+`"io":`, 1))
	if r := c.run("top", "--once"); !strings.HasSuffix(r.stdout, `
SLOWED TASK  WHY
spin-1       It waits for disks 45% of the time, because of another task on its agent.
`) {
		t.Errorf("with a stall: %s", r.stdout)
	}

	// Agents on the same host get an ID suffix. Each appears twice: in its own row and in its
	// task's.
	sameHost := strings.NewReplacer(`"host2"`, `"host1"`, `"a1"`, `"x-S1"`, `"a2"`, `"x-S2"`).Replace(clusterUsage)
	c.set(master.Call_GET_USAGE, sameHost)
	if r := c.run("top", "--once"); strings.Count(r.stdout, "host1 (S1)") != 2 || strings.Count(r.stdout, "host1 (S2)") != 2 {
		t.Errorf("two agents on one machine: %s", r.stdout)
	}
	c.set(master.Call_GET_USAGE, clusterUsage)
	if r := c.run("top"); strings.Contains(r.stdout, "greedy") || strings.Contains(r.stdout, "\x1b") {
		t.Errorf("want no ended tasks without --all, and no escape sequences without a terminal:\n%q", r.stdout)
	}
	if r := c.run("top", "-o", "json"); !strings.Contains(r.stdout, `"throttled": 0.987`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
}

// fakeTerminal is a cli.Terminal with 30 columns and 6 rows. It closes keys when the watch is
// stopped.
type fakeTerminal struct{ keys chan byte }

func (fakeTerminal) Size() (columns, rows int)      { return 30, 6 }
func (s fakeTerminal) Watch() (<-chan byte, func()) { return s.keys, func() { close(s.keys) } }

// TestTopInTerminal checks that top clips its output to the terminal, redraws after a resize (key
// 0), and exits on q.
func TestTopInTerminal(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_USAGE, clusterUsage)
	s := fakeTerminal{make(chan byte, 2)}
	s.keys <- 0
	s.keys <- 'q'
	r := executeWith(t, cli.Deps{Terminal: s}, "top", "--all", "--interval=1h", "--master="+c.addr())
	// ESC[H moves to the top left, ESC[K clears the rest of the line, and ESC[J the rest of the
	// screen.
	const frame = "\x1b[H" +
		"AGENT    CPUS  RESERVED  USED \x1b[K\n" +
		"(total)  2     0.5       -    \x1b[K\n" +
		"host1    2     0.5       0.73 \x1b[K\n" +
		"host2    0     0         -    \x1b[K\n" +
		"and 5 more; mezzo top --once s\x1b[K\n\x1b[J"
	wantOutput(t, r, frame+frame) // drawn at the start and after the resize
	if _, open := <-s.keys; open {
		t.Error("top did not stop watching the terminal")
	}
}

// TestServerIsNotMaster checks the error for a server that responds but is not a master.
func TestServerIsNotMaster(t *testing.T) {
	c := newCluster(t)
	c.wrongType = master.Response_GET_HEALTH // every response gets this type, whatever the call
	agent := http.NewServeMux()              // like an agent, it has the operator API, but no /views
	agent.Handle("/api/v1", c.server.Config.Handler)
	server := httptest.NewServer(agent)
	defer server.Close()
	for _, line := range []string{"roles weights ls", "agents", "logs web"} {
		r := execute(t, nil, append(strings.Fields(line), "--master="+server.Listener.Addr().String())...)
		if !strings.Contains(fmt.Sprint(r.err), "is not a master") {
			t.Errorf("%s: got error %v, want 'is not a master'", line, r.err)
		}
	}
}

// TestLogs checks that `mezzo logs` copies both streams byte for byte, and that it explains why a
// task or its sandbox can't be found.
func TestLogs(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState)
	c.setSandbox("web-2222", "/box")
	c.setSandbox("greedy-4444", "/oldbox")
	c.write("/box/stdout", "bytes \xff\x00 as they are\n")
	c.write("/box/stderr", "careful\n")
	c.write("/oldbox/stdout", "eating\n")
	for _, ref := range []string{"web-2222", "web-2"} {
		if r := c.run("logs", ref); r.stdout != "bytes \xff\x00 as they are\n" || r.stderr != "careful\n" || r.err != nil {
			t.Errorf("logs %s = %+v", ref, r)
		}
	}
	wantOutput(t, c.run("logs", "-f", "greedy"), "eating\n")
	wantOutput(t, c.run("logs", "-o", "json", "greedy"), `{"stream":"stdout","line":"eating"}`+"\n")
	for ref, wantErr := range map[string]string{
		"web":      `task "web": matches several: web-1111, web-2222`,
		"nobody":   `"nobody": no such service or task; ` + "`mezzo services` and `mezzo ps -a` list them",
		"greeedy":  "did you mean greedy?",
		"":         `"": no such service or task`,
		"web-1111": "task web-1111: its agent a404 is not registered",
		"done":     "task done-3333 on host1: this agent knows no such task",
	} {
		if r := c.run("logs", ref); r.err == nil || !strings.Contains(r.err.Error(), wantErr) {
			t.Errorf("logs %q: error %v, want an error containing %q", ref, r.err, wantErr)
		}
	}
}

// TestLogsDenied checks that `mezzo logs` names the permission that is missing, for a running and an ended task.
func TestLogsDenied(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState)
	c.setSandbox("web-2222", "")
	c.setSandbox("greedy-4444", "")
	for _, task := range []string{"web-2222", "greedy-4444"} {
		r := c.run("logs", task)
		if r.err == nil || !strings.Contains(r.err.Error(), "may not read the output and files of this task; to allow it") {
			t.Errorf("logs %s: error %v, want a refusal", task, r.err)
		}
	}
}

// TestLogsLosesMaster checks that `logs -f` fails if it can no longer find out whether the task runs.
func TestLogsLosesMaster(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState)
	c.setSandbox("web-2222", "/box")
	c.write("/box/stdout", "serving\n")
	// As soon as the command prints output, the master starts to fail.
	stdout := writerFunc(func(p []byte) (int, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.refuse[master.Call_GET_STATE] = "409 out of order"
		return len(p), nil
	})
	r := executeWith(t, cli.Deps{Stdout: stdout}, "logs", "-f", "web-2222", "--master="+c.addr())
	if r.code != 1 || !strings.Contains(r.err.Error(), "out of order") {
		t.Errorf("exit code %d, error %v; want the master's error", r.code, r.err)
	}
}

// TestLogsNewest checks that logs picks the newest of several ended tasks with the same name, but
// rejects an ambiguous ID prefix.
func TestLogsNewest(t *testing.T) {
	c := newCluster(t)
	ended := func(id string, at string) string {
		return `{"name":"job","task_id":{"value":"` + id + `"},"framework_id":{"value":"fw"},"agent_id":{"value":"a1"},"state":"TASK_FINISHED",
		 "statuses":[{"task_id":{"value":"` + id + `"},"state":"TASK_FINISHED","timestamp":` + at + `}]}`
	}
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_agents":{"agents":[{"agent_info":{"hostname":"host1","id":{"value":"a1"}},"active":true,"version":"1","pid":"slave(1)@AGENT"}]},
	 "get_tasks":{"completed_tasks":[`+ended("job-1", "1799999001")+`,`+ended("job-3", "1799999003")+`,`+ended("job-2", "1799999002")+`]}}}`)
	c.setSandbox("job-3", "/box")
	c.write("/box/stdout", "the third\n")
	wantOutput(t, c.run("logs", "job"), "the third\n")
	if r := c.run("logs", "job-"); r.err == nil || !strings.Contains(r.err.Error(), "matches several: job-1, job-2, job-3") {
		t.Errorf("ambiguous ID prefix: %v", r.err)
	}
}

// TestKill checks the KILL_TASK calls of `mezzo kill`, and its errors for ended tasks, unknown tasks
// and rejected calls.
func TestKill(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState)
	// With -d, kill does not wait, so it prints the states from before the kill.
	r := c.run("kill", "-d", "--grace=1.5s", "web-2", "web-1111")
	wantOutput(t, r, "web-2222\tRUNNING\nweb-1111\tSTAGING\n")
	var kills []*master.Call_KillTask
	for _, call := range c.operatorCalls {
		if call.GetType() == master.Call_KILL_TASK {
			kills = append(kills, call.GetKillTask())
		}
	}
	// The calls are sent concurrently. Sort them by descending ID, which puts web-2222 first.
	slices.SortFunc(kills, func(a, b *master.Call_KillTask) int {
		return -strings.Compare(a.GetTaskId().GetValue(), b.GetTaskId().GetValue())
	})
	if len(kills) != 2 || kills[0].GetTaskId().GetValue() != "web-2222" || kills[0].GetFrameworkId().GetValue() != "fw" ||
		kills[0].GetKillPolicy().GetGracePeriod().GetNanoseconds() != 1.5e9 {
		t.Errorf("got KILL_TASK calls %v, want two, including fw/web-2222 with a grace period of 1.5s", kills)
	}
	for ref, wantErr := range map[string]string{
		"done": "has ended", "greedy-4444": "has ended", "": "no such service or task",
		"wbe": "no such service or task; `mezzo services` and `mezzo ps` list them", "greed": "has ended",
	} {
		if r := c.run("kill", ref); r.code != 1 || !strings.Contains(r.err.Error(), wantErr) {
			t.Errorf("kill %s: %v", ref, r.err)
		}
	}
	c.refuse[master.Call_KILL_TASK] = "framework fw has no task web-2222"
	if r := c.run("kill", "web-2222"); r.err == nil ||
		r.err.Error() != "kill task web-2222: framework fw has no task web-2222" {
		t.Errorf("refused kill: %v", r.err)
	}
}

// TestCompletion checks shell completion of task IDs. `mezzo kill` suggests the active tasks that
// are not on the command line yet. `mezzo logs` also suggests ended tasks, and takes only one.
func TestCompletion(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState)
	master := "--master=" + c.addr()
	if r := execute(t, nil, "__complete", "kill", master, ""); !strings.Contains(r.stdout, "web-1111\tSTAGING\nweb-2222\tRUNNING\n") ||
		strings.Contains(r.stdout, "done") {
		t.Errorf("completions for kill:\n%s", r.stdout)
	}
	if r := execute(t, nil, "__complete", "kill", master, "web-1111", ""); strings.Contains(r.stdout, "web-1111") ||
		!strings.Contains(r.stdout, "web-2222") {
		t.Errorf("completions for kill after web-1111:\n%s", r.stdout)
	}
	if r := execute(t, nil, "__complete", "logs", master, "web-1111", ""); strings.Contains(r.stdout, "web") {
		t.Errorf("logs completes a second task:\n%s", r.stdout)
	}
	if r := execute(t, nil, "__complete", "logs", master, ""); !strings.Contains(r.stdout, "done-3333\tFINISHED\n") {
		t.Errorf("completions for logs:\n%s", r.stdout)
	}
}

// TestConnectionRefused checks the commands' error message and exit code when nothing listens at the
// master's address.
func TestConnectionRefused(t *testing.T) {
	addr := testenv.FreeAddr()
	for _, args := range [][]string{
		{"ps"}, {"top", "--once"}, {"agents"}, {"frameworks"}, {"roles"}, {"roles", "quota", "ls"}, {"frameworks", "explain", "x"},
		{"roles", "weights", "set", "a=1"}, {"logs", "x"}, {"kill", "x"}, {"run", "--image=x"},
	} {
		r := execute(t, nil, append(args, "--master="+addr)...)
		message := "no master answers at " + addr + " (connect: connection refused): start one with `sudo mezzo local`"
		if r.err == nil || !strings.Contains(r.err.Error(), message) {
			t.Errorf("%v: %v", args, r.err)
		}
		want := 1
		if args[0] == "run" {
			want = codeNotRun // 125: the task could not run
		}
		if r.code != want {
			t.Errorf("%v: exit code %d, want %d", args, r.code, want)
		}
	}
}

// TestBadFlags checks the errors for invalid flags and for a wrong number of arguments.
func TestBadFlags(t *testing.T) {
	for _, tc := range []struct {
		args    []string
		wantErr string
	}{
		{[]string{"ps", "--master=:1"}, "bad host"},
		{[]string{"ps", "--master=zk://user:secret@h:x/mesos"}, `"zk://***@h:x/mesos": server 1: port must be`},
		{[]string{"ps", "-o", "yaml"}, "want table or json"},
		{[]string{"roles", "x"}, "no command `mezzo roles x`"},
		{[]string{"top", "--interval=1ms"}, "at least 100ms"},
		{[]string{"logs"}, "missing TASK: `mezzo ps` lists them"},
		{[]string{"kill"}, "missing TASK"},
		{[]string{"run"}, "nothing to run"},
		{[]string{"run", "-o", "x", "--image=i"}, "want table or json"},
	} {
		if r := execute(t, nil, tc.args...); r.err == nil || !strings.Contains(r.err.Error(), tc.wantErr) {
			t.Errorf("%v: %v, want an error containing %q", tc.args, r.err, tc.wantErr)
		}
	}
}

// TestExactMatchWins checks that the exact ID or name of an ended task or framework does not select
// another one whose ID merely begins with it.
func TestExactMatchWins(t *testing.T) {
	c := newCluster(t)
	task := func(id, name, state string) string {
		return `{"name":"` + name + `","task_id":{"value":"` + id + `"},"state":"TASK_` + state + `",
		 "framework_id":{"value":"services-1"},"agent_id":{"value":"a1"}}`
	}
	// waitingFramework (waiting_test.go) has the ID services-1 and a task, web-aaaaaa, that waits for an
	// offer. Each ended ID is a prefix of a live one: db-1 of db-10, web-a of web-aaaaaa, and services-2
	// of services-20.
	c.waiting.Store(&[]services.WaitingTask{waitingTask})
	c.set(master.Call_GET_STATE, `{"get_state":{"get_frameworks":{"frameworks":[`+waitingFramework+`]},"get_tasks":{
	 "tasks":[`+task("db-10", "replica", "RUNNING")+`],
	 "completed_tasks":[`+task("db-1", "db", "FAILED")+`,`+task("web-a", "web", "FAILED")+`]}}}`)
	c.set(master.Call_GET_FRAMEWORKS, `{"get_frameworks":{"frameworks":[`+strings.ReplaceAll(waitingFramework, "services-1", "services-20")+`],
	 "completed_frameworks":[`+strings.ReplaceAll(waitingFramework, "services-1", "services-2")+`]}}`)
	for _, line := range []string{"kill -d db-1", "kill -d db --team=eng/web", "kill -d web-a", "frameworks teardown services-2"} {
		if r := c.run(strings.Fields(line)...); r.err == nil || !strings.Contains(r.err.Error(), "has ended") {
			t.Errorf("%s: error %v, stdout %q; want an error that it has ended", line, r.err, r.stdout)
		}
	}
	// Without an exact match, a prefix selects the active task.
	wantOutput(t, c.run("kill", "-d", "db-", "--team=eng/web"), "db-10\tRUNNING\n")
	wantOutput(t, c.run("kill", "-d", "web", "--team=eng/web"), "web-aaaaaa\tKILLED\n") // of an ended and a waiting "web", the latter wins
}

func TestPsShowsProgress(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_tasks":{"tasks":[
	 {"name":"t","task_id":{"value":"t"},"framework_id":{"value":"f"},"agent_id":{"value":"a"},"state":"TASK_STARTING",
	  "statuses":[{"task_id":{"value":"t"},"state":"TASK_STARTING","message":"Pulling the image"}]}]}}}`)
	if r := c.run("ps"); !strings.Contains(r.stdout, "Pulling the image") {
		t.Errorf("got %v\n%s", r.err, r.stdout)
	}
}

package cli_test

// These tests cover the commands that use the task history, the agents' records of ended tasks. The
// fake master returns canned responses (see fake_test.go). In the tables, "|" separates arguments.

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/master"
)

// historyResponse contains three ended tasks, and reports that two agents did not respond. Commands
// run at Unix time 1800000000 (2027-01-15T08:00:00Z), and the "tail" fields are base64:
//   - web-0002 failed 10 minutes ago, with stdout "one\ntwo\n" and stderr "\x1b[31moops\n".
//   - web-0001 finished 2 hours ago, with stdout "first\n".
//   - greedy-4444 failed 3 days ago. It is the only one that the master still remembers.
const historyResponse = `{"type":"GET_HISTORY","get_history":{"records":[
 {"container_id":"c2","framework_name":"mezzo run web","role":"*","hostname":"host1","what":"command \"httpd\" in image \"web:1\"",
  "sandbox":"/old-sandbox","ended":{"nanoseconds":1799999400000000000},
  "task":{"name":"web","task_id":{"value":"web-0002"},"framework_id":{"value":"f2"},"agent_id":{"value":"a1"},"state":"TASK_FAILED",
   "resources":[{"name":"mem","type":"SCALAR","scalar":{"value":32}}],
   "statuses":[{"task_id":{"value":"web-0002"},"state":"TASK_RUNNING","timestamp":1799999300},
    {"task_id":{"value":"web-0002"},"state":"TASK_FAILED","timestamp":1799999400,"reason":"REASON_CONTAINER_LIMITATION_MEMORY","message":"Memory limit exceeded",
     "labels":{"labels":[{"key":"mezzo.exit_code","value":"137"}]}}]},
  "used":{"cpu":{"usage_micros":1500000},"memory":{"peak_bytes":33554432,"oom_kills":1}},
  "stdout":{"tail":"b25lCnR3bwo="},"stderr":{"tail":"G1szMW1vb3BzCg=="}},
 {"container_id":"c1","framework_name":"mezzo run web","role":"*","hostname":"host7",
  "ended":{"nanoseconds":1799992800000000000},
  "task":{"name":"web","task_id":{"value":"web-0001"},"framework_id":{"value":"f1"},"agent_id":{"value":"a7"},"state":"TASK_FINISHED",
   "statuses":[{"task_id":{"value":"web-0001"},"state":"TASK_FINISHED","timestamp":1799992800}]},
  "stdout":{"tail":"Zmlyc3QK"}},
 {"container_id":"c0","framework_name":"batch","role":"*","hostname":"host1","ended":{"nanoseconds":1799740800000000000},
  "task":{"name":"greedy","task_id":{"value":"greedy-4444"},"framework_id":{"value":"old"},"agent_id":{"value":"a1"},"state":"TASK_FAILED",
   "statuses":[{"task_id":{"value":"greedy-4444"},"state":"TASK_FAILED","timestamp":1799740800}]}}],
 "unheard":[{"agent_id":{"value":"a9"},"hostname":"host9","why":"it is unreachable"}],"unheard_count":2}}`

const incompleteError = "this may be incomplete. Some agents did not send their records of ended tasks: host9 (it is unreachable), 1 more."

// historyCluster returns a fake cluster that serves historyResponse and clusterState (read_test.go).
// The latter contains the active tasks web-1111 and web-2222, and the ended tasks done-3333 and
// greedy-4444.
func historyCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState)
	c.set(master.Call_GET_HISTORY, historyResponse)
	return c
}

// TestPsSince checks that `ps --since` includes tasks from the history, omits tasks that ended
// earlier, and fails after its table, because some agents did not respond.
func TestPsSince(t *testing.T) {
	c := historyCluster(t)
	r := c.run("ps", "--since=24h")
	if r.code != 1 || r.err == nil || r.err.Error() != incompleteError {
		t.Errorf("got the exit code %d and %v, want %q", r.code, r.err, incompleteError)
	}
	r.code, r.err = 0, nil
	wantOutput(t, r, `
TASK       STATE     AGE   CPUS  MEM     AGENT  FRAMEWORK      MESSAGE
web-2222   RUNNING   99s   0.5   64MiB   host1  mezzo run web  -
web-1111   STAGING   110s  0.3   1.5GiB  a404   mezzo run web  -
done-3333  FINISHED  2h0m  0     0B      host1  mezzo run web  -
web-0001   FINISHED  2h0m  0     0B      host7  mezzo run web  -
web-0002   FAILED    11m   0     32MiB   host1  mezzo run web  Memory limit exceeded
`)
	r = c.run("ps", "--since=24h", "-o", "json")
	if !strings.Contains(r.stdout, `"web-0002"`) {
		t.Errorf("-o json lacks web-0002: %v\n%s", r.err, r.stdout)
	}
	if strings.Contains(r.stdout, "greedy-4444") {
		t.Errorf("-o json includes greedy-4444, which ended 3 days ago:\n%s", r.stdout)
	}
	c.wantErrors([][2]string{
		{"ps|--since=soon", `--since "soon": want a duration like 90m, 24h or 7d`}, {"ps|--since=-1h", "want a duration"},
	})
}

// TestExactIDBeatsPrefix checks that the ID of a task that only its agent remembers does not select a task whose ID begins with it.
func TestExactIDBeatsPrefix(t *testing.T) {
	c := historyCluster(t)
	c.set(master.Call_GET_HISTORY, strings.ReplaceAll(historyResponse, "web-0002", "web-22"))
	if r := c.run("describe", "task", "web-22"); r.err != nil || !strings.Contains(r.stdout, "Task:       web-22\n") {
		t.Errorf("got %+v", r)
	}
	c.wantErrors([][2]string{{"port-forward|web-22|:80", "has ended"}})
}

// TestDescribe checks the descriptions of ended and running tasks, of registered and unreachable
// agents, and of a completed framework.
func TestDescribe(t *testing.T) {
	c := historyCluster(t)

	// An ended task is described from its record. The ESC in its stderr must not reach the terminal.
	wantOutput(t, c.run("describe", "web-0002"), `
Task:       web-0002
Name:       web
State:      FAILED, exit code 137
Reason:     CONTAINER_LIMITATION_MEMORY
Message:    Memory limit exceeded
Runs:       command "httpd" in image "web:1"
Agent:      host1 (a1)
Framework:  mezzo run web (f2)
Role:       *
Allocated:  mem:32MiB
Used:       1.5s of CPU time; at most 32MiB of memory; processes killed for lack of memory: 1

Last output on stdout:
  one
  two

Last output on stderr:
  `+"\uFFFD"+`[31moops

TIME                  AGO  EVENT    MESSAGE
2027-01-15T07:48:20Z  11m  RUNNING  -
2027-01-15T07:50:00Z  10m  FAILED   Memory limit exceeded
`)
	if r := c.run("describe", "task", "web-2"); r.err != nil || !strings.Contains(r.stdout, "State:      RUNNING\n") {
		t.Errorf("a task that runs: %v\n%s", r.err, r.stdout)
	}

	// An agent's timeline includes its ended tasks, even if the agent is unreachable (host7).
	c.set(master.Call_GET_AGENTS, `{"type":"GET_AGENTS","get_agents":{"agents":[
	 {"agent_info":{"hostname":"host1","id":{"value":"a1"}},"active":true,"version":"0.1.0","pid":"slave(1)@10.0.0.1:5051","registered_time":{"nanoseconds":1799999000000000000}}],
	 "unreachable_agents":[{"agent_id":{"value":"a7"},"hostname":"host7","unreachable_time":{"nanoseconds":1799999400000000000}}]}}`)
	for _, row := range []struct{ args, want string }{
		{"host1", "2027-01-15T07:43:20Z  16m   registered "},
		{"agent|host1", "task greedy-4444 FAILED"},
		{"host7", "State:  UNREACHABLE"},
		{"host7", "task web-0001 FINISHED"},
	} {
		if r := c.run(append([]string{"describe"}, strings.Split(row.args, "|")...)...); r.err != nil || !strings.Contains(r.stdout, row.want) {
			t.Errorf("%s: %v, want %q in\n%s", row.args, r.err, row.want, r.stdout)
		}
	}

	// So does the timeline of a completed framework.
	c.set(master.Call_GET_FRAMEWORKS, `{"type":"GET_FRAMEWORKS","get_frameworks":{
	 "completed_frameworks":[{"framework_info":{"user":"","name":"batch","id":{"value":"old"}},"active":false,"connected":false,"recovered":false,"unregistered_time":{"nanoseconds":1799999000000000000}}]}}`)
	if r := c.run("describe", "framework", "batch"); r.err != nil || !strings.Contains(r.stdout, "ENDED") ||
		!strings.Contains(r.stdout, "task greedy-4444 FAILED") {
		t.Errorf("framework: %v\n%s", r.err, r.stdout)
	}
	c.wantErrors([][2]string{
		{"describe|nothing", `"nothing": no service, task or agent of that name`},
		{"describe|role|x", `"role": want one of task, agent, framework`},
		{"describe", "missing NAME"},
	})
}

// TestLogsFromHistory checks `mezzo logs` for a task that exists only in the history. It must print
// the sandbox files if they still exist, and the last output from the record otherwise.
func TestLogsFromHistory(t *testing.T) {
	c := historyCluster(t)

	// The agent has no files yet, so the output comes from the records.
	const removedWarning = "mezzo: the files of task web-0002 were removed; this is its last output\n"
	r := c.run("logs", "web-0002")
	wantOutput(t, r, "one\ntwo\n")
	if r.stderr != removedWarning+"\x1b[31moops\n" {
		t.Errorf("stderr = %q, want a warning followed by the recorded stderr", r.stderr)
	}
	wantOutput(t, c.run("logs", "--tail=1", "web-0002"), "two\n")
	wantOutput(t, c.run("logs", "--tail=0", "web-0002"), "")
	wantOutput(t, c.run("logs", "--previous", "web-0002"), "first\n") // from web-0001, the earlier task of that name

	// Now the agent still has the sandbox.
	c.setSandbox("web-0002", "/old-sandbox")
	for _, line := range []string{"zero\n", "one\n", "two\n"} {
		c.write("/old-sandbox/stdout", line)
	}
	wantOutput(t, c.run("logs", "web-0002"), "zero\none\ntwo\n")
	wantOutput(t, c.run("logs", "-n2", "web-0002"), "one\ntwo\n")
	c.wantErrors([][2]string{
		{"logs|--previous|web-0001", "task web-0001: no task with the name web ended before it"},
		{"logs|--previous|-f|web", "--previous can't be combined with --follow"},
		{"logs|--tail=-3|web", "--tail -3: want a number of lines"},
		{"logs|nothing", `"nothing": no such service or task`},
	})
}

// TestDescribeByName checks that a name of several ended tasks means the one that ended last, such as the one that the user
// has just killed, and that a refused task shows its reason.
func TestDescribeByName(t *testing.T) {
	task := func(id, name, state string, start, end int, last string) string {
		return fmt.Sprintf(`{"name":%[2]q,"task_id":{"value":%[1]q},"framework_id":{"value":"f"},"agent_id":{"value":"a"},"state":%[3]q,
		 "statuses":[{"task_id":{"value":%[1]q},"state":"TASK_RUNNING","timestamp":%[4]d},
		 {"task_id":{"value":%[1]q},"state":%[3]q,"timestamp":%[5]d%[6]s}]}`, id, name, state, start, end, last)
	}
	c := newCluster(t)
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_tasks":{"completed_tasks":[`+
		task("web-1", "web", "TASK_KILLED", 1, 9, "")+","+task("web-2", "web", "TASK_FAILED", 2, 3, "")+","+
		task("0", "job", "TASK_ERROR", 4, 4, `,"source":"SOURCE_MASTER","message":"spark may not use_host"`)+`]}}}`)
	if r := c.run("describe", "web"); !strings.Contains(r.stdout, "web-1\n") || !strings.Contains(r.stderr, "also matches 1 other task") {
		t.Errorf("describe: %v\n%s%s", r.err, r.stdout, r.stderr)
	}
	for _, args := range [][]string{{"ps", "-a"}, {"describe", "job"}, {"logs", "job"}} {
		if r := c.run(args...); !strings.Contains(fmt.Sprint(r.stdout, r.err), "spark may not use_host") {
			t.Errorf("%v: %v\n%s", args, r.err, r.stdout)
		}
	}
}

// TestTasksThatDoNotRun checks what the commands that need a container say if there is none.
func TestTasksThatDoNotRun(t *testing.T) {
	task := func(id, state, status string) string {
		return fmt.Sprintf(`{"name":%q,"task_id":{"value":%[1]q},"framework_id":{"value":"f"},"agent_id":{"value":"a"},"state":%[2]q,
		 "statuses":[{"task_id":{"value":%[1]q},"state":%[2]q,"container_status":{"container_id":{"value":"c"}},%[3]s}]}`, id, state, status)
	}
	failed := task("typo", "TASK_FAILED", `"reason":"REASON_CONTAINER_LAUNCH_FAILED","message":"no such image"`)
	c := newCluster(t)
	c.set(master.Call_GET_STATE, `{"get_state":{"get_tasks":{"tasks":[`+task("slow", "TASK_STARTING", `"message":"Pulling"`)+
		`],"completed_tasks":[`+failed+`]}}}`)
	c.set(master.Call_GET_HISTORY, `{"get_history":{"records":[{"container_id":"c","task":`+failed+`}]}}`)
	c.wantErrors([][2]string{
		{"attach|slow", "task slow is still starting: Pulling; try again"},
		{"logs|typo", "task typo has no output, because it never started: no such image"},
	})
	if r := c.run("exec", "--master="+c.addr(), "slow", "true"); r.code != codeNotRun || !strings.Contains(r.err.Error(), "still starting") {
		t.Errorf("exec: code %d, %v", r.code, r.err)
	}
}

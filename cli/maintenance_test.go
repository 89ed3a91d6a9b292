package cli_test

// These tests run the maintenance, drain and teardown commands against a fake master, and check
// their output and the calls that they send. In the tables, "|" separates arguments. The fake
// (fake_test.go) applies no changes, so every command sees the canned schedule below.
// The clock is fixed at Unix time 1800000000 (2027-01-15T08:00:00Z).
//
// c.wantCalls checks the calls since the previous check, except GET_… calls. Without arguments, it
// checks that there were none.

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/master"
	"mezzo/cli"
)

const (
	// windows is the canned schedule. Its first window starts in 2 hours, lasts 90 minutes, and
	// lists host1 by name only. The second started 60s ago, and lists down1, which is down, and
	// 10.0.0.9, which has no agent. window1 and window2 repeat the two in protobuf text format, for
	// use in expected calls.
	window1 = `machine_ids { hostname: "host1" } unavailability { start { nanoseconds: 1800007200000000000 } duration { nanoseconds: 5400000000000 } }`
	window2 = `machine_ids { hostname: "down1" ip: "10.0.0.7" } machine_ids { ip: "10.0.0.9" } unavailability { start { nanoseconds: 1799999940000000000 } }`
	windows = `{"type":"GET_MAINTENANCE_SCHEDULE","get_maintenance_schedule":{"schedule":{"windows":[
 {"machine_ids":[{"hostname":"host1"}],"unavailability":{"start":{"nanoseconds":1800007200000000000},"duration":{"nanoseconds":5400000000000}}},
 {"machine_ids":[{"hostname":"down1","ip":"10.0.0.7"},{"ip":"10.0.0.9"}],"unavailability":{"start":{"nanoseconds":1799999940000000000}}}]}}}`
	maintenanceStatus = `{"type":"GET_MAINTENANCE_STATUS","get_maintenance_status":{"status":{
 "draining_machines":[{"id":{"hostname":"host1"},"statuses":[
   {"status":"ACCEPT","framework_id":{"value":"m-0001"},"timestamp":{"nanoseconds":1}},
   {"status":"UNKNOWN","framework_id":{"value":"m-0005"},"timestamp":{"nanoseconds":1}}]},
  {"id":{"ip":"10.0.0.9"}}],
 "down_machines":[{"hostname":"down1","ip":"10.0.0.7"}]}}}`
)

// maintenanceCluster returns a fake cluster with the maintenance schedule above. Its agents are
// m-S0 on host1 (10.0.0.1), which runs one task, m-S1 on host2 (10.0.0.2), and n-S2 and n-S3, which
// share the host "twin" and have no address.
func maintenanceCluster(t *testing.T) *cluster {
	t.Helper()
	c := policyCluster(t)
	c.set(master.Call_GET_MAINTENANCE_SCHEDULE, windows)
	c.set(master.Call_GET_MAINTENANCE_STATUS, maintenanceStatus)
	c.set(master.Call_GET_STATE, drainState("DRAINED"))
	return c
}

// drainState returns a GET_STATE response in which host1's agent has the given drain state, or no
// drain if that is "".
func drainState(drain string) string {
	if drain != "" {
		drain = `"drain_info":{"state":"` + drain + `","config":{}},`
	}
	return `{"type":"GET_STATE","get_state":{
 "get_agents":{"agents":[{` + drain + `"agent_info":{"hostname":"host1","id":{"value":"m-S0"}},"active":true,"version":"1","pid":"slave(1)@10.0.0.1:5051"}]},
 "get_frameworks":{"frameworks":[{"framework_info":{"user":"","name":"spark","id":{"value":"m-0001"}},"active":true,"connected":true,"recovered":false}]},
 "get_tasks":{"tasks":[{"name":"web","task_id":{"value":"web-1"},"framework_id":{"value":"m-0001"},"agent_id":{"value":"m-S0"},"state":"TASK_RUNNING"}]}}}`
}

// TestMaintenanceOutput checks how the maintenance schedule and status are printed, and that printing
// them changes nothing.
func TestMaintenanceOutput(t *testing.T) {
	c := maintenanceCluster(t)
	const schedule = `
START                 BEGINS   LASTS    MACHINES
2027-01-15T07:59:00Z  60s ago  -        down1/10.0.0.7, 10.0.0.9
2027-01-15T10:00:00Z  in 2h0m  1h30m0s  host1
`
	wantOutput(t, c.run("maintenance", "schedule"), schedule)
	wantOutput(t, c.run("maintenance", "status"), `
MACHINE         STATE     START                 BEGINS   LASTS    AGENTS  TASKS  ANSWERS
host1           DRAINING  2027-01-15T10:00:00Z  in 2h0m  1h30m0s  1       1      spark: ACCEPT, m-0005: none
down1/10.0.0.7  DOWN      2027-01-15T07:59:00Z  60s ago  -        0       0      -
10.0.0.9        DRAINING  2027-01-15T07:59:00Z  60s ago  -        0       0      -
`)
	if r := c.run("maintenance", "schedule", "-o", "json"); !strings.HasPrefix(r.stdout, "{\n  \"windows\": [") {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	if r := c.run("maintenance", "status", "-o", "json"); !strings.HasPrefix(r.stdout, "{\n  \"draining_machines\": [") {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	if r := c.run("maintenance"); r.err != nil || !strings.Contains(r.stdout, "mezzo maintenance start host1") {
		t.Errorf("without a subcommand: %v\n%s", r.err, r.stdout)
	}
	c.wantCalls()
}

// TestSchedule checks the schedules that `maintenance schedule` and `maintenance clear` send for
// each way of naming a machine, and that invalid arguments send nothing.
func TestSchedule(t *testing.T) {
	c := maintenanceCluster(t)
	wantSchedule := func(windows ...string) {
		t.Helper()
		text := "type: UPDATE_MAINTENANCE_SCHEDULE update_maintenance_schedule { schedule { "
		for _, w := range windows {
			text += "windows { " + w + " } "
		}
		c.wantCalls(text + "} }")
	}
	for _, row := range []struct {
		typed string   // the arguments
		want  []string // the windows of the schedule that is sent
	}{
		// A new machine gets a new window, 5400s from now. The existing windows are unchanged.
		{"host2|--start=90m|--duration=30m", []string{window1, window2,
			`machine_ids { hostname: "host2" ip: "10.0.0.2" } unavailability { start { nanoseconds: 1800005400000000000 } duration { nanoseconds: 1800000000000 } }`}},
		// All three arguments mean host1, which moves to a new window under its existing name.
		{"m-S0|HOST1|10.0.0.1", []string{window2,
			`machine_ids { hostname: "host1" } unavailability { start { nanoseconds: 1800000000000000000 } }`}},
		// 10.0.0.9 leaves window2, and the two agents on twin count as one machine.
		{"twin|10.0.0.9|--start=2027-01-15T08:00:01Z", []string{window1,
			`machine_ids { hostname: "down1" ip: "10.0.0.7" } unavailability { start { nanoseconds: 1799999940000000000 } }`,
			`machine_ids { hostname: "twin" } machine_ids { ip: "10.0.0.9" } unavailability { start { nanoseconds: 1800000001000000000 } }`}},
		// --force accepts unknown machines.
		{"new1|10.0.0.8|new2/::1|--force", []string{window1, window2,
			`machine_ids { hostname: "new1" } machine_ids { ip: "10.0.0.8" } machine_ids { hostname: "new2" ip: "::1" } unavailability { start { nanoseconds: 1800000000000000000 } }`}},
	} {
		r := c.run(append([]string{"maintenance", "schedule"}, strings.Split(row.typed, "|")...)...)
		if r.err != nil || !strings.HasPrefix(r.stdout, "START ") {
			t.Errorf("%s: %v\n%s", row.typed, r.err, r.stdout)
		}
		wantSchedule(row.want...)
	}

	// `maintenance clear` drops windows that become empty. --all skips machines that are down.
	wantOutput(t, c.run("maintenance", "clear", "host1"), "host1\tCLEARED\n")
	wantSchedule(window2)
	wantOutput(t, c.run("maintenance", "clear", "--all"), "host1\tCLEARED\n10.0.0.9\tCLEARED\n")
	wantSchedule(`machine_ids { hostname: "down1" ip: "10.0.0.7" } unavailability { start { nanoseconds: 1799999940000000000 } }`)

	c.wantErrors([][2]string{
		{"maintenance|schedule|--start=2h", "missing MACHINE: `mezzo agents` lists where agents run"},
		{"maintenance|schedule|host1|--start=soon", `--start "soon": want a time, as in '2026-01-31 22:00'`},
		{"maintenance|schedule|host1|--start=2300-01-01", `--start "2300-01-01": year 2300: must be between 1970 and 2261`},
		{"maintenance|schedule|host1|--start=1900-01-01", "must be between 1970 and 2261"},
		{"maintenance|schedule|host1|--start=2500000h", "must be between 1970 and 2261"},
		{"maintenance|schedule|host1|--start=-2500000h", "must be between 1970 and 2261"},
		{"maintenance|schedule|host1|--duration=0s", "--duration 0s: must be positive"},
		{"maintenance|schedule|host1|--duration=-1h", "--duration -1h0m0s: must be positive"},
		{"maintenance|schedule|host1|hots2",
			`machine "hots2": no agent runs on it, and it is not scheduled; to schedule it anyway, add --force`},
		{"maintenance|schedule|", `machine "": no agent runs on it`},
		{"maintenance|schedule||--force", `machine "": want HOST, IP or HOST/IP`},
		{"maintenance|schedule|/|--force", `"" is not an address`},
		{"maintenance|schedule|a/b|--force", `machine "a/b": "b" is not an address`},
		{"maintenance|schedule|m-", `machine "m-": matches several: `},
		{"maintenance|clear", "missing MACHINE: `mezzo maintenance status` lists them; --all removes all"},
		{"maintenance|clear|host1|--all", "use MACHINE or --all, not both"},
		{"maintenance|clear|down1", "machine down1/10.0.0.7: is down; `mezzo maintenance stop` ends maintenance"},
		{"maintenance|clear|host2", "machine host2/10.0.0.2: is not scheduled; schedule it with `mezzo maintenance schedule host2`"},
		{"maintenance|x", "no command `mezzo maintenance x`; available commands are clear, schedule, start, status, stop"},
	})
	c.wantCalls()

	// The master's errors are passed on.
	c.refuse[master.Call_UPDATE_MAINTENANCE_SCHEDULE] = "rejected"
	c.wantErrors([][2]string{
		{"maintenance|schedule|host2",
			"schedule maintenance of host2/10.0.0.2: rejected"},
		{"maintenance|clear|host1", "clear maintenance of host1: rejected"},
	})
}

// TestStartStop checks the calls of `maintenance start` and `stop`, and that both reject machines
// that are unknown or in the wrong state.
func TestStartStop(t *testing.T) {
	c := maintenanceCluster(t)
	wantOutput(t, c.run("maintenance", "start", "host1", "10.0.0.9", "m-S0"), "host1\tDOWN\n10.0.0.9\tDOWN\n")
	c.wantCalls(`type: START_MAINTENANCE start_maintenance { machines { hostname: "host1" } machines { ip: "10.0.0.9" } }`)
	for _, name := range []string{"down1", "DOWN1/10.0.0.7", "::ffff:10.0.0.7"} {
		wantOutput(t, c.run("maintenance", "stop", name), "down1/10.0.0.7\tUP\n")
		c.wantCalls(`type: STOP_MAINTENANCE stop_maintenance { machines { hostname: "down1" ip: "10.0.0.7" } }`)
	}
	if r := c.run("maintenance", "stop", "down1", "-o", "json"); !strings.Contains(r.stdout, `"down_machines": [`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	c.operatorCalls = nil // forget the calls so far
	c.wantErrors([][2]string{
		{"maintenance|start", "missing MACHINE: `mezzo maintenance status` lists them"},
		{"maintenance|start|host1|host2", "machine host2/10.0.0.2: is not scheduled; schedule it with `mezzo maintenance schedule host2`"},
		{"maintenance|start|down1", "machine down1/10.0.0.7: is already down; `mezzo maintenance stop` ends maintenance"},
		{"maintenance|stop|host1", "machine host1: is not down; `mezzo maintenance clear` removes it from the schedule"},
		{"maintenance|stop|donw1", `machine "donw1": no agent runs on it, and it is not scheduled; ` + "`mezzo"},
		{"maintenance|stop|zebra", "`mezzo agents` and `mezzo maintenance status` list machines"},
	})
	c.wantCalls()
	c.refuse[master.Call_START_MAINTENANCE] = "rejected"
	c.wantErrors([][2]string{
		{"maintenance|start|host1", "start maintenance of host1: rejected"},
	})
}

// TestDrain checks the call that `mezzo drain` sends and each possible outcome: the agent is
// drained, still draining, unreachable or reactivated.
func TestDrain(t *testing.T) {
	c := maintenanceCluster(t)

	// The agent is drained at the first poll. Naming it twice sends only one call.
	wantOutput(t, c.run("drain", "host1", "m-S0"), "m-S0\thost1\tDRAINED\n")
	c.wantCalls(`type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } job_deadline { seconds: 3600 } }`)
	if r := c.run("drain", "host1", "-o", "json"); !strings.Contains(r.stdout, `"state": "drained"`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	c.operatorCalls = nil // forget the calls so far

	// --detach returns while the agent is still draining.
	c.set(master.Call_GET_STATE, drainState("DRAINING"))
	wantOutput(t, c.run("drain", "host1", "--detach", "--grace=1500ms"), "m-S0\thost1\tDRAINING\n")
	c.wantCalls(`type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } max_grace_period { seconds: 1 nanos: 500000000 }
		job_deadline { seconds: 1 nanos: 500000000 } }`)

	// The agent disappears from the state.
	c.set(master.Call_GET_AGENTS, strings.Replace(agentList, `"host1","id":{"value":"m-S0"}`, `"host9","id":{"value":"m-S9"}`, 1))
	addr := c.front(func(_ http.ResponseWriter, call master.Call_Type) bool {
		if call == master.Call_DRAIN_AGENT {
			c.set(master.Call_GET_STATE, `{"type":"GET_STATE"}`)
		}
		return false
	})
	c.set(master.Call_GET_STATE, drainState("DRAINING"))
	r := execute(t, nil, "drain", "host1", "--master="+addr)
	if want := "agent m-S0: became unreachable; the drain continues when it returns"; fmt.Sprint(r.err) != want {
		t.Errorf("drain: got %q and %v, want %q", r.stdout, r.err, want)
	}
	c.set(master.Call_GET_AGENTS, agentList)

	// The agent is still registered, but no longer draining.
	c.set(master.Call_GET_STATE, drainState(""))
	c.wantErrors([][2]string{{"drain|host1", "agent m-S0: was reactivated, which ended the drain"}})
	c.operatorCalls = nil // forget the calls so far
	c.wantErrors([][2]string{
		{"drain", "missing AGENT: `mezzo agents` lists them"},
		{"drain|host1|hots2", `agent "hots2": no such agent; ` + "`mezzo agents` lists all"},
		{"drain|twin", `agent "twin": matches several: n-S2, n-S3`},
		{"drain|host1|--grace=-1s", "--grace -1s: can't be negative"},
		{"drain|host1|--grace=1", `invalid argument "1" for "--grace"`},
	})
	c.wantCalls()
	c.refuse[master.Call_DRAIN_AGENT] = "rejected"
	c.wantErrors([][2]string{{"drain|host1", "drain agent m-S0: rejected"}})
}

// TestMachineCompletion checks shell completion for maintenance and drain. MASTER_FLAG stands for the
// --master flag, and ":4" is cobra's directive not to complete file names.
func TestMachineCompletion(t *testing.T) {
	c := maintenanceCluster(t)
	for typed, want := range map[string]string{
		"maintenance|schedule|MASTER_FLAG|":           "host2/10.0.0.2\tagent m-S1\ntwin\tagent n-S2\nhost1\tDRAINING\ndown1/10.0.0.7\tDOWN\n10.0.0.9\tDRAINING\n:4\n",
		"maintenance|start|MASTER_FLAG|host1|":        "10.0.0.9\tDRAINING\n:4\n",
		"maintenance|stop|MASTER_FLAG|":               "down1/10.0.0.7\tDOWN\n:4\n",
		"maintenance|clear|MASTER_FLAG|":              "host1\tDRAINING\n10.0.0.9\tDRAINING\n:4\n",
		"maintenance|schedule|MASTER_FLAG|a|--start|": ":4\n",
		"maintenance|st":                              "start\tStart maintenance: shut down the agents on machines, with all their tasks\nstatus\tShow scheduled machines, the tasks on them, and what frameworks answered\nstop\tEnd maintenance: let the agents on machines register again\n:4\n",
		"drain|MASTER_FLAG|m-S1|":                     "m-S0\thost1 DRAINED\nn-S2\ttwin ACTIVE\nn-S3\ttwin ACTIVE\n:4\n",
		"drain|MASTER_FLAG|m-S1|--grace|":             ":4\n",
	} {
		args := append([]string{"__complete"}, strings.Split(strings.ReplaceAll(typed, "MASTER_FLAG", "--master="+c.addr()), "|")...)
		if r := execute(t, nil, args...); r.stdout != want {
			t.Errorf("completions for %s:\n%swant\n%s", typed, r.stdout, want)
		}
	}
}

// TestDrainWaits checks that `mezzo agents` and `mezzo drain` name the framework whose missing
// acknowledgement blocks a drain, and suggest what to do.
func TestDrainWaits(t *testing.T) {
	c := maintenanceCluster(t)
	// The master keeps a terminal task in "tasks" until its framework acknowledges the update.
	unacked := strings.Replace(drainState("DRAINING"), "TASK_RUNNING", "TASK_KILLED", 1)
	c.set(master.Call_GET_STATE, unacked)
	c.set(master.Call_GET_AGENTS, `{"type":"GET_AGENTS","get_agents":{"agents":[
	 {"agent_info":{"hostname":"host1","id":{"value":"m-S0"}},"active":false,"version":"1","drain_info":{"state":"DRAINING","config":{}}}]}}`)
	const want = "mezzo: host1: no tasks left; waiting for framework m-0001 (spark) to acknowledge; start it, or end it with `mezzo frameworks teardown m-0001`\n"
	if r := c.run("agents"); r.err != nil || r.stderr != want {
		t.Errorf("agents: %v, stderr:\n%s", r.err, r.stderr)
	}

	// `mezzo drain` keeps polling. Let the drain complete once the command has printed the message.
	printed := make(chan struct{})
	stderr := writerFunc(func(p []byte) (int, error) {
		if string(p) != want {
			t.Errorf("stderr = %q, want %q", p, want)
		}
		close(printed) // panics if the line is printed twice
		return len(p), nil
	})
	go func() {
		<-printed
		c.set(master.Call_GET_STATE, drainState("DRAINED"))
	}()
	wantOutput(t, executeWith(t, cli.Deps{Stderr: stderr}, "drain", "host1", "--master="+c.addr()), "m-S0\thost1\tDRAINED\n")
}

// TestDrainWaitsForServices checks that no command suggests to tear down the scheduler of a team's services.
func TestDrainWaitsForServices(t *testing.T) {
	c := maintenanceCluster(t)
	c.set(master.Call_GET_STATE, strings.NewReplacer("TASK_RUNNING", "TASK_KILLED", "m-0001", "services-1", `"spark"`, `"services"`).
		Replace(drainState("DRAINING")))
	const want = "mezzo: host1: no tasks left; waiting for the scheduler of services, which may still move volumes\n"
	if r := c.run("agents"); r.err != nil || r.stderr != want {
		t.Errorf("agents: %v, stderr:\n%s", r.err, r.stderr)
	}
}

// TestTeardown checks that `frameworks teardown` resolves a name to an ID, and rejects a missing or
// unknown name.
func TestTeardown(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_FRAMEWORKS, `{"type":"GET_FRAMEWORKS","get_frameworks":{
	 "frameworks":[{"framework_info":{"user":"","name":"spark","id":{"value":"m-0001"}},"active":false,"connected":false,"recovered":false}]}}`)
	wantOutput(t, c.run("frameworks", "teardown", "spark"), "m-0001\tENDED\n")
	c.wantCalls(`type: TEARDOWN teardown { framework_id { value: "m-0001" } }`)
	c.wantErrors([][2]string{
		{"frameworks|teardown", "missing FRAMEWORK"},
		{"frameworks|teardown|sparc", `framework "sparc": no such framework; ` + "`mezzo frameworks` lists all"},
	})
}

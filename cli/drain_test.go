package cli_test

// These tests run the drain and teardown commands against a fake master, and check
// their output and the calls that they send. In the tables, "|" separates arguments. The fake
// (fake_test.go) applies no changes, so every command sees the canned state below.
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

// drainCluster returns a fake cluster in which host1 is drained. Its agents are
// m-S0 on host1 (10.0.0.1), which runs one task, m-S1 on host2 (10.0.0.2), and n-S2 and n-S3, which
// share the host "twin" and have no address.
func drainCluster(t *testing.T) *cluster {
	t.Helper()
	c := policyCluster(t)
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

// TestDrain checks the call that `mezzo drain` sends and each possible outcome: the agent is
// drained, still draining, unreachable or reactivated.
func TestDrain(t *testing.T) {
	c := drainCluster(t)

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
	const call = `type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } max_grace_period { seconds: 1 nanos: 500000000 } job_deadline `
	c.wantCalls(call+`{ seconds: 3600 } }`, call+`{ seconds: 1 nanos: 500000000 } }`) // The second follows the check for new jobs.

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

// TestMachineCompletion checks shell completion for drain. MASTER_FLAG stands for the
// --master flag, and ":4" is cobra's directive not to complete file names.
func TestMachineCompletion(t *testing.T) {
	c := drainCluster(t)
	for typed, want := range map[string]string{
		"drain|MASTER_FLAG|m-S1|":         "m-S0\thost1 DRAINED\nn-S2\ttwin ACTIVE\nn-S3\ttwin ACTIVE\n:4\n",
		"drain|MASTER_FLAG|m-S1|--grace|": ":4\n",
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
	c := drainCluster(t)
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
	c := drainCluster(t)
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

package cli_test

// These tests cover tasks that `mezzo run` has not launched yet because no offer fits (see
// waiting.go).

import (
	"strings"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/cli"
)

const (
	// waitingFramework subscribed 10s before the tests' fixed time. Its label announces the task
	// web-aaaaaa, which it has not launched yet.
	waitingFramework = `{"framework_info":{"user":"","name":"mezzo run web","id":{"value":"fw-1"},"roles":["eng/web"],"labels":{"labels":[
	  {"key":"mezzo.waiting.web-aaaaaa","value":"cpus:1 mem:32MiB"}]}},"active":true,"connected":true,"recovered":false,"registered_time":{"nanoseconds":1799999990000000000}}`

	// Responses of the master's /roles endpoint. A limit on eng also applies to eng/web.
	noQuota    = `{"roles":[]}`
	smallQuota = `{"roles":[{"name":"eng","weight":1,"offered":{"cpus":0.5},"quota":{"role":"eng","limit":{"cpus":0.5},"consumed":{"cpus":0.5}}}]}`
	fullQuota  = `{"roles":[{"name":"eng","weight":1,"quota":{"role":"eng","limit":{"cpus":4,"mem":1024},"consumed":{"cpus":3.5,"mem":64}}}]}`
	memQuota   = `{"roles":[{"name":"eng/web","weight":1,"quota":{"role":"eng/web","limit":{"mem":16},"consumed":{}}}]}`
)

// waitingCluster returns a fake cluster in which task web-aaaaaa, in role eng/web, waits for 1 CPU
// and 32 MiB.
func waitingCluster(t *testing.T) *cluster {
	c := newCluster(t)
	// The state embeds the body of oneAgent (run_test.go), an idle agent that is large enough for
	// the task.
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_frameworks":{"frameworks":[`+waitingFramework+`]},
	 "get_agents":`+strings.TrimSuffix(strings.TrimPrefix(oneAgent, `{"type":"GET_AGENTS","get_agents":`), "}")+`}}`)
	c.set(master.Call_GET_FRAMEWORKS, `{"type":"GET_FRAMEWORKS","get_frameworks":{"frameworks":[`+waitingFramework+`]}}`)
	c.set(master.Call_GET_AGENTS, oneAgent)
	// If neither quota nor capacity explains the wait, commands show the first useful one of these
	// reasons. They skip "refused", which only means that `mezzo run` itself declined an offer.
	c.set(master.Call_EXPLAIN, `{"type":"EXPLAIN","explain":{"framework_id":{"value":"fw-1"},"name":"mezzo run web","offers_held":0,"standings":[{"role":"eng/web","reasons":[
	 {"why":"refused","agents":1,"detail":"the framework refused it"},{"why":"headroom for guarantees","agents":1,"detail":"2 CPUs are kept for ops"}]}]}}`)
	return c
}

// TestWaitingTasks checks that ps and explain show why a task is waiting, that logs and attach
// report that it has not started, and that kill cancels it by tearing down its framework.
func TestWaitingTasks(t *testing.T) {
	c := waitingCluster(t)
	for _, tc := range []struct{ roles, want string }{
		{smallQuota, "role eng may use 0.5 CPUs; this task wants 1"},
		{fullQuota, "role eng may use 4 CPUs and uses 3.5; this task wants 1"},
		{memQuota, "role eng/web may use 16MiB of memory; this task wants 32MiB"},
		{noQuota, "headroom for guarantees: 2 CPUs are kept for ops"},
	} {
		c.setRoles(tc.roles)
		inList := tc.want
		if tc.roles == noQuota { // only explain asks the allocator
			inList = "cpus:1 mem:32MiB is free, but no offer has come yet; other frameworks may be served first"
		}
		wantOutput(t, c.run("ps"), `
TASK        STATE    AGE  CPUS  MEM    AGENT  FRAMEWORK      MESSAGE
web-aaaaaa  WAITING  10s  1     32MiB  -      mezzo run web  `+inList+"\n")
		if r := c.run("explain", "web"); !strings.Contains(r.stdout, "\nIt waits for cpus:1 mem:32MiB: "+tc.want+".\n") {
			t.Errorf("explain: %v\n%s", r.err, r.stdout)
		}
		// If a quota limit is the cause, the advice is about the limit, and not about the declined offer.
		_, todo, _ := strings.Cut(c.run("explain", "web").stdout, "What to do:\n")
		if byQuota := tc.roles != noQuota; strings.Contains(todo, "quota limit:") != byQuota || strings.Contains(todo, "declined") == byQuota {
			t.Errorf("%s: the advice is:\n%s", tc.want, todo)
		}
	}
	r := c.run("run", "-d", "--name=web", "--image=x")
	if r.code != codeNotRun || !strings.Contains(r.err.Error(), "task web-aaaaaa has this name") {
		t.Errorf("a second run with the name: code %d, %v", r.code, r.err)
	}
	for _, verb := range []string{"logs", "attach"} {
		if r := c.run(verb, "web"); r.err == nil || r.err.Error() != "task web-aaaaaa: has not started yet; `mezzo ps` shows what it waits for" {
			t.Errorf("%s: %v", verb, r.err)
		}
	}
	wantOutput(t, c.run("kill", "web"), "web-aaaaaa\tKILLED\n")
	if last := c.operatorCalls[len(c.operatorCalls)-1]; last.GetTeardown().GetFrameworkId().GetValue() != "fw-1" {
		t.Errorf("last call %v, want TEARDOWN of framework fw-1", last)
	}
}

// TestRunWaits checks that `mezzo run` prints which quota its task exceeds, and announces the
// waiting task in a framework label. The task must later be launched under the announced ID.
func TestRunWaits(t *testing.T) {
	c := waitingCluster(t)
	c.setRoles(smallQuota)
	printed := make(chan string, 10)
	stderr := writerFunc(func(p []byte) (int, error) {
		printed <- string(p)
		return len(p), nil
	})
	c.script = func(s *subscription) { // plays the master once the command has subscribed
		labels := s.framework.GetLabels().GetLabels()
		if len(labels) != 1 || !strings.HasPrefix(labels[0].GetKey(), "mezzo.waiting.web-") || labels[0].GetValue() != "cpus:1 mem:32MiB" {
			t.Errorf("got labels %v, want one waiting label for task web", labels)
		}
		// Withhold the offer until the command has printed why it waits, which takes 3s
		// (noOfferAfter).
		if got := <-printed; got != "mezzo: waiting: role eng may use 0.5 CPUs; this task wants 1\n" {
			t.Errorf("got stderr %q, want the quota message", got)
		}
		task := s.launch()
		if id := "mezzo.waiting." + task.GetTaskId().GetValue(); id != labels[0].GetKey() {
			t.Errorf("launched %s, announced %s", id, labels[0].GetKey())
		}
		s.update(task.GetTaskId(), v1.TaskState_TASK_FINISHED, nil)
	}
	r := executeWith(t, cli.Deps{Stderr: stderr}, "run", "-q", "--role=eng/web", "--cpus=1",
		"--image=nginx", "--name=web", "--master="+c.addr())
	if r.code != 0 {
		t.Errorf("exit code %d: %v\n%s", r.code, r.err, r.stderr)
	}
}

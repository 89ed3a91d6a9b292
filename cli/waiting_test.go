package cli_test

// These tests cover tasks that `mezzo run` has not launched yet because no offer fits (see
// internal/resolve/waiting.go).

import (
	"errors"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services"
	"mezzo/cli"
	"mezzo/internal/testenv"
)

// waitingTask has waited for 10s at the tests' fixed time.
var waitingTask = services.WaitingTask{
	Framework: "services-1", Team: "eng/web", ID: "web-aaaaaa", Name: "web", Since: time.Unix(now-10, 0),
	Want: map[string]float64{"cpus": 1, "mem": 32},
}

const (
	// waitingFramework is that of waitingTask.
	waitingFramework = `{"framework_info":{"user":"","name":"services","principal":"team:eng/web","id":{"value":"services-1"},
	 "roles":["eng/web"]},"active":true,"connected":true,"recovered":false,"registered_time":{"nanoseconds":1799999990000000000}}`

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
	c.waiting.Store(&[]services.WaitingTask{waitingTask})
	// The state embeds the body of oneAgent (run_test.go), an idle agent that is large enough for
	// the task.
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_frameworks":{"frameworks":[`+waitingFramework+`]},
	 "get_agents":`+strings.TrimSuffix(strings.TrimPrefix(oneAgent, `{"type":"GET_AGENTS","get_agents":`), "}")+`}}`)
	c.set(master.Call_GET_FRAMEWORKS, `{"type":"GET_FRAMEWORKS","get_frameworks":{"frameworks":[`+waitingFramework+`]}}`)
	c.set(master.Call_GET_AGENTS, oneAgent)
	// If neither quota nor capacity explains the wait, commands show the first useful one of these
	// reasons. They skip "refused", which only means that the framework itself declined an offer.
	c.set(master.Call_EXPLAIN, `{"type":"EXPLAIN","explain":{"framework_id":{"value":"services-1"},"name":"services","offers_held":0,"standings":[{"role":"eng/web","reasons":[
	 {"why":"refused","agents":1,"detail":"the framework refused it"},{"why":"headroom for guarantees","agents":1,"detail":"2 CPUs are kept for ops"}]}]}}`)
	return c
}

// TestWaitingTasks checks that ps and explain show why a task is waiting, that logs and attach
// report that it has not started, and that kill ends its job.
func TestWaitingTasks(t *testing.T) {
	c := waitingCluster(t)
	for _, tc := range []struct{ roles, want string }{
		{smallQuota, "role eng may use 0.5 CPUs; this task wants 1"},
		{fullQuota, "role eng may use 4 CPUs and uses 3.5; this task wants 1"},
		{memQuota, "role eng/web may use 16MiB of memory; this task wants 32MiB"},
		{noQuota, "headroom for guarantees: 2 CPUs are kept for ops"},
	} {
		c.setRoles(tc.roles)
		wantOutput(t, c.run("ps"), `
TASK        STATE    AGE  CPUS  MEM    AGENT  MESSAGE
web-aaaaaa  WAITING  10s  1     32MiB  -      `+tc.want+"\n")
		if r := c.run("frameworks", "explain", "web"); !strings.Contains(r.stdout, "\nIt waits for cpus:1 mem:32MiB: "+tc.want+".\n") {
			t.Errorf("explain: %v\n%s", r.err, r.stdout)
		}
		// If a quota limit is the cause, the advice is about the limit, and not about the declined offer.
		_, todo, _ := strings.Cut(c.run("frameworks", "explain", "web").stdout, "What to do:\n")
		if byQuota := tc.roles != noQuota; strings.Contains(todo, "quota limit:") != byQuota || strings.Contains(todo, "declined") == byQuota {
			t.Errorf("%s: the advice is:\n%s", tc.want, todo)
		}
	}
	for _, verb := range []string{"logs", "attach"} {
		if r := c.run(verb, "web"); r.err == nil || r.err.Error() != "task web-aaaaaa: has not started yet; `mezzo ps` shows what it waits for" {
			t.Errorf("%s: %v", verb, r.err)
		}
	}
	wantOutput(t, c.run("kill", "web", "--team=eng/web"), "web-aaaaaa\tKILLED\n")
	if kill := <-c.kills; kill.ID != "web-aaaaaa" || kill.Team != "eng/web" {
		t.Errorf("got %+v, want a kill of the job", kill)
	}
}

// TestWatchShowsWhyATaskWaits checks that `ps --watch` has the allocator's reason too.
func TestWatchShowsWhyATaskWaits(t *testing.T) {
	c := waitingCluster(t)
	interrupted := errors.New("enough")
	var printed string
	stdout := writerFunc(func(p []byte) (int, error) {
		printed += string(p)
		if _, row, _ := strings.Cut(printed, "web-aaaaaa"); strings.Contains(row, "\n") {
			return 0, interrupted
		}
		return len(p), nil
	})
	executeWith(t, cli.Deps{Stdout: stdout}, "ps", "--watch", "--master="+c.addr())
	if !strings.HasSuffix(printed, "headroom for guarantees: 2 CPUs are kept for ops\n") {
		t.Errorf("got:\n%s", printed)
	}
}

// TestWaitingReplica checks that kill refuses a replica that has no task, and leaves its framework alone.
func TestWaitingReplica(t *testing.T) {
	c, replica := waitingCluster(t), waitingTask
	replica.ID, replica.Name, replica.Project, replica.Slot, replica.Why = "shop.db.1", "shop/db", "shop", 1, "its volume is away"
	c.waiting.Store(&[]services.WaitingTask{replica})
	if r := c.run("ps"); !strings.HasSuffix(r.stdout, " its volume is away\n") {
		t.Errorf("ps: %v\n%s", r.err, r.stdout)
	}
	c.wantErrors([][2]string{{"kill|shop.db.1", "`mezzo down shop/db` ends its wait"}})
	c.wantCalls()
}

// TestRunWaits checks that `mezzo run` prints which quota its task exceeds. With --detach it then leaves the job to the cluster.
func TestRunWaits(t *testing.T) {
	const why = "role eng may use 0.5 CPUs; this task wants 1\n"
	c := waitingCluster(t)
	c.setRoles(smallQuota)
	var stderr lockedBuffer
	c.play = func(j *fakeJob) {
		j.send(services.OneOffWaiting, nil)
		if j.r.URL.Query().Get("attach") == "true" { // The command prints why it waits after 3s (noOfferAfter).
			testenv.Until(t, "the run prints", func() bool { return stderr.String() != "" })
			j.launch().send("finished", nil)
		}
	}
	c.onSubmit = func(id string) {
		task := waitingTask
		task.ID = id
		c.waiting.Store(&[]services.WaitingTask{task})
	}
	r := executeWith(t, cli.Deps{Stderr: &stderr}, "run", "-q", "--image=nginx", "--master="+c.addr())
	if r.code != 0 || stderr.String() != "mezzo: waiting: "+why {
		t.Errorf("exit code %d: %v\n%s", r.code, r.err, stderr.String())
	}
	r = c.run("run", "-d", "--wait=0s", "--image=nginx")
	if r.code != 0 || r.stdout != c.submitted.Load().ID+"\n" || r.stderr != "mezzo: waiting in the cluster: "+why || len(c.kills) > 0 {
		t.Errorf("with --detach: %+v", r)
	}
}

// TestQueueExplainsLaterRows checks that a job which has started since the queue was read leaves the next rows their reasons.
func TestQueueExplainsLaterRows(t *testing.T) {
	c := waitingCluster(t)
	c.setRoles(smallQuota)
	c.queue.Jobs = []services.OneOff{
		{ID: "started", WaitsFor: services.WaitsForRoom, WaitReason: reasons.NoRoom},
		{ID: waitingTask.ID, WaitsFor: services.WaitsForRoom, WaitReason: reasons.NoRoom},
	}
	if r := c.run("queue"); !strings.HasSuffix(r.stdout, ": role eng may use 0.5 CPUs; this task wants 1\n") {
		t.Errorf("%v\n%s", r.err, r.stdout)
	}
}

// TestFollowWaitingTask checks that `mezzo logs -f` waits until a queued job starts, and then prints its output.
func TestFollowWaitingTask(t *testing.T) {
	c := waitingCluster(t)
	c.setSandbox("web-aaaaaa", "/box")
	c.write("/box/stdout", "eating\n")
	stderr := writerFunc(func(p []byte) (int, error) {
		if strings.Contains(string(p), "waiting for task web-aaaaaa to start") {
			c.waiting.Store(nil)
			c.set(master.Call_GET_STATE, strings.ReplaceAll(clusterState, "greedy-4444", "web-aaaaaa"))
		}
		return len(p), nil
	})
	wantOutput(t, executeWith(t, cli.Deps{Stderr: stderr}, "logs", "-f", "web-aaaaaa", "--master="+c.addr()), "eating\n")
}

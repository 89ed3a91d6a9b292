package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/cli"
	"mezzo/internal/testenv"
)

// front starts a server in front of c, and returns its address. intercept sees each operator call first,
// and returns true if it has responded. It sees a request for /views as GET_STATE.
func (c *cluster) front(intercept func(http.ResponseWriter, master.Call_Type) bool) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		call := &master.Call{}
		if r.Method == http.MethodPost && proto.Unmarshal(body, call) == nil && intercept(w, call.GetType()) {
			return
		}
		if strings.HasPrefix(r.URL.Path, "/views/") && intercept(w, master.Call_GET_STATE) {
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		c.server.Config.Handler.ServeHTTP(w, r)
	}))
	c.t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// TestFrozenFirstMaster checks that a change reaches the leader, once, although the first master is frozen.
func TestFrozenFirstMaster(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first := testenv.NewProxy(t, c.addr())
	first.Freeze()
	if r := execute(t, nil, "secret", "rm", "--force", "x", "--master="+first.Addr()+","+c.addr()); r.err != nil || len(c.operatorCalls) != 1 {
		t.Errorf("got %v after the calls %v", r.err, c.operatorCalls)
	}
}

// TestMasterIsStopping checks that a query is repeated when the leader steps down, but a change is not.
func TestMasterIsStopping(t *testing.T) {
	for line, want := range map[string]string{"ps": "<nil>", "secret rm --force x": "may or may not have been made"} {
		var calls atomic.Int64
		addr := newCluster(t).front(func(w http.ResponseWriter, _ master.Call_Type) bool {
			first := calls.Add(1) == 1
			if first {
				http.Error(w, "master is stopping", http.StatusServiceUnavailable)
			}
			return first
		})
		if r := execute(t, nil, append(strings.Fields(line), "--master="+addr)...); !strings.Contains(fmt.Sprint(r.err), want) {
			t.Errorf("%s: got %v, want %s", line, r.err, want)
		}
	}
}

// TestKillAcrossFailover checks that `mezzo kill` says that it waits for the agent, and repeats the kill
// when the agent has reported the task to the new leader.
func TestKillAcrossFailover(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(master.Call_GET_STATE, clusterState) // web-2222 runs on a1
	var kills atomic.Int64
	addr := c.front(func(_ http.ResponseWriter, call master.Call_Type) bool {
		if call == master.Call_KILL_TASK {
			state := strings.ReplaceAll(clusterState, "TASK_RUNNING", "TASK_KILLED")
			if kills.Add(1) == 1 {
				state = `{"get_state":{"get_agents":{"recovered_agents":[{"hostname":"host1","id":{"value":"a1"}}]}}}`
			}
			c.set(master.Call_GET_STATE, state)
		}
		return false
	})
	stderr := writerFunc(func(p []byte) (int, error) {
		if bytes.Contains(p, []byte("waiting for agent host1")) {
			c.set(master.Call_GET_STATE, clusterState)
		}
		return len(p), nil
	})
	wantOutput(t, executeWith(t, cli.Deps{Stderr: stderr}, "kill", "web-2222", "--master="+addr), "web-2222\tKILLED\n")
}

// TestTaskOfRecoveredAgent checks the commands for a task whose agent has not reregistered with a new leader. They wait
// for the agent, and never claim that the task does not exist, has ended or has not started.
func TestTaskOfRecoveredAgent(t *testing.T) {
	t.Parallel()
	const recovered = `{"get_state":{"get_agents":{"recovered_agents":[{"hostname":"host1","id":{"value":"a1"}}]},
	 "get_frameworks":{"frameworks":[` + waitingFramework + `]},
	 "get_tasks":{"completed_tasks":[
	  {"name":"db","task_id":{"value":"db-1"},"framework_id":{"value":"fw"},"agent_id":{"value":"a2"},"state":"TASK_FAILED"}]}}}`
	const notYet = "1 agent has not reregistered with the new leader yet"
	start := func(t *testing.T) *cluster {
		c := newCluster(t)
		c.set(master.Call_GET_STATE, recovered)
		c.waiting.Store(&[]services.WaitingTask{waitingTask})
		return c
	}
	// These commands try only once, so on a real clock a busy machine could make the master look silent.
	t.Run("without waiting", withFakeClock(func(t *testing.T) {
		c := start(t)
		for line, want := range map[string]string{
			"logs x": notYet, "exec x true": notYet, "kill x": notYet, "describe task x": notYet,
			"exec db true": notYet, "exec db-1 true": "has ended", "logs web-aaaaaa": notYet,
		} {
			r := executeWith(t, cli.Deps{LeaderTimeout: time.Nanosecond}, append([]string{"--master=" + c.addr()}, strings.Fields(line)...)...)
			if !strings.Contains(fmt.Sprint(r.err), want) {
				t.Errorf("%s: got %v, want %q", line, r.err, want)
			}
		}
	}))

	c := start(t)
	var polls atomic.Int64
	addr := c.front(func(_ http.ResponseWriter, call master.Call_Type) bool {
		if call == master.Call_GET_STATE && polls.Add(1) == 2 {
			c.set(master.Call_GET_STATE, strings.Replace(clusterState, `"name":"web"`, `"name":"db"`, 1))
		}
		return false
	})
	wantOutput(t, executeWith(t, cli.Deps{LeaderTimeout: time.Hour}, "kill", "--detach", "db", "--master="+addr), "web-2222\tRUNNING\n")
}

// TestTaskThatOnlyItsSchedulerKnows checks that a command waits for the agent of a task that the new leader lists as unknown.
func TestTaskThatOnlyItsSchedulerKnows(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(master.Call_GET_STATE, `{"get_state":{"get_agents":{"recovered_agents":[{"hostname":"host1","id":{"value":"a1"}}]}}}`)
	c.waiting.Store(&[]services.WaitingTask{{Framework: "fw", ID: "web-2222", Name: "web", Agent: "a1", Launched: true}})
	c.setSandbox("web-2222", "/box")
	c.write("/box/stdout", "back\n")
	var polls atomic.Int64
	addr := c.front(func(_ http.ResponseWriter, call master.Call_Type) bool {
		if call == master.Call_GET_STATE && polls.Add(1) == 4 {
			c.waiting.Store(nil)
			c.set(master.Call_GET_STATE, clusterState)
		}
		return false
	})
	wantOutput(t, executeWith(t, cli.Deps{LeaderTimeout: time.Hour}, "logs", "web-2222", "--master="+addr), "back\n")
}

// TestRunGivesUp checks that `mezzo run` reports a frozen master, even with -o json, and ends after
// --master-timeout.
func TestRunGivesUp(t *testing.T) {
	t.Parallel()
	for _, timeout := range []string{"0", "2s"} {
		t.Run(timeout, withFakeClock(func(t *testing.T) {
			c := newCluster(t)
			warned, warn := context.WithCancel(t.Context())
			defer warn()
			var frozen atomic.Bool // from the first watch until the warning
			mux := c.server.Config.Handler
			c.server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if frozen.Load() {
					<-warned.Done()
				}
				if r.Context().Err() == nil {
					mux.ServeHTTP(w, r)
				}
			})
			c.play = func(j *fakeJob) {
				if frozen.Swap(true) {
					j.launch().send("finished", nil)
				}
			}
			stderr := writerFunc(func(p []byte) (int, error) {
				if bytes.Contains(p, []byte("no leading master for ")) && json.Valid(p) {
					warn()
				}
				return len(p), nil
			})
			r := executeWith(t, cli.Deps{Stderr: stderr, LeaderTimeout: 5 * time.Second}, "run", "--master="+c.addr(), "--master-timeout="+timeout, "-o=json", "--image=x")
			gaveUp := r.code == codeNotRun && strings.Contains(r.err.Error(), "no leading master for 2s")
			if timeout == "0" && r.err != nil || timeout != "0" && !gaveUp {
				t.Errorf("exit code %d: %v", r.code, r.err)
			}
		}))
	}
}

// TestCommandsRefuseImpostor gives mallory's task the name of ann's service. Ann's commands must refuse that name.
func TestCommandsRefuseImpostor(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.addService()
	c.set(master.Call_GET_STATE, `{"get_state":{"get_frameworks":{"frameworks":[
	  {"framework_info":{"id":{"value":"f1"},"user":"u","name":"services","principal":"ann"},
	   "active":true,"connected":true,"recovered":false},
	  {"framework_info":{"id":{"value":"f2"},"user":"u","name":"run","principal":"mallory"},
	   "active":true,"connected":true,"recovered":false}]},
	 "get_tasks":{"tasks":[
	  {"name":"shop/db","task_id":{"value":"t1"},"framework_id":{"value":"f1"},"agent_id":{"value":"a1"},"state":"TASK_RUNNING",
	   "labels":{"labels":[{"key":"mezzo.slot","value":"1"}]}},
	  {"name":"db.1","task_id":{"value":"t2"},"framework_id":{"value":"f2"},"agent_id":{"value":"a1"},"state":"TASK_RUNNING"}]}}}`)
	for _, line := range []string{"exec db.1 true", "logs db.1", "kill -d db.1"} {
		r := executeWith(t, cli.Deps{}, append([]string{"--master=" + c.addr()}, strings.Fields(line)...)...)
		if !strings.Contains(fmt.Sprint(r.err), "names both") {
			t.Errorf("%s: got %v, want a refusal", line, r.err)
		}
	}
}

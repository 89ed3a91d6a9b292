package cli_test

// These tests cover the output of jobs whose first launches were blocked.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/cli"
)

const (
	filmFramework = services.FrameworkPrefix + "film"
	blockedStatus = `"reason":"REASON_CONTAINER_LAUNCH_FAILED","message":"no space",
		"labels":{"labels":[{"key":"` + labels.Reason + `","value":"launch_blocked"}]}`
)

// jobTask returns a task of a one-off job named render, with one status that is age seconds old and has further fields.
func jobTask(id, state string, age int, fields string) string {
	return fmt.Sprintf(`{"name":"render","task_id":{"value":%q},"framework_id":{"value":%q},"agent_id":{"value":"a1"},"state":%q,
		"labels":{"labels":[{"key":%q,"value":"1"}]},"statuses":[{"task_id":{"value":%[1]q},"state":%[3]q,"timestamp":%[5]d,%[6]s}]}`,
		id, filmFramework, state, labels.OneOff, now-age, fields)
}

func (c *cluster) setJobTasks(live string, ended ...string) {
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_agents":{"agents":[{"active":true,"version":"1","pid":"slave(1)@AGENT",
		"agent_info":{"hostname":"host1","id":{"value":"a1"}}}]},
		"get_frameworks":{"frameworks":[{"framework_info":{"id":{"value":"`+filmFramework+`"},"name":"services","user":"","principal":"team:film"},
		"active":true,"connected":true,"recovered":false}]},"get_tasks":{"tasks":[`+live+`],"completed_tasks":[`+strings.Join(ended, ",")+`]}}}`)
}

// TestFollowBlockedJob checks that `mezzo logs -f` waits for the launch that starts the program.
func TestFollowBlockedJob(t *testing.T) {
	t.Parallel()
	blocked := jobTask("job", "TASK_FAILED", 20, blockedStatus)
	for name, first := range map[string][]string{
		"blocked":  {"", blocked},
		"starting": {jobTask("job", "TASK_STARTING", 30, `"message":""`)},
		"unknown":  {jobTask("job", "TASK_UNKNOWN", 30, `"message":""`)},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.queue.Jobs = []services.OneOff{{ID: "job", State: "starting", FrameworkID: filmFramework}}
			c.setJobTasks(first[0], first[1:]...)
			c.setSandbox("job", "/box")
			c.write("/box/stdout", "")
			waits := make(chan struct{})
			stderr := writerFunc(func(p []byte) (int, error) {
				if strings.Contains(string(p), "waiting for task job to start") {
					close(waits)
				}
				return len(p), nil
			})
			done := make(chan result, 1)
			go func() { done <- executeWith(t, cli.Deps{Stderr: stderr}, "logs", "-f", "job", "--master="+c.addr()) }()
			select {
			case r := <-done:
				t.Fatalf("it does not wait: %+v", r)
			case <-waits:
			}
			c.write("/box/stdout", "scene\n")
			c.setJobTasks("", blocked, jobTask("job", "TASK_FINISHED", 10, `"message":""`))
			wantOutput(t, <-done, "scene\n")
		})
	}
}

// TestLogsLeaveOutBlockedAttempts checks that an attempt that never started is no error beside the one that has run.
func TestLogsLeaveOutBlockedAttempts(t *testing.T) {
	t.Parallel()
	c, at := newCluster(t), time.Unix(now, 0)
	c.setJobTasks("", jobTask("gang.0", "TASK_FAILED", 20, blockedStatus), jobTask("gang.0~2", "TASK_FINISHED", 10, `"message":""`))
	c.set(master.Call_GET_HISTORY, `{"get_history":{}}`)
	c.queue.Jobs = []services.OneOff{
		{ID: "gang.0", State: "finished", FrameworkID: filmFramework, AgentID: "a1", Retried: 1, Started: at, Ended: at},
		{ID: "gang", Name: "render", Gang: true, Array: services.ArrayStatus{Count: 1}, Ended: at},
	}
	for id, text := range map[string]string{"gang.0": "", "gang.0~2": "scene\n"} {
		c.setSandbox(id, "/"+id)
		c.write("/"+id+"/stdout", text)
	}
	for _, ref := range []string{"gang", "gang.0"} {
		if r := c.run("logs", "--since=1h", "--timestamps", ref); r.err != nil || !strings.HasSuffix(r.stdout, "scene\n") {
			t.Errorf("%s: %+v", ref, r)
		}
	}
}

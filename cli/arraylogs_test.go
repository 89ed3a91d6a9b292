package cli_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/cli"
)

// arrayElements exceeds the tasks that `mezzo logs` reads or follows at one time.
const arrayElements = 50

// newArray returns a cluster with the ended array frames-1, and the output of `mezzo logs` for it. Its last row is the array.
func newArray(t *testing.T) (c *cluster, lines []string) {
	c = newCluster(t)
	var tasks []string
	at := time.Unix(now, 0)
	for i := range arrayElements {
		id := services.ElementID("frames-1", i)
		tasks = append(tasks, `{"name":"frames","task_id":{"value":"`+id+`"},"framework_id":{"value":"fw"},"agent_id":{"value":"a1"},
			"state":"TASK_FINISHED"}`)
		c.queue.Jobs = append(c.queue.Jobs, services.OneOff{ID: id, State: "finished", FrameworkID: "fw", AgentID: "a1", Started: at, Ended: at})
		c.setSandbox(id, "/"+id)
		c.write("/"+id+"/stdout", fmt.Sprintln("scene", i))
		lines = append(lines, fmt.Sprintf("%-9s | scene %d\n", fmt.Sprint("frames.", i), i))
	}
	whole := services.OneOff{ID: "frames-1", Name: "frames", Team: "film", Array: services.ArrayStatus{Count: arrayElements}, Ended: at}
	whole.FrameworkID, whole.Submitted = "fw", at
	c.queue.Jobs = append(c.queue.Jobs, whole)
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_agents":{"agents":[{"active":true,"version":"1","pid":"slave(1)@AGENT",
		"agent_info":{"hostname":"host1","id":{"value":"a1"}}}]},
		"get_frameworks":{"completed_frameworks":[{"framework_info":{"id":{"value":"fw"},"name":"f","user":"","principal":"team:film"},
		"active":false,"connected":false,"recovered":false}]},"get_tasks":{"completed_tasks":[`+strings.Join(tasks, ",")+`]}}}`)
	return c, lines
}

// TestArrayLogs checks that the elements come in order, and that one without output hides no other.
func TestArrayLogs(t *testing.T) {
	t.Parallel()
	c, lines := newArray(t)
	wantOutput(t, c.run("logs", "frames-1"), strings.Join(lines, ""))

	closed := writerFunc(func([]byte) (int, error) { return 0, syscall.EPIPE })
	if r := executeWith(t, cli.Deps{Stdout: closed}, "logs", "frames-1", "--master="+c.addr()); r.err == nil {
		t.Errorf("a closed pipe gives no error: %+v", r)
	}

	c.setSandbox("frames-1.3", "")
	r := c.run("logs", "frames-1")
	if r.stdout != strings.Join(slices.Delete(lines, 3, 4), "") || !strings.Contains(fmt.Sprint(r.err), "frames.3: ") {
		t.Errorf("without the output of element 3: %+v", r)
	}
}

// TestArrayLogsNextMorning checks that the command finds the tasks of elements whose agent the queue has forgotten.
func TestArrayLogsNextMorning(t *testing.T) {
	t.Parallel()
	c, lines := newArray(t)
	for i, job := range c.queue.Jobs[:arrayElements] {
		c.queue.Jobs[i] = services.OneOff{ID: job.ID, State: job.State, Ended: job.Ended, Summarized: true}
	}
	wantOutput(t, c.run("logs", "frames-1"), strings.Join(lines, ""))
	wantOutput(t, c.run("logs", "frames-1.7"), "scene 7\n")
}

// TestArrayLogsFollow checks that -f prints each element once: those that run, those beyond its limit, and those that start later.
func TestArrayLogsFollow(t *testing.T) {
	t.Parallel()
	c, lines := newArray(t)
	last := slices.Clone(c.queue.Jobs)
	for i := range c.queue.Jobs {
		job := &c.queue.Jobs[i]
		job.State, job.Ended = "running", time.Time{}
		if i >= 40 {
			job.State, job.AgentID, job.Started = services.OneOffWaiting, "", time.Time{}
		}
	}
	c.afterQueue = func() { c.queue.Jobs = last }
	r := c.run("logs", "-f", "frames-1")
	got := slices.Sorted(strings.Lines(r.stdout))
	slices.Sort(lines)
	if r.err != nil || !slices.Equal(got, lines) {
		t.Errorf("logs -f: %+v", r)
	}
}

// TestArrayLogsUnlisted has running elements that the queue's list of a large array leaves out.
func TestArrayLogsUnlisted(t *testing.T) {
	t.Parallel()
	c, lines := newArray(t)
	whole, framework := c.queue.Jobs[arrayElements], services.FrameworkPrefix+"film"
	whole.Ended, whole.Array.Launched, whole.FrameworkID = time.Time{}, arrayElements, framework
	c.queue = services.Queue{Jobs: []services.OneOff{whole}, Whole: &whole, Omitted: arrayElements}
	var tasks []string
	for i := range arrayElements {
		tasks = append(tasks, fmt.Sprintf(`{"name":"frames","task_id":{"value":"frames-1.%d"},"framework_id":{"value":%q},
			"agent_id":{"value":"a1"},"state":"TASK_RUNNING","labels":{"labels":[{"key":%q,"value":"1"},{"key":%q,"value":"frames-1"}]}}`,
			i, framework, labels.OneOff, labels.Array))
	}
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE","get_state":{"get_agents":{"agents":[{"active":true,"version":"1","pid":"slave(1)@AGENT",
		"agent_info":{"hostname":"host1","id":{"value":"a1"}}}]},
		"get_frameworks":{"frameworks":[{"framework_info":{"id":{"value":"`+framework+`"},"name":"services","user":"","principal":"team:film"},
		"active":true,"connected":true,"recovered":false}]},"get_tasks":{"tasks":[`+strings.Join(tasks, ",")+`]}}}`)
	wantOutput(t, c.run("logs", "frames-1"), strings.Join(lines, ""))
}

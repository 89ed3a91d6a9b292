package master_test

// Goal: GET_HISTORY returns what agents keep of ended tasks, the newest first, and
// names every agent that did not answer. Method: agents of the test answer.

import (
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/codec"
	"mezzo/api/features"
	"mezzo/api/history"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	masterapi "mezzo/api/mesos/v1/master"
)

// historian registers an agent that answers each query with these records.
func historian(a *testAgent, records ...*history.Record) {
	go func() {
		for m := range a.heard {
			if q := m.GetHistoryQuery(); q != nil {
				_ = a.stream.Send(&link.FromAgent{Message: &link.FromAgent_HistoryAnswer{HistoryAnswer: &link.HistoryAnswer{Number: q.GetNumber(), Records: records}}})
			}
		}
	}()
}

func ended(task string, second int64) *history.Record {
	return &history.Record{
		ContainerId: &task,
		Ended:       &v1.TimeInfo{Nanoseconds: proto.Int64(second * 1e9)},
		Task: &v1.Task{
			Name: &task, TaskId: &v1.TaskID{Value: &task}, FrameworkId: &v1.FrameworkID{Value: proto.String("f")},
			AgentId: &v1.AgentID{Value: proto.String("a")}, State: v1.TaskState_TASK_FAILED.Enum(),
		},
	}
}

func TestHistory(t *testing.T) {
	m := start(t, nil)
	with := func(host string) *testAgent {
		hello := helloOf(t, host, "cpus:1;mem:64")
		hello.Features = features.Link.Speaking("test")
		a := attach(t, m, hello)
		a.id = a.next().GetWelcome().GetAgentId()
		return a
	}
	one, two := with("one"), with("two")
	historian(one, ended("oldest", 1), ended("newest", 9), &history.Record{})
	historian(two, ended("middle", 5))
	register(t, m, "old", "cpus:1;mem:64")

	ask := func(call *masterapi.Call_GetHistory) (tasks []string, h *masterapi.Response_GetHistory) {
		t.Helper()
		out, status := operator(t, m, &masterapi.Call{Type: masterapi.Call_GET_HISTORY.Enum(), GetHistory: call})
		if status != http.StatusOK {
			t.Fatalf("status %d", status)
		}
		for _, r := range out.GetGetHistory().GetRecords() {
			tasks = append(tasks, r.GetTask().GetTaskId().GetValue())
		}
		return tasks, out.GetGetHistory()
	}
	tasks, h := ask(nil)
	if len(tasks) != 3 || tasks[0] != "newest" || tasks[1] != "middle" || tasks[2] != "oldest" || h.GetMore() {
		t.Errorf("tasks %v, more %v", tasks, h.GetMore())
	}
	if u := h.GetUnheard(); len(u) != 1 || h.GetUnheardCount() != 1 || u[0].GetHostname() != "old" || u[0].GetWhy() != "its release keeps no history of ended tasks" {
		t.Errorf("unheard %v", u)
	}
	if tasks, h = ask(&masterapi.Call_GetHistory{Query: &history.Query{Limit: proto.Uint32(2)}}); len(tasks) != 2 || tasks[1] != "middle" || !h.GetMore() {
		t.Errorf("two newest: %v, more %v", tasks, h.GetMore())
	}
	stranger := &v1.AgentID{Value: proto.String("stranger")}
	tasks, h = ask(&masterapi.Call_GetHistory{AgentIds: []*v1.AgentID{two.id, stranger}})
	if len(tasks) != 1 || len(h.GetUnheard()) != 1 || h.GetUnheard()[0].GetAgentId().GetValue() != "stranger" {
		t.Errorf("of one agent: %v, unheard %v", tasks, h.GetUnheard())
	}
	for _, q := range []*history.Query{
		{Limit: proto.Uint32(1 << 30)},
		{Task: proto.String(strings.Repeat("x", 256))}, // it would go to every agent
		{FrameworkId: &v1.FrameworkID{Value: proto.String(strings.Repeat("x", 256))}},
	} {
		if _, status := operator(t, m, &masterapi.Call{Type: masterapi.Call_GET_HISTORY.Enum(), GetHistory: &masterapi.Call_GetHistory{Query: q}}); status != http.StatusBadRequest {
			t.Errorf("a query without bounds: status %d", status)
		}
	}
}

// TestHistoryOfTenants: a tenant sees its ended tasks after the master has forgotten their framework, and another
// tenant does not, even with that framework's ID. A viewer sees them without their output.
func TestHistoryOfTenants(t *testing.T) {
	m := start(t, closed(t, ""))
	hello := helloOf(t, "one", "cpus:1;mem:64")
	hello.Features = features.Link.Speaking("test")
	a := attach(t, m, hello)
	a.next()
	record := ended("private", 1)
	record.Principal, record.Stdout = new("web"), &history.Output{}
	historian(a, record)
	subscribe(t, m, codec.JSON, &v1.FrameworkInfo{Id: record.Task.FrameworkId}, "ads", "a")
	for login, want := range map[string][2]bool{"web:w": {true, true}, "ann:x": {true, false}, "ads:a": {}} {
		_, got := post(t, "http://"+login+"@"+m.Addr()+"/api/v1", map[string]string{"Content-Type": "application/json"},
			[]byte(`{"type":"GET_HISTORY","get_history":{"query":{"output":true}}}`))
		if [2]bool{strings.Contains(got, "private"), strings.Contains(got, "stdout")} != want {
			t.Errorf("%s gets %s", login, got)
		}
	}
}

package views

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/intake"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/wire/history"
	"mezzo/client/inprocess"
)

// own returns the master of this process. All its checks apply to the requests of a caller.
func (t *term) own() inprocess.Master { return inprocess.Master{Handler: t.master, Component: "views"} }

// operate makes a call of the operator API for the caller.
//
// Errors: those of inprocess.Plain.
func (c *call) operate(call *master.Call) (*master.Response, error) {
	return c.own().Call(c.ctx, c.caller, call)
}

// ofServices answers a request of the API for services.
func (c *call) ofServices() *answer {
	leave, err := intake.ExtraTurn(c.ctx)
	if err != nil {
		return failure(err)
	}
	defer leave()
	body, err := c.own().Get(c.ctx, c.caller, c.text)
	if err != nil {
		return failure(err)
	}
	return &answer{status: http.StatusOK, body: bytes.TrimSpace(body)}
}

// An explanation is reused for a time that grows with the cluster.
const (
	explainReuse         = time.Second
	explainReusePerAgent = time.Millisecond
)

// readExplanation returns the answer to EXPLAIN for framework c.query.ID, or nil unless it is registered.
func (c *call) readExplanation(registered bool) (*master.Response_Explain, error) {
	if !registered {
		return nil, nil
	}
	explain := &master.Call_Explain{FrameworkId: &v1.FrameworkID{Value: &c.query.ID}}
	if c.query.Role != "" {
		explain.Role = &c.query.Role
	}
	if c.query.Agent != "" {
		explain.AgentId = &v1.AgentID{Value: &c.query.Agent}
	}
	key := fmt.Sprintf("%q %q %q", c.query.ID, c.query.Role, c.query.Agent)
	return reuse(c, &c.explanations, key, func() (r result[*master.Response_Explain]) {
		resp, err := c.explaining.operate(c, &master.Call{Type: master.Call_EXPLAIN.Enum(), Explain: explain})
		r.value, r.err, r.bytes, r.reuse = resp.GetExplain(), err, proto.Size(resp), explainReuse+c.perAgent(explainReusePerAgent)
		return r
	})
}

// How long the agents' records are reused. A call that names no agent is sent to each of them.
const (
	recordReuse          = time.Minute
	archiveReuse         = 2 * time.Second
	archiveReusePerAgent = 30 * time.Millisecond
)

// askAgents makes the call GET_HISTORY. framework and agent may be empty.
func (c *call) askAgents(q *history.Query, framework, agent string) result[*master.Response_GetHistory] {
	getHistory, reuse := &master.Call_GetHistory{Query: q}, archiveReuse
	if framework != "" {
		q.FrameworkId = &v1.FrameworkID{Value: &framework}
	}
	operate := (*call).operate
	if agent != "" {
		getHistory.AgentIds = []*v1.AgentID{{Value: &agent}}
	} else {
		reuse += c.perAgent(archiveReusePerAgent)
		operate = c.askingAll.operate
	}
	resp, err := operate(c, &master.Call{Type: master.Call_GET_HISTORY.Enum(), GetHistory: getHistory})
	if err != nil {
		reuse = archiveReuse
	}
	return result[*master.Response_GetHistory]{value: resp.GetGetHistory(), err: err, bytes: 4 * proto.Size(resp), reuse: reuse}
}

// readArchive returns the newest records of ended tasks that the caller may see. The agents apply the filters that they can.
func (c *call) readArchive() (*master.Response_GetHistory, error) {
	q := &history.Query{}
	if task := cmp.Or(c.query.Name, c.query.Prefix); task != "" {
		q.Task = &task
	}
	if c.recordsSince.Unix() > 0 {
		q.Since = &v1.TimeInfo{Nanoseconds: proto.Int64(c.recordsSince.UnixNano())}
	}
	key := fmt.Sprintf("%q %q %q %d", c.query.Framework, c.query.Agent, q.GetTask(), q.GetSince().GetNanoseconds())
	return reuse(c, &c.records, key, func() result[*master.Response_GetHistory] { return c.askAgents(q, c.query.Framework, c.query.Agent) })
}

// incomplete explains why h may lack records.
func incomplete(h *master.Response_GetHistory) string {
	if h.GetMore() {
		return strings.TrimSpace(unheard(h) + " The agents have older records too: narrow the list to see them.")
	}
	return unheard(h)
}

// unheard names the agents that did not send their records, if there are any.
func unheard(h *master.Response_GetHistory) string {
	const maxNamed = 3
	var names []string
	for _, a := range h.GetUnheard()[:min(len(h.GetUnheard()), maxNamed)] {
		names = append(names, fmt.Sprintf("%.255s (%.255s)", cmp.Or(a.GetHostname(), a.GetAgentId().GetValue()), a.GetWhy()))
	}
	if more := int(h.GetUnheardCount()) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	if len(names) == 0 {
		return ""
	}
	return "Some agents did not send their records of ended tasks: " + strings.Join(names, ", ") + "."
}

// maxNamesakes is how many records readRecords asks for.
const maxNamesakes = 100

// readRecords returns the newest records, with their output, of the tasks that have ref as their ID, as their name, or as the
// beginning of their ID. The limit drops them in the reverse order. The other arguments may be empty. container is as for recordOf.
func (c *call) readRecords(ref, framework, agent, container string) (*master.Response_GetHistory, error) {
	key := fmt.Sprintf("%q %q %q %q", ref, framework, agent, container)
	return reuse(c, &c.taskRecords, key, func() result[*master.Response_GetHistory] {
		r := c.askAgents(&history.Query{Task: &ref, Limit: proto.Uint32(maxNamesakes), Output: proto.Bool(true)}, framework, agent)
		if recordOf(r.value, ref, container) != nil {
			r.reuse = max(r.reuse, recordReuse)
		}
		return r
	})
}

// recordOf returns the newest record of the task with that ID, or nil. container may be empty.
func recordOf(h *master.Response_GetHistory, id, container string) *history.Record {
	for _, r := range h.GetRecords() {
		// A task ID can be used again, and the agent may not have written the record of the latest run yet.
		sameRun := container == "" || r.GetContainerId() == "" || strings.Contains(container, r.GetContainerId())
		if r.GetTask().GetTaskId().GetValue() == id && sameRun {
			return r
		}
	}
	return nil
}

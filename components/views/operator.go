package views

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/codec"
	"mezzo/api/errs"
	"mezzo/api/history"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/services"
	"mezzo/internal/liveness"
)

// recorder is an http.ResponseWriter that keeps the response.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (r *recorder) Header() http.Header         { return r.header }
func (r *recorder) WriteHeader(status int)      { r.status = status }
func (r *recorder) Write(b []byte) (int, error) { return r.body.Write(b) }

// ask passes a request of caller to this master's HTTP API, so all its checks apply. It posts body, unless that is nil.
//
// Errors: the master's text, with the class of its status.
func (t *term) ask(ctx context.Context, caller access.Caller, target string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(guard.ActingAs(ctx, caller), liveness.CallTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+target, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Invalid)
	}
	r.RemoteAddr = "views"
	if body != nil {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", codec.Protobuf.ContentType())
		r.Header.Set("Accept", codec.Protobuf.ContentType())
	}
	w := &recorder{header: http.Header{}, status: http.StatusOK}
	t.master.ServeHTTP(w, r)
	if w.status == http.StatusOK {
		return w.body.Bytes(), nil
	}
	text := strings.TrimSpace(w.body.String())
	var refusal services.Refusal
	if json.Unmarshal(w.body.Bytes(), &refusal) == nil && len(refusal.Problems) > 0 {
		text = refusal.Problems[0].Message
	}
	for _, s := range statuses {
		if s.Status == w.status {
			return nil, fmt.Errorf("%.1000s: %w", text, s.Class)
		}
	}
	return nil, fmt.Errorf("%.1000s: %w", text, errs.Unavailable)
}

// operate makes a call of the operator API for the caller.
//
// Errors: those of ask.
func (c *call) operate(call *master.Call) (*master.Response, error) {
	body, err := codec.Protobuf.Marshal(call)
	if err == nil {
		body, err = c.ask(c.ctx, c.caller, "/api/v1", body)
	}
	if err != nil {
		return nil, err
	}
	resp := &master.Response{}
	return resp, codec.Protobuf.Unmarshal(body, resp)
}

// ofServices answers a request of the API for services.
func (c *call) ofServices() *answer {
	body, err := c.ask(c.ctx, c.caller, c.text, nil)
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
	return c.explanations.get(c.ctx, c.personal(c.query.ID), 0, func() (r result[*master.Response_Explain]) {
		resp, err := c.explaining.operate(c, &master.Call{
			Type: master.Call_EXPLAIN.Enum(), Explain: &master.Call_Explain{FrameworkId: &v1.FrameworkID{Value: &c.query.ID}},
		})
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

// readArchive returns the newest records of ended tasks that the caller may see.
func (c *call) readArchive() (*master.Response_GetHistory, error) {
	framework, agent := c.query.Framework, c.query.Agent
	return c.records.get(c.ctx, c.personal(fmt.Sprintf("%q %q", framework, agent)), 0, func() result[*master.Response_GetHistory] {
		return c.askAgents(&history.Query{}, framework, agent)
	})
}

func incomplete(h *master.Response_GetHistory) string {
	var notes []string
	if n := h.GetUnheardCount(); n > 0 && len(h.GetUnheard()) > 0 {
		first := h.GetUnheard()[0]
		notes = append(notes, fmt.Sprintf("%d of the agents did not answer, such as %s: %s.", n, first.GetHostname(), first.GetWhy()))
	}
	if h.GetMore() {
		notes = append(notes, "The agents have older records too: name an agent or a framework.")
	}
	return strings.Join(notes, " ")
}

// maxNamesakes is how many records readRecord asks for. Agents also return those whose ID only begins with the wanted one.
const maxNamesakes = 100

// readRecord returns the newest record of task c.query.ID with its output, or nil. Any argument may be empty.
func (c *call) readRecord(framework, agent, container string) (*history.Record, error) {
	key := c.personal(fmt.Sprintf("%q %q %q %q", c.query.ID, framework, agent, container))
	return c.taskRecords.get(c.ctx, key, 0, func() result[*history.Record] {
		all := c.askAgents(&history.Query{Task: &c.query.ID, Limit: proto.Uint32(maxNamesakes), Output: proto.Bool(true)}, framework, agent)
		for _, r := range all.value.GetRecords() {
			// A task ID can be used again, and the agent may not have written the record of the latest run yet.
			sameRun := container == "" || r.GetContainerId() == "" || strings.Contains(container, r.GetContainerId())
			if r.GetTask().GetTaskId().GetValue() == c.query.ID && sameRun {
				return result[*history.Record]{value: r, bytes: 4 * proto.Size(r), reuse: max(all.reuse, recordReuse)}
			}
		}
		return result[*history.Record]{err: all.err, reuse: all.reuse}
	})
}

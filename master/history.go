package master

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"mezzo/api/history"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/errs"
	"mezzo/master/core"
)

// Agents keep the history of the tasks that ended on them. Masters have no copy, so a
// failover loses nothing: GET_HISTORY asks all agents at once, and names those that did
// not answer.

const (
	// historyTimeout is how long agents have to answer, all together.
	historyTimeout = 5 * time.Second
	// maxHistoryCalls are answered at the same time; others wait, at most
	// historyTimeout.
	maxHistoryCalls = 4
	// historyFanOut is how many agents are asked at the same time by one call.
	historyFanOut = 64
	// maxHistoryBytes bounds an answer.
	maxHistoryBytes = 16 << 20
	// maxUnheard is how many silent agents an answer names.
	maxUnheard = 100
	// maxHistoryAgents may be named in a call. One that names none asks all.
	maxHistoryAgents = 1000
	// maxIDBytes bounds an id or a name in a query.
	maxIDBytes = 255
)

// queries are the queries that agents have not answered yet.
type queries struct {
	calls chan struct{} // holds one token for each GET_HISTORY under way

	mu      sync.Mutex
	waiting map[uint64]chan<- *link.HistoryAnswer // by number; capacity 1
}

func newQueries() *queries {
	return &queries{calls: make(chan struct{}, maxHistoryCalls), waiting: map[uint64]chan<- *link.HistoryAnswer{}}
}

// begin returns a number for a query, which other agents can't guess, and the channel
// for its answer. end removes the query.
func (q *queries) begin() (number uint64, answer <-chan *link.HistoryAnswer, end func()) {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand
	number = binary.BigEndian.Uint64(b[:])
	c := make(chan *link.HistoryAnswer, 1)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting[number] = c
	return number, c, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.waiting, number)
	}
}

// answered passes an agent's answer to the call that waits for it, or drops it if none does.
func (q *queries) answered(a *link.HistoryAnswer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c, ok := q.waiting[a.GetNumber()]; ok {
		c <- a
		delete(q.waiting, a.GetNumber())
	}
}

// getHistory is the GET_HISTORY call.
func (m *Master) getHistory(ctx context.Context, call *master.Call_GetHistory) (*master.Response, error) {
	query := call.GetQuery()
	if query == nil {
		query = &history.Query{}
	}
	if err := checkHistory(call, query); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	select {
	case m.queries.calls <- struct{}{}:
		defer func() { <-m.queries.calls }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%d other GET_HISTORY calls are under way: %w", maxHistoryCalls, errs.Exhausted)
	}
	l := m.loop()
	s, err := l.read()
	if err != nil {
		return nil, err
	}
	asked, unheard := historians(s, call.GetAgentIds())
	out := gathered{limit: query.Most()}
	var g errgroup.Group
	g.SetLimit(historyFanOut)
	for _, a := range asked {
		g.Go(func() error {
			answer, err := m.askAgent(ctx, l, ids.AgentID(a.GetAgentId().GetValue()), out.narrow(query))
			if err != nil {
				a.Why = proto.String(errs.Text(err))
				out.missed(a)
				return nil
			}
			out.add(answer)
			return nil
		})
	}
	_ = g.Wait() // it has no errors: out has the agents that did not answer
	for _, a := range unheard {
		out.missed(a)
	}
	return &master.Response{Type: master.Response_GET_HISTORY.Enum(), GetHistory: out.answer()}, nil
}

// checkHistory returns an error if a query is too large to be sent to every agent.
func checkHistory(call *master.Call_GetHistory, q *history.Query) error {
	for _, b := range []struct {
		field      string
		have, most int
	}{
		{"get_history.query.limit", int(q.GetLimit()), history.MaxLimit},
		{"length of get_history.query.task", len(q.GetTask()), maxIDBytes},
		{"length of get_history.query.framework_id", len(q.GetFrameworkId().GetValue()), maxIDBytes},
		{"number of get_history.agent_ids", len(call.GetAgentIds()), maxHistoryAgents},
	} {
		if b.have > b.most {
			return fmt.Errorf("%s is %d, more than %d: %w", b.field, b.have, b.most, errs.Invalid)
		}
	}
	return nil
}

// historians returns the agents to ask, and the others with the reason why they can't be asked.
func historians(s *core.Snapshot, only []*v1.AgentID) (asked, unheard []*master.Response_GetHistory_Unheard) {
	named := map[string]bool{}
	for _, id := range only {
		named[id.GetValue()] = true
	}
	wanted := func(id *v1.AgentID) bool { return len(only) == 0 || named[id.GetValue()] }
	place := func(host string, port int32) string { return fmt.Sprint(host, ":", port) }
	there := map[string]bool{}
	known := map[string]bool{}
	entry := func(id *v1.AgentID, host *string, why string) *master.Response_GetHistory_Unheard {
		known[id.GetValue()] = true
		return &master.Response_GetHistory_Unheard{AgentId: id, Hostname: host, Why: &why}
	}
	for i := range s.Agents {
		info := s.Agents[i].Info
		there[place(info.GetHostname(), info.GetPort())] = true
		if wanted(info.GetId()) {
			asked = append(asked, entry(info.GetId(), info.Hostname, ""))
		}
	}
	for _, info := range s.Recovered {
		if wanted(info.GetId()) {
			unheard = append(unheard, entry(info.GetId(), info.Hostname, "it has not returned since the last failover"))
		}
	}
	for _, a := range s.Unreachable {
		// A new agent at the same place has the old one's records.
		if wanted(a.Info.GetId()) && (len(only) > 0 || !there[place(a.Info.GetHostname(), a.Info.GetPort())]) {
			unheard = append(unheard, entry(a.Info.GetId(), a.Info.Hostname, "it is unreachable"))
		}
	}
	for _, id := range only {
		if !known[id.GetValue()] {
			unheard = append(unheard, entry(id, nil, "no such agent is registered"))
		}
	}
	return asked, unheard
}

// askAgent returns one agent's answer.
func (m *Master) askAgent(ctx context.Context, l *loop, agent ids.AgentID, query *history.Query) (*link.HistoryAnswer, error) {
	number, answer, end := m.queries.begin()
	defer end()
	err := l.ask(request{event: core.QueryAgent{Agent: agent, Query: &link.HistoryQuery{Number: number, Query: query}}})
	if err != nil {
		return nil, err
	}
	select {
	case a := <-answer:
		if a.GetError() != "" {
			return nil, fmt.Errorf("%.300s: %w", a.GetError(), errs.Unavailable)
		}
		return a, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("it did not answer in time: %w", errs.Unavailable)
	}
}

// gathered are the records from all answers so far, never many more than the call may return.
type gathered struct {
	limit int

	mu      sync.Mutex
	records []*history.Record
	sizes   int   // total size of records, in bytes
	floor   int64 // when the oldest record ended that may still be returned; 0: not known yet
	more    bool
	silent  []*master.Response_GetHistory_Unheard
}

func (g *gathered) missed(a *master.Response_GetHistory_Unheard) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.silent = append(g.silent, a)
}

func (g *gathered) add(a *link.HistoryAnswer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.more = g.more || a.GetMore()
	for _, r := range a.GetRecords() {
		if r.GetTask() != nil {
			g.records = append(g.records, r)
			g.sizes += proto.Size(r)
		}
	}
	if len(g.records) > 2*g.limit || g.sizes > 2*maxHistoryBytes {
		g.trim()
	}
}

// narrow returns q limited to records that can still be among the newest. So most of
// ten thousand agents send next to nothing.
func (g *gathered) narrow(q *history.Query) *history.Query {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.floor <= q.GetSince().GetNanoseconds() {
		return q
	}
	q = proto.CloneOf(q)
	q.Since = &v1.TimeInfo{Nanoseconds: proto.Int64(g.floor)}
	return q
}

// trim keeps the newest records.
func (g *gathered) trim() {
	slices.SortFunc(g.records, func(a, b *history.Record) int {
		return cmp.Or(cmp.Compare(b.GetEnded().GetNanoseconds(), a.GetEnded().GetNanoseconds()),
			cmp.Compare(a.GetContainerId(), b.GetContainerId()))
	})
	g.sizes = 0
	for i, r := range g.records {
		if g.sizes += proto.Size(r); i == g.limit || i > 0 && g.sizes > maxHistoryBytes {
			g.sizes -= proto.Size(r)
			clear(g.records[i:])
			g.records, g.more = g.records[:i], true
			if i > 0 {
				g.floor = g.records[i-1].GetEnded().GetNanoseconds()
			}
			return
		}
	}
}

func (g *gathered) answer() *master.Response_GetHistory {
	g.trim()
	slices.SortFunc(g.silent, func(a, b *master.Response_GetHistory_Unheard) int {
		return strings.Compare(a.GetAgentId().GetValue(), b.GetAgentId().GetValue())
	})
	return &master.Response_GetHistory{
		Records: g.records, More: &g.more, UnheardCount: count(len(g.silent)), Unheard: g.silent[:min(len(g.silent), maxUnheard)],
	}
}

// isAnswer handles m if it is an agent's answer to a query, which is not for the core.
func (m *Master) isAnswer(from *link.FromAgent) bool {
	a := from.GetHistoryAnswer()
	if a != nil {
		m.queries.answered(a)
	}
	return a != nil
}

package gateway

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

	"google.golang.org/protobuf/proto"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/wire/history"
	"mezzo/api/wire/link"
	"mezzo/internal/supervise"
	"mezzo/master/core"
	"mezzo/master/httpapi"
)

// Agents keep the history of the tasks that ended on them. Masters have no copy, so a
// failover loses nothing: GET_HISTORY asks all agents at once, and names those that did
// not answer.

const (
	// historyTimeout limits the duration of a whole GET_HISTORY call.
	historyTimeout = 5 * time.Second
	// maxHistoryCalls limits concurrent GET_HISTORY calls. Further calls wait, for at most
	// historyTimeout.
	maxHistoryCalls = 4
	// historyFanOut is how many agents are asked at the same time by one call.
	historyFanOut = 64
	// maxHistoryBytes limits the total size of the records in a response.
	maxHistoryBytes = 16 << 20
	// maxUnheard limits how many unheard agents a response lists. An agent is unheard if it could
	// not be queried or did not answer.
	maxUnheard = 100
	// maxHistoryAgents limits the number of agent IDs in a call. A call that has no IDs is sent
	// to all agents.
	maxHistoryAgents = 1000
	// maxIDBytes limits the length of an ID or a name in a query.
	maxIDBytes = 255
)

// historyQueries matches the answers of agents to the GET_HISTORY calls that wait for them.
type historyQueries struct {
	calls chan struct{} // semaphore that limits concurrent calls to maxHistoryCalls

	mu      sync.Mutex
	waiting map[uint64]chan<- *link.HistoryAnswer // unanswered queries by number; each channel has capacity 1
}

func newHistoryQueries() *historyQueries {
	return &historyQueries{calls: make(chan struct{}, maxHistoryCalls), waiting: map[uint64]chan<- *link.HistoryAnswer{}}
}

// begin registers a query and returns its number and the channel for its answer. The number is
// random, so that other agents cannot forge the answer. The caller must call end to unregister the
// query.
func (q *historyQueries) begin() (number uint64, answer <-chan *link.HistoryAnswer, end func()) {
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

// deliver passes an agent's answer to the call that waits for it, or drops it if none does.
func (q *historyQueries) deliver(a *link.HistoryAnswer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c, ok := q.waiting[a.GetNumber()]; ok {
		c <- a
		delete(q.waiting, a.GetNumber())
	}
}

// historyReader collects the history of tasks from the agents.
type historyReader struct {
	loop    func() httpapi.LoopReader // returns the current loop
	queries *historyQueries           // the queries that agents have not answered yet
	// visible returns the filter for what a caller may see.
	visible func(context.Context, *core.Snapshot) httpapi.RecordFilter
}

// History answers the GET_HISTORY call. It queries the agents in parallel and merges the newest
// records that the authenticated caller in ctx may see.
func (h *historyReader) History(ctx context.Context, call *master.Call_GetHistory) (*master.Response, error) {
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
	case h.queries.calls <- struct{}{}:
		defer func() { <-h.queries.calls }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%d other GET_HISTORY calls are in progress: %w", maxHistoryCalls, errs.Exhausted)
	}
	l := h.loop()
	view, err := l.View(guard.Account(ctx))
	if err != nil {
		return nil, err
	}
	s := view.Snapshot()
	targets, unheard := selectHistoryAgents(s, call.GetAgentIds())
	out := historyCollector{query: query, limit: query.EffectiveLimit()}
	keepVisible := h.visible(ctx, s)
	g := supervise.Limited(historyFanOut)
	for _, a := range targets {
		g.Go(ctx, func() {
			answer, err := h.visibleHistory(ctx, l, ids.AgentID(a.GetAgentId().GetValue()), out.narrow(query), keepVisible)
			if err != nil {
				a.Why = proto.String(errs.Text(err))
				out.addUnheard(a)
				return
			}
			out.add(answer)
		})
	}
	g.Wait()
	if err := g.Err(); err != nil {
		return nil, err
	}
	for _, a := range unheard {
		out.addUnheard(a)
	}
	return &master.Response{Type: master.Response_GET_HISTORY.Enum(), GetHistory: out.answer()}, nil
}

// DeliverHistory implements httpapi.Gateway.
func (h *historyReader) DeliverHistory(a *link.HistoryAnswer) { h.queries.deliver(a) }

// checkHistory returns an error if a query is too large to be sent to every agent.
func checkHistory(call *master.Call_GetHistory, q *history.Query) error {
	for _, b := range []struct {
		field      string
		got, limit int
	}{
		{"get_history.query.limit", int(q.GetLimit()), history.MaxLimit},
		{"length of get_history.query.task", len(q.GetTask()), maxIDBytes},
		{"length of get_history.query.framework_id", len(q.GetFrameworkId().GetValue()), maxIDBytes},
		{"number of get_history.agent_ids", len(call.GetAgentIds()), maxHistoryAgents},
	} {
		if b.got > b.limit {
			return fmt.Errorf("%s is %d, more than %d: %w", b.field, b.got, b.limit, errs.Invalid)
		}
	}
	return nil
}

// selectHistoryAgents divides the requested agents, or all agents if requestedIDs is empty, into the
// targets to query and those that cannot be queried. The latter have the reason in Why. Targets use
// the Unheard message too, so that a failed query only has to fill in Why.
func selectHistoryAgents(s *core.Snapshot, requestedIDs []*v1.AgentID) (targets, unheard []*master.Response_GetHistory_Unheard) {
	isRequested := map[string]bool{}
	for _, id := range requestedIDs {
		isRequested[id.GetValue()] = true
	}
	wanted := func(id *v1.AgentID) bool { return len(requestedIDs) == 0 || isRequested[id.GetValue()] }
	hostPortOf := func(host string, port int32) string { return fmt.Sprint(host, ":", port) }
	registeredAddrs := map[string]bool{}
	isListed := map[string]bool{} // the IDs in targets or unheard
	entry := func(id *v1.AgentID, host *string, why string) *master.Response_GetHistory_Unheard {
		isListed[id.GetValue()] = true
		return &master.Response_GetHistory_Unheard{AgentId: id, Hostname: host, Why: &why}
	}
	for i := range s.Agents {
		info := s.Agents[i].Info
		registeredAddrs[hostPortOf(info.GetHostname(), info.GetPort())] = true
		if wanted(info.GetId()) && s.Agents[i].Suspect {
			unheard = append(unheard, entry(info.GetId(), info.Hostname, "it does not answer"))
		} else if wanted(info.GetId()) {
			targets = append(targets, entry(info.GetId(), info.Hostname, ""))
		}
	}
	for _, info := range s.Recovered {
		if wanted(info.GetId()) {
			unheard = append(unheard, entry(info.GetId(), info.Hostname, "it has not returned since the last failover"))
		}
	}
	for _, a := range s.Unreachable {
		// An unreachable agent is unheard, unless a new agent has registered at its address and so
		// serves its records. An agent that the call asked for by ID is listed even then.
		if wanted(a.Info.GetId()) && (len(requestedIDs) > 0 || !registeredAddrs[hostPortOf(a.Info.GetHostname(), a.Info.GetPort())]) {
			unheard = append(unheard, entry(a.Info.GetId(), a.Info.Hostname, "it is unreachable"))
		}
	}
	for _, id := range requestedIDs {
		if !isListed[id.GetValue()] {
			unheard = append(unheard, entry(id, nil, "no such agent is registered"))
		}
	}
	return targets, unheard
}

// visibleHistory returns one agent's answer, filtered by keepVisible. The agent applies the query's limit
// without knowing the ACLs. If hidden records used up the limit, visibleHistory therefore asks once more
// with history.MaxLimit. The answer may then have more records than query allows.
func (h *historyReader) visibleHistory(
	ctx context.Context, l httpapi.LoopReader, agent ids.AgentID, query *history.Query, keepVisible httpapi.RecordFilter,
) (*link.HistoryAnswer, error) {
	answer, err := h.askAgent(ctx, l, agent, query)
	if err != nil {
		return nil, err
	}
	limit := query.EffectiveLimit()
	hitLimit := answer.GetMore() && len(answer.Records) == limit
	answer.Records = keepVisible(answer.Records)
	if hitLimit && len(answer.Records) < limit && limit < history.MaxLimit {
		query = proto.CloneOf(query)
		query.Limit = proto.Uint32(history.MaxLimit)
		// If this fails, the first answer is still valid, and reports that there are more records.
		if longer, err := h.askAgent(ctx, l, agent, query); err == nil {
			answer.Records, answer.More = keepVisible(longer.Records), longer.GetMore()
		}
	}
	return answer, nil
}

// askAgent sends query to one agent, and waits for the answer.
func (h *historyReader) askAgent(
	ctx context.Context, l httpapi.LoopReader, agent ids.AgentID, query *history.Query,
) (*link.HistoryAnswer, error) {
	number, answer, end := h.queries.begin()
	defer end()
	if err := l.QueryAgent(agent, &link.HistoryQuery{Number: number, Query: query}); err != nil {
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

// historyCollector merges the agents' answers to one GET_HISTORY call, keeping the best matches, and of those the newest.
// To bound its memory, it trims the records whenever they exceed twice the count or size that the
// call may return.
type historyCollector struct {
	query *history.Query
	limit int // maximum number of records to return

	mu          sync.Mutex
	records     []*history.Record
	totalBytes  int   // total size of records, in bytes
	cutoffNanos int64 // records that ended earlier cannot be in the result; 0 until trim drops some
	more        bool  // an agent or trim left out records that match the query
	unheard     []*master.Response_GetHistory_Unheard
}

func (g *historyCollector) addUnheard(a *master.Response_GetHistory_Unheard) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unheard = append(g.unheard, a)
}

// add merges one agent's answer, ignoring records without a task.
func (g *historyCollector) add(a *link.HistoryAnswer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.more = g.more || a.GetMore()
	for _, r := range a.GetRecords() {
		if r.GetTask() != nil {
			g.records = append(g.records, r)
			g.totalBytes += proto.Size(r)
		}
	}
	if len(g.records) > 2*g.limit || g.totalBytes > 2*maxHistoryBytes {
		g.trim()
	}
}

// narrow returns q restricted to records that can still be among the newest. The cutoff rises as
// answers arrive, so in a large cluster most agents send few records or none.
func (g *historyCollector) narrow(q *history.Query) *history.Query {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cutoffNanos <= q.GetSince().GetNanoseconds() {
		return q
	}
	q = proto.CloneOf(q)
	q.Since = &v1.TimeInfo{Nanoseconds: proto.Int64(g.cutoffNanos)}
	return q
}

// trim sorts the records, drops those beyond limit or maxHistoryBytes, and raises the cutoff. The size limit never drops the
// first record. The caller must hold mu or be the only user of g.
func (g *historyCollector) trim() {
	slices.SortFunc(g.records, func(a, b *history.Record) int {
		return cmp.Or(cmp.Compare(g.query.MatchRecord(a), g.query.MatchRecord(b)), newestFirst(a, b))
	})
	g.totalBytes = 0
	for i, r := range g.records {
		g.totalBytes += proto.Size(r)
		tooLarge := i > 0 && g.totalBytes > maxHistoryBytes
		if i == g.limit || tooLarge {
			g.totalBytes -= proto.Size(r)
			clear(g.records[i:])
			g.records, g.more = g.records[:i], true
			if i > 0 && g.query.GetTask() == "" { // otherwise an older record may be a better match
				g.cutoffNanos = g.records[i-1].GetEnded().GetNanoseconds()
			}
			return
		}
	}
}

func newestFirst(a, b *history.Record) int {
	return cmp.Or(cmp.Compare(b.GetEnded().GetNanoseconds(), a.GetEnded().GetNanoseconds()),
		cmp.Compare(a.GetContainerId(), b.GetContainerId()))
}

// answer returns the merged result, newest first. It does not lock, so all queries must have finished.
func (g *historyCollector) answer() *master.Response_GetHistory {
	g.trim()
	slices.SortFunc(g.records, newestFirst)
	slices.SortFunc(g.unheard, func(a, b *master.Response_GetHistory_Unheard) int {
		return strings.Compare(a.GetAgentId().GetValue(), b.GetAgentId().GetValue())
	})
	return &master.Response_GetHistory{
		Records: g.records, More: &g.more,
		UnheardCount: proto.Uint32(uint32(len(g.unheard))), Unheard: g.unheard[:min(len(g.unheard), maxUnheard)],
	}
}

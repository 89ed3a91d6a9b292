package dailyusage

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/dailyusage"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/cadence"
	"mezzo/internal/clock/system"
	"mezzo/internal/httpcall"
	"mezzo/internal/supervise"
	"mezzo/master/core"
	"mezzo/replog/state"
)

const (
	// interval is the time between two rounds while nobody reads the report.
	interval = 5 * time.Minute
	// A reader starts a round only if the previous one has ended minPause ago, plus pausePerAgent for each agent.
	minPause, pausePerAgent = 2 * time.Second, 30 * time.Millisecond
	// fetchTimeout limits one request to an agent, and maxFetches the requests at a time.
	fetchTimeout, maxFetches = 10 * time.Second, 16
	// maxPasses is how many batches one round fetches from an agent that is behind.
	maxPasses = 8
)

// term is one period in which this master leads.
type term struct {
	*Server
	store   state.Store
	wanted  chan struct{}             // has a value if a reader wants a round
	saved   map[string]state.Variable // what the log has, by the names in the book; only run uses it
	started time.Time                 // the start of the previous round, or of the term; only run uses it

	unreadable error // why the book can't be loaded; the term then has no book, and performs no round

	mu     sync.Mutex    // protects the fields below
	book   *book         // is ahead of the log only while a round saves it
	asOf   time.Time     // the start of the latest complete round; zero before the first
	rested time.Time     // from then on, a reader may start a round
	done   chan struct{} // closed at the end of the next round
}

// run performs rounds until ctx ends, or the log fails.
func (t *term) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-cadence.After(interval):
		case <-t.wanted:
		}
		if err := t.round(ctx); err != nil {
			return err
		}
	}
}

// refresh starts a round unless the latest is recent, and waits a moment for its end.
func (t *term) refresh(ctx context.Context) {
	const patience = 3 * time.Second
	t.mu.Lock()
	done, isDue := t.done, time.Now().After(t.rested)
	if isDue {
		t.rested = time.Now().Add(interval) // until the round ends
		select {
		case t.wanted <- struct{}{}:
		default:
		}
	}
	t.mu.Unlock()
	if isDue {
		select {
		case <-done:
		case <-time.After(patience):
		case <-ctx.Done():
		}
	}
}

// round fetches and stores the new sums of all agents, and notes the gaps of those that do not answer.
func (t *term) round(ctx context.Context) error {
	now := time.Now()
	t.mu.Lock()
	asOf := t.asOf
	t.mu.Unlock()
	isFirst := asOf.IsZero()
	var seen map[string]sighting
	if snapshot, err := t.master.Snapshot(); err != nil {
		t.deps.Log.Debug("can't list the agents; the next round collects their usage", "err", err)
	} else {
		previous := t.started
		if isFirst {
			previous = previous.Add(-interval) // that of the previous leader, at the earliest
		}
		seen = sightings(snapshot, previous, isFirst)
		if err := t.collect(ctx, previous, seen); err != nil {
			return err
		}
		t.started = now
		asOf = now
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.asOf = asOf
	t.rested = time.Now().Add(minPause + time.Duration(len(seen))*pausePerAgent)
	close(t.done)
	t.done = make(chan struct{})
	return nil
}

// collect asks each agent that is connected, and saves the book.
func (t *term) collect(ctx context.Context, previous time.Time, seen map[string]sighting) error {
	var all []string
	supervise.Locked(&t.mu, func() {
		all = slices.Concat(slices.Collect(maps.Keys(seen)), slices.Collect(maps.Keys(t.book.agents)))
	})
	slices.Sort(all)
	all = slices.Compact(all)
	for pass := 0; pass < maxPasses && len(all) > 0; pass++ {
		var behind []string
		// An agent is asked again only after the save, because its next batch replaces this one.
		for answer := range t.fetchAll(ctx, all, seen) {
			if err := t.take(ctx, previous, seen[answer.id], answer); err != nil {
				return err
			}
			if answer.err == nil && answer.batch.More {
				behind = append(behind, answer.id)
			}
		}
		if err := t.save(ctx); err != nil {
			return err
		}
		all = behind
	}
	if now, clock := system.Now(); clock.Settled(now) {
		supervise.Locked(&t.mu, func() { t.book.expire(now, seen) })
	}
	return t.save(ctx)
}

// answer is the outcome of one request to an agent.
type answer struct {
	id    string
	at    time.Time // when it was asked
	batch api.Batch
	err   error
}

// take enters an answer into the book, and saves that if it has many changes.
func (t *term) take(ctx context.Context, previous time.Time, seen sighting, a answer) error {
	if ctx.Err() != nil {
		return ctx.Err() // the failure is not the agent's
	}
	var isLarge bool
	supervise.Locked(&t.mu, func() {
		if a.err == nil {
			t.book.merge(a.at, previous, a.id, seen, &a.batch)
		} else {
			t.book.miss(a.at, previous, a.id, seen, api.Silent)
		}
		isLarge = t.book.isLarge()
	})
	if isLarge {
		return t.save(ctx)
	}
	return nil
}

// fetchAll asks the agents with these IDs, and closes its result after the last answer. The caller must read all answers, or end ctx.
func (t *term) fetchAll(ctx context.Context, all []string, seen map[string]sighting) <-chan answer {
	answers := make(chan answer)
	supervise.Go(ctx, func() {
		defer close(answers)
		g := supervise.Limited(maxFetches)
		for _, id := range all {
			g.Go(ctx, func() {
				select {
				case answers <- t.fetch(ctx, id, seen[id].at):
				case <-ctx.Done():
				}
			})
		}
		g.Wait()
	})
	return answers
}

// fetch asks an agent for its next batch.
func (t *term) fetch(ctx context.Context, id string, to volumes.Endpoint) answer {
	a := answer{id: id, at: time.Now(), err: errs.Unavailable}
	if to.Addr == "" {
		return a
	}
	var stored uint64
	supervise.Locked(&t.mu, func() { stored = t.book.stored(id) })
	query := url.Values{"agent": {id}, "stored": {strconv.FormatUint(stored, 10)}}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	request := httpcall.Request{Method: http.MethodPost, Path: api.BatchPath, Query: query, MaxBytes: api.MaxBatchBytes}
	if a.err = t.deps.Agents.Decode(ctx, to, request, &a.batch); a.err == nil {
		a.err = a.batch.Check()
	}
	if a.err != nil {
		t.deps.Log.Debug("can't collect an agent's usage", "agent_id", id, "err", a.err)
	}
	return a
}

// save stores the book's changes in one transaction.
// After an error, the book must be loaded again.
func (t *term) save(ctx context.Context) error {
	var changes map[string][]byte
	var err error
	supervise.Locked(&t.mu, func() { changes, err = t.book.changes() })
	var txn state.Txn
	for name, value := range changes {
		v, exists := t.saved[name]
		switch {
		case value == nil && exists:
			txn.Delete = append(txn.Delete, v)
			delete(t.saved, name)
		case exists:
			txn.Put = append(txn.Put, v.Mutate(value))
		case value != nil:
			txn.Put = append(txn.Put, state.New(t.deps.Prefix+name).Mutate(value))
		}
	}
	if err != nil || len(txn.Put)+len(txn.Delete) == 0 {
		return err
	}
	stored, ok, err := supervise.Commit(ctx, t.store.Commit, txn)
	if err == nil && !ok {
		err = errs.Conflict
	}
	if err != nil {
		return fmt.Errorf("store the sums of usage: %w", err)
	}
	for _, v := range stored {
		t.saved[v.Name()[len(t.deps.Prefix):]] = v
	}
	return nil
}

// sightings returns what a snapshot says about each agent that may have had tasks since a time. isFirst is true in the first round
// of a term.
func sightings(s *core.Snapshot, since time.Time, isFirst bool) map[string]sighting {
	seen := map[string]sighting{}
	for _, a := range s.Agents {
		one := sighting{host: a.Info.GetHostname(), listed: true, anyTeam: isFirst && !a.Reregistered.IsZero()}
		if a.Connected && !a.Suspect {
			one.at = volumes.Endpoint{Addr: a.Address, Machine: a.Machine}
		}
		seen[string(a.ID)] = one
	}
	for _, info := range s.Recovered {
		seen[info.GetId().GetValue()] = sighting{host: info.GetHostname(), listed: true, anyTeam: isFirst}
	}
	for _, a := range s.Unreachable {
		if a.Since.After(since) {
			seen[a.Info.GetId().GetValue()] = sighting{host: a.Info.GetHostname(), anyTeam: isFirst}
		}
	}
	add := func(agent ids.AgentID, role string) {
		one, team := seen[string(agent)], api.TeamOf(role)
		if agent != "" && team != "" && len(one.teams) <= maxGapTeams && !slices.Contains(one.teams, team) {
			one.teams = append(one.teams, team)
			seen[string(agent)] = one
		}
	}
	for _, f := range slices.Concat(s.Frameworks, s.Completed) {
		for _, task := range slices.Concat(f.Tasks, f.Unreachable, f.Completed) {
			isRecent := task.Latest().GetTimestamp() >= float64(since.UnixMilli())/1e3
			wasRefused := task.State == v1.TaskState_TASK_ERROR // it may name any agent and role
			if task.Live() || isRecent && !wasRefused {
				add(task.Agent, task.Role())
			}
		}
		for _, x := range f.Executors {
			for role := range x.Resources.Allocations() {
				add(x.Agent, role)
			}
		}
	}
	return seen
}

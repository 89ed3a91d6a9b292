//mezzo:pure file

package dailyusage

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/dailyusage"
	"mezzo/api/mezzo/volumes"
)

// The names of the variables, below Deps.Prefix. Their values are JSON.
const (
	dayPrefix   = "day/"   // and a date: api.Teams
	agentPrefix = "agent/" // and an agent's ID: agent
	gapsName    = "gaps"   // []api.Gap
)

const (
	maxGaps     = 500    // final gaps; beyond that, the oldest are merged
	maxGapTeams = 16     // a gap of more teams is one of all teams
	maxGapBytes = 1024   // so is one whose teams have longer names together
	maxAbsent   = 20_000 // agents that are remembered after they have left
)

// book has all sums and gaps. It changes them in memory, and notes which variables differ from the log.
type book struct {
	days   map[api.Day]api.Teams
	agents map[string]*agent // by ID
	gaps   []api.Gap         // those that can't close any more, in the order of their recording
	dirty  map[string]bool   // the names of the changed variables
}

// agent is what the masters know about one agent's reports. An agent that has never had a task is not saved.
type agent struct {
	Stored uint64 `json:"stored,omitempty"` // the number of its last batch that is in the sums
	// Until is when it had nothing more to report, by the leader's clock. A change of Until alone is not saved.
	Until   time.Time `json:"until"`
	Running []string  `json:"running,omitempty"` // the teams with containers in that batch; at most one more than a gap can name
	Gap     *api.Gap  `json:"gap,omitempty"`     // the period since Until in which it may have run tasks; nil while it reports
}

// sighting is what the master knows about an agent in one round.
type sighting struct {
	host    string
	at      volumes.Endpoint // the zero value unless it is connected
	listed  bool             // it is registered, or the leader waits for it after a failover
	teams   []string         // those that have had tasks there since the previous round
	anyTeam bool             // an earlier leader may have launched further tasks there
}

// loadBook reads the variables.
//
// Errors: errs.Corrupt.
func loadBook(variables map[string][]byte) (*book, error) {
	b := &book{days: map[api.Day]api.Teams{}, agents: map[string]*agent{}, dirty: map[string]bool{}}
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if err := b.load(name, variables[name]); err != nil {
			return nil, fmt.Errorf("the stored sums of usage can't be read; docs/operation/upgrades.md has the next step: variable %q: %s: %w",
				name, errs.Text(err), errs.Corrupt)
		}
	}
	return b, nil
}

func (b *book) load(name string, value []byte) error {
	if name == gapsName {
		return json.Unmarshal(value, &b.gaps)
	}
	if id, ok := strings.CutPrefix(name, agentPrefix); ok {
		b.agents[id] = &agent{}
		return json.Unmarshal(value, b.agents[id])
	}
	if date, ok := strings.CutPrefix(name, dayPrefix); ok {
		day, err := api.ParseDay(date)
		if err != nil {
			return err
		}
		teams := api.Teams{}
		b.days[day] = teams
		return json.Unmarshal(value, &teams)
	}
	return nil // it is of a later release
}

// changes returns the variables that have changed since the previous call. nil stands for a removed one. The caller must store
// them in one transaction.
func (b *book) changes() (map[string][]byte, error) {
	all := map[string][]byte{}
	for name := range b.dirty {
		var value any = b.gaps
		exists := true
		if id, ok := strings.CutPrefix(name, agentPrefix); ok {
			value, exists = b.agents[id]
		} else if day, err := api.ParseDay(strings.TrimPrefix(name, dayPrefix)); err == nil {
			value, exists = b.days[day]
		}
		all[name] = nil
		if exists {
			encoded, err := json.Marshal(value)
			if err != nil {
				return nil, err
			}
			all[name] = encoded
		}
	}
	clear(b.dirty)
	return all, nil
}

// isLarge reports whether the changes should be stored before further ones, so that they fit into one entry of the log.
func (b *book) isLarge() bool {
	days := 0
	for name := range b.dirty {
		if strings.HasPrefix(name, dayPrefix) {
			days++
		}
	}
	return days >= api.MaxBatchDays || len(b.dirty) >= 256
}

// stored returns the number of an agent's last batch that is in the sums.
func (b *book) stored(id string) uint64 {
	if a := b.agents[id]; a != nil {
		return a.Stored
	}
	return 0
}

// agent returns what is known about an agent. A new one can have had tasks only since the previous round.
func (b *book) agent(id string, previous time.Time) *agent {
	if b.agents[id] == nil {
		b.agents[id] = &agent{Until: previous}
	}
	return b.agents[id]
}

// merge adds the batch with which an agent has answered at the time now. previous is when the previous round began.
func (b *book) merge(now, previous time.Time, id string, seen sighting, batch *api.Batch) {
	isNew := b.agents[id] == nil
	a := b.agent(id, previous)
	lost := api.Gap{From: a.Until, To: now, Reason: api.Lost, Host: seen.host}
	if batch.Number != a.Stored && batch.Number != a.Stored+1 { // either side has gone back to an earlier state
		if isNew && batch.Since.Before(lost.From) && !batch.Since.IsZero() {
			lost.From = batch.Since.UTC() // JSON can read zones and years that it can't write
			if oldest := (api.DayOf(now) - api.KeptDays).Start(); lost.From.Before(oldest) {
				lost.From = oldest
			}
		}
		b.addGap(lost)
	}
	if batch.Number > a.Stored {
		for _, day := range slices.Sorted(maps.Keys(batch.Days)) {
			if today := api.DayOf(now); day >= today-api.KeptDays && day <= today+1 {
				b.add(day, batch.Days[day])
			} else { // the agent's clock is wrong
				b.addGap(lost)
			}
		}
	}
	if batch.Number != a.Stored {
		a.Stored = batch.Number
		a.Running = batch.Running[:min(len(batch.Running), maxGapTeams+1)]
		b.dirty[agentPrefix+id] = true
	}
	if batch.More {
		return
	}
	a.Until = now
	if a.Gap != nil {
		a.Gap = nil
		b.dirty[agentPrefix+id] = true
	}
}

func (b *book) add(day api.Day, teams api.Teams) {
	if b.days[day] == nil {
		b.days[day] = api.Teams{}
	}
	for _, team := range slices.Sorted(maps.Keys(teams)) {
		b.days[day].Add(team, teams[team])
	}
	b.dirty[dayPrefix+day.String()] = true
}

// miss notes that an agent has not reported in this round. That is a gap for the teams that may have had tasks there.
func (b *book) miss(now, previous time.Time, id string, seen sighting, reason api.GapReason) {
	a := b.agent(id, previous)
	from := a.Until
	if len(a.Running) == 0 && from.Before(previous) { // a task before that would be in a batch or in a gap
		from = previous
	}
	teams := slices.Concat(a.Running, seen.teams)
	if len(teams) == 0 && !seen.anyTeam {
		return
	}
	if !seen.listed { // from now on, only the master's own tasks prolong the gap
		a.Running = nil
	}
	gap := api.Gap{From: from, To: now, Reason: reason, Host: seen.host}
	if !seen.anyTeam {
		gap.Teams = union(teams)
	}
	if a.Gap != nil {
		earlier := *a.Gap
		gap = widen(earlier, gap)
		gap.Reason = reason
		gap.Host = cmp.Or(seen.host, earlier.Host)
	}
	a.Gap = &gap
	b.dirty[agentPrefix+id] = true
}

// union returns the teams sorted and without repetitions, or nil, which stands for all teams, if they don't fit into a gap.
func union(teams []string) []string {
	teams = slices.Compact(slices.Sorted(slices.Values(teams)))
	if len(teams) <= maxGapTeams && api.NameBytes(strings.Join(teams, "")) <= maxGapBytes {
		return teams
	}
	return nil
}

// widen returns a gap that covers both x and y.
func widen(x, y api.Gap) api.Gap {
	if y.From.Before(x.From) {
		x.From = y.From
	}
	if y.To.After(x.To) {
		x.To = y.To
	}
	if x.Host != y.Host {
		x.Host = ""
	}
	if x.Reason != y.Reason {
		x.Reason = api.Lost
	}
	if x.Teams == nil || y.Teams == nil {
		x.Teams = nil
	} else {
		x.Teams = union(slices.Concat(x.Teams, y.Teams))
	}
	return x
}

// closeGap makes an agent's gap final.
func (b *book) closeGap(id string) {
	if a := b.agents[id]; a.Gap != nil {
		b.addGap(*a.Gap)
		a.Gap = nil
		b.dirty[agentPrefix+id] = true
	}
}

func (b *book) addGap(g api.Gap) {
	b.gaps = append(b.gaps, g)
	if len(b.gaps) > maxGaps {
		b.gaps[1] = widen(b.gaps[0], b.gaps[1])
		b.gaps = slices.Delete(b.gaps, 0, 1)
	}
	b.dirty[gapsName] = true
}

// expire removes the days and gaps that are too old, and the agents that have left long ago, or are too many.
func (b *book) expire(now time.Time, seen map[string]sighting) {
	oldest := api.DayOf(now) - api.KeptDays
	for day := range b.days {
		if day < oldest {
			delete(b.days, day)
			b.dirty[dayPrefix+day.String()] = true
		}
	}
	var absent []string
	for id := range b.agents {
		if !seen[id].listed {
			absent = append(absent, id)
		}
	}
	slices.SortFunc(absent, func(x, y string) int { return cmp.Or(b.agents[x].Until.Compare(b.agents[y].Until), cmp.Compare(x, y)) })
	for i, id := range absent {
		if len(absent)-i > maxAbsent || api.DayOf(b.agents[id].Until) < oldest {
			b.closeGap(id)
			delete(b.agents, id)
			b.dirty[agentPrefix+id] = true
		}
	}
	n := len(b.gaps)
	b.gaps = slices.DeleteFunc(b.gaps, func(g api.Gap) bool { return api.DayOf(g.To) < oldest })
	if len(b.gaps) < n {
		b.dirty[gapsName] = true
	}
}

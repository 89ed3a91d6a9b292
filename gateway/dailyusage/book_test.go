package dailyusage

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/dailyusage"
)

// leader is a book with its log.
type leader struct {
	*book
	t             *testing.T
	log           map[string][]byte
	writes        int
	now, previous time.Time
}

func newLeader(t *testing.T) *leader {
	l := &leader{t: t, log: map[string][]byte{}, now: time.Date(2026, 12, 30, 12, 0, 0, 0, time.UTC)}
	l.failOver()
	return l
}

func (l *leader) failOver() {
	var err error
	if l.book, err = loadBook(l.log); err != nil {
		l.t.Fatal(err)
	}
}

// round lets time pass, and enters the answer of the agent "a": a batch, or the reason for its absence.
func (l *leader) round(after time.Duration, answer any, seen sighting) {
	l.previous = l.now
	l.now = l.now.Add(after)
	switch answer := answer.(type) {
	case api.Batch:
		l.merge(l.now, l.previous, "a", seen, &answer)
	case api.GapReason:
		l.miss(l.now, l.previous, "a", seen, answer)
	}
	l.expire(l.now, map[string]sighting{"a": seen})
	changes, err := l.changes()
	if err != nil {
		l.t.Fatal(err)
	}
	for name, value := range changes {
		l.writes++
		l.log[name] = value
		if value == nil {
			delete(l.log, name)
		}
	}
}

// batch has one hour of today for each team.
func (l *leader) batch(number uint64, teams ...string) api.Batch {
	day := api.Teams{}
	for _, team := range teams {
		day[team] = api.Sums{ReservedCPU: 2, UsedCPU: 1, Measured: 1}
	}
	return api.Batch{Number: number, Days: map[api.Day]api.Teams{api.DayOf(l.now): day}, Running: teams}
}

// expect compares the rows and gaps that a caller sees who does not see the team "secret".
func (l *leader) expect(want string) {
	l.t.Helper()
	today := api.DayOf(l.now)
	r, err := l.report(query{from: today - 400, to: today, shows: func(team string) bool { return team != "secret" }})
	if err != nil {
		l.t.Fatal(err)
	}
	var got []string
	for _, row := range r.Days {
		text := row.Day[8:] + " " + row.Team + " ?"
		if row.UsedCPUHours != nil {
			text = fmt.Sprint(text[:len(text)-1], *row.UsedCPUHours)
		}
		if row.Gap {
			text += " gap"
		}
		got = append(got, text)
	}
	for _, g := range r.Gaps {
		got = append(got, fmt.Sprintf("%s %s-%s %v", g.Reason, g.From.Format("15:04"), g.To.Format("15:04"), g.Teams))
	}
	if text := strings.Join(got, "; "); text != want {
		l.t.Errorf("got  %s\nwant %s", text, want)
	}
}

func with(teams ...string) sighting { return sighting{listed: true, teams: teams} }

func TestBatchCountsOnce(t *testing.T) {
	l := newLeader(t)
	l.round(interval, l.batch(1, "shop", "secret"), with())
	l.failOver()
	l.round(interval, l.batch(1, "shop", "secret"), with())
	l.round(interval, l.batch(2, "shop"), with())
	l.expect("30 shop 2")
}

func TestIdleClusterWritesNothing(t *testing.T) {
	l := newLeader(t)
	l.round(interval, api.Batch{}, with())
	l.round(interval, api.Silent, with())
	l.round(interval, api.Silent, sighting{})
	l.expect("")
	if l.writes > 0 {
		t.Errorf("%d writes", l.writes)
	}
}

func TestSilentAgent(t *testing.T) {
	l := newLeader(t)
	l.round(interval, l.batch(1, "shop", "secret"), with())
	l.round(interval, api.Silent, with("blog"))
	l.round(interval, api.Silent, sighting{}) // unreachable
	l.round(24*time.Hour, api.Silent, sighting{})
	l.failOver()
	const open = "30 blog ? gap; 30 shop 1 gap; silent 12:05-12:15 [blog shop]"
	l.expect(open)

	l.now = l.now.Add(-24 * time.Hour)
	repeated := l.batch(1, "shop")
	repeated.More = true
	l.round(interval, repeated, with())
	l.expect(open)
	l.round(interval, l.batch(2, "shop", "blog"), with())
	l.failOver()
	l.expect("30 blog 1; 30 shop 2")
}

func TestAgentDiesWithLeader(t *testing.T) {
	l := newLeader(t)
	l.round(interval, api.Silent, sighting{listed: true, anyTeam: true})
	l.round(interval, api.Silent, with("shop"))
	l.expect("30 (any team) ? gap; silent 12:00-12:10 []")
}

func TestLostBatches(t *testing.T) {
	for number, want := range map[uint64]string{
		5: "30 (any team) ? gap; 30 shop 3 gap; lost 12:10-12:15 []", // the masters were restored from a backup
		1: "30 (any team) ? gap; 30 shop 2 gap; lost 12:10-12:15 []", // the agent was
	} {
		l := newLeader(t)
		l.round(interval, l.batch(1, "shop"), with())
		l.round(interval, l.batch(2, "shop"), with())
		l.round(interval, l.batch(number, "shop"), with())
		l.expect(want)
		if l.stored("a") != number {
			t.Errorf("the next request would name batch %d, not %d", l.stored("a"), number)
		}
	}
}

func TestBounds(t *testing.T) {
	l := newLeader(t)
	for i := range uint64(400) {
		l.round(24*time.Hour, l.batch(i+1, "shop"), with())
		l.addGap(api.Gap{From: l.now, To: l.now, Teams: []string{"x"}})
		l.addGap(api.Gap{From: l.now, To: l.now, Teams: []string{"y"}})
	}
	covered := slices.ContainsFunc(l.gaps, func(g api.Gap) bool { return api.DayOf(g.From) <= api.DayOf(l.now)-api.KeptDays })
	if len(l.days) != api.KeptDays || len(l.gaps) > maxGaps || !covered {
		t.Errorf("%d days and %d gaps; the oldest gap begins at %v", len(l.days), len(l.gaps), l.gaps[0].From)
	}
	l.round(368*24*time.Hour, api.Silent, sighting{})
	if _, hasGaps := l.log[gapsName]; len(l.log) != 1 || !hasGaps {
		t.Errorf("%d variables are left after a year", len(l.log))
	}
}

// No answer of a hostile agent may keep the leader from storing the sums of the others, or from encoding a report.
func TestHostileAgent(t *testing.T) {
	const maxVariableBytes = 512 << 10 // one entry of the log may have 16 days and the gaps
	today := api.DayOf(newLeader(t).now)
	marks := func(n int) string { return strings.Repeat("<", n) } // JSON has six bytes for each
	var running []string
	for i := range maxGapTeams {
		running = append(running, fmt.Sprintf(`"%d%s"`, i, marks(250)))
	}
	for name, text := range map[string]string{
		"zone":    `{"number": 5, "since": "2020-01-01T00:00:00+24:00"}`,
		"year":    `{"number": 5, "since": "0000-01-01T00:00:00+01:00"}`,
		"team":    fmt.Sprintf(`{"number": 1, "days": {"%d": {"%s": {}}}}`, today, marks(250_000)),
		"device":  fmt.Sprintf(`{"number": 1, "days": {"%d": {"a": {"devices": {"%s": 1}}}}}`, today, marks(250_000)),
		"running": fmt.Sprintf(`{"number": 1, "running": ["%s"]}`, marks(100_000)),
		"gaps":    fmt.Sprintf(`{"number": 1, "running": [%s]}`, strings.Join(running, ",")),
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeader(t)
			var batch api.Batch
			if json.Unmarshal([]byte(text), &batch) != nil || batch.Check() != nil {
				return
			}
			for range 30 { // each turn leaves a final gap
				l.round(time.Minute, batch, with())
				l.round(time.Minute, api.OldAgent, with())
				batch.Number++
			}
			for name, value := range l.log {
				if len(value) > maxVariableBytes {
					t.Errorf("%s has %d bytes", name, len(value))
				}
			}
			r, err := l.report(query{from: today, to: today, shows: func(string) bool { return true }})
			if _, encodeErr := json.Marshal(r); err != nil || encodeErr != nil {
				t.Errorf("the report: %v, %v", err, encodeErr)
			}
		})
	}
}

// TestBorrowingOfEarlierRelease checks that sums from before 0.3.0, in the log or from an agent, never show as zero preemptions.
func TestBorrowingOfEarlierRelease(t *testing.T) {
	l := newLeader(t)
	today := api.DayOf(l.now)
	l.log[dayPrefix+today.String()] = []byte(`{"mixed": {"measured": 1}, "stored": {"measured": 1}}`)
	l.failOver()
	var batch api.Batch
	if err := json.Unmarshal(fmt.Appendf(nil, `{"number": 1, "days": {"%d": {
		"mixed": {"borrowed_cpu": 3, "borrowed_mem": 4, "preemptions": 2, "preempted_cpu": 0.5},
		"new": {"measured": 1, "preemptions": 0}, "old-agent": {"measured": 1}}}}`, today), &batch); err != nil {
		t.Fatal(err)
	}
	l.round(time.Minute, batch, sighting{listed: true})
	l.failOver()
	r, err := l.report(query{from: today, to: today, shows: func(string) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"mixed":[3,4,2,0.5,true],"new":[0,0,0,0,false],"old-agent":[null,null,null,null,true],"stored":[null,null,null,null,true]}`
	for _, rows := range [][]api.Row{r.Days, r.Totals} {
		byTeam := map[string][]any{}
		for _, row := range rows {
			byTeam[row.Team] = []any{row.BorrowedCPUHours, row.BorrowedGiBHours, row.Preemptions, row.PreemptedCPUHours, row.BorrowingPartial}
		}
		if got, _ := json.Marshal(byTeam); string(got) != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// TestUnreadableBook checks that a damaged variable fails each report, instead of showing too little usage.
func TestUnreadableBook(t *testing.T) {
	for _, name := range []string{gapsName, agentPrefix + "a", dayPrefix + "2027-01-01"} {
		s, loaded := &Server{}, &term{}
		loaded.book, loaded.unreadable = loadBook(map[string][]byte{name: []byte("{")})
		s.term.Store(loaded)
		if _, err := s.report(t.Context(), query{}); !errors.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want an error that names the variable", name, err)
		}
	}
}

package incidents

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/wire/history"
	"mezzo/internal/sorted"
)

// team is a Book with its log and its clock.
type team struct {
	*Book
	now    time.Time
	log    map[string][]byte
	writes int
}

func newTeam() *team {
	x := &team{now: time.Unix(1e9, 0), log: map[string][]byte{}}
	x.failOver()
	return x
}

func (x *team) failOver() { x.Book = Open("epoch", x.log, strings.ToUpper) }

// pass lets time pass, and commits the changes.
func (x *team) pass(d time.Duration) {
	x.now = x.now.Add(d)
	for _, r := range x.Take(x.now) {
		delete(x.log, r.Key)
		if r.Value != nil {
			x.log[r.Key] = r.Value
			x.writes++
		}
	}
}

func (x *team) fail(service string, version uint64) {
	e := api.Event{Time: x.now, Kind: api.TaskEvent, Scope: api.Scope{Project: "p", Service: service}, Task: service, Version: version}
	x.Fail(x.now, Record{Event: e, Agent: "a"})
	x.pass(0)
}

func (x *team) stored(service string) (all []Record) {
	for _, key := range sorted.Keys(x.log) {
		var r Record
		if json.Unmarshal(x.log[key], &r) == nil && r.Service == service {
			all = append(all, r)
		}
	}
	return all
}

// TestLoop checks that ten failures in each second of an hour cost two writes in each minute, and what is left of them.
func TestLoop(t *testing.T) {
	x := newTeam()
	x.fail("db", 1)
	for range 36000 {
		x.fail("web", 1)
		x.pass(100 * time.Millisecond)
	}
	x.pass(x.Wake(time.Time{}, false).Sub(x.now))
	kept := x.stored("web")
	if x.writes > 12+2*60 || len(kept) != maxOfService || len(x.stored("db")) != 1 {
		t.Fatalf("%d writes have left %d records", x.writes, len(x.log))
	}
	if first, last := kept[0].Failure, kept[len(kept)-1].Failure; first != 1 || last != 36000 {
		t.Errorf("the failures from %d to %d are kept, want the first and the last", first, last)
	}
	var events []api.Event
	for _, r := range kept {
		events = append(events, r.Event)
	}
	total := 0
	for _, e := range WithGaps(events) {
		n := 1
		if e.Kind == api.Gap {
			_, _ = fmt.Sscan(e.Message, &n)
		}
		total += n
	}
	if total != 36000 {
		t.Errorf("failures and gaps add up to %d", total)
	}
	x.failOver()
	x.fail("web", 2)
	if kept = x.stored("web"); kept[len(kept)-1].Failure != 36001 || len(kept) != maxOfService {
		t.Errorf("after a failover: %+v", kept)
	}
}

// TestLostFailureLeavesGap checks that the log says so if a failover loses a failure that waits for its turn.
func TestLostFailureLeavesGap(t *testing.T) {
	x := newTeam()
	for range serviceRate.burst + 2 {
		x.fail("web", 1)
	}
	x.failOver()
	x.pass(time.Hour)
	x.fail("web", 1)
	kept := x.stored("web")
	if len(kept) != serviceRate.burst+2 || kept[serviceRate.burst].Kind != api.Gap || kept[len(kept)-1].Failure <= uint64(serviceRate.burst) {
		t.Errorf("the log has %+v", kept)
	}
}

// TestTeamLimits checks that many services are bounded together, and that loops don't push out a single failure.
func TestTeamLimits(t *testing.T) {
	x := newTeam()
	x.fail("db", 1)
	for i := range 6000 {
		x.fail(fmt.Sprint("loop", i%50), 1)
		x.pass(200 * time.Millisecond)
	}
	if x.writes > 100+2*600+50 || len(x.log) != MaxOfTeam+len(x.waiting) || len(x.stored("db")) != 1 {
		t.Errorf("%d writes have left %d records", x.writes, len(x.log))
	}
	for i := range 5000 {
		x.fail(fmt.Sprint("brief", i), 1)
		x.pass(200 * time.Millisecond)
	}
	if len(x.log) != MaxOfTeam+len(x.waiting) || len(x.waiting) > MaxOfTeam || len(x.services) > 2*MaxOfTeam {
		t.Errorf("%d records of %d services", len(x.log), len(x.services))
	}
}

// TestOutput checks that the next leader asks for output that is missing, and that nobody asks for ever.
func TestOutput(t *testing.T) {
	x := newTeam()
	x.fail("db", 1)
	asked := 0
	for wake := x.now; !wake.IsZero(); wake = x.Wake(time.Time{}, true) {
		x.pass(max(0, wake.Sub(x.now)))
		if _, ok := x.Ask(x.now); !ok {
			t.Fatal("woken for nothing")
		}
		asked++
		x.Answer("db", []*history.Record{{Task: &v1.Task{TaskId: &v1.TaskID{Value: new("db-other")}}}})
	}
	x.failOver()
	if _, ok := x.Ask(x.now); !ok || asked != maxTries {
		t.Fatalf("the first leader has asked %d times, and the second: %v", asked, ok)
	}
	tail := &history.Output{Tail: []byte(strings.Repeat("x", 1<<20) + "\nboom\n")}
	x.Answer("db", []*history.Record{{Task: &v1.Task{TaskId: &v1.TaskID{Value: new("db")}}, Stderr: tail}})
	x.pass(time.Hour)
	x.failOver()
	out := x.stored("db")[0].Output
	if _, ok := x.Ask(x.now); ok || len(out) != 2 || out[1].Text != "boom" || len(out[0].Text) > maxOutputBytes {
		t.Errorf("asks again: %v; output: %.100v", ok, out)
	}
}

// TestMachines checks that each loss is reported once, whoever leads.
func TestMachines(t *testing.T) {
	x := newTeam()
	lost := Machine{Host: "h1", Lost: true, Services: map[string][]string{"p": {"db", "web"}}}
	var got []string
	for _, m := range []Machine{lost, lost, {Host: "h1"}, lost, {Answers: true}, {Answers: true}, lost} {
		for _, e := range x.SetMachines(x.now, "team", map[string]Machine{"a": m}) {
			got = append(got, e.Message)
		}
		x.pass(time.Minute)
		x.failOver()
	}
	const isLost = "machine h1 is lost: it does not answer; it had tasks of db, web"
	if want := []string{isLost, "machine h1 answers again", isLost}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for range MaxOfTeam {
		x.SetMachines(x.now, "team", map[string]Machine{"a": {Answers: true}})
		x.SetMachines(x.now, "team", map[string]Machine{"a": lost})
	}
	if x.pass(0); len(x.log) != MaxOfTeam {
		t.Errorf("%d records", len(x.log))
	}
}

// TestMachineIsCutOff checks that a machine which fell silent with others is named once, and again when it is lost.
func TestMachineIsCutOff(t *testing.T) {
	x := newTeam()
	services := map[string][]string{"p": {"web"}}
	cutOff, lost := Machine{Host: "h1", CutOff: true, Services: services}, Machine{Host: "h1", Lost: true, Services: services}
	var got []string
	for _, m := range []Machine{cutOff, {Host: "h1"}, cutOff, {Answers: true}, cutOff, lost, lost} {
		for _, e := range x.SetMachines(x.now, "team", map[string]Machine{"a": m}) {
			what, _, _ := strings.Cut(strings.TrimPrefix(e.Message, "machine h1 "), ";")
			got = append(got, what)
		}
		x.pass(time.Minute)
		x.failOver()
	}
	if want := []string{"does not answer", "answers again", "does not answer", "is lost: it does not answer"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

package selftest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
)

// healthy returns the measurements of a machine on which everything has worked.
func healthy() *machine {
	latency := spread{Count: 3000, Median: time.Millisecond, P99: 2 * time.Millisecond}
	return &machine{
		Starts: spread{Count: 20}, LimitedCPUs: 0.2, ControlCPUs: 0.99, Memory: passed,
		Alone: period{latency, 0, 0.01}, Ordinary: period{latency, 100, 0.01}, Borrowing: period{latency, 230, 0.01},
	}
}

func TestJudgement(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*machine)
		code   int
		want   string
	}{
		"healthy":                  {func(*machine) {}, 0, "230.0 with it: +130%"},
		"borrowing costs work":     {func(m *machine) { m.Borrowing.MiBPerSecond = 90 }, 0, "90.0 with it: -10%"},
		"nothing was measured":     {func(m *machine) { *m = machine{} }, codeUnknown, "0 failed, 7 unknown"},
		"no CPU limit":             {func(m *machine) { m.LimitedCPUs = 0.3 }, codeFailed, "CPU limit FAILED"},
		"an overloaded machine":    {func(m *machine) { m.ControlCPUs = 0.45 }, codeUnknown, "CPU limit UNKNOWN"},
		"no figure of the limited": {func(m *machine) { m.LimitedCPUs = 0 }, codeUnknown, "CPU limit UNKNOWN"},
		"no memory limit":          {func(m *machine) { m.Memory = failed }, codeFailed, "memory limit FAILED"},
		"too few requests":         {func(m *machine) { m.Alone.Latency = spreadOf(make([]time.Duration, 99)) }, codeUnknown, "alone UNKNOWN"},
		"no borrower":              {func(m *machine) { m.Borrowing = period{} }, codeUnknown, "batch work UNKNOWN"},
		"failed outranks unknown":  {func(m *machine) { *m = machine{Memory: failed} }, codeFailed, "1 failed, 6 unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			r := report{Machines: []*machine{healthy(), healthy()}}
			c.change(r.Machines[1])
			for _, m := range r.Machines {
				m.Checks = m.judge()
			}
			var text strings.Builder
			if err := r.print(&text); err != nil {
				t.Fatal(err)
			}
			if r.exitCode() != c.code || !strings.Contains(strings.Join(strings.Fields(text.String()), " "), c.want) {
				t.Errorf("the exit code is %d, want %d and %q in:\n%s", r.exitCode(), c.code, c.want, &text)
			}
		})
	}
}

func TestSpread(t *testing.T) {
	var times []time.Duration
	for d := time.Duration(200); d > 0; d-- {
		times = append(times, d)
	}
	if got, want := spreadOf(times), (spread{Count: 200, Median: 100, P99: 198, Max: 200}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOtherWork(t *testing.T) {
	for name, c := range map[string]struct {
		overview views.Overview
		agent    views.Agent
		hidden   bool
	}{
		"a running task":       {agent: views.Agent{Tasks: 1}},
		"a waiting task":       {overview: views.Overview{Tasks: map[string]int{"waiting": 1}}},
		"a failing service":    {overview: views.Overview{Services: map[string]int{"failing": 1}}},
		"a scheduled job":      {overview: views.Overview{Jobs: map[string]int{"scheduled": 1}}},
		"a framework":          {overview: views.Overview{Frameworks: map[string]int{"connected": 1}}},
		"a reconnecting agent": {agent: views.Agent{State: views.AgentReconnecting}},
		"a limited account":    {hidden: true},
	} {
		if otherWork(&views.Caller{SeesAll: !c.hidden}, &c.overview, []views.Agent{c.agent}) == "" {
			t.Errorf("%s: the command would not ask", name)
		}
	}
}

func TestChoose(t *testing.T) {
	agent := func(id, address string, cpus, allocated float64) views.Agent {
		return views.Agent{
			ID: id, Address: address, State: views.AgentActive,
			Total: views.Amounts{CPUs: cpus, MemBytes: 1 << 30}, Allocated: views.Amounts{CPUs: allocated},
		}
	}
	all := []views.Agent{
		agent("full", "h0:1", 2, 2), agent("a", "h1:1", 4, 0), agent("beside a", "h1:2", 16, 0),
		agent("b", "h2:1", 4, 0), agent("c", "h3:1", 4, 0), agent("large", "h4:1", 8, 0),
	}
	chosen, err := choose(all, nil)
	var got []string
	for _, a := range chosen {
		got = append(got, a.ID)
	}
	if want := []string{"a", "large", "b"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if _, err := choose(all, []string{"a", "full"}); err == nil {
		t.Error("an agent without free CPUs is left out silently")
	}
}

// TestUsable checks that the command skips an agent on which its tasks could never run.
func TestUsable(t *testing.T) {
	for name, c := range map[string]struct {
		agent views.Agent
		free  float64 // 0 if it is skipped
	}{
		"empty":                      {views.Agent{Idle: &views.Amounts{CPUs: 256}}, 256},
		"has not reported idle CPUs": {views.Agent{}, 256},
		"with an idle owner":         {views.Agent{Allocated: views.Amounts{CPUs: 56}, Idle: &views.Amounts{CPUs: 230}}, 200},
		"full of borrowers":          {views.Agent{Borrowed: views.Amounts{CPUs: 256}, Idle: &views.Amounts{}}, 256},
		"a role has a part":          {views.Agent{Idle: &views.Amounts{CPUs: 192}}, 192},
		"a role has all":             {views.Agent{Idle: &views.Amounts{}}, 0},
	} {
		c.agent.State, c.agent.Total = views.AgentActive, views.Amounts{CPUs: 256, MemBytes: 1 << 40}
		var free float64
		if chosen, err := choose([]views.Agent{c.agent}, nil); err == nil {
			free = freeCPUs(&chosen[0])
		}
		if free != c.free {
			t.Errorf("%s: the command would reserve %g CPUs, want %g", name, free, c.free)
		}
	}
}

// TestIdleAfterFailover checks that the command waits until the agent has told a new leader what it lends.
func TestIdleAfterFailover(t *testing.T) {
	var requests atomic.Int32
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path == views.Path+"/agent" && requests.Add(1) > 1 {
			fmt.Fprint(w, `{"idle":{"cpus":128}}`)
		} else {
			fmt.Fprint(w, `{}`)
		}
	}))
	defer leader.Close()
	masters := client.Addresses{leader.Listener.Addr().String()}
	op := &cmdutil.Operator{Client: client.New(client.Config{Masters: masters, HTTP: leader.Client()}), Progress: t.Logf}
	p := probe{run: &run{op: op}, agent: &views.Agent{ID: "a"}}
	if idle, err := p.awaitIdle(t.Context(), 77); idle != 128 || err != nil {
		t.Errorf("got %g, %v; want 128", idle, err)
	}
}

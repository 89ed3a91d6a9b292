package tenant

import (
	"context"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access/guard"
	"mezzo/api/limits/ledger"
	api "mezzo/api/mezzo/services"
	"mezzo/api/wire/usage"
	"mezzo/internal/agentcall"
	"mezzo/internal/liveness"
	"mezzo/orchestrator/budget"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/eventlog"
	"mezzo/orchestrator/hostnames"
	"mezzo/orchestrator/operations"
)

// newTestSet returns a Set that has not started. Its guard has no rules, and its master has no tasks.
func newTestSet(ctx context.Context, limits ledger.Settings) *Set {
	quiet := slog.New(slog.DiscardHandler)
	g, err := guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet})
	if err != nil {
		panic(err)
	}
	names, _ := hostnames.Open(ctx, hostnames.Deps{}, nil)
	set := NewSet(ctx, Config{}, Deps{Log: quiet, Guard: g, Budget: budget.New(ledger.New(limits)), Events: eventlog.New(), Names: names})
	useMaster(set, idleMaster{})
	return set
}

// testMaster is a master with its public API.
type testMaster interface {
	Master
	http.Handler
}

// useMaster connects a Set to another master.
func useMaster(set *Set, m testMaster) {
	set.deps.Master, set.deps.Cluster = m, cluster.NewClient(m, set.deps.Guard, agentcall.New(liveness.Transport(nil)))
	set.deps.Observer = cluster.NewObserver(set.ctx, cluster.Deps{
		Log: set.deps.Log, Client: set.deps.Cluster, Changed: set.Wake, Usage: func() ([]*usage.TaskUsage, error) { return nil, nil },
	})
}

// fixedObserver is an Observer whose last round has a given result.
type fixedObserver struct {
	Observer
	round *cluster.Observation
}

func (o fixedObserver) Latest() *cluster.Observation { return o.round }

// newShop returns the only tenant of a Set. It has not loaded a core, and its loop does not run.
func newShop(t *testing.T) *tenant {
	set := newTestSet(t.Context(), nil)
	set.tenants["shop"] = newTenant(set, "shop")
	return set.tenants["shop"]
}

// tenantsWith returns two tenants without services, whose loops don't run.
func tenantsWith(limits ledger.Settings) (greedy, modest *tenant) {
	set := newTestSet(context.Background(), limits)
	add := func(team string) *tenant {
		one := newTenant(set, team)
		one.records = &records{}
		one.operations = operations.New(context.Background(), operations.Config{})
		one.core, _ = core.New(state.Config{}, nil)
		return one
	}
	return add("greedy"), add("modest")
}

// TestSchedulerRests checks, on a fake clock, that a team that has used up its time or its writes schedules nothing until its
// rate has paid for that, but answers requests, and that another team goes on.
func TestSchedulerRests(t *testing.T) {
	for _, kind := range []ledger.Kind{ledger.SchedulerTime, ledger.LogWrites} {
		synctest.Test(t, func(t *testing.T) {
			greedy, modest := tenantsWith(ledger.Settings{string(kind): 1000})
			const spent = 1000 * 130 // ten seconds beyond the burst
			if kind == ledger.LogWrites {
				greedy.records.uncharged = spent
			} else {
				greedy.set.deps.Budget.Spend(greedy.principal(), time.Now().Add(-spent))
			}
			untilItSchedules := func(one *tenant) time.Duration {
				start := time.Now()
				for one.wake = start; !one.dirty; {
					if r, _ := one.await(t.Context()); r != nil {
						r.done <- r.run(one)
					}
				}
				return time.Since(start)
			}
			if d := untilItSchedules(modest); d != 0 {
				t.Errorf("%s: another team waits for %v", kind, d)
			}
			start := time.Now()
			go func() {
				if err := greedy.do(t.Context(), func(*tenant) error { return nil }); err != nil || time.Since(start) != 0 {
					t.Errorf("%s: a request waits for %v: %v", kind, time.Since(start), err)
				}
			}()
			if d := untilItSchedules(greedy); d != 10*time.Second {
				t.Errorf("%s: the team rests for %v, want 10s", kind, d)
			}
		})
	}
}

// TestLag checks, on a fake clock, that a scheduler lags in a long step and in a rest, and that an idle one does not.
func TestLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, _ := tenantsWith(ledger.Settings{"scheduler_time": 1000})
		one.framework = &framework{inbox: make(chan func(), 1)}
		one.set.tenants = map[string]*tenant{one.team: one}
		go func() {
			for t.Context().Err() == nil {
				_, _ = one.await(t.Context())
			}
		}()
		expect := func(what string, after, want time.Duration) {
			<-time.After(after)
			if got := one.set.Lag(one.team); got != want {
				t.Errorf("%s: the lag is %v, want %v", what, got, want)
			}
		}
		expect("idle", time.Hour, 0)
		one.framework.inbox <- func() { <-time.After(time.Minute) }
		expect("in a step", 40*time.Second, 40*time.Second)
		expect("after it", 40*time.Second, 0)
		one.framework.inbox <- func() { one.set.deps.Budget.Spend(one.principal(), time.Now().Add(-1000*130)) } // ten seconds beyond the burst
		expect("in a rest", 8*time.Second, 8*time.Second)
		expect("after it", 8*time.Second, 0)
	})
}

// TestMemoryOfOneTeam checks that a team that grows as long as it may leaves room for another.
func TestMemoryOfOneTeam(t *testing.T) {
	greedy, modest := tenantsWith(ledger.Settings{"service_memory.total": 1000})
	for greedy.checkSpace() == nil && greedy.records.bytes < 2000 {
		greedy.records.bytes += 50
	}
	if err := modest.checkSpace(); err != nil || greedy.records.bytes != 750 {
		t.Errorf("one team has %d bytes, want 750, and another gets %v", greedy.records.bytes, err)
	}
}

// TestFullTeamIsBlocked checks that a team which has grown to twice its memory without a request launches nothing, until it shrinks.
func TestFullTeamIsBlocked(t *testing.T) {
	one, _ := tenantsWith(ledger.Settings{"service_memory": 1000})
	for _, c := range []struct {
		bytes int
		want  bool
	}{{1900, false}, {2100, true}, {1900, false}} {
		one.records.bytes = c.bytes
		one.measure()
		if one.recheck(); one.blocked.Full != c.want || (one.blocked.Reason != "") != c.want {
			t.Errorf("with %d bytes, the team is blocked because %q", c.bytes, one.blocked.Reason)
		}
	}
}

// TestRestingTeamIsUnknown checks that a scheduler that rests does not vouch for tasks whose updates it has not read.
func TestRestingTeamIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, _ := tenantsWith(ledger.Settings{"scheduler_time": 1000})
		one.framework = &framework{inbox: make(chan func(), 1)}
		staleAfter := func(d time.Duration) (stale bool) {
			time.AfterFunc(d, func() { one.requests <- &request{} })
			for {
				if r, _ := one.await(t.Context()); r != nil {
					return one.isStale()
				}
			}
		}
		one.set.deps.Budget.SpendOnRequest(one.principal(), time.Now().Add(-time.Second))
		if d := one.set.deps.Budget.Delay(one.principal()); d != 0 {
			t.Errorf("reads pause the scheduler for %v", d)
		}
		one.set.deps.Budget.Spend(one.principal(), time.Now().Add(-1000*130)) // ten seconds beyond the burst
		if staleAfter(2 * time.Second) {
			t.Error("it is stale, although no update waits")
		}
		one.framework.inbox <- func() {}
		if !staleAfter(2 * time.Second) {
			t.Error("it is not stale, although an update waits")
		}
		if staleAfter(10 * time.Second) {
			t.Error("it is still stale after its rest")
		}
	})
	s := api.Service{State: api.Healthy, Ready: 1, Tasks: []api.Task{{State: "TASK_RUNNING", Ready: true}}}
	markUnknown(&s)
	if s.State != api.Degraded || s.Ready != 0 || s.Tasks[0] != (api.Task{State: "TASK_UNKNOWN", WasReady: true}) {
		t.Errorf("a stale service is shown as %+v", s)
	}
}

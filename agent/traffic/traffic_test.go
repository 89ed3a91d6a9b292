package traffic_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"mezzo/agent/traffic"
	"mezzo/network/view"
)

// agent runs a Tracker as the agent's loop does, and logs when it sends each signal.
type agent struct {
	traffic.Tracker[string]
	start, now time.Time
	endpoints  []traffic.Endpoint
	log        []string
}

// newAgent returns an agent with ready tasks that share the container "c".
func newAgent(backend bool, tasks ...string) *agent {
	a := &agent{start: time.Unix(1e9, 0), now: time.Unix(1e9, 0)}
	for _, id := range tasks {
		a.endpoints = append(a.endpoints, traffic.Endpoint{
			Owner: view.Owner{ID: id}, Container: "c", Local: view.Local{Address: netip.MustParseAddr("10.64.4.1"), Ready: true}, Backend: backend,
		})
	}
	a.sync()
	return a
}

func (a *agent) sync() {
	a.Sync(a.now, a.endpoints)
	for _, signal := range a.Release(a.now) {
		a.send(signal)
	}
}

func (a *agent) send(signal string) {
	a.log = append(a.log, fmt.Sprint(signal, " at ", a.now.Sub(a.start)))
}

// signal is a step of the core, which makes the tasks that it ends unready.
func (a *agent) signal(name, task string) {
	if !a.Hold(a.now, traffic.Target{Container: "c", Task: task}, name) {
		a.send(name)
	}
	for i := range a.endpoints {
		a.endpoints[i].Ready = a.endpoints[i].Ready && task != "" && a.endpoints[i].Owner.ID != task
	}
	a.sync()
}

// until wakes the agent whenever it asks, up to a time after the start.
func (a *agent) until(d time.Duration) {
	for at, ok := a.NextWake(); ok && !at.After(a.start.Add(d)); at, ok = a.NextWake() {
		a.now = at
		a.sync()
	}
	a.now = a.start.Add(d)
}

func (a *agent) expect(t *testing.T, want string) {
	t.Helper()
	a.until(time.Minute)
	if got := fmt.Sprint(a.log); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSignalFollowsTheConfirmationAndGraceIsKept(t *testing.T) {
	a := newAgent(true, "web")
	a.signal("TERM", "")
	a.Confirm(a.now, a.Number()-1) // an earlier report
	a.until(200 * time.Millisecond)
	a.Confirm(a.now, a.Number())
	a.until(3 * time.Second)
	a.signal("KILL", "")
	a.expect(t, "[TERM at 1.2s KILL at 4.2s]")
}

func TestWaitForASilentMasterIsBounded(t *testing.T) {
	a := newAgent(true, "web")
	a.signal("TERM", "")
	a.until(3 * time.Second)
	a.signal("KILL", "")
	a.expect(t, "[TERM at 6s KILL at 9s]")
}

func TestTaskWithoutTrafficIsSignalledAtOnce(t *testing.T) {
	a := newAgent(false, "client")
	a.signal("TERM", "")
	a.expect(t, "[TERM at 0s]")

	a = newAgent(true, "unhealthy")
	a.endpoints[0].Ready = false
	a.sync()
	a.Confirm(a.now, a.Number())
	a.until(10 * time.Second)
	a.signal("TERM", "")
	a.expect(t, "[TERM at 10s]")
}

func TestTasksOfAnExecutorLeaveOneByOne(t *testing.T) {
	a := newAgent(true, "one", "two")
	a.signal("KILL one", "one")
	a.Confirm(a.now, a.Number())
	a.until(10 * time.Second)
	a.signal("SHUTDOWN", "")
	a.Confirm(a.now, a.Number())
	a.expect(t, "[KILL one at 1s SHUTDOWN at 11s]")
}

func TestRouteNeedsItsConfirmation(t *testing.T) {
	a := newAgent(true, "web")
	var got []bool
	for _, ready := range []bool{true, false, true} {
		a.endpoints[0].Ready = ready
		a.sync()
		a.until(a.now.Sub(a.start) + time.Minute)
		got = append(got, a.IsRouted("c"))
		a.Confirm(a.now, a.Number())
		got = append(got, a.IsRouted("c"))
	}
	if want := "[false true false false false true]"; fmt.Sprint(got) != want || a.IsRouted("other") {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestRemovalIsReported(t *testing.T) {
	a := newAgent(true, "web")
	if r := a.Sync(a.now, nil); len(r.GetLocals()) != 1 || r.GetLocals()[0].GetAddress() != 0 {
		t.Errorf("the removal is reported as %v", r)
	}
}

// Each report is a write to the masters' log, and an executor can change its task's health as often as it likes.
func TestFlappingTaskMakesFewReports(t *testing.T) {
	a := newAgent(true, "web")
	for i := range 1000 {
		a.until(time.Duration(i) * 10 * time.Millisecond)
		a.endpoints[0].Ready = i%2 == 1
		a.sync()
		if !a.endpoints[0].Ready && a.All()[0].GetReady() {
			t.Fatal("a withdrawal has to wait")
		}
	}
	a.until(time.Minute)
	if n, ready := a.Number(), a.All()[0].GetReady(); n > 25 || !ready {
		t.Errorf("%d reports in 10 s, and ready is %t at the end", n, ready)
	}
}

// TestFallback checks that a task gets traffic without a gap when its check passes again, and that its kill waits for the withdrawal.
func TestFallback(t *testing.T) {
	a := newAgent(true, "web")
	set := func(ready, fallback bool) {
		a.endpoints[0].Ready, a.endpoints[0].Fallback = ready, fallback
		a.sync()
	}
	set(false, true)
	set(true, false)
	if l := a.All()[0]; !l.GetReady() && !l.GetFallback() {
		t.Error("the task gets no traffic during its cooldown")
	}
	set(false, true)
	a.Confirm(a.now, a.Number())
	a.now = a.now.Add(time.Minute)
	held := a.Hold(a.now, traffic.Target{Container: "c"}, "TERM")
	set(false, false)
	if !held || len(a.log) > 0 {
		t.Errorf("the signal does not wait: %q", a.log)
	}
}

func TestSkipDrain(t *testing.T) {
	a := newAgent(true, "web")
	target, _ := a.TargetOf(view.Owner{ID: "web"})
	a.SkipDrain(a.now, target)
	a.signal("TERM", "")
	a.until(3 * time.Second)
	a.signal("KILL", "")
	a.expect(t, "[TERM at 0s KILL at 3s]")
}

func TestSkipDrainOfAHeldSignalKeepsTheGrace(t *testing.T) {
	a := newAgent(true, "web")
	a.signal("TERM", "")
	a.until(200 * time.Millisecond)
	a.SkipDrain(a.now, traffic.Target{Container: "c"})
	a.until(3 * time.Second)
	a.signal("KILL", "")
	a.expect(t, "[TERM at 200ms KILL at 3.2s]")
}

func TestSkipDrainSparesTheOtherTasksOfAnExecutor(t *testing.T) {
	a := newAgent(true, "web", "api")
	a.endpoints = append(a.endpoints, traffic.Endpoint{Owner: view.Owner{ID: "x", Executor: true}, Container: "c"})
	a.sync()
	target, _ := a.TargetOf(view.Owner{ID: "web"})
	a.SkipDrain(a.now, target)
	a.signal("kill web", "web")
	a.signal("shutdown", "")
	a.expect(t, "[kill web at 0s shutdown at 6s]")
}

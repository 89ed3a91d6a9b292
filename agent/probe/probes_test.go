package probe

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
)

// TestProbes covers a task with both a health check and a general check, which only reports its
// result. It verifies that the two run independently, that statuses carry their latest results, that
// repeated health check failures kill the task, and that the checks resume after an agent restart.
func TestProbes(t *testing.T) {
	info := &v1.TaskInfo{
		HealthCheck: &v1.HealthCheck{DelaySeconds: proto.Float64(2), GracePeriodSeconds: proto.Float64(0), ConsecutiveFailures: proto.Uint32(2)},
		Check:       &v1.CheckInfo{Type: v1.CheckInfo_TCP.Enum(), DelaySeconds: proto.Float64(1)},
	}
	p := ForTask(info)
	p.Start(epoch)
	now, updates := epoch, []*Update{}
	// Both checks have the default interval of 10 s, so they alternate: the general check succeeds 1 s
	// and 11 s after the start, and the health check fails at 2 s and 12 s.
	for range 4 {
		at, ok := p.NextWake()
		if !ok {
			t.Fatalf("no attempt is scheduled after %v", now)
		}
		if now != epoch && !at.After(now) {
			t.Fatalf("next attempt at %v, want one after %v", at, now)
		}
		now = at
		p.Due(now, func(k Kind, a Attempt) {
			updates = append(updates, p.Result(now, k, a.Number, Outcome{Done: true, OK: k == GeneralCheck, Why: "refused"}))
		})
	}
	if first := updates[0]; first == nil || first.Kill || first.Reason != v1.TaskStatus_REASON_TASK_CHECK_STATUS_UPDATED {
		t.Errorf("the first result of the general check: got %+v, want a check status update", first)
	}
	if first := updates[1]; first == nil || first.Kill || first.Message != "refused" {
		t.Errorf("the first failure: got %+v, want an update without a kill", first)
	}
	if updates[2] != nil {
		t.Errorf("an unchanged result was reported: %+v", updates[2])
	}
	if last := updates[3]; last == nil || !last.Kill || !strings.Contains(last.Message, "2 times in a row") {
		t.Errorf("the second failure: got %+v, want a kill", last)
	}
	s := &v1.TaskStatus{State: v1.TaskState_TASK_RUNNING.Enum()}
	p.Describe(s) // copies the latest results into s
	if s.Healthy == nil || s.GetHealthy() || !s.GetCheckStatus().GetTcp().GetSucceeded() {
		t.Errorf("the newest status: got %v, want it unhealthy, with a successful TCP check", s)
	}

	// Simulate an agent restart, after which only the task's newest status is left.
	restored := ForTask(info)
	restored.Restore(s)
	restored.Resume(now)
	if at, ok := restored.NextWake(); !ok || at != now.Add(10*time.Second) {
		t.Errorf("after a restart of the agent, the next attempt is at %v, want it one interval later", at)
	}
	updates = nil
	restored.Due(now.Add(time.Minute), func(k Kind, a Attempt) {
		if k == HealthCheck {
			updates = append(updates, restored.Result(now, k, a.Number, Outcome{OK: true}))
		}
	})
	if len(updates) != 1 || updates[0] == nil {
		t.Errorf("the task's return to health was not reported")
	}
}

// TestStartInterval follows a slow starter whose check came from its image.
func TestStartInterval(t *testing.T) {
	p := ForTask(&v1.TaskInfo{HealthCheck: &v1.HealthCheck{
		DelaySeconds: proto.Float64(0), IntervalSeconds: proto.Float64(30), GracePeriodSeconds: proto.Float64(30),
	}})
	p.SetStartInterval(time.Second)
	p.BeginUnhealthy()
	p.Start(epoch)
	for _, attempt := range []struct {
		at time.Duration
		ok bool
	}{{0, false}, {time.Second, false}, {2 * time.Second, true}, {32 * time.Second, true}} {
		now, _ := p.NextWake()
		if got := now.Sub(epoch); got != attempt.at {
			t.Fatalf("got an attempt after %v, want it after %v", got, attempt.at)
		}
		p.Due(now, func(k Kind, a Attempt) { p.Result(now, k, a.Number, Outcome{Done: true, OK: attempt.ok}) })
		s := &v1.TaskStatus{}
		p.Describe(s)
		if s.Healthy == nil || s.GetHealthy() != attempt.ok {
			t.Errorf("after %v: got the status {%v}, want healthy: %v", attempt.at, s, attempt.ok)
		}
	}
}

// TestPatience checks when failed checks kill a task that may be slow to start. Docker never kills one.
func TestPatience(t *testing.T) {
	for _, c := range []struct {
		key, value string
		results    string // one attempt each second: + passes, - fails, and r is a restart of the agent
		killedAt   int    // the index of the attempt; -1 for none
	}{
		{"other", "1h", "------", 1},
		{labels.StartPatience, "4s", "------", 4},
		{labels.StartPatience, "1h", "-----+---", 7},
		{labels.StartPatience, "1h", "---r-----", -1},
		{labels.StartPatience, "1h", "-+r---", 4},
		{labels.StartPatience, labels.Forever.String(), "------", -1},
		{labels.KeepUnhealthy, "true", "--+-----", -1},
	} {
		create := func() Probes {
			p := ForTask(&v1.TaskInfo{HealthCheck: &v1.HealthCheck{
				DelaySeconds: new(0.0), IntervalSeconds: new(1.0), GracePeriodSeconds: new(0.0), ConsecutiveFailures: new(uint32(2)),
			}})
			p.SetPatience(&v1.Labels{Labels: []*v1.Label{{Key: &c.key, Value: &c.value}}})
			return p
		}
		p, killedAt := create(), -1
		p.Start(epoch)
		for i, result := range c.results {
			now := epoch.Add(time.Duration(i) * time.Second)
			if result == 'r' {
				s := &v1.TaskStatus{}
				p.Describe(s)
				p = create()
				p.Restore(s)
				p.Resume(now)
			}
			p.Due(now, func(k Kind, a Attempt) {
				if u := p.Result(now, k, a.Number, Outcome{Done: true, OK: result == '+'}); u != nil && u.Kill && killedAt < 0 {
					killedAt = i
				}
			})
		}
		if killedAt != c.killedAt {
			t.Errorf("%s=%s, %s: killed at attempt %d, want %d", c.key, c.value, c.results, killedAt, c.killedAt)
		}
	}
}

// TestStarting checks how long statuses say that a task is starting. Docker shows that until the check passes or uses up its retries.
func TestStarting(t *testing.T) {
	for _, c := range []struct {
		label   string
		results string // as in TestPatience
		want    string // after each result: s if the task is starting
	}{
		{labels.Project, "----+", "ss..."},
		{labels.OneOff, "-+--", "s..."},
		{labels.Project, "r-r+r-", "sss..."},
		{labels.Project, "---r-", "ss..."},
		{"of a Mesos framework", "--+", "..."},
	} {
		create := func() Probes {
			p := ForTask(&v1.TaskInfo{HealthCheck: &v1.HealthCheck{
				DelaySeconds: new(0.0), IntervalSeconds: new(1.0), GracePeriodSeconds: new(0.0), ConsecutiveFailures: new(uint32(3)),
			}})
			p.SetPatience(&v1.Labels{Labels: []*v1.Label{{Key: &c.label, Value: new("x")}}})
			return p
		}
		p, got := create(), ""
		p.Start(epoch)
		newest := func() *v1.TaskStatus {
			s := &v1.TaskStatus{State: v1.TaskState_TASK_RUNNING.Enum()}
			p.Describe(s)
			return s
		}
		for i, result := range c.results {
			now := epoch.Add(time.Duration(i) * time.Second)
			if result == 'r' {
				s := newest()
				p = create()
				p.Restore(s)
				p.Resume(now)
			}
			p.Due(now, func(k Kind, a Attempt) { p.Result(now, k, a.Number, Outcome{Done: true, OK: result == '+'}) })
			got += map[bool]string{true: "s", false: "."}[labels.IsStarting(newest())]
			if s := newest(); result == '-' && (s.Healthy == nil || s.GetHealthy()) {
				t.Errorf("%s, %s: got {%v} after a failure, want healthy: false", c.label, c.results, s)
			}
		}
		if got != c.want {
			t.Errorf("%s, %s: got %s, want %s", c.label, c.results, got, c.want)
		}
	}
}

// TestLoss checks what an agent does with a task whose kill it leaves to the scheduler.
func TestLoss(t *testing.T) {
	for results, want := range map[string]string{ // as in TestPatience; K is a kill, l and u are the values of labels.HealthLost
		"+---+-": ".luu.l", "+--r-+": ".luuu.", "+-r-": ".llu", "--": ".K",
	} {
		create := func() Probes {
			p := ForTask(&v1.TaskInfo{HealthCheck: &v1.HealthCheck{
				DelaySeconds: new(0.0), IntervalSeconds: new(1.0), GracePeriodSeconds: new(0.0), ConsecutiveFailures: new(uint32(2)),
			}})
			p.SetPatience(&v1.Labels{Labels: []*v1.Label{{Key: new(labels.ReportUnhealthy), Value: new("true")}}})
			return p
		}
		p, got, newest := create(), "", &v1.TaskStatus{}
		p.Start(epoch)
		for i, result := range results {
			now, killed := epoch.Add(time.Duration(i)*time.Second), false
			if result == 'r' {
				p = create()
				p.Restore(newest)
				p.Resume(now)
			}
			p.Due(now, func(k Kind, a Attempt) {
				killed = p.Result(now, k, a.Number, Outcome{Done: true, OK: result == '+'}).Kill
			})
			newest = &v1.TaskStatus{State: v1.TaskState_TASK_RUNNING.Enum()}
			p.Describe(newest)
			if killed {
				got += "K"
			} else {
				got += map[string]string{"": ".", labels.RetriesLeft: "l", labels.RetriesUsed: "u"}[labels.Value(newest.GetLabels(), labels.HealthLost)]
			}
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", results, got, want)
		}
	}
}

// TestWhichOutputIsLogged checks that a failing check neither marks a healthy start nor floods the log, and that no update quotes it.
func TestWhichOutputIsLogged(t *testing.T) {
	p := ForTask(&v1.TaskInfo{HealthCheck: &v1.HealthCheck{
		DelaySeconds: new(0.0), IntervalSeconds: new(10.0), GracePeriodSeconds: new(15.0), ConsecutiveFailures: new(uint32(4)),
	}})
	now := time.Unix(1000, 0)
	p.Start(now)
	var logged []int
	for i, output := range []string{"secret a", "secret a", "secret a", "secret a", "secret b", "secret b", "secret b"} {
		p.Due(now, func(k Kind, a Attempt) {
			o := Outcome{Done: true, Code: 1, Why: "it failed", Output: output}
			if a.WorthLogging(now, o) {
				logged = append(logged, i)
			}
			if u := p.Result(now, k, a.Number, o); u != nil && strings.Contains(u.Message, "secret") {
				t.Errorf("attempt %d is reported as %q", i, u.Message)
			}
		})
		now = now.Add(10 * time.Second)
	}
	// The first failure that counts, the one with another output, and the one that kills.
	if want := []int{2, 4, 5}; !slices.Equal(logged, want) {
		t.Errorf("the logged attempts are %v, want %v", logged, want)
	}
}

package probe

// These tests check that attempts are scheduled, and their results interpreted, as in Mesos. An
// attempt is one run of a health check (Health) or of a general check (Check), whose results only the
// framework interprets.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	v1 "mezzo/api/mesos/v1"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// TestDefaults checks that unset fields get Mesos's defaults, that fractional seconds are kept, and
// that MaxFailures is at least 1.
func TestDefaults(t *testing.T) {
	want := Config{Delay: 15 * time.Second, Interval: 10 * time.Second, Timeout: 20 * time.Second, Grace: 10 * time.Second, MaxFailures: 3}
	if got := OfHealthCheck(&v1.HealthCheck{}); got != want {
		t.Errorf("health check: got %+v, want %+v", got, want)
	}
	want.Grace, want.MaxFailures = 0, 0
	if got := OfCheck(&v1.CheckInfo{}); got != want {
		t.Errorf("general check: got %+v, want %+v", got, want)
	}
	got := OfHealthCheck(&v1.HealthCheck{ConsecutiveFailures: proto.Uint32(0), IntervalSeconds: proto.Float64(0.5)})
	if got.MaxFailures != 1 || got.Interval != 500*time.Millisecond {
		t.Errorf("health check with explicit values: got %+v, want MaxFailures 1 and an interval of 500ms", got)
	}
}

// runAttempts starts h and runs one attempt per character of outcomes: '+' succeeds and '-' fails.
// It returns one character per verdict: '-' for no report, 'h' for healthy, 'u' for unhealthy, and
// 'K' for kill. If an attempt is not due exactly once, it returns a complaint instead.
func runAttempts(h *Health, outcomes string, attemptDuration time.Duration) string {
	now := epoch
	h.Start(now)
	var out strings.Builder
	for _, o := range outcomes {
		at, ok := h.NextWake()
		if !ok {
			return "not due"
		}
		now = at
		a, ok := h.Due(now)
		if !ok {
			return "not due"
		}
		if _, again := h.Due(now); again {
			return "due twice"
		}
		now = now.Add(attemptDuration)
		v := h.Result(now, a.Number, o == '+')
		switch {
		case !v.Report:
			out.WriteByte('-')
		case v.Healthy:
			out.WriteByte('h')
		case v.Kill:
			out.WriteByte('K')
		default:
			out.WriteByte('u')
		}
	}
	return out.String()
}

// TestHealth checks the verdicts for fixed sequences of outcomes, with and without a grace period.
// See runAttempts for the notation.
func TestHealth(t *testing.T) {
	cfg := Config{Interval: time.Second, MaxFailures: 3}
	withGrace := cfg
	withGrace.Grace = 2500 * time.Millisecond // covers the attempts at 0, 1 and 2 s
	for _, row := range []struct {
		cfg            Config
		outcomes, want string
	}{
		{cfg, "+++", "h--"}, // only the first of consecutive successes is reported
		{cfg, "---", "uuK"},
		{cfg, "+--+--+", "huuhuuh"},
		{cfg, "+---", "huuK"},
		{cfg, "----", "uuKK"},
		{withGrace, "------", "---uuK"},
		{withGrace, "+---", "huuK"}, // a success ends the grace period
		{withGrace, "-+---", "-huuK"},
		{Config{Interval: time.Second, MaxFailures: 1}, "+-", "hK"},
	} {
		if got := runAttempts(NewHealth(row.cfg), row.outcomes, 0); got != row.want {
			t.Errorf("outcomes %s with %+v: got %s, want %s", row.outcomes, row.cfg, got, row.want)
		}
	}
}

// TestSchedule checks the initial delay, that the interval starts when an attempt finishes, and that
// unexpected and duplicate results are ignored.
func TestSchedule(t *testing.T) {
	h := NewHealth(Config{Delay: 5 * time.Second, Interval: 2 * time.Second, Timeout: time.Second, MaxFailures: 1})
	if _, ok := h.NextWake(); ok {
		t.Error("due before it started")
	}
	h.Start(epoch)
	if _, ok := h.Due(epoch.Add(4 * time.Second)); ok {
		t.Error("due before the delay was over")
	}
	a, ok := h.Due(epoch.Add(5 * time.Second))
	if !ok || a.Timeout != time.Second {
		t.Errorf("Due after the delay = %+v, %v; want an attempt with a timeout of 1s", a, ok)
	}
	if v := h.Result(epoch.Add(6*time.Second), a.Number+1, false); v.Report {
		t.Error("a result with the wrong attempt number was accepted")
	}
	h.Result(epoch.Add(9*time.Second), a.Number, true)
	if at, ok := h.NextWake(); !ok || !at.Equal(epoch.Add(11*time.Second)) {
		t.Errorf("next attempt at %v, want one interval after the last result", at)
	}
	if v := h.Result(epoch.Add(9*time.Second), a.Number, false); v.Report {
		t.Error("a result was accepted twice")
	}
}

// TestResume checks whether the first result after an agent restart is reported, for each
// combination of that result and the previously reported health.
func TestResume(t *testing.T) {
	healthy, unhealthy := true, false
	for _, row := range []struct {
		reported   *bool // health reported before the restart; nil if none was
		ok         bool  // the first attempt after the restart succeeds
		wantReport bool
	}{
		{reported: nil, ok: true, wantReport: true},
		{reported: nil, ok: false, wantReport: false},     // the grace period applies
		{reported: &healthy, ok: true, wantReport: false}, // nothing has changed
		{reported: &healthy, ok: false, wantReport: true},
		{reported: &unhealthy, ok: true, wantReport: true},
		{reported: &unhealthy, ok: false, wantReport: true}, // every counted failure is reported
	} {
		h := NewHealth(Config{Interval: time.Second, Grace: time.Minute, MaxFailures: 3})
		h.Resume(epoch, row.reported)
		a, _ := h.Due(epoch.Add(time.Second))
		if v := h.Result(epoch.Add(time.Second), a.Number, row.ok); v.Report != row.wantReport {
			t.Errorf("case %+v: got verdict %+v", row, v)
		}
	}
}

// TestCheck checks the statuses that each type of general check reports. In want, "|" separates
// attempts, "=" is an unchanged result, and an empty item is a status without a value.
func TestCheck(t *testing.T) {
	for _, row := range []struct {
		kind     v1.CheckInfo_Type
		outcomes []Outcome // {} is an attempt that did not complete, as after a timeout
		want     string
	}{
		{v1.CheckInfo_COMMAND, []Outcome{{Done: true, OK: true}, {Done: true, OK: true}, {Done: true, Code: 3}, {}},
			"exit_code:0|=|exit_code:3|"},
		{v1.CheckInfo_HTTP, []Outcome{{Done: true, Code: 200}, {Done: true, Code: 500}, {}, {}}, "status_code:200|status_code:500||="},
		// For TCP, an incomplete attempt is reported as a failure, but counts as a changed result.
		{v1.CheckInfo_TCP, []Outcome{{Done: true, OK: true}, {Done: true}, {}}, "succeeded:true|succeeded:false|succeeded:false"},
	} {
		c := NewCheck(row.kind, Config{Interval: time.Second})
		c.Start(epoch)
		now := epoch
		var got []string
		for _, o := range row.outcomes {
			a, ok := c.Due(now)
			if !ok {
				t.Fatal("not due")
			}
			if !c.Result(now, a.Number, o) {
				got = append(got, "=")
			} else {
				// Reduce text such as "type:HTTP http:{status_code:200}" to the part in braces.
				s := strings.ReplaceAll(fmt.Sprint(c.Status()), " ", "")
				s = s[strings.Index(s, "{")+1:]
				got = append(got, strings.TrimSuffix(s, "}"))
			}
			now = now.Add(time.Second)
		}
		if s := strings.Join(got, "|"); s != row.want {
			t.Errorf("%s: %s, want %s", row.kind, s, row.want)
		}
	}
	if s := NewCheck(v1.CheckInfo_HTTP, Config{}).Status(); s.Http == nil || s.Http.StatusCode != nil {
		t.Errorf("status before the first result = %v, want an empty HTTP result", s)
	}
}

// TestRandomHealth checks the verdicts for random outcomes and settings against a naive model.
func TestRandomHealth(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config{
			Interval: time.Second, Grace: time.Duration(rapid.IntRange(0, 5).Draw(t, "grace")) * time.Second,
			MaxFailures: rapid.IntRange(1, 4).Draw(t, "max"),
		}
		outcomes := rapid.StringOfN(rapid.SampledFrom([]rune("+-")), 0, 12, -1).Draw(t, "outcomes")
		got := runAttempts(NewHealth(cfg), outcomes, 0)
		// Compute the expected verdicts. Attempt i runs i seconds after the start. The first reported
		// result ends the grace period early.
		failures, anyReported, want := 0, false, ""
		for i, o := range outcomes {
			inGrace := !anyReported && cfg.Grace > 0 && time.Duration(i)*time.Second <= cfg.Grace
			switch {
			case o == '+' && (failures > 0 || !anyReported):
				want += "h"
			case o == '+' || inGrace:
				want += "-"
			case failures+1 >= cfg.MaxFailures:
				want += "K"
			default:
				want += "u"
			}
			if o == '+' {
				failures, anyReported = 0, true
			} else if want[i] != '-' { // failures in the grace period don't count
				failures, anyReported = failures+1, true
			}
		}
		if got != want {
			t.Fatalf("outcomes %s with %+v: got %s, want %s", outcomes, cfg, got, want)
		}
	})
}

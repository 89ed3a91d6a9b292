package clock

import (
	"testing"
	"time"

	"mezzo/internal/clock/clocktest"
)

const year = 365 * 24 * time.Hour

var start = clocktest.Reading(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), 0)

func TestStepDelaysDeletion(t *testing.T) {
	for _, step := range []time.Duration{10 * year, time.Hour, -time.Hour, -10 * year} {
		var w Watch
		w.Observe(start)
		now, old := clocktest.Step(start.Add(time.Hour), step), start.Round(0).Add(-20*year)
		if !w.Observe(now) || w.Expired(now, old, time.Hour) {
			t.Errorf("a step of %v does not delay the deletion", step)
		}
		if now = now.Add(SettleTime - time.Second); w.Observe(now) || w.Expired(now, old, time.Hour) {
			t.Errorf("a step of %v delays the deletion for less than a day", step)
		}
		if now = now.Add(time.Second); !w.Expired(now, old, time.Hour) {
			t.Errorf("a step of %v delays the deletion for more than a day", step)
		}
	}
	var w Watch
	w.Observe(start)
	if now := clocktest.Step(start, 5*time.Second); !w.Observe(now) || !w.Settled(now) {
		t.Error("a small step is not reported, or delays deletions")
	}
}

func TestFutureDateExpires(t *testing.T) {
	var w Watch
	w.Observe(start)
	future := start.Round(0).Add(10 * year)
	if w.Expired(start.Add(47*time.Hour), future, 48*time.Hour) || !w.Expired(start.Add(48*time.Hour), future, 48*time.Hour) {
		t.Error("the age of something from the future does not count from the beginning of the watch")
	}
}

func TestContinue(t *testing.T) {
	var calm, stepped Watch
	calm.Observe(start.Add(-time.Hour))
	stepped.Observe(clocktest.Step(start.Add(-time.Hour), year))
	stepped.Observe(start.Add(-time.Hour))
	for _, c := range []struct {
		name        string
		from        Watch
		gap, settle time.Duration
	}{
		{"a restart", calm, NoteInterval, 0},
		{"a clock that is ahead", calm, time.Hour, SettleTime},
		{"a clock that is behind", calm, -time.Hour, SettleTime},
		{"a restart after a step", stepped, time.Minute, SettleTime - time.Hour},
	} {
		var w Watch
		now := clocktest.Step(start, c.gap)
		w.Observe(now)
		w.Continue(now, c.from.Note(start))
		if !w.Settled(now.Add(c.settle)) || c.settle > 0 && w.Settled(now.Add(c.settle-time.Second)) {
			t.Errorf("after %s, the clock does not settle in %v", c.name, c.settle)
		}
	}
}

// TestHeldNote checks that an outage of the leader is no step for a master that has kept running, unless its clock is wrong.
func TestHeldNote(t *testing.T) {
	const outage = 4 * time.Hour
	var leader Watch
	leader.Observe(start)
	for offset, want := range map[time.Duration]bool{0: true, time.Hour: false, -time.Hour: false} {
		var follower Watch
		arrival := clocktest.Step(start, offset)
		now := arrival.Add(outage)
		follower.Observe(arrival)
		follower.Observe(now)
		follower.Continue(now, leader.Note(start).Held(outage))
		if got := follower.Settled(now); got != want {
			t.Errorf("with a clock that is off by %v, Settled is %t", offset, got)
		}
	}
}

func TestResume(t *testing.T) {
	past, future, zero := start.Round(0).Add(-time.Minute), start.Round(0).Add(year), time.Time{}
	Resume(start, &past, &future, &zero)
	now := clocktest.Step(start.Add(time.Second), -year)
	if now.Sub(past) != 61*time.Second || now.Sub(future) != time.Second || !zero.IsZero() {
		t.Errorf("the ages are %v and %v, and the zero time is %v", now.Sub(past), now.Sub(future), zero)
	}
}

// TestOffEveryNight checks that a machine that never runs for a whole day still deletes old things, but not soon after it has booted.
func TestOffEveryNight(t *testing.T) {
	var note Note
	settled := 0
	for day := range 12 {
		var w Watch
		boot := start.Add(time.Duration(day) * 24 * time.Hour)
		w.Observe(boot)
		w.Continue(boot, note)
		if w.Settled(boot.Add(30 * time.Minute)) {
			t.Errorf("on day %d, the clock is trusted right after an outage", day)
		}
		evening := boot.Add(7*time.Hour + 55*time.Minute)
		if note = w.Note(evening); w.Settled(evening) {
			settled++
		}
	}
	if settled != 3 {
		t.Errorf("the clock has settled on %d of 12 days, want every fourth", settled)
	}
}

// TestSkippedTimeIsNoAge deletes something under a clock that is a year behind, corrects the clock, and restarts the daemon.
func TestSkippedTimeIsNoAge(t *testing.T) {
	const keep, day = 7 * 24 * time.Hour, 24 * time.Hour
	var first, second Watch
	behind := clocktest.Step(start, -year)
	first.Observe(behind)
	deleted, corrected := behind.Round(0), start.Add(day)
	first.Observe(corrected)
	restarted := corrected.Add(2 * day)
	second.Observe(restarted)
	second.Continue(restarted, first.Note(restarted))
	for name, w := range map[string]Watch{"running": first, "restarted": second} {
		for age, want := range map[time.Duration]bool{keep - time.Minute: false, keep + time.Minute: true} {
			now := start.Add(age)
			if w.Expired(now, deleted, keep) != want || deleted.Before(w.Cutoff(now, keep)) != want {
				t.Errorf("%s daemon, real age %v: want expired = %v", name, age, want)
			}
		}
	}
}

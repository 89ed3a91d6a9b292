package onexit

import (
	"testing"
	"time"

	"mezzo/api/mezzo/services/spec"
)

func TestDecide(t *testing.T) {
	left, grows := Terms{RetryLeft: true}, End{Cause: OutOfMemory, Grows: true}
	for name, c := range map[string]struct {
		policy Policy
		end    End
		terms  Terms
		want   Decision
	}{
		"a crash":                       {Always, End{Cause: Failed}, left, Decision{Action: Retry, Crash: true, FailsVersion: true}},
		"the last crash":                {Always, End{Cause: Failed}, Terms{}, Decision{Action: GiveUp, Crash: true, FailsVersion: true}},
		"the last attempt exits with 0": {Always, End{Cause: Succeeded}, Terms{}, Decision{Action: Complete, Crash: true}},
		"a command succeeds":            {OnFailure, End{Cause: Succeeded}, left, Decision{Action: Complete, Crash: true, Final: true}},
		"a user's kill":                 {Always, End{Cause: Killed}, left, Decision{Action: Retry}},
		"a reboot":                      {Always, End{Cause: Vanished, Ran: true}, Terms{}, Decision{Action: Replace}},
		"a reboot during the launch":    {Always, End{Cause: Vanished}, Terms{}, Decision{Action: Relaunch}},
		"more memory helps":             {Always, grows, Terms{}, Decision{Action: Retry}},
		"no more memory":                {Always, End{Cause: OutOfMemory}, Terms{}, Decision{Action: GiveUp, Crash: true, FailsVersion: true}},
		"more memory, but no restart":   {Never, grows, left, Decision{Action: GiveUp, Final: true, FailsVersion: true}},
		"an agreed eviction":            {Job, End{Cause: Evicted}, Terms{Evictable: true}, Decision{Action: Requeue}},
		"another eviction":              {Job, End{Cause: Evicted}, Terms{}, Decision{Action: GiveUp}},
		"a drain of a repeatable job":   {Job, End{Cause: Drained}, Terms{Repeatable: true}, Decision{Action: Requeue}},
		"a drain of a revocable job":    {Job, End{Cause: Drained}, Terms{Evictable: true}, Decision{Action: Requeue}},
		"a drain of any other job":      {Job, End{Cause: Drained}, Terms{}, Decision{Action: GiveUp}},
	} {
		if got := c.policy.Decide(c.end, c.terms); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestGoodRunForgivesFailures(t *testing.T) {
	for lifetime, want := range map[time.Duration]int{GoodRun - 1: 4, GoodRun: 1} {
		if got, terms := Count(spec.Restart{MaxAttempts: 3}, 3, lifetime); got != want || terms.RetryLeft != (want == 1) {
			t.Errorf("after %v: got %d failures and %+v, want %d", lifetime, got, terms, want)
		}
	}
}

func TestWhatACauseImplies(t *testing.T) {
	for cause, want := range map[Cause]struct{ noContainer, hidesResult bool }{
		Refused: {noContainer: true}, LaunchFailed: {noContainer: true}, Dropped: {noContainer: true}, Failed: {}, Vanished: {},
		Drained: {hidesResult: true}, Gone: {hidesResult: true}, GoneEarly: {hidesResult: true},
	} {
		if cause.NoContainer() != want.noContainer || cause.HidesResult() != want.hidesResult {
			t.Errorf("cause %d: want %+v", cause, want)
		}
	}
}

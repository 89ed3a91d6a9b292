package task

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
)

// TestExecutorTransitions checks every combination of executor state and event against a
// list that is written independently of the transition table. Each entry maps "state, event" to the
// next state, the effects and the deadline ("wake"). Unlisted combinations must be refused.
func TestExecutorTransitions(t *testing.T) {
	// The deadlines below come from these durations, or from killRetry (10s) after a SIGKILL.
	const (
		subscribeTimeout = time.Minute
		grace            = 3 * time.Second // of the shutdown event
		remainingGrace   = 5 * time.Second // of an executor that is already ending
	)
	// The event "overdue" means that the deadline has passed. The effect "askshutdown" sends
	// SHUTDOWN to the executor.
	legal := map[string]string{
		"starting, launched":      "registering: wake 1m0s",
		"starting, launch failed": "gone:",
		"starting, shutdown":      "aborting: abort launch",
		"starting, lost":          "gone: destroy",

		"aborting, launched":      "ending: send SIGKILL wake 10s",
		"aborting, launch failed": "gone:",
		"aborting, shutdown":      "aborting:",
		"aborting, lost":          "gone: destroy",

		"registering, subscribed": "running:",
		"registering, shutdown":   "ending: send SIGTERM wake 3s",
		"registering, overdue":    "ending: send SIGKILL wake 10s",
		"registering, exited":     "gone: destroy",
		"registering, lost":       "gone: destroy",

		"running, subscribed": "running:",
		"running, shutdown":   "ending: askshutdown wake 3s",
		"running, exited":     "gone: destroy",
		"running, lost":       "gone: destroy",

		"ending, subscribed": "ending: askshutdown wake 5s",
		"ending, shutdown":   "ending: wake 3s", // the new grace period is shorter than the remaining one
		"ending, overdue":    "ending: send SIGKILL wake 10s",
		"ending, exited":     "gone: destroy",
		"ending, lost":       "gone: destroy",

		"gone, shutdown":   "gone:",
		"gone, subscribed": "gone:",
	}
	covered := 0
	for s := range numExecutorStates {
		for k := range numExecutorKinds {
			x := NewExecutor(subscribeTimeout)
			x.State = s
			if s == ExecutorEnding {
				x.Deadline = epoch.Add(remainingGrace)
			}
			effects, err := x.Step(epoch, k, grace)
			got := fmt.Sprintf("%s:", x.State)
			if len(effects) > 0 {
				got += " " + summarize(effects)
			}
			if !x.Deadline.IsZero() {
				got += fmt.Sprintf(" wake %v", x.Deadline.Sub(epoch))
			}
			want, ok := legal[fmt.Sprintf("%s, %s", s, k)]
			switch {
			case ok:
				covered++
				if err != nil || strings.TrimSpace(got) != want {
					t.Errorf("%s, %s: got %q, %v, want %q", s, k, got, err, want)
				}
			case !errors.Is(err, errs.Conflict) || x.State != s:
				t.Errorf("%s, %s: got %v, %q; want errs.Conflict and no change of state", s, k, err, got)
			}
		}
	}
	if covered != len(legal) {
		t.Errorf("only %d of the %d expected transitions were exercised", covered, len(legal))
	}
}

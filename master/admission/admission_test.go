package admission_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"mezzo/master/admission"
)

// TestExample checks the example in the package comment: of eight agents that arrive together, two
// are admitted, four are queued and two are rejected.
func TestExample(t *testing.T) {
	line := admission.New(admission.Config{MaxConcurrent: 2, MaxWait: 2 * time.Second, Pace: 500 * time.Millisecond})
	now := time.Unix(0, 0)
	for i, want := range []struct {
		enter      bool
		retryAfter time.Duration
	}{
		{enter: true}, {enter: true}, // up to MaxConcurrent
		{}, {}, {}, {}, // queued: at one registration per Pace, four fit into MaxWait
		{retryAfter: time.Second},                        // rejected, and told to retry after half of MaxWait
		{retryAfter: time.Second + 500*time.Microsecond}, // retries are spaced 500 µs apart
	} {
		if enter, retryAfter := line.Arrive(now, admission.ID(i)); enter != want.enter || retryAfter != want.retryAfter {
			t.Errorf("agent %d: enter=%v, retryAfter=%v; want %+v", i, enter, retryAfter, want)
		}
	}
}

// event is a step of the simulation in TestAllAgentsRegister.
type event struct {
	at   time.Duration // since the start of the simulation
	id   admission.ID
	kind int // arrives, done or givesUp
}

const (
	arrives = iota
	done
	givesUp
)

// TestAllAgentsRegister checks that concurrent registrations stay within the limit, that no agent
// waits much longer than Config.MaxWait, that the number of retries is bounded, and that every
// agent eventually registers. It simulates a master of random speed and thousands of agents that
// arrive within a second, retry when asked to, and sometimes give up while queued.
func TestAllAgentsRegister(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 1))
		cfg := admission.Config{MaxConcurrent: 1 + rng.IntN(200), MaxWait: 5 * time.Second}
		serviceTime := time.Duration(1+rng.IntN(20)) * time.Millisecond / 4 // 0.25 to 5 ms per registration
		agents := 1 + rng.IntN(20000)
		line := admission.New(cfg)
		var events []event // sorted by time
		schedule := func(e event) {
			i, _ := slices.BinarySearchFunc(events, e, func(a, b event) int { return int(a.at - b.at + 1) })
			events = slices.Insert(events, i, e)
		}
		for i := range agents {
			events = append(events, event{at: time.Duration(i) * time.Second / time.Duration(agents), id: admission.ID(i), kind: arrives})
		}
		admitted := map[admission.ID]bool{}
		registered := 0
		retries := 0
		busyUntil := time.Duration(0)
		waitingSince := map[admission.ID]time.Duration{}
		// enter starts a registration. The simulated master serves the admitted agents one at a
		// time, and finishes the last of them at busyUntil.
		enter := func(now time.Duration, id admission.ID) {
			// MaxWait limits only the estimated wait, so allow a wide margin.
			if since, waited := waitingSince[id]; waited && now-since > 4*cfg.MaxWait {
				t.Errorf("seed %d: an agent waited %v", seed, now-since)
			}
			delete(waitingSince, id)
			admitted[id] = true
			if len(admitted) > cfg.MaxConcurrent {
				t.Fatalf("seed %d: %d agents register at once, want at most %d", seed, len(admitted), cfg.MaxConcurrent)
			}
			busyUntil = max(busyUntil, now) + serviceTime
			schedule(event{at: busyUntil, id: id, kind: done})
		}
		for len(events) > 0 {
			e := events[0]
			events = events[1:]
			now := time.Unix(0, int64(e.at))
			switch e.kind {
			case arrives:
				switch ok, retryAfter := line.Arrive(now, e.id); {
				case ok:
					enter(e.at, e.id)
				case retryAfter > 0:
					retries++
					schedule(event{at: e.at + retryAfter, id: e.id, kind: arrives})
				default: // queued
					waitingSince[e.id] = e.at
					if rng.IntN(50) == 0 {
						schedule(event{at: e.at + time.Second, id: e.id, kind: givesUp})
					}
				}
			case done:
				delete(admitted, e.id)
				registered++
				if next, ok := line.Done(now, e.id); ok { // admits the next queued agent
					enter(e.at, next)
				}
			case givesUp:
				if _, waiting := waitingSince[e.id]; waiting {
					delete(waitingSince, e.id)
					line.Leave(e.id)
					schedule(event{at: e.at + time.Second, id: e.id + 1<<32, kind: arrives}) // retry with an ID that no agent has used
				}
			}
		}
		if registered != agents {
			t.Errorf("seed %d: %d of %d agents registered", seed, registered, agents)
		}
		// The bound is loose. It is meant to catch retry storms.
		if retries > 40*agents {
			t.Errorf("seed %d: %d agents were rejected %d times", seed, agents, retries)
		}
	}
}

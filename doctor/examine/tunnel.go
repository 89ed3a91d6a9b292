package examine

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/doctor"
	"mezzo/network/datapath"
)

// Limits of Trials: how many are open at a time, and how long one stays open after its last step.
const (
	maxTrials = 4
	trialIdle = 2 * time.Minute
)

// Trials are an agent's part in trials of the tunnel. The zero value has none. It is safe for concurrent use.
type Trials struct {
	mu   sync.Mutex
	open map[uint32]*trial // by number
}

type trial struct {
	*datapath.Trial
	expiry *time.Timer
}

// Step performs a step of a trial; see doctor.TrialStep.
//
// Errors: errs.Invalid, errs.Exhausted; others if the agent can't open raw sockets.
func (t *Trials) Step(s Settings, step doctor.TrialStep) (r doctor.TrialResult, err error) {
	if err := step.Validate(); err != nil {
		return r, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	current := t.open[step.Number]
	switch {
	case current == nil && !step.First: // what has arrived is lost, and the caller must not take that for a firewall
		return r, fmt.Errorf("the trial has ended, or the agent has restarted: %w", errs.Invalid)
	case current == nil && len(t.open) >= maxTrials:
		return r, fmt.Errorf("the agent takes part in %d trials already: try again later: %w", maxTrials, errs.Exhausted)
	case current == nil:
		if current, err = t.begin(s, step.Number); err != nil {
			return r, err
		}
	}
	current.expiry.Reset(trialIdle)
	r.Arrived = maps.Clone(current.Arrived())
	if step.Last {
		t.end(step.Number)
	}
	cfg := datapath.Config{Machine: step.Self, TunnelPort: s.TunnelPort, MTU: s.MTU}
	r.Needed, err = datapath.SendTrial(cfg, step.Encrypted, step.Number, step.SendTo)
	return r, err
}

func (t *Trials) begin(s Settings, number uint32) (*trial, error) {
	socket, err := datapath.OpenTrial(s.TunnelPort, number)
	if err != nil {
		return nil, err
	}
	if t.open == nil {
		t.open = map[uint32]*trial{}
	}
	t.open[number] = &trial{Trial: socket, expiry: time.AfterFunc(trialIdle, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.end(number)
	})}
	return t.open[number], nil
}

// end closes a trial, if it is open. The caller holds t.mu.
func (t *Trials) end(number uint32) {
	if current := t.open[number]; current != nil {
		current.expiry.Stop()
		_ = current.Close() // nothing was written
		delete(t.open, number)
	}
}

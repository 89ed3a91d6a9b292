package master

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"mezzo/master/admission"
)

// selfIsLeader is a door.otherLeader function for a master that is itself the leader.
func selfIsLeader(context.Context) (string, error) { return "", nil }

// TestFollowerKeepsNoAgentWaiting checks that a follower redirects a thousand concurrent agents to
// the leader without putting them in line. The door has a single registration slot, which does not
// time out during the test.
func TestFollowerKeepsNoAgentWaiting(t *testing.T) {
	d := newDoor(func(context.Context) (string, error) { return "leader:5050", nil })
	d.timeout, d.line = time.Hour, admission.New(admission.Config{MaxConcurrent: 1})
	var agents sync.WaitGroup
	for range 1000 {
		agents.Go(func() {
			release, err := d.enter(t.Context())
			defer release()
			if r := (refusal{}); !errors.As(err, &r) || r.leader != "leader:5050" || r.retryAfter != 0 {
				t.Errorf("enter returned %v, want a redirect to the leader", err)
			}
		})
	}
	agents.Wait()
	if len(d.turns) != 0 || len(d.refusals) != 0 {
		t.Errorf("%d agents wait, %d are being refused", len(d.turns), len(d.refusals))
	}
}

// TestAgentsWaitForTheElection checks that agents that connect during an election wait, and are
// admitted without reconnecting once this master is elected.
func TestAgentsWaitForTheElection(t *testing.T) {
	asked, elected := make(chan struct{}), make(chan struct{})
	ask := sync.OnceFunc(func() { close(asked) })
	d := newDoor(func(context.Context) (string, error) {
		ask()
		<-elected
		return "", nil
	})
	const numAgents = 100
	answers := make(chan error, numAgents)
	var agents sync.WaitGroup
	enter := func() {
		release, err := d.enter(t.Context())
		defer release()
		answers <- err
	}
	agents.Go(enter)
	<-asked
	for range numAgents - 1 {
		agents.Go(enter)
	}
	if len(answers) > 0 {
		t.Errorf("an agent passed before there was a leader: %v", <-answers)
	}

	close(elected)
	agents.Wait()
	for range numAgents {
		if err := <-answers; err != nil {
			t.Errorf("an agent was refused: %v", err)
		}
	}
}

package master

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"mezzo/master/admission"
)

// selfIsLeader is a leader lookup for newAdmitter. Its empty address means that this master leads.
func selfIsLeader(context.Context) (string, error) { return "", nil }

// TestFollowerRedirectsAgents checks that a follower redirects a thousand concurrent agents to the
// leader without queuing them. The admitter, which limits how many agents register at once, gets a
// single slot that does not time out during the test.
func TestFollowerRedirectsAgents(t *testing.T) {
	a := newAdmitter(func(context.Context) (string, error) { return "leader:5050", nil })
	a.timeout = time.Hour
	a.line = admission.New(admission.Config{MaxConcurrent: 1})
	var agents sync.WaitGroup
	for range 1000 {
		agents.Go(func() {
			release, err := a.enter(t.Context())
			defer release()
			var r refusal
			if !errors.As(err, &r) {
				t.Errorf("enter returned %v, want a refusal", err)
			} else if r.leader != "leader:5050" || r.retryAfter != 0 {
				t.Errorf("enter returned %v, want an immediate redirect to the leader", err)
			}
		})
	}
	agents.Wait()
	if len(a.turns) != 0 || len(a.refusalSlots) != 0 {
		t.Errorf("%d agents are still queued and %d still being refused, want none", len(a.turns), len(a.refusalSlots))
	}
}

// TestAgentsWaitForTheElection checks that agents that connect during an election wait, and are
// admitted without reconnecting once this master is elected.
func TestAgentsWaitForTheElection(t *testing.T) {
	// The leader lookup closes asked when it is first called, and blocks until elected is closed.
	// Its empty result means that this master is the leader.
	asked, elected := make(chan struct{}), make(chan struct{})
	ask := sync.OnceFunc(func() { close(asked) })
	a := newAdmitter(func(context.Context) (string, error) {
		ask()
		<-elected
		return "", nil
	})
	const numAgents = 100
	answers := make(chan error, numAgents)
	var agents sync.WaitGroup
	enter := func() {
		release, err := a.enter(t.Context())
		defer release()
		answers <- err
	}
	// The first agent starts the lookup. The others arrive while it is blocked.
	agents.Go(enter)
	<-asked
	for range numAgents - 1 {
		agents.Go(enter)
	}
	if len(answers) > 0 {
		t.Errorf("enter returned before there was a leader: %v", <-answers)
	}

	close(elected)
	agents.Wait()
	for range numAgents {
		if err := <-answers; err != nil {
			t.Errorf("an agent was refused: %v", err)
		}
	}
}

// TestAgentsWaitWhileTheLeaderLoads checks that an agent is not refused if loading the registry outlasts several lookups.
func TestAgentsWaitWhileTheLeaderLoads(t *testing.T) {
	lookups := 0
	a := newAdmitter(func(context.Context) (string, error) {
		lookups++
		if lookups < 3 {
			return "", errLoading
		}
		return "", nil
	})
	release, err := a.enter(t.Context())
	defer release()
	if err != nil || lookups != 3 {
		t.Errorf("got %v after %d lookups, want admission after 3", err, lookups)
	}
}

package cluster

import (
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// TestSlowFirstRound checks that a slow round delays the next one only if all agents have reconnected.
func TestSlowFirstRound(t *testing.T) {
	const took = 300 * time.Millisecond
	if rest := restAfter(took, &master.Response_GetAgents{RecoveredAgents: []*v1.AgentInfo{{}}}); rest > minObserveInterval {
		t.Errorf("while an agent reconnects, the observer rests for %v", rest)
	}
	if rest := restAfter(took, &master.Response_GetAgents{}); rest != maxObserveInterval {
		t.Errorf("otherwise the observer rests for %v, want %v", rest, maxObserveInterval)
	}
}

package httpapi

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
)

// TestHungReplicasLeaveRoom lets thousands of scrapes of one service, and then of one team, hang.
func TestHungReplicasLeaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, entered := newScrapeTurns(), make(chan struct{}, 5000)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		hang := func(team string, services, want int) {
			for i := range 2000 {
				go func() {
					if _, err := turns.enter(ctx, "prometheus", api.ReplicaName{Team: team, Service: strconv.Itoa(i % services), Number: i}); err == nil {
						entered <- struct{}{}
					}
				}()
			}
			synctest.Wait()
			if len(entered) != want {
				t.Fatalf("%d scrapes are in the relay, want %d", len(entered), want)
			}
		}
		hang("shop", 1, maxScrapesOfService)
		hang("shop", 100, maxScrapesOfTeam)
		hang("blog", 1, maxScrapesOfTeam+maxScrapesOfService)
	})
}

// TestTargetsAfterFailover checks that a new leader lists nothing until an agent has reconnected, or is in doubt.
func TestTargetsAfterFailover(t *testing.T) {
	agents := &master.Response_GetAgents{RecoveredAgents: []*v1.AgentInfo{{Id: ids.AgentID("a1").Proto()}}}
	replicas := []api.ScrapedReplica{{AgentID: "a1", Expected: true}}
	if _, err := targetsAtAgents(replicas, agents, "m1:5050"); !errors.Is(err, errReconnecting) {
		t.Errorf("got %v while the agent reconnects", err)
	}
	replicas[0].Expected = false
	if got, err := targetsAtAgents(replicas, agents, "m1:5050"); err != nil || len(got) != 1 || got[0].Labels["__param_unplaced"] == "" {
		t.Errorf("got %v, %v; want one target that is down", got, err)
	}
}

package catalog

import (
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
)

// TestWaitingForLentResources checks that the reason of a revocable job says that only lent resources count.
func TestWaitingForLentResources(t *testing.T) {
	c := newCluster(1)
	c.wait("ann", "batch", map[string]float64{"cpus": 2, "mem": 256})
	c.waiting[0].Revocable = true
	c.pass(time.Second)
	equal(t, "nothing is lent", c.problems(admin()), `
waiting batch x1: batch waits. no agent lends CPUs or memory: no reservation is idle, or the agents run without --resource_estimator=slack`)

	lent := resources.MustParse("cpus:1").Proto()
	lent[0].Revocable = &v1.Resource_RevocableInfo{}
	c.state.Agents[0].Total = c.state.Agents[0].Total.Add(must(resources.FromProto(lent)))
	c.pass(time.Second)
	equal(t, "too little is lent", c.problems(admin()), `
waiting batch x1: batch waits. counting only lent CPUs, no agent fits cpus:2: the largest is n0 with cpus:1`)
}

package catalog

import (
	"testing"
	"time"

	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
)

// TestOverdueJob checks that an overdue job is one problem, whatever else is wrong with it, and that other teams don't see it.
func TestOverdueJob(t *testing.T) {
	c := newCluster(1)
	c.pass(time.Second)
	for _, job := range []Service{{State: "running"}, {State: "waiting"}, {State: "scheduled", FailedRun: &services.FailedRun{Number: 3}}} {
		job.Ref, job.Overdue = api.Ref{Kind: api.KindJob, Name: "etl/nightly", Team: "shop"}, &services.OverdueJob{Cause: "it hangs"}
		o := ExternalState{Services: []Service{job}}
		if got := c.Attention(admin(), &Query{}, o).Problems; len(got) != 1 || got[0].Title != "etl/nightly is overdue" || !got[0].Critical {
			t.Errorf("%s: an admin sees %+v", job.State, got)
		}
		if got := c.Attention(tenant("eve"), &Query{}, o).Problems; len(got) > 0 {
			t.Errorf("%s: a tenant sees %+v", job.State, got)
		}
	}
}

package catalog

import (
	"testing"

	"mezzo/api/mezzo/services"
)

func TestBlockedJobsNeedAttention(t *testing.T) {
	c := newCluster(1)
	o := ExternalState{BlockedJobs: []services.BlockedJobs{{Team: "lab", Count: 3, ID: "sweep", Why: "it could not start on n0: no space"}}}
	got := c.Attention(admin(), &Query{}, o).Problems
	if len(got) != 1 || got[0].Title != "Job sweep, like 2 more, can't start" || got[0].Detail != o.BlockedJobs[0].Why {
		t.Errorf("an admin sees %+v", got)
	}
	if got := c.Attention(tenant("eve"), &Query{}, o).Problems; len(got) > 0 {
		t.Errorf("another team sees %+v", got)
	}
}

package catalog

import (
	"fmt"
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/master/workload"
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

// block ends a task with a blocked launch.
func (c *cluster) block(t *workload.Task) {
	c.end(t, v1.TaskState_TASK_FAILED, v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED, "no space")
	ended := c.framework(string(t.Framework)).Completed
	labels.AddReason(ended[len(ended)-1].Latest(), reasons.LaunchBlocked)
}

// TestLookUpBlockedJob checks that the ID of a job means its wait, and not a blocked launch. The list of waiting jobs may be outdated,
// so any other ended task still comes first.
func TestLookUpBlockedJob(t *testing.T) {
	c := newCluster(1)
	check := func(want api.TaskState) {
		t.Helper()
		c.pass(time.Second)
		equal(t, "state", c.Catalog.LookUp(admin(), &Query{Ref: "job"}).Task.State, want)
	}
	c.block(c.runJob("", "job", 0))
	check(api.TaskFailed)
	c.wait("lab", "job", nil)
	check(api.TaskWaiting)
	c.end(c.runJob("", "job", 0), v1.TaskState_TASK_FINISHED, v1.TaskStatus_REASON_EXECUTOR_TERMINATED, "")
	check(api.TaskFinished)
}

func TestBlockedLaunchesAreNoCrashLoop(t *testing.T) {
	c := newCluster(1)
	c.runJob("", "job", 0)
	for i := range loopFailures {
		c.block(c.launch(labFramework, "shop/web", fmt.Sprint("shop.web.", i), 0))
	}
	c.pass(time.Second)
	if got := c.Attention(admin(), &Query{}, ExternalState{}).Problems; len(got) > 0 {
		t.Errorf("got %+v", got)
	}
}

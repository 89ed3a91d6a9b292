package catalog

import (
	"fmt"
	"slices"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
)

// TestCompletedRows compares the summaries of completed tasks with a pass over all rows, while tasks end and grow old, and while their
// agent leaves and returns. An update in between must not visit the rows.
func TestCompletedRows(t *testing.T) {
	c := newCluster(2)
	agents := slices.Clone(c.state.Agents)
	for i := range 40 {
		switch {
		case i < 12:
			c.launch("ann", "server", fmt.Sprint("live", i), 0)
			c.end(c.launch("ann", "job", fmt.Sprint("failed", i), i%2), v1.TaskState_TASK_FAILED, 0, "")
			c.end(c.launch("bob", "job", fmt.Sprint("preempted", i), 1), v1.TaskState_TASK_KILLED, v1.TaskStatus_REASON_CONTAINER_PREEMPTED, "")
		case i == 15:
			c.state.Agents = c.state.Agents[:1]
		case i == 20:
			c.state.Agents = append(c.state.Agents, agents[1])
		}
		c.pass(4 * time.Minute)
		troubled, onAgent := 0, map[*agent]int{}
		for _, f := range c.frameworks {
			var want sum
			for _, row := range f.tasks {
				fresh := *row
				fresh.expirePreemption(c.clock)
				want.addTask(&fresh)
				onAgent[row.agent]++
				if row.isTroubled(c.clock) {
					troubled++
				}
			}
			equal(t, fmt.Sprint("the sum in round ", i), f.sum, want)
		}
		equal(t, fmt.Sprint("the troubled tasks in round ", i), len(c.troubled), troubled)
		for _, a := range c.agents {
			equal(t, fmt.Sprint("the tasks of an agent in round ", i), len(a.tasks), onAgent[a])
		}
	}
	equal(t, "the tasks of the agent that has returned", len(c.agents[1].tasks), 18)
	f := c.frameworks[0]
	f.completed.rows[0].bad = false // A visit would notice that.
	c.pass(time.Second)
	equal(t, "the failed tasks", f.sum.failed, 12)
}

// TestListSkipsCompletedRows compares lists with those for which a filter that rejects nothing makes the catalog visit each row.
func TestListSkipsCompletedRows(t *testing.T) {
	c := newCluster(1)
	for i := range 100 {
		c.end(c.launch("ann", "job", fmt.Sprint("task-failed", i), 0), v1.TaskState_TASK_FAILED, 0, "")
		c.end(c.launch("bob", "job", fmt.Sprint("task-finished", i), 0), v1.TaskState_TASK_FINISHED, 0, "")
	}
	c.launch("ann", "server", "task-live", 0)
	c.pass(time.Second)
	active := []string{"active"}
	for _, q := range []Query{{States: active}, {States: active, Principal: "bob"}, {States: active, Role: "none"}, {States: []string{"failed"}}, {}} {
		for _, vis := range []func() *Visibility{admin, func() *Visibility { return tenant("ann") }} {
			visiting := q
			visiting.Prefix = "task-"
			equal(t, fmt.Sprintf("the list for %+v", q), must(c.Tasks(vis(), &q)), must(c.Tasks(vis(), &visiting)))
		}
	}
	vis := admin()
	if must(c.Tasks(vis, &Query{States: active})); vis.Work >= 100 {
		t.Errorf("a list of one active task has visited %d rows", vis.Work)
	}
}

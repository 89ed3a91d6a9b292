package catalog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/master/core"
	"mezzo/master/roster"
)

// reasons returns why each waiting task waits.
func (c *cluster) reasons() (text string) {
	for _, task := range must(c.Tasks(admin(), &Query{States: []string{"waiting"}, Sort: "name"})).Items {
		text += "\n" + task.ID + ": " + task.Message
	}
	return text
}

// TestWaitingForLentResources checks that the reason of a revocable job says that only lent resources count.
func TestWaitingForLentResources(t *testing.T) {
	c := newCluster(1)
	c.wait("ann", "batch", map[string]float64{"cpus": 2, "mem": 256})
	c.waiting[0].Revocable = true
	c.pass(time.Second)
	equal(t, "nothing is lent", c.reasons(), `
batch: no agent lends CPUs or memory: no capacity is idle`)

	lent := resources.MustParse("cpus:1").Proto()
	lent[0].Revocable = &v1.Resource_RevocableInfo{}
	c.state.Agents[0].Total = c.state.Agents[0].Total.Add(must(resources.FromProto(lent)))
	c.pass(time.Second)
	equal(t, "too little is lent", c.reasons(), `
batch: counting only idle capacity, no agent fits cpus:2: the largest is n0 with cpus:1`)

	limit := core.QuotaView{}
	limit.Role, limit.Limit = c.waiting[0].Team, resources.MustParse("cpus:3").Quantities()
	c.state.Quotas = append(c.state.Quotas, limit)
	c.state.Borrowing = map[string]resources.Quantities{limit.Role: resources.MustParse("cpus:2").Quantities()}
	c.pass(time.Second)
	equal(t, "the limit is reached", c.reasons(), `
batch: role ann may borrow 3 CPUs and borrows 2; this task wants 2`)
}

// TestReplicaBehindOtherTeamsJobs checks that a replica names the jobs in its way only to those who may see them.
func TestReplicaBehindOtherTeamsJobs(t *testing.T) {
	c := newCluster(1)
	job := c.runJob("", "secret-plan", 0)
	c.wait("ann", "shop.web.1", map[string]float64{"cpus": 8})
	c.waiting[0].Project, c.waiting[0].Name = "shop", "shop/web"
	c.pass(time.Second)
	hint := func(vis *Visibility) string {
		return must(c.Tasks(vis, &Query{States: []string{"waiting"}, Limit: 1})).Items[0].Hint
	}
	equal(t, "for an admin", hint(admin()), services.BehindJobs([]string{"secret-plan"}))
	equal(t, "for its team", hint(tenant(teams.Principal("ann"))), services.BehindJobs([]string{"jobs of other teams"}))

	c.waiting[0].Want = map[string]float64{"cpus": 9}
	c.pass(time.Second)
	equal(t, "if it would not fit anyway", hint(admin()), "")

	c.waiting[0].Want = map[string]float64{"cpus": 8}
	c.end(job, finished, 0, "")
	c.launch("bob", "database", "server", 0)
	c.pass(time.Second)
	equal(t, "behind a framework's task, which may be a server", hint(admin()), "")
}

// TestWaitingBesideVacancy checks the reason of a job that would fit only into the capacity of a replica that restarts.
func TestWaitingBesideVacancy(t *testing.T) {
	c := newCluster(1)
	c.wait("ann", "batch", map[string]float64{"cpus": 1})
	c.state.Agents[0].Vacant = c.state.Agents[0].Total.Quantities()
	c.pass(time.Second)
	equal(t, "the reason", c.reasons(), `
batch: the free capacity is kept for a service whose replica restarts or is updated`)
}

// TestTasksOfAgentLostWithLeader checks the list of tasks of a new leader that has never heard from an agent. Only a team's
// scheduler knows the tasks there, and nothing knows those of other frameworks.
func TestTasksOfAgentLostWithLeader(t *testing.T) {
	c := newCluster(2)
	lose := func() {
		a := c.state.Agents[len(c.state.Agents)-1]
		c.state.Agents = c.state.Agents[:len(c.state.Agents)-1]
		c.state.Unreachable = append(c.state.Unreachable, roster.Agent{Info: a.Info, Since: c.clock})
	}
	list := func(vis *Visibility) string {
		c.pass(time.Second)
		l := must(c.Tasks(vis, &Query{States: []string{"active"}, Limit: 10}))
		text := l.Incomplete
		for _, task := range l.Items {
			text += fmt.Sprintf("|%s %s on %s, slot %d", task.Name, task.State, task.Host, task.Slot)
		}
		return text
	}
	lose()
	c.waiting = []services.WaitingTask{{
		Framework: "team:ann", Team: "ann", ID: "shop.db.1.5e", Name: "shop/db", Project: "shop", Slot: 1, Since: c.clock,
		Agent: "n1", Launched: true,
	}}
	const warning = "This leader has never heard from the unreachable agent n1, which may have more tasks. " +
		"An admin can remove a machine that is permanently lost with `mezzo agents rm`."
	equal(t, "for an admin", list(admin()), warning+"|shop/db unreachable on n1, slot 1")
	c.pass(2 * awayWindow)
	equal(t, "for a stranger, days later", list(tenant("bob")), warning)
	if detail := c.answers(t, admin(), "shop.db.1.5e", "team:ann")["task"]; !strings.Contains(detail, `"state":"unreachable"`) {
		t.Errorf("the task has the details %s", detail)
	}
	c.launch("team:ann", "shop/db", "shop.db.1.5e", 0)
	equal(t, "once the master knows the task", list(admin()), warning+"|shop/db running on n0, slot 0")

	c.state.Frameworks, c.state.Unreachable = nil, nil
	equal(t, "after the agent's removal, which the scheduler has yet to see", list(admin()), "")
	c.waiting = nil
	lose()
	equal(t, "after the loss of an agent that has registered", list(admin()), "")
}

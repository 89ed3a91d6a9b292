package catalog

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/internal/testenv"
)

// deepQueue returns a cluster in which some jobs of the team lab wait, and the master already has the task of the job j7.
func deepQueue(jobs int) *cluster {
	c := newCluster(2)
	c.launch("bob", "database", "server", 0)
	for i := range jobs {
		c.wait("lab", fmt.Sprint("j", i), map[string]float64{"cpus": float64(1 + i%3)})
		w := &c.waiting[i]
		w.Name, w.User, w.Why = fmt.Sprint("Kind", i%4), "amy", fmt.Sprint("reason ", i)
		w.Since = w.Since.Add(time.Duration(i*7%20) * time.Second)
	}
	c.runJob("", "j7", 1)
	return c
}

// leaveToBacklog keeps only the first waiting jobs of c as entries. It returns a function for Visibility.Describe.
func (c *cluster) leaveToBacklog() func(string, []string) []services.WaitingTask {
	all, jobs := c.waiting, &services.Backlog{}
	for _, w := range all {
		jobs.Set(w.ID, services.QueuedJob{Name: w.Name, Since: w.Since})
	}
	c.waiting = slices.Clone(all[:3])
	c.waiting[0].Backlog = jobs
	return func(team string, ids []string) []services.WaitingTask {
		return slices.DeleteFunc(slices.Clone(all), func(w services.WaitingTask) bool { return w.Team != team || !slices.Contains(ids, w.ID) })
	}
}

// TestBacklogGivesSameAnswers compares the answers about jobs in a backlog with those about the same jobs as rows.
func TestBacklogGivesSameAnswers(t *testing.T) {
	plain, brief := deepQueue(60), deepQueue(60)
	describe := brief.leaveToBacklog()
	plain.pass(time.Minute)
	brief.pass(time.Minute)
	viewers := map[string]func() *Visibility{
		"admin": admin, "member": func() *Visibility { return tenant(teams.Principal("lab")) }, "stranger": func() *Visibility { return tenant("bob") },
	}
	for name, newVis := range viewers {
		compare := func(what string, answer func(*cluster, *Visibility) any) {
			t.Helper()
			vis := newVis()
			answer(brief, vis)
			vis.Describe(describe)
			got, want := answer(brief, vis), answer(plain, newVis())
			equal(t, name+", "+what, string(must(json.Marshal(got))), string(must(json.Marshal(want))))
			equal(t, name+", "+what+": without details", vis.Undescribed, map[string][]string{})
		}
		compare("overview", func(c *cluster, vis *Visibility) any { return c.Overview(vis, nil) })
		compare("frameworks", func(c *cluster, vis *Visibility) any { return must(c.Frameworks(vis, &Query{})) })
		compare("search", func(c *cluster, vis *Visibility) any {
			return c.Search(vis, &Query{Words: []string{"kind2"}}, ExternalState{})
		})
		compare("task", func(c *cluster, vis *Visibility) any {
			details, err := c.Task(vis, &Query{ID: "j41"}, nil)
			return []any{details, err == nil}
		})
		for _, ref := range []string{"j5", "j7", "j", "Kind2", "Kimd2", api.FullID(labFramework, "j30")} {
			compare("lookup of "+ref, func(c *cluster, vis *Visibility) any { return c.Catalog.LookUp(vis, &Query{Ref: ref}) })
		}
		queries := []Query{
			{States: []string{"active"}}, {States: []string{"running"}}, {States: []string{"running"}, Words: []string{"kind3"}},
			{Words: []string{"kind1", "waiting"}}, {Name: "Kind2"}, {Prefix: "j1"}, {Agent: "n1"}, {Project: "shop"}, {Team: "other"},
			{ForTeam: "lab"}, {Framework: "bob"},
		}
		for key := range taskOrder.keys {
			queries = append(queries, Query{Sort: key}, Query{Sort: "-" + key})
		}
		for _, q := range queries {
			for q.Limit = 19; ; {
				compare(fmt.Sprintf("%+v", q), func(c *cluster, vis *Visibility) any { return must(c.Tasks(vis, &q)) })
				if q.Cursor = must(plain.Tasks(newVis(), &q)).Next; q.Cursor == "" {
					break
				}
			}
		}
	}
}

// TestBacklogIsCheap checks that neither an update nor a page makes a row for each job.
func TestBacklogIsCheap(t *testing.T) {
	const jobs = 5000
	c, vis := deepQueue(jobs), admin()
	c.leaveToBacklog()
	c.pass(time.Second)
	bytes := testenv.AllocatedBy(func() {
		c.pass(time.Second)
		c.Catalog.LookUp(vis, &Query{Ref: "j4000"})
		must(c.Tasks(vis, &Query{States: []string{"active"}, Sort: "-phase", Limit: 10}))
	})
	if asked := len(vis.Undescribed["lab"]); bytes > jobs*20 || asked > 11 {
		t.Errorf("they allocate %d bytes for each job, and ask for the details of %d jobs", bytes/jobs, asked)
	}
}

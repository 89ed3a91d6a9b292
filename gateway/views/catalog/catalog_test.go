package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/api/wire/condition"
	"mezzo/master/core"
	"mezzo/master/policy"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

const (
	failed    = v1.TaskState_TASK_FAILED
	finished  = v1.TaskState_TASK_FINISHED
	forMemory = v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY
)

// TestPages compares the pages of each order with a naive sort, while other tasks come and go between the pages.
func TestPages(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	c := newCluster(3)
	for i := range 100 {
		c.clock = c.clock.Add(time.Duration(random.IntN(2)) * time.Second)
		c.launch([]string{"ann", "bob"}[i%2], fmt.Sprint("Name", random.IntN(5)), fmt.Sprint("t", i/2), random.IntN(3))
	}
	c.pass(time.Second)
	all := must(c.Tasks(admin(), &Query{Limit: 1000})).Items
	for sort, compare := range map[string]func(a, b api.Task) int{
		"name":     func(a, b api.Task) int { return cmp.Compare(a.Name, b.Name) },
		"-host":    func(a, b api.Task) int { return cmp.Compare(b.Host, a.Host) },
		"-started": func(a, b api.Task) int { return b.Started.Compare(a.Started) },
	} {
		var want, got []string
		slices.SortFunc(all, func(a, b api.Task) int {
			return cmp.Or(compare(a, b), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Framework, b.Framework))
		})
		for _, x := range all {
			want = append(want, x.Framework+x.ID)
		}
		for q := (&Query{Sort: sort, Limit: 7, States: []string{"active"}}); ; {
			visitor := c.launch("eve", "Name2", "visitor", 1)
			c.pass(0)
			page := must(c.Tasks(admin(), q))
			c.end(visitor, finished, 0, "")
			equal(t, "the total", page.Total, 101)
			for _, x := range page.Items {
				if x.ID != "visitor" {
					got = append(got, x.Framework+x.ID)
				}
			}
			if q.Cursor = page.Next; q.Cursor == "" {
				break
			}
		}
		equal(t, sort, got, want)
	}
	next := must(c.Tasks(admin(), &Query{})).Next
	for _, q := range []Query{{Sort: "colour"}, {States: []string{"blue"}}, {Cursor: "x"}, {Cursor: next, Sort: "name"}} {
		if _, err := c.Tasks(admin(), &q); !errors.Is(err, errs.Invalid) {
			t.Errorf("%+v: %v", q, err)
		}
	}
}

func TestFilters(t *testing.T) {
	c := newCluster(2)
	c.launch("ann", "Web", "a", 0)
	c.launch("bob", "shop/db", "b", 1).Info.Labels = &v1.Labels{Labels: []*v1.Label{{Key: new("mezzo.project"), Value: new("shop")}}}
	c.end(c.launch("ann", "hog", "c", 1), failed, forMemory, "")
	c.end(c.launch("ann", "web", "d", 1), finished, 0, "")
	c.pass(time.Second)
	for _, row := range []struct {
		q    Query
		want string
	}{
		{Query{Words: []string{"web"}}, "ad map[active:1 ended:1 finished:1 running:1]"},
		{Query{Words: []string{"web", "n1"}}, "d map[ended:1 finished:1]"},
		{Query{Principal: "ann", States: []string{"memory_killed", "running"}},
			"ac map[active:1 bad:1 ended:2 failed:1 finished:1 memory_killed:1 running:1]"},
		{Query{Agent: "n1", Role: "bob"}, "b map[active:1 running:1]"},
		{Query{Project: "shop", Service: "db"}, "b map[active:1 running:1]"},
		{Query{Agent: "n7"}, " map[]"},
	} {
		list, got := must(c.Tasks(admin(), &row.q)), ""
		for _, x := range list.Items {
			got += x.ID
		}
		equal(t, fmt.Sprintf("%+v", row.q), fmt.Sprint(got, " ", list.States), row.want)
	}
	equal(t, "services", c.ServiceUsage(admin(), &Query{}).Items[0].Service, "db")
	var hits []string
	external := ExternalState{Services: []Service{{Ref: api.Ref{ID: "webapp", Name: "p/webapp"}}}}
	for _, h := range c.Search(admin(), &Query{Words: []string{"web"}}, external).Hits {
		hits = append(hits, h.ID)
	}
	equal(t, "hits", hits, "[a webapp d]")
}

// TestTenantsSeeNothingOfOthers checks that no answer to bob depends on what ann does, although she has reservations,
// volumes and problems. The amounts of the agents' shared resources are public, so she runs on her reservation.
func TestTenantsSeeNothingOfOthers(t *testing.T) {
	run := func(withAnn bool) *cluster {
		c := newCluster(2)
		bobs := c.launch("bob", "web", "b", 0)
		for step := range 5 {
			c.report(0, 0, c.sample(bobs, 0.5))
			if a := &c.state.Agents[0]; withAnn {
				reserved := resources.MustParse("cpus(ann):4;mem(ann):4096")
				used := a.Used
				anns := c.launch("ann", "web", fmt.Sprint("a", step), 0)
				c.end(c.launch("ann", "web", "b", 0), failed, forMemory, "ann's")
				a.Total, a.Used = resources.MustParse("cpus:8;mem:8192").Add(reserved), used.Unreserved().Add(reserved.Allocated("ann"))
				a.Sampled = append(a.Sampled, c.sample(anns, 3))
			}
			c.pass(10 * time.Second)
		}
		return c
	}
	alone, shared := run(false), run(true)
	for _, named := range [][2]string{{"b", "bob"}, {"a1", "ann"}} {
		want, got := alone.answers(t, tenant("bob"), named[0], named[1]), shared.answers(t, tenant("bob"), named[0], named[1])
		ofAdmin, differences := shared.answers(t, admin(), named[0], named[1]), 0
		for _, request := range slices.Sorted(maps.Keys(want)) {
			equal(t, request, got[request], want[request])
			if ofAdmin[request] != want[request] {
				differences++
			}
		}
		if differences < len(want)/2 {
			t.Errorf("ann shows in only %d of an admin's %d answers", differences, len(want))
		}
	}
	if h := must(shared.History(tenant("bob"), &Query{Agent: "n0"})); h.CPUAllocated != nil || h.CPUUsed == nil {
		t.Errorf("the history of the agent: %+v", h)
	}
}

// TestRulesForUsers checks that a rule hides a task within a framework that the caller may see.
func TestRulesForUsers(t *testing.T) {
	c := newCluster(1)
	c.launch("ann", "open", "a", 0)
	c.launch("ann", "secret", "b", 0).Info.User = new("root")
	c.pass(time.Second)
	rules := must(access.ParseRules([]byte(`{"view_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}`)))
	vis := NewVisibility(access.NewPolicy(rules), access.Caller{Principal: "vi", Level: access.Viewer})
	equal(t, "tasks", must(c.Tasks(vis, &Query{})).Total, 1)
	equal(t, "the framework's CPUs", must(c.Framework(vis, &Query{ID: "ann"})).Allocated.CPUs, 1)
	equal(t, "the history", must(c.History(vis, &Query{})).CPUAllocated, "[1]")
}

// TestTakenOverID checks that a tenant gets none of the tasks of a completed framework whose ID it takes.
func TestTakenOverID(t *testing.T) {
	c := newCluster(1)
	c.end(c.launch("ann", "secret", "a", 0), failed, 0, "")
	c.pass(time.Second)
	c.state.Completed, c.state.Frameworks = c.state.Frameworks, nil
	c.framework("bob").ID = "ann"
	c.pass(time.Second)
	equal(t, "bob's events", len(must(c.Framework(tenant("bob"), &Query{ID: "ann"})).Events), 1)
	equal(t, "ann's tasks", must(c.Tasks(tenant("ann"), &Query{Framework: "ann"})).Total, 1)
}

func TestHistory(t *testing.T) {
	c := newCluster(1)
	a, b := c.launch("ann", "a", "a", 0), c.launch("bob", "b", "b", 0)
	for _, cpus := range []float64{0.25, 0.5} {
		c.report(0, 0, c.sample(a, cpus), c.sample(b, 1))
		c.pass(10 * time.Second)
	}
	c.end(a, failed, forMemory, "")
	c.pass(10 * time.Second)
	all := must(c.History(admin(), &Query{}))
	equal(t, "the cluster", []any{all.CPUUsed, all.CPUAllocated, all.CPUTotal}, "[[1.25 1.5 1] [2 2 1] [8 8 8]]")
	equal(t, "ann's part", must(c.History(tenant("ann"), &Query{})).CPUUsed, "[0.25 0.5 0]")
	equal(t, "the shares", c.Shares(admin(), &Query{}).Roles, "[{bob [0.125 0.125 0.125]} {ann [0.125 0.125 0]}]")
	equal(t, "the ended task", must(c.History(admin(), &Query{Task: "a"})).CPUUsed, "[0.25 0.5]")

	// A new task with the same ID starts from nothing.
	c.launch("ann", "a", "a", 0)
	c.report(0, 0, c.sample(a, 2))
	c.pass(10 * time.Second)
	equal(t, "the new task", must(c.History(admin(), &Query{Task: "a"})).CPUUsed, "[2]")

	c.state.Frameworks = nil
	for range 2 * 3600 {
		c.pass(time.Second)
	}
	equal(t, "samples and accounts after two hours", []int{c.past.cluster.Len(), len(c.accounts)}, "[361 0]")
}

// TestHistoryIsBounded checks the limits on the samples of a large cluster, and on the accounts of one tenant.
func TestHistoryIsBounded(t *testing.T) {
	for _, rows := range []int{10, 5000, 110_000, 1_000_000} {
		if samples := rows * int(time.Hour/stepFor(rows)); samples > maxPoints {
			t.Errorf("%d rows have %d samples", rows, samples)
		}
	}
	c := newCluster(1)
	for i := range maxAccountsOfPrincipal + 10 {
		c.launch("eve", "t", fmt.Sprint(i), 0).Info.User = new(fmt.Sprint("user", i))
	}
	c.launch("bob", "t", "t", 0)
	c.pass(time.Second)
	c.pass(time.Second)
	equal(t, "eve's", must(c.History(tenant("eve"), &Query{})).CPUAllocated, "[1024 1034]")
	equal(t, "bob's", must(c.History(tenant("bob"), &Query{})).CPUAllocated, "[1 1]")
	equal(t, "the cluster's", must(c.History(admin(), &Query{})).CPUAllocated, "[1035 1035]")
}

func (c *cluster) problems(vis *Visibility) string {
	var lines []string
	for _, p := range c.Attention(vis, &Query{}, ExternalState{}).Problems {
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("%s %s x%d: %s. %s", p.Kind, p.Target.ID, p.Count, p.Title, p.Detail)))
	}
	return "\n" + strings.Join(lines, "\n")
}

func TestShimFaults(t *testing.T) {
	c := newCluster(1)
	for _, id := range []string{"one", "two"} {
		s := c.launch("ann", "web", id, 0).Statuses[0]
		s.Healthy = new(true)
		labels.SetShimFault(s, labels.StuckShim(4711))
	}
	c.end(c.launch("bob", "old", "old", 0), v1.TaskState_TASK_KILLED, 0, "")
	labels.SetShimFault(c.framework("bob").Completed[0].Latest(), labels.DeadShim)
	c.pass(time.Second)
	equal(t, "bob's problems", c.problems(tenant("bob")), `
dead_shim old x1: The shim on n0 has died. Tasks that have ended with it: 1.`)
	found := c.Attention(tenant("ann"), &Query{}, ExternalState{}).Problems
	if len(found) != 1 || found[0].Title != "The shim 4711 on n0 does not answer" || !strings.Contains(found[0].Next, "kill -9 4711") {
		t.Errorf("ann's problems are %+v, want the stuck shim, with its next step", found)
	}
	for _, row := range c.troubled {
		if shown := row.show(); shown.HealthUnknown != row.live || shown.Healthy != nil {
			t.Errorf("got %+v, want an unknown health for a live task", shown)
		}
	}
	c.pass(2 * time.Hour)
	equal(t, "bob's problems later", c.problems(tenant("bob")), "\n")

	var alerts []string
	for _, a := range ShimAlerts([]services.ShimFault{
		{Host: "n0", Fault: labels.StuckShim(4711), Tasks: 2, Task: "one"}, {Host: "n0", Fault: labels.DeadShim, Tasks: 1, Task: "old"},
	}) {
		alerts = append(alerts, fmt.Sprintf("%s: %s: %s;", a.Topic, a.Title, a.Cause))
	}
	equal(t, "the alerts", alerts, "[stuck_shim: The health of task one and 1 more is unknown: the shim 4711 on n0 does not answer; "+
		"dead_shim: Lost task old: the shim on n0 has died;]")
}

// TestDiskUser checks who learns which team fills a disk.
func TestDiskUser(t *testing.T) {
	c := newCluster(1)
	c.state.Agents[0].Conditions = []*condition.Condition{{Type: new(condition.DiskFull), Message: new("full")}}
	c.state.Agents[0].DiskUser = core.DiskUser{Principal: teams.Principal("shop"), Message: "shop has it"}
	c.pass(time.Second)
	member := func(team string) *Visibility {
		all := access.Teams{Names: []string{"blog", "default", "shop"}, ByLogin: map[string][]string{"ann": {team}}, Closed: true}
		return NewVisibility(access.NewPolicy(nil).WithTeams(all), access.Caller{Principal: "ann", Level: access.Member})
	}
	for vis, want := range map[*Visibility]bool{admin(): true, member("shop"): true, member("blog"): false, tenant("bob"): false} {
		shown := must(c.Agents(vis, &Query{})).Items[0].Conditions[0].Message
		if strings.Contains(shown, "shop") != want || strings.Contains(fmt.Sprint(c.problems(vis)), "shop") != want {
			t.Errorf("%+v sees %q and %q", vis.caller, shown, c.problems(vis))
		}
	}
}

func TestAttention(t *testing.T) {
	c := newCluster(2)
	c.state.Agents[1].Conditions = []*condition.Condition{{Type: new("DISK_FULL"), Message: new("free some space")}}
	c.state.Unreachable = []roster.Agent{
		{Since: c.clock, Info: &v1.AgentInfo{Id: &v1.AgentID{Value: new("away")}, Hostname: new("n9")}},
		{Since: c.clock, Info: &v1.AgentInfo{Id: &v1.AgentID{Value: new("replaced")}, Hostname: new("n0")}},
	}
	for i := range 3 {
		c.clock = c.clock.Add(time.Second)
		c.end(c.launch("ann", "flaky", fmt.Sprint("flaky", i), 0), failed, 0, "exit 1")
	}
	c.end(c.launch("ann", "hog", "hog", 0), failed, forMemory, "over 1GiB")
	c.end(c.launch("ann", "fine", "fine", 0), finished, 0, "")
	burner, modest := c.launch("ann", "burner", "burner", 0), c.launch("bob", "modest", "modest", 0)
	limited := c.sample(modest, 0.5)
	limited.Cpu.ThrottledShare, limited.Cpu.LimitCpus = new(0.8), new(0.5)
	c.report(0, 70, c.sample(burner, 7), limited)
	c.wait("cy", "big", map[string]float64{"cpus": 7, "mem": 1024})
	c.wait("di", "small", map[string]float64{"cpus": 1})
	limit := quota.Quota{Limit: must(resources.ParseQuantities("cpus:0.5"))}
	c.state.Quotas = []core.QuotaView{{RoleQuota: policy.RoleQuota{Role: "di", Quota: limit}}}
	c.pass(time.Second)
	const agents = `
agent_away away x1: n9 is unreachable. Its tasks may still run, and continue when it returns.
agent_sick n1 x1: n1 reports DISK_FULL. free some space`
	const throttled = `
throttled modest x1: modest is throttled. Its limit of 0.5 CPUs stops it in 80% of all periods.`
	equal(t, "an admin's problems", c.problems(admin()), agents+`
crash_loop flaky2 x3: flaky has failed 3 times in ten minutes. exit 1
memory_kill hog x1: hog was killed for memory. over 1GiB
agent_slow n0 x1: n0 is slow. Its processes wait for a CPU 70% of the time. burner uses 7 CPUs, and has 1 allocated.`+throttled)
	equal(t, "the reasons", c.reasons(), `
big: no agent has cpus:7 free: the most is cpus:6 on n0 (n1 reports DISK_FULL)
small: role di may use 0.5 CPUs; this task wants 1`)
	equal(t, "bob's problems", c.problems(tenant("bob")), agents+`
agent_slow n0 x1: n0 is slow. Its processes wait for a CPU 70% of the time. No task that you may see stands out.`+throttled)
	equal(t, "the map", []any{c.MapLayout().Hosts, c.Map(admin(), nil).States, c.Map(admin(), nil).CPUUsed}, "[[n0 n1 n9] psu [94 -1 -1]]")

	layout := c.Layout()
	c.state.Agents[1].Conditions, c.state.Unreachable = nil, nil
	c.report(0, 0, c.sample(burner, 1), c.sample(modest, 0.1))
	c.pass(20 * time.Minute)
	equal(t, "ann's problems later", c.problems(tenant("ann")), `
memory_kill hog x1: hog was killed for memory. over 1GiB
failed flaky2 x3: flaky has failed. exit 1`)
	equal(t, "the agent's last event", must(c.Agent(admin(), &Query{ID: "n1"})).Events[0].What, "active")
	equal(t, "the layout is new", c.Layout() != layout, true)
	c.pass(time.Hour)
	equal(t, "ann's problems after an hour", c.problems(tenant("ann")), "\n")
}

// TestHostileValues checks that no number of an agent or executor keeps an answer from being encoded.
func TestHostileValues(t *testing.T) {
	for _, v := range []float64{math.NaN(), math.Inf(1), math.Inf(-1), 1e300, -1} {
		c := newCluster(1)
		f := c.framework("ann")
		f.Info.FailoverTimeout, f.Info.WebuiUrl = &v, new("javascript:alert(1)")
		task := c.launch("ann", "\xff", "t", 0)
		task.Statuses[0].Timestamp = &v
		task.Info.Limits = map[string]*v1.Value_Scalar{"cpus": {Value: &v}, "mem": {Value: &v}}
		c.launch("ann", "other", "u", 0).State = 99
		c.pass(time.Second)
		c.answers(t, admin(), "t", "ann")
		s := c.sample(task, v)
		s.Timestamp, s.Cpu.ThrottledShare, s.Cpu.LimitCpus, s.Memory.OomKills = &v, &v, &v, new(uint64(math.MaxUint64))
		c.report(0, v, s)
		c.pass(time.Second)
		if text := c.answers(t, admin(), "t", "ann")["framework"]; strings.Contains(text, "javascript") {
			t.Errorf("the framework links to a script: %s", text)
		}
	}
}

// BenchmarkUpdate measures an update of 10,000 agents and 100,000 tasks, when each framework has had a change.
func BenchmarkUpdate(b *testing.B) {
	c := newCluster(10_000)
	for i := range 100_000 {
		c.launch(fmt.Sprint("tenant", i%100), "web", fmt.Sprint("task-", i), i/10)
	}
	c.pass(time.Second)
	for b.Loop() {
		for i := range c.state.Frameworks {
			f := &c.state.Frameworks[i]
			f.Tasks = slices.Concat([]*workload.Task{new(*f.Tasks[0])}, f.Tasks[1:])
		}
		c.pass(2 * time.Second)
	}
}

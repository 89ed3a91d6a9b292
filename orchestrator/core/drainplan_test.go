package core

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/dryrun"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/volumemove"
)

func init() {
	addVerbs(map[string]verb{
		"blamed_task": func(w *world, _ []string) { // shows the task whose log explains each failed release
			for _, r := range w.core.Releases("p") {
				if r.Failure != nil {
					w.print("release %d names the task %q", r.Number, r.Failure.Task)
				}
			}
		},
		"results_on": func(w *world, hosts []string) { // HOST…: shows whose results these machines keep
			kept := w.core.ResultsOn(w.now, hosts)
			w.print("results on %v: %d %v", hosts, kept.Jobs, kept.Latest)
		},
	})
}

func (w *world) idsOf(hosts []string) (ids []string) {
	for _, host := range hosts {
		ids = append(ids, w.machine(host).id)
	}
	return ids
}

func (w *world) drainPlan(hosts []string, grace *time.Duration) api.DrainPlan {
	return w.drainPlanWith(hosts, grace, 0)
}

func (w *world) drainPlanWith(hosts []string, grace *time.Duration, jobs time.Duration) api.DrainPlan {
	d := dryrun.Drain{
		Agents: w.idsOf(hosts), Cluster: w.agentList(), Grace: grace, JobDeadline: jobs, Taken: map[string]resources.Quantities{},
	}
	return must(w.core.Copy(maps.Clone(w.records)).DryRun(w.now, d))
}

func (w *world) showDrainPlan(hosts []string, grace string, jobs time.Duration) {
	var limit *time.Duration
	if grace != "" {
		limit = new(duration(grace))
	}
	plan := w.drainPlanWith(hosts, limit, jobs)
	for _, t := range plan.Tasks {
		line := fmt.Sprintf("drain: %s on %s: %s to %s: %s", t.Name, t.Host, t.Outcome, cmp.Or(t.To, "-"), t.Detail)
		if t.Turn > 0 {
			line = strings.Replace(line, ": ", fmt.Sprintf(": turn %d: ", t.Turn), 1)
		}
		w.print("%s", strings.TrimSuffix(line, ": "))
	}
	for _, v := range plan.Volumes {
		name := map[bool]string{false: "volume ", true: "repository of "}[v.Stored] + v.Name
		w.print("%s", strings.TrimSuffix(fmt.Sprintf("drain: %s on %s goes to %s: %s", name, v.Host, cmp.Or(v.To, "-"), v.Detail), ": "))
	}
	if jobs > 0 {
		w.print("drain: %d jobs may be killed, and %d can't run again", plan.JobsKilled, plan.JobsLost())
	}
	w.print("drain: %d outages", plan.Outages)
}

// TestDrainPlanAgrees plans a drain in random clusters, and then performs it. The world is a separate model of the master
// and the agents, and its processes show the outcome.
func TestDrainPlanAgrees(t *testing.T) {
	testenv.Costly(t)
	seen := map[api.DrainOutcome]int{}
	for seed := range uint64(50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			for _, row := range planAndDrain(t, rand.New(rand.NewPCG(seed, 1))).Tasks {
				seen[row.Outcome]++
			}
		})
	}
	for _, outcome := range []api.DrainOutcome{
		api.DrainDown, api.DrainWaits, api.DrainEnds, api.DrainMovesData, api.DrainRestarts, api.DrainMoves, api.DrainLeaves,
	} {
		if seen[outcome] == 0 {
			t.Errorf("no plan had the outcome %s", outcome)
		}
	}
}

func planAndDrain(t *testing.T, r *rand.Rand) api.DrainPlan {
	w := newWorld(t, time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))
	do := func(line string) {
		w.print("> %s", line)
		w.play(strings.Fields(line))
	}
	do("agents a b c" + pick(r, "", " d", " d e"))
	kinds := []string{
		"web replicas=3 check", "one", "pinned on=a", "wide replicas=3 max=1", "port replicas=2 port=80:local", "big cpus=3",
		"first replicas=4 order=stop-first", "db volume=data", "members replicas=3 own=member check", "files path=/srv", "mon global",
		"task job", "again job retries=1", "once restart=none", "apart replicas=3 own=apart max=1", "heavy volume=heavy cpus=2",
	}
	do("up " + strings.Join(slices.DeleteFunc(kinds, func(k string) bool { return k != "one" && r.IntN(2) == 0 }), " , "))
	do("pass 2m")
	if r.IntN(3) == 0 {
		do("occupy c")
	}
	if r.IntN(4) == 0 { // Its volume stays behind without a user.
		do("down db")
		do("pass 1m")
	}
	hosts := pick(r, []string{"a"}, []string{"b"}, []string{"a", "b"})
	plan := w.drainPlan(hosts, nil)
	w.showDrainPlan(hosts, "", 0)
	do("watch members")
	do("watch apart")
	before := 0
	for _, host := range hosts {
		before += len(w.on(w.machine(host)))
		do("drain " + host)
	}
	if len(plan.Tasks) != before {
		w.fatalf("the plan has %d tasks, and the agents have %d", len(plan.Tasks), before)
	}
	serves := func(row api.DrainedTask) bool {
		return slices.ContainsFunc(w.ready(row.Service), func(p *process) bool { return p.Slot == row.Slot })
	}
	gaps := map[string]bool{}
	for second := range 10*60 + 60 { // and then minutes, but not until the longest notice has ended
		w.pass(map[bool]time.Duration{true: time.Second, false: time.Minute}[second < 10*60])
		for _, row := range plan.Tasks {
			gaps[row.Task] = gaps[row.Task] || !serves(row)
		}
	}
	// The replicas of a service may take the last room in another order, so only their numbers must agree.
	planned, happened := map[string]int{}, map[string]int{}
	waits := slices.ContainsFunc(plan.Tasks, func(row api.DrainedTask) bool { return row.Outcome == api.DrainWaits })
	if got := w.core.DrainWaits(w.now, w.idsOf(hosts)); waits != (len(got) > 0) {
		w.fatalf("the drain waits for %v", got)
	}
	if waits && len(hosts) > 1 { // Which task has its turn depends on the order in which the drains begin.
		return plan
	}
	for _, row := range plan.Tasks {
		keepsRunning := row.Outcome == api.DrainWaits
		hasGap := row.Outcome != api.DrainMoves && !keepsRunning
		planned[fmt.Sprintf("%s returns=%t gap=%t", row.Service, row.Outcome.Returns() || keepsRunning, hasGap)]++
		happened[fmt.Sprintf("%s returns=%t gap=%t", row.Service, serves(row), gaps[row.Task])]++
	}
	for _, v := range plan.Volumes {
		name := strings.TrimRight(v.Name, "123")
		planned[fmt.Sprintf("volume %s moves=%t", name, v.To != "")]++
		happened[fmt.Sprintf("volume %s moves=%t", name, w.core.store.Volumes[v.Name].Host != v.Host)]++
	}
	for _, row := range plan.Tasks {
		if fewest := w.fewest[row.Service]; row.Service == "members" || row.Service == "apart" {
			planned[fmt.Sprintf("%s outage=%t", row.Service, row.Outage)]++
			happened[fmt.Sprintf("%s outage=%t", row.Service, fewest < 2)]++
		}
	}
	if !maps.Equal(planned, happened) {
		w.fatalf("planned: %v\nhappened: %v", planned, happened)
	}
	return plan
}

// TestCostOfDrainPlan drains an agent with many volumes. Those that wait for their turn must cost next to nothing.
func TestCostOfDrainPlan(t *testing.T) {
	w := newWorld(t, time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))
	w.play(strings.Fields("agents a b c d e f g h"))
	cost := func(count int) float64 {
		for i := range count {
			volume.Bind(w.core.store, fmt.Sprint("v", i), w.core.store.Cluster.Nodes["id-a"].Place(), volumes.Identity{})
		}
		w.wake = w.now
		w.pass(time.Second)
		return testing.AllocsPerRun(1, func() {
			if plan := w.drainPlan([]string{"a"}, nil); len(plan.Volumes) != count || plan.Volumes[count-1].To == "" {
				t.Fatalf("the plan has %v", plan.Volumes)
			}
		}) / float64(count)
	}
	if few, many := cost(volumemove.MaxAutomatic), cost(4*volumemove.MaxAutomatic); many > 3*few {
		t.Errorf("each of few volumes takes %.0f allocations, and each of many %.0f", few, many)
	}
	d := dryrun.Drain{Agents: []string{"id-a"}, Cluster: w.agentList(), Taken: map[string]resources.Quantities{}}
	d.Abort = func() error { return errs.Exhausted }
	if _, err := w.core.Copy(w.records).DryRun(w.now, d); !errors.Is(err, errs.Exhausted) {
		t.Errorf("an aborted dry run returns %v", err)
	}
}

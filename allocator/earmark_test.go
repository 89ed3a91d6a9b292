package allocator

// These tests simulate a full cluster, second by second, to check what earmarks achieve and what they cost.

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
)

// crowd is a cluster of agents with 4 CPUs. Framework small launches tasks of 1 CPU on all that it is offered.
type crowd struct {
	a        *Allocator
	now      time.Time
	duration time.Duration // of the small tasks
	running  []crowdTask
	busy     int // CPU-seconds that small tasks have used
}

type crowdTask struct {
	agent ids.AgentID
	ends  time.Time
}

var oneCPU = resources.MustParse("cpus@*:1")

// newCrowd returns a full cluster, whose tasks end at different times, and a framework large without tasks.
func newCrowd(t *rapid.T, earmarkFor time.Duration) *crowd {
	c := &crowd{
		a:        newAllocator(t, Config{EarmarkFor: earmarkFor, Seed: rapid.Uint64().Draw(t, "seed")}),
		now:      time.Unix(1000, 0),
		duration: time.Duration(rapid.SampledFrom([]int{4, 8, 30, 100}).Draw(t, "task seconds")) * time.Second,
	}
	for i := range rapid.IntRange(1, 6).Draw(t, "agents") {
		id := ids.AgentID(fmt.Sprint("n", i))
		must(t, c.a.AddAgent(Agent{ID: id, Total: resources.MustParse("cpus:4")},
			map[ids.FrameworkID]resources.Resources{"small": resources.MustParse("cpus@*:4")}))
		for k := range time.Duration(4) {
			c.running = append(c.running, crowdTask{id, c.now.Add((k + 1) * c.duration / 4)})
		}
	}
	must(t, c.a.AddFramework(Framework{ID: "small", Roles: []string{"*"}}))
	must(t, c.a.AddFramework(Framework{ID: "large", Roles: []string{"*"}}))
	return c
}

// run simulates up to limit, and reports whether framework large got an offer with the CPUs that it needs.
func (c *crowd) run(t *rapid.T, limit time.Duration, needs resources.Scalar) bool {
	for end := c.now.Add(limit); c.now.Before(end); {
		c.now = c.now.Add(time.Second)
		c.busy += len(c.running)
		c.running = slices.DeleteFunc(c.running, func(task crowdTask) bool {
			if task.ends.After(c.now) {
				return false
			}
			must(t, c.a.Release(c.now, Release{Framework: "small", Agent: task.agent, Resources: oneCPU}))
			return true
		})
		for offers := c.a.Allocate(c.now, nil); len(offers) > 0; offers = c.a.Allocate(c.now, nil) {
			for _, o := range offers {
				if o.Framework == "large" && o.Resources.Total("cpus") >= needs {
					return true
				}
				c.answer(t, o)
			}
		}
	}
	return false
}

func (c *crowd) answer(t *rapid.T, o Offer) {
	if o.Framework == "large" {
		must(t, c.a.Release(c.now, Release{Framework: "large", Agent: o.Agent, Resources: o.Resources, Refuse: time.Second, Declined: true}))
		return
	}
	for range o.Resources.Total("cpus") / 1000 {
		c.running = append(c.running, crowdTask{o.Agent, c.now.Add(c.duration)})
	}
	c.a.Launched(c.now, "small", "*", o.Agent, o.Resources.Quantities())
}

// TestLargeTaskDoesNotStarve checks that a task of 4 CPUs starts within a bounded time, although a stream of
// small tasks keeps the cluster full. Earmarks of 10, 20, 40 s and so on are each followed by three times as much
// cooldown, so one outlasts the small tasks after at most 8 times their duration.
func TestLargeTaskDoesNotStarve(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		if c := newCrowd(t, 10*time.Second); !c.run(t, 10*c.duration, 4000) {
			t.Fatalf("the large task has not started after %v", 10*c.duration)
		}
	})
}

// TestLargeTaskStarvesWithoutEarmarks checks that the cluster of the test above does starve the task under Mesos's rules.
func TestLargeTaskStarvesWithoutEarmarks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		if c := newCrowd(t, 0); c.run(t, 3*c.duration, 4000) {
			t.Fatal("the large task has started")
		}
	})
}

// TestIdleFrameworkCostsLittle checks that a framework that declines everything keeps no more than a quarter of
// one agent idle.
func TestIdleFrameworkCostsLittle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCrowd(t, 10*time.Second)
		const seconds = 400
		cpus := len(c.running)
		c.run(t, seconds*time.Second, resources.Unlimited)
		if idle := cpus*seconds - c.busy; idle > seconds {
			t.Fatalf("%d CPU-seconds were idle in %d s", idle, seconds)
		}
	})
}

// TestBorrowingFrameworkCostsNothing checks that no CPU is kept for a framework that waits only for revocable resources.
func TestBorrowingFrameworkCostsNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCrowd(t, 10*time.Second)
		c.a.SetBorrowsOnly("large", true)
		const seconds = 100
		cpus := len(c.running)
		c.run(t, seconds*time.Second, resources.Unlimited)
		if idle := cpus*seconds - c.busy; idle > 0 {
			t.Fatalf("%d CPU-seconds were idle in %d s", idle, seconds)
		}
	})
}

// TestEarmarkGrows checks that an earmark survives the decline of what it promised at first, if another
// framework's task has ended meanwhile and more can be gathered.
func TestEarmarkGrows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, now := newAllocator(t, Config{EarmarkFor: time.Minute, WholeAgents: true}), time.Unix(1000, 0)
		must(t, a.AddAgent(Agent{ID: "n", Total: resources.MustParse("cpus:4")}, map[ids.FrameworkID]resources.Resources{
			"small": resources.MustParse("cpus@*:2"), "old": oneCPU, "large": oneCPU, // large holds an offer
		}))
		for _, id := range []ids.FrameworkID{"small", "old", "large"} {
			must(t, a.AddFramework(Framework{ID: id, Roles: []string{"*"}}))
		}
		must(t, a.Suppress("old", nil, true))
		// release frees a CPU, and large declines all that is free. It returns what small is offered then.
		release := func(id ids.FrameworkID) []Offer {
			now = now.Add(2 * time.Second) // ends the last refusal
			must(t, a.Release(now, Release{Framework: id, Agent: "n", Resources: oneCPU}))
			o := a.Allocate(now, nil)[0]
			must(t, a.Release(now, Release{Framework: "large", Agent: "n", Resources: o.Resources, Refuse: time.Second, Declined: true}))
			return a.Allocate(now, nil)
		}
		a.Launched(now, "small", "*", "n", release("large")[0].Resources.Quantities()) // the earmark promises small's 3 CPUs
		for _, id := range []ids.FrameworkID{"old", "small", "small"} {
			if offers := release(id); len(offers) > 0 {
				t.Fatalf("after a task of %s has ended, the offers are %v", id, offers)
			}
		}
	})
}

// TestEarmarkOutlastsOvertakersShare replays a run of Spark beside small tasks. The earmark itself makes the share
// of small fall below that of large. Only a third framework with a small share may then take what was gathered.
func TestEarmarkOutlastsOvertakersShare(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, now := newAllocator(t, Config{EarmarkFor: time.Minute, WholeAgents: true}), time.Unix(1000, 0)
		for id, user := range map[ids.AgentID]ids.FrameworkID{"n1": "small", "n2": "large"} {
			used := map[ids.FrameworkID]resources.Resources{user: resources.MustParse("cpus@*:3")}
			must(t, a.AddAgent(Agent{ID: id, Total: resources.MustParse("cpus:3")}, used))
		}
		must(t, a.AddFramework(Framework{ID: "small", Roles: []string{"*"}}))
		must(t, a.AddFramework(Framework{ID: "large", Roles: []string{"*"}}))
		a.frameworks["large"].clients["*"].recordDecline(now, quantities("cpus:1"), nil, time.Second)
		a.Launched(now, "small", "*", "n1", quantities("cpus:1"))

		must(t, a.Release(now, Release{Framework: "small", Agent: "n1", Resources: resources.MustParse("cpus@*:2")}))
		offers := a.Allocate(now, nil)
		if len(offers) != 1 || offers[0].Framework != "large" {
			t.Fatalf("the offers are %v, want one for large", offers)
		}
		must(t, a.Release(now, Release{Framework: "large", Agent: "n1", Resources: offers[0].Resources}))
		must(t, a.AddFramework(Framework{ID: "third", Roles: []string{"*"}}))
		if offers := a.Allocate(now, nil); len(offers) != 1 || offers[0].Framework != "third" {
			t.Fatalf("the offers are %v, want one for third", offers)
		}
	})
}

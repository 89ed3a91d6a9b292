package faults

import (
	"math/rand/v2"
	"slices"
	"time"

	"mezzo/test/harness/netns"
)

// mix returns a story of eight rounds. In each, random faults hit up to three hosts, overlap, and
// end. The seed decides on the faults, the hosts and the durations; the cluster's own timing
// differs from run to run.
func mix(seed uint64) func(*workload) {
	return func(w *workload) {
		random := rand.New(rand.NewPCG(seed, 0))
		machines := slices.Concat(w.Masters, w.Agents)
		for range 8 {
			var repairs []func()
			for _, i := range random.Perm(len(machines))[:1+random.IntN(3)] {
				repairs = append(repairs, w.hit(machines[i], random))
				lasts(time.Duration(random.IntN(4000)) * time.Millisecond)
			}
			for _, i := range random.Perm(len(repairs)) {
				lasts(time.Duration(random.IntN(3000)) * time.Millisecond)
				repairs[i]()
			}
			w.recovers("a random mix of faults ends")
		}
	}
}

// hit injects a random fault into a host, and returns the function that ends it.
func (w *workload) hit(h *netns.Host, random *rand.Rand) (repair func()) {
	everyone := slices.Concat(w.Masters, w.Agents, hosts(w.Client))
	isAgent := slices.Contains(w.Agents, h)
	start := func() { h.Start() }
	type choice struct{ inject, repair func() }
	choices := []choice{
		{h.Kill, start},
		{h.Freeze, h.Thaw},
		{func() { w.Isolate(h) }, w.Heal},
		{func() { w.Drop(hosts(h), everyone) }, w.Heal},
		{func() { w.Drop(everyone, hosts(h)) }, w.Heal},
		{func() { w.BlackHole(hosts(h), everyone) }, func() {}}, // the cluster must do without these connections
		{func() {
			w.endsTasks = w.endsTasks || isAgent
			h.PowerOff()
		}, func() {
			h.Boot()
			h.Start()
		}},
	}
	if isAgent {
		choices = append(choices,
			choice{func() { move(h) }, func() {}},
			choice{func() { w.signalContainerd(h, "KILL") }, func() {}},
			choice{func() { w.signalContainerd(h, "STOP") }, func() { w.signalContainerd(h, "CONT") }})
	}
	c := choices[random.IntN(len(choices))]
	c.inject()
	return c.repair
}

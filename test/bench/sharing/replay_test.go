package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

var (
	seeds = flag.Int("seeds", 6, "number of random workloads for each property")
	first = flag.Int("first", 1, "seed of the first workload")
)

// randomShape returns two to four teams with up to three bursts each. size returns the CPUs of a team's tasks.
func randomShape(r *rand.Rand, size func() int) shape {
	var s shape
	for i := range 2 + r.IntN(3) {
		j := job{
			name: string(rune('a' + i)), agents: 1 + r.IntN(2), cpus: size(), chatty: r.IntN(3) == 0,
			length: time.Duration(1000+r.IntN(40_000)) * time.Millisecond,
		}
		var at time.Duration
		for range 1 + r.IntN(3) {
			at += time.Duration(r.IntN(30_000)) * time.Millisecond
			j.bursts = append(j.bursts, burst{at, 1 + r.IntN(16/j.cpus)})
		}
		s.jobs = append(s.jobs, j)
	}
	return s
}

func forSeeds(t *testing.T, f func(t *testing.T, seed uint64, r *rand.Rand)) {
	for seed := uint64(*first); seed < uint64(*first+*seeds); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { f(t, seed, rand.New(rand.NewPCG(seed, 0))) })
	}
}

// TestMixedSizes checks that the work gets done and no agent is overloaded, also if agents are lost.
func TestMixedSizes(t *testing.T) {
	forSeeds(t, func(t *testing.T, seed uint64, r *rand.Rand) {
		s := randomShape(r, func() int { return 1 + r.IntN(agentCPUs) })
		if r.IntN(2) == 0 {
			s.victim = "a"
		}
		if _, err := s.shared(setup{seed: seed, prepare: func(c *cluster) { c.verify = true }}); err != nil {
			t.Fatalf("%v; workload %+v", err, s.jobs)
		}
	})
}

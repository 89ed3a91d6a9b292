// Command sharing replays the workloads of `make frameworks` on many simulated agents. The master's real core
// makes all decisions; agents, frameworks and time are simulated. `make bench BENCH=sharing` runs it.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"
	"time"
)

// shapes returns the workloads for five teams with n agents each. With n = 1, they are those of `make frameworks`,
// except that the commands share one framework, and that a pair of MPI ranks is one task.
func shapes(n int) []shape {
	const s = time.Second
	team := func(name string, at time.Duration, parts int, length time.Duration, cpus, executors int) job {
		return job{name: name, agents: n, bursts: []burst{{at, parts * n}}, length: length, cpus: cpus, executors: executors * n}
	}
	together := []job{
		team("commands", 0, 32, 5*s, 1, 0), team("java", 0, 8, 6*s, 1, 0), team("dpark", 0, 6, 4*s, 1, 0),
		team("mpi", 0, 1, 20*s, 2, 0), team("spark", 0, 32, 5*s, 4, 2),
	}
	bursts := []job{
		team("commands", 0, 40, 5*s, 1, 0), team("spark", 10*s, 48, 5*s, 4, 3), team("dpark", 20*s, 30, 4*s, 1, 0),
		team("mpi", 25*s, 1, 20*s, 2, 0), team("java", 35*s, 60, 5*s, 1, 0),
	}
	return []shape{{name: "together", jobs: together}, {name: "bursts", jobs: bursts}, {name: "loss", jobs: together, victim: "commands"}}
}

func main() {
	agents := flag.Int("agents", 1000, "number of agents; five teams share them")
	flag.Parse()
	for _, s := range shapes(max(1, *agents/5)) {
		if err := compare(os.Stdout, &s); err != nil {
			fmt.Fprintf(os.Stderr, "sharing: %s: %v\n", s.name, err)
			os.Exit(1)
		}
	}
}

// compare prints how long each job of a shape takes on its own partition, and on a shared cluster.
func compare(out io.Writer, s *shape) error {
	alone, err := s.partitioned()
	if err != nil {
		return err
	}
	start := time.Now()
	fair, err := s.shared(setup{})
	if err != nil {
		return err
	}
	took := time.Since(start)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%s, %d agents\tpartitioned\tshared\n", s.name, s.agents())
	for i, j := range s.jobs {
		took := func(all []*framework) float64 { return (lastDone(all[i:i+1]) - j.bursts[0].at).Seconds() }
		fmt.Fprintf(w, "%s takes\t%.1f s\t%.1f s\n", j.name, took(alone), took(fair))
	}
	speedup := func(all []*framework) float64 { return lastDone(alone).Seconds() / lastDone(all).Seconds() }
	fmt.Fprintf(w, "all done after\t%.1f s\t%.1f s, %.2f×\n", lastDone(alone).Seconds(), lastDone(fair).Seconds(), speedup(fair))
	if err := w.Flush(); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "The ideal is %.1f s. Simulating the shared run took %.1f s.\n\n", s.ideal().Seconds(), took.Seconds())
	return err
}

// lastDone returns when the last part of any of the frameworks was done.
func lastDone(all []*framework) (t time.Duration) {
	for _, f := range all {
		t = max(t, slices.Max(f.finished))
	}
	return t
}

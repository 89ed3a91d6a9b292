package main

import (
	"context"
	"fmt"
	"text/tabwriter"

	"mezzo/internal/pause"
)

// measureIdle measures the master's CPU and memory usage in an idle cluster, where each simulated
// agent has ten long-running tasks and nothing changes.
func measureIdle(ctx context.Context, o options, w *tabwriter.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cluster, err := newMasters(o, 1)
	if err != nil {
		return err
	}
	defer cluster.stop()
	leader, err := cluster.run(ctx)
	if err != nil {
		return err
	}
	baselineMB := residentMB(leader.pid())
	// Start the simulated agents, and wait until all have registered.
	if _, err = attach(ctx, leader.allAddrs, leader, o.agents, agentSpec{cpus: 12, tasks: 10, frameworks: o.frameworks}); err != nil {
		return err
	}
	_ = pause.For(ctx, settleTime)
	fmt.Fprintln(w, "round\tagents\ttasks\tCPUs: master\tothers\tmemory\tfor each agent\t")
	for round := range o.rounds {
		windowStart := sampleCPU(leader.pid())
		_ = pause.For(ctx, o.window)
		master, _, others := windowStart.cpusSince() // others: CPUs used by unrelated processes
		resident := residentMB(leader.pid())
		fmt.Fprintf(w, "%d\t%d\t%d\t%.3f\t%.2f\t%d MB\t%d kB\t\n",
			round+1, o.agents, 10*o.agents, master, others, resident, (resident-baselineMB)*1000/o.agents)
	}
	return nil
}

package main

import (
	"context"
	"fmt"
	"text/tabwriter"

	"mezzo/internal/pause"
)

// rests measures what a cluster costs in which nothing happens: ten tasks run on each agent.
func rests(ctx context.Context, o options, w *tabwriter.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all, err := newMasters(o, 1)
	if err != nil {
		return err
	}
	defer all.stop()
	lead, err := all.run(ctx)
	if err != nil {
		return err
	}
	empty := memory(lead.pid())
	if _, err = attach(ctx, lead.list, lead, o.agents, shape{cpus: 12, tasks: 10, frameworks: o.frameworks}); err != nil {
		return err
	}
	_ = pause.For(ctx, calm)
	fmt.Fprintln(w, "round\tagents\ttasks\tCPUs: master\tothers\tmemory\tfor each agent\t")
	for round := range o.rounds {
		used := began(lead.pid())
		_ = pause.For(ctx, o.window)
		master, _, others := used.shares()
		resident := memory(lead.pid())
		fmt.Fprintf(w, "%d\t%d\t%d\t%.3f\t%.2f\t%d MB\t%d kB\t\n",
			round+1, o.agents, 10*o.agents, master, others, resident, (resident-empty)*1000/o.agents)
	}
	return nil
}

package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"mezzo/internal/pause"
)

// operation is work whose cost for the master is measured. It returns how often it has done its work.
type operation func() (times int64, err error)

// launches starts frameworks, and returns an operation that waits for n of their tasks, from the offer to the acknowledged end.
func launches(ctx context.Context, o options, lead *master, n int64) (operation, error) {
	frameworks, err := startLaunches(ctx, o, lead)
	if err != nil {
		return nil, err
	}
	launch := func(atLeast int64) (launched int64, err error) {
		frameworks.takeResults()
		err = waitFor(ctx, "launches", 5*time.Minute, func() bool {
			n, _, _ := frameworks.takeResults()
			launched += n
			return launched >= atLeast
		})
		return launched, err
	}
	_, err = launch(300) // opens the connections
	return func() (int64, error) { return launch(n) }, err
}

// placements submits the project.
func (b *servicesBench) placements(ctx context.Context) operation {
	return func() (int64, error) { return b.total(), b.submit(ctx) }
}

// plans plans the change of one service, n times.
func (b *servicesBench) plans(ctx context.Context, n int64) operation {
	return func() (plans int64, err error) {
		b.sub.Project.Services[0].Task.Image.Name = "registry.example/app:2"
		for ; plans < n && err == nil; plans++ {
			_, err = b.api.Plan(ctx, b.sub)
		}
		return plans, err
	}
}

// measureCosts prints the master's CPU time and allocations for each operation. Unlike rates, they depend little on other processes.
func measureCosts(ctx context.Context, o options, w *tabwriter.Writer) error {
	fmt.Fprintf(w, "%d agents\tthe master's CPU time\tallocations\t\n", o.agents)
	row := func(name string, lead *master, work operation) error {
		var each time.Duration
		allocations, err := lead.allocationsOf(func() (int64, error) {
			before := cpuTime(lead.pid())
			times, err := work()
			each = (cpuTime(lead.pid()) - before) / time.Duration(max(times, 1))
			return times, err
		})
		fmt.Fprintf(w, "%s\t%v\t%d\t\n", name, each.Round(10*time.Microsecond), allocations)
		return err
	}
	ofFramework := func(ctx context.Context, lead *master) error {
		work, err := launches(ctx, o, lead, 5000)
		if err != nil {
			return err
		}
		return row("a framework's task", lead, work)
	}
	ofServices := func(name string, perNetwork int) func(context.Context, *master) error {
		return func(ctx context.Context, lead *master) error {
			b, err := startServices(ctx, o, lead, perNetwork)
			if err == nil {
				err = row(name, lead, b.placements(ctx))
			}
			if err != nil || perNetwork > 0 {
				return err
			}
			_ = pause.For(ctx, 2*time.Second) // the last acknowledgements arrive
			return row(fmt.Sprintf("a plan of %d services", len(b.sub.Project.Services)), lead, b.plans(ctx, 30))
		}
	}
	for _, measure := range []func(context.Context, *master) error{
		ofFramework, ofServices("placing a replica", 0), ofServices("the same in networks of 100", 5),
	} {
		if err := withMaster(ctx, o, measure); err != nil {
			return err
		}
	}
	return nil
}

// withMaster calls f with a new master, and with a context that ends before the master does.
func withMaster(ctx context.Context, o options, f func(context.Context, *master) error) error {
	all, err := newMasters(o, 1)
	if err != nil {
		return err
	}
	defer all.stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lead, err := all.run(ctx)
	if err != nil {
		return err
	}
	return f(ctx, lead)
}

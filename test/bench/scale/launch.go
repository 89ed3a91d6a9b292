package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"mezzo/internal/pause"
)

// connectionsOfAll is how many connections the frameworks share for their calls.
const connectionsOfAll = 128

// warmUp is how long launches go on before they are measured.
const warmUp = 3 * time.Second

// launches measures a cluster whose tasks end at once, so that each agent is offered and
// used again as soon as the master can.
func launches(ctx context.Context, o options, w *tabwriter.Writer) error {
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
	f, err := attach(ctx, lead.list, lead, o.agents, shape{cpus: 1})
	if err != nil {
		return err
	}
	n := max(1, o.frameworks/5)
	frameworks := make([]*launcher, n)
	for i := range frameworks {
		if frameworks[i], err = subscribe(ctx, f, lead, i, max(1, connectionsOfAll/n)); err != nil {
			return err
		}
	}
	take := func() (running int64, toRun, toOffer durations) {
		for _, l := range frameworks {
			n, a, b := l.take()
			running, toRun, toOffer = running+n, append(toRun, a...), append(toOffer, b...)
		}
		return running, toRun, toOffer
	}
	fmt.Fprintln(w, "round\tlaunches/s\tACCEPT → RUNNING: half\t99 %\tend → offer: half\t99 %\tCPUs: master\t"+
		"agents, frameworks\tothers\tof the master, for each\tmemory\t")
	_ = pause.For(ctx, warmUp)
	for round := range o.rounds {
		take()
		used := began(lead.pid())
		_ = pause.For(ctx, o.window)
		master, generator, others := used.shares()
		seconds := time.Since(used.start).Seconds()
		running, toRun, toOffer := take()
		if running == 0 {
			return fmt.Errorf("no task runs")
		}
		each := time.Duration(master * seconds / float64(running) * float64(time.Second))
		fmt.Fprintf(w, "%d\t%.0f\t%v\t%v\t%v\t%v\t%.2f\t%.2f\t%.2f\t%v\t%d MB\t\n", round+1, float64(running)/seconds,
			toRun.at(0.5), toRun.at(0.99), toOffer.at(0.5), toOffer.at(0.99), master, generator, others,
			each.Round(time.Microsecond), memory(lead.pid()))
	}
	return nil
}

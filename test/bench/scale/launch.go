package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"mezzo/internal/pause"
)

// totalConnections is how many connections the frameworks share for their calls.
const totalConnections = 128

// warmUp is how long launches go on before they are measured.
const warmUp = 3 * time.Second

// launchers are the frameworks that launch tasks. Each simulated agent has room for one task and finishes it immediately, so
// agents are offered and reused as fast as the master allows.
type launchers []*launcher

// startLaunches starts the agents and the frameworks. They run until ctx is canceled.
func startLaunches(ctx context.Context, o options, lead *master) (launchers, error) {
	agents, err := attach(ctx, lead.allAddrs, lead, o.agents, agentSpec{cpus: 1})
	if err != nil {
		return nil, err
	}
	n := max(1, o.frameworks/5) // this measurement uses a fifth of -frameworks
	all := make(launchers, n)
	for i := range all {
		if all[i], err = subscribe(ctx, agents, lead, i, max(1, totalConnections/n)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// takeResults returns and resets the counts of all frameworks: the tasks that started, the times
// from ACCEPT to TASK_RUNNING, and the times from a task's end to the next offer.
func (all launchers) takeResults() (running int64, toRun, toOffer durations) {
	for _, l := range all {
		n, a, b := l.takeResults()
		running += n
		toRun = append(toRun, a...)
		toOffer = append(toOffer, b...)
	}
	return running, toRun, toOffer
}

// measureLaunches measures the master's launch throughput and latency.
func measureLaunches(ctx context.Context, o options, w *tabwriter.Writer) error {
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
	frameworks, err := startLaunches(ctx, o, lead)
	if err != nil {
		return err
	}
	fmt.Fprintln(w, "round\tlaunches/s\tACCEPT → RUNNING: p50\tp99\tend → offer: p50\tp99\tCPUs: master\t"+
		"agents, frameworks\tothers\tmaster CPU per launch\tmemory\t")
	_ = pause.For(ctx, warmUp)
	for round := range o.rounds {
		frameworks.takeResults() // discard results from before this round
		baseline := sampleCPU(lead.pid())
		_ = pause.For(ctx, o.window)
		// The average number of CPUs used by the master, by this program and by all other processes.
		master, generator, others := baseline.cpusSince()
		seconds := time.Since(baseline.start).Seconds()
		running, toRun, toOffer := frameworks.takeResults()
		if running == 0 {
			return fmt.Errorf("no task reached TASK_RUNNING")
		}
		cpuPerLaunch := time.Duration(master * seconds / float64(running) * float64(time.Second))
		fmt.Fprintf(w, "%d\t%.0f\t%v\t%v\t%v\t%v\t%.2f\t%.2f\t%.2f\t%v\t%d MB\t\n", round+1, float64(running)/seconds,
			toRun.quantile(0.5), toRun.quantile(0.99), toOffer.quantile(0.5), toOffer.quantile(0.99), master, generator, others,
			cpuPerLaunch.Round(time.Microsecond), residentMB(lead.pid()))
	}
	// The profiles come after the rounds, so that they do not change the figures.
	o.profileCPU("launch", o.window, lead)()
	o.profileMemory("launch", lead)
	return nil
}

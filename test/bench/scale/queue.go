package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/pause"
)

// waitingJobs is how many jobs wait while measureQueue samples the master's CPU time.
const waitingJobs = 10_000

// measureQueue measures the queue of one-off jobs without the cost of containers: a task ends as soon as it has started.
func measureQueue(ctx context.Context, o options, w *tabwriter.Writer) error {
	fmt.Fprintf(w, "simulated agents\tslots\t%d accepted\tall ended\ttasks/s\tCPUs at rest: before\twith %d waiting\tmemory\t\n",
		services.MaxListed, waitingJobs)
	for _, agents := range []int{1, o.agents} {
		if err := queueRound(ctx, o, agents, w); err != nil {
			return err
		}
	}
	return nil
}

func queueRound(ctx context.Context, o options, agents int, w *tabwriter.Writer) error {
	const cpus = 16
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
	if _, err := attach(ctx, lead.allAddrs, lead, agents, agentSpec{cpus: cpus}); err != nil {
		return err
	}
	api, err := lead.services(ctx)
	if err != nil {
		return err
	}
	submit := func(id string, taskCPUs int) error {
		task := spec.Task{Image: spec.Image{Name: "registry.example/app:1"}, NetworkMode: spec.NoNetwork}
		task.Size.CPUMilli, task.Size.MemMB = 1000*int64(taskCPUs), 32
		_, err := api.SubmitOneOff(ctx, &services.OneOffSubmission{
			ID: id, Job: spec.OneOff{Name: id, Task: task}, Terms: services.Terms{Array: services.MaxListed},
		})
		return err
	}
	atRest := func() float64 {
		_ = pause.For(ctx, 2*time.Second) // the last call settles
		baseline := sampleCPU(lead.pid())
		_ = pause.For(ctx, 2*o.window)
		cpus, _, _ := baseline.cpusSince()
		return cpus
	}
	before, began := atRest(), time.Now()
	if err := submit("short", 1); err != nil {
		return err
	}
	accepted := time.Since(began)
	var last *services.OneOff
	if err := api.WatchOneOff(ctx, "", "short", false, func(j *services.OneOff) error { last = j; return nil }); err != nil {
		return err
	}
	ended := time.Since(began)
	if !last.Succeeded() {
		return fmt.Errorf("the array has ended as %s: %s", last.State, last.Message)
	}
	for i := range waitingJobs / services.MaxListed {
		if err := submit(fmt.Sprint("large", i), cpus+1); err != nil {
			return err
		}
	}
	fmt.Fprintf(w, "%d\t%d\t%v\t%v\t%.0f\t%.3f\t%.3f\t%d MB\t\n", agents, agents*cpus, accepted.Round(time.Millisecond),
		ended.Round(time.Millisecond), services.MaxListed/ended.Seconds(), before, atRest(), residentMB(lead.pid()))
	return nil
}

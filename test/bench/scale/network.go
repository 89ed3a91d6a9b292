package main

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"mezzo/internal/pause"
)

// measureNetwork measures what the cluster network costs the masters: at rest, for each change, and in a failover. The cluster is
// that of measureFailovers, but with -tasks tasks on each agent, all in the network. A port is published on every agent.
func measureNetwork(ctx context.Context, o options, w *tabwriter.Writer) (err error) {
	if o.tasks <= largeTask || o.tasks > 10 {
		return fmt.Errorf("-tasks is %d, but must be from 3 to 10", o.tasks)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &failoverRun{options: o}
	if r.all, err = newMasters(o, o.masters); err != nil {
		return err
	}
	defer r.all.stop()
	lead, err := r.all.run(ctx)
	if err != nil {
		return err
	}
	start := time.Now()
	r.simulated, err = startWorkers(o, lead, agentSpec{tasks: o.tasks, networkOf: o.agents})
	defer r.simulated.stop()
	if err != nil {
		return err
	}
	r.observers = startObservers(ctx, lead, o.frameworks)
	if p, err := r.await(ctx, start, recoveryTimeout, func(p progress) bool { return p.Reached == o.agents }); err != nil {
		return fmt.Errorf("%d agents have their view, after %d elections: %w", p.Reached, len(r.all.elections()), err)
	}
	if err := r.settle(ctx); err != nil {
		return err
	}
	if err := r.measureChanges(ctx, w); err != nil {
		return err
	}
	fmt.Fprintln(w, "\n"+failoverHeader)
	before, err := r.simulated.progress(time.Now())
	for round := 0; err == nil && round < o.rounds; round++ {
		if round > 0 {
			err = r.settle(ctx)
		}
		if err == nil {
			_, err = r.failover(ctx, w)
		}
	}
	if err != nil {
		return err
	}
	after, err := r.simulated.progress(time.Now())
	fmt.Fprintf(w, "updates that these failovers sent to agents: %d\nelections in the whole run, with %d kills: %d\n",
		after.Updates-before.Updates, o.rounds, len(r.all.elections()))
	return err
}

// load is the processor time that the leader, and the simulated agents and frameworks, have used until a time.
type load struct {
	at             time.Time
	leader, agents time.Duration
}

func (r *failoverRun) load(lead *master) load {
	return load{time.Now(), cpuTime(lead.pid()), r.simulated.cpuTime()}
}

// cpusSince returns how many CPUs the leader and the agents have used on average since an earlier load.
func (l load) cpusSince(earlier load) (leader, agents float64) {
	seconds := l.at.Sub(earlier.at).Seconds()
	return (l.leader - earlier.leader).Seconds() / seconds, (l.agents - earlier.agents).Seconds() / seconds
}

// measureChanges prints the cost of the cluster at rest, and then one row for each kind of change.
func (r *failoverRun) measureChanges(ctx context.Context, w *tabwriter.Writer) error {
	lead, err := r.all.leader(ctx)
	if err != nil {
		return err
	}
	start := r.load(lead)
	_ = pause.For(ctx, r.window)
	idleLeader, idleAgents := r.load(lead).cpusSince(start)
	fmt.Fprintf(w, "%d agents with %d tasks in the network, at rest: the leader uses %.3f CPUs and %d MB, the agents %.3f CPUs\n",
		r.agents, r.tasks*r.agents, idleLeader, residentMB(lead.pid()), idleAgents)
	fmt.Fprintln(w, "a backend comes or goes\tchanges\tagents reached\tmessages each\tlast agent has it: p50\tmax\tconfirmed: p50\tmax\t"+
		"CPU per change: leader\tagents\t")
	for _, c := range []struct {
		name string
		task int
	}{{"in a small network", smallTask}, {"in a large network", largeTask}, {"behind a published port", publishedTask}} {
		profiled := r.profileCPU(fmt.Sprint("change-", c.task), r.window, lead)
		start := r.load(lead)
		changes, columns, err := r.toggleRepeatedly(c.task)
		if err != nil {
			return fmt.Errorf("%s, after %d elections: %w", c.name, len(r.all.elections()), err)
		}
		end := r.load(lead)
		leader, agents := end.cpusSince(start)
		each := func(cpus float64) time.Duration {
			return time.Duration(max(0, cpus) * float64(end.at.Sub(start.at)) / float64(changes)).Round(10 * time.Microsecond)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%v\t%v\t\n", c.name, changes, columns, each(leader-idleLeader), each(agents-idleAgents))
		profiled()
	}
	fmt.Fprintf(w, "so far: %d elections, and a peak of %d MB in the leader\n", len(r.all.elections()), peakMB(lead.pid()))
	r.profileMemory("changes", lead)
	return nil
}

// toggleRepeatedly toggles a task of the first agent for one window, one change after the other. It returns the number of
// changes, and the columns about their messages and times.
func (r *failoverRun) toggleRepeatedly(task int) (changes int, columns string, err error) {
	var arrived, confirmed durations
	began := time.Now()
	before, err := r.simulated.progress(began)
	if err != nil {
		return 0, "", err
	}
	after := before
	for time.Since(began) < r.window {
		start := time.Now()
		if err := r.simulated.toggle(task); err != nil {
			return 0, "", err
		}
		confirmed = append(confirmed, time.Since(start))
		if after, err = r.simulated.progress(start); err != nil {
			return 0, "", err
		}
		arrived = append(arrived, after.LastUpdate)
	}
	changes = len(confirmed)
	return changes, fmt.Sprintf("%d\t%.1f\t%v\t%v\t%v\t%v", after.Reached, float64(after.Updates-before.Updates)/float64(changes),
		arrived.quantile(0.5), arrived.quantile(1), confirmed.quantile(0.5), confirmed.quantile(1)), nil
}

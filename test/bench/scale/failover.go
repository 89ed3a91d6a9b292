package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/scheduler"
	"mezzo/internal/pause"
)

// observer is a framework that uses the real client library. It declines all offers and records
// when they arrive.
type observer struct {
	firstOfferAt atomic.Int64 // time of the first offer after the field was reset to 0, in Unix nanoseconds
}

// run subscribes as the framework with the given number, and follows the leader until ctx ends.
func (o *observer) run(ctx context.Context, lead *master, number int) error {
	detector, err := election.Parse(lead.allAddrs)
	if err != nil {
		return err
	}
	cfg := scheduler.Config{Master: detector, Framework: frameworkInfo(number)}
	cfg.TLS, cfg.Credential = lead.closed.Client() // needed only if the cluster requires TLS and logins
	client, err := scheduler.New(cfg)
	if err != nil {
		return err
	}
	return client.Run(ctx, scheduler.Handler{
		Offers: func(ctx context.Context, offers []*v1.Offer) error {
			o.firstOfferAt.CompareAndSwap(0, time.Now().UnixNano())
			// Like a real framework, answer one event after the other. Errors are ignored: if the master fails
			// meanwhile, the next one offers again. Only the first offer of each leader matters. Send a raw
			// SUPPRESS, because client.Suppress would also suppress the offers of the next leader.
			_ = client.Call(ctx, &wire.Call{Type: wire.Call_SUPPRESS.Enum()})
			_ = client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(3600)}, offers...)
			return nil
		},
	})
}

// settleTime is how long the cluster idles before a measurement. recoveryTimeout is how long it may
// take to recover from a failover, and standbyTimeout to open its standby connections.
const (
	settleTime      = 5 * time.Second
	recoveryTimeout = 70 * time.Second
	standbyTimeout  = 3 * time.Minute
)

// measureFailovers measures an open cluster. With -closed it then measures a closed one, and compares the two.
func measureFailovers(ctx context.Context, o options, w *tabwriter.Writer) error {
	fmt.Fprintln(w, failoverHeader)
	openOptions := o
	openOptions.closed = false
	open, err := runFailovers(ctx, openOptions, w)
	if err != nil || !o.closed {
		return err
	}
	closed, err := runFailovers(ctx, o, w)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "\n99 %% of the agents are back after %v in the closed cluster, and %v in the open one: %.2f × (medians)\n",
		closed.quantile(0.5), open.quantile(0.5), closed.quantile(0.5).Seconds()/open.quantile(0.5).Seconds())
	return nil
}

// failoverRun is a cluster whose leader is killed repeatedly.
type failoverRun struct {
	options
	all       masters
	simulated workers
	observers []*observer
}

// runFailovers starts a cluster and runs one failover per round. It returns how long 99 % of the agents took in each.
func runFailovers(ctx context.Context, o options, w *tabwriter.Writer) (took durations, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &failoverRun{options: o}
	if r.all, err = newMasters(o, o.masters); err != nil {
		return nil, err
	}
	defer r.all.stop()
	lead, err := r.all.run(ctx)
	if err != nil {
		return nil, err
	}
	r.simulated, err = startWorkers(o, lead, agentSpec{tasks: 10})
	defer r.simulated.stop()
	if err != nil {
		return nil, err
	}
	r.observers = startObservers(ctx, lead, o.frameworks)
	for round := range o.rounds {
		if err := r.settle(ctx); err != nil {
			return nil, err
		}
		p99, err := r.failover(ctx, w)
		if err != nil {
			return nil, fmt.Errorf("round %d: %w", round+1, err)
		}
		took = append(took, p99)
	}
	return took, nil
}

// settle waits until the agents have their standby connections, if any, and then lets the cluster idle.
func (r *failoverRun) settle(ctx context.Context) error {
	if r.closed && !r.noStandby {
		start, want := time.Now(), r.agents*(r.masters-1)
		if _, err := r.await(ctx, start, standbyTimeout, func(p progress) bool { return p.Standbys == want }); err != nil {
			return fmt.Errorf("standby connections: %w", err)
		}
		logf("%d standby connections after %v", want, time.Since(start).Round(time.Second))
	}
	return pause.For(ctx, settleTime)
}

// await polls the agents until ok returns true. It returns their last progress, also after a timeout.
func (r *failoverRun) await(ctx context.Context, since time.Time, timeout time.Duration, ok func(progress) bool) (p progress, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	timedOut := pause.Until(ctx, 200*time.Millisecond, func() bool {
		p, err = r.simulated.progress(since)
		return err != nil || ok(p)
	})
	return p, errors.Join(err, timedOut)
}

// startObservers starts that many frameworks.
func startObservers(ctx context.Context, lead *master, n int) []*observer {
	observers := make([]*observer, n)
	for i := range observers {
		observers[i] = &observer{}
		go func() {
			if err := observers[i].run(ctx, lead, i); ctx.Err() == nil {
				logf("framework %d ended: %v", i, err)
			}
		}()
	}
	return observers
}

// failoverHeader heads a table with one row per failover. Times count from the kill. After the kind of cluster come:
//   - the time until the first election, and the number of elections;
//   - the time until half, 99 % and all of the agents have reregistered;
//   - the time until the first and the last framework has received an offer;
//   - the CPU time of the remaining masters, of the simulated agents and frameworks, and of other processes;
//   - the new leader's memory as a follower and at its peak, and the number of connection attempts by agents.
const failoverHeader = "cluster\tleader after\tleaders\tagents back: p50\tp99\tall\toffers: first\tall\tCPU time: masters\t" +
	"agents, frameworks\tothers\tmemory: before\tpeak\tattempts\t"

// failover kills the leader, waits until all agents have reregistered and all frameworks have
// received an offer, and prints one row of timings. It restarts the killed master afterwards, or
// immediately if it is the only one. It returns how long 99 % of the agents took.
func (r *failoverRun) failover(ctx context.Context, w *tabwriter.Writer) (time.Duration, error) {
	oldLeader, err := r.all.leader(ctx)
	if err != nil {
		return 0, err
	}
	before, err := r.simulated.progress(time.Now())
	if err != nil {
		return 0, err
	}
	for _, o := range r.observers {
		o.firstOfferAt.Store(0)
	}
	candidates := slices.DeleteFunc(slices.Clone(r.all), func(m *master) bool { return m == oldLeader })
	memoryBefore := map[*master]int{}
	for _, m := range candidates {
		memoryBefore[m] = residentMB(m.pid())
	}
	mastersCPU, simulatedCPU, machineCPU := candidates.cpuTime(), r.simulated.cpuTime(), busyTime()
	defer r.profileCPU("failover", failoverProfileTime, candidates...)()
	killedAt := time.Now()
	oldLeader.kill()
	if len(candidates) == 0 { // a single master succeeds itself
		candidates = r.all
		if err := oldLeader.start(); err != nil {
			return 0, err
		}
	}
	// Print the row even after a timeout.
	p, timedOut := r.await(ctx, killedAt, recoveryTimeout, func(p progress) bool {
		return p.Attached == r.agents && len(p.Registered) == r.agents && len(r.offerDelays(killedAt)) == len(r.observers)
	})
	mastersCPU = candidates.cpuTime() - mastersCPU
	simulatedCPU = r.simulated.cpuTime() - simulatedCPU
	otherCPU := busyTime() - machineCPU - mastersCPU - simulatedCPU
	newLeader, err := candidates.leader(ctx)
	elections := slices.DeleteFunc(r.all.elections(), killedAt.After) // keep the elections since the kill
	if err != nil || len(elections) == 0 {
		return 0, errors.Join(errors.New("no master was elected"), err)
	}
	offers := r.offerDelays(killedAt)
	fmt.Fprintf(w, "%s\t%v\t%d\t%v\t%v\t%v\t%v\t%v\t%v\t%v\t%v\t%d MB\t%d MB\t%d\t\n",
		map[bool]string{false: "open", true: "closed"}[r.closed], elections[0].Sub(killedAt).Round(time.Millisecond), len(elections),
		p.Registered.quantile(0.5), p.Registered.quantile(0.99), p.Registered.quantile(1), offers.quantile(0), offers.quantile(1),
		mastersCPU, simulatedCPU, otherCPU, memoryBefore[newLeader], peakMB(newLeader.pid()), p.Attempts-before.Attempts)
	logf("%d elections; 99 %% of the agents were back after %v", len(elections), p.Registered.quantile(0.99))
	r.profileMemory("failover", newLeader)
	switch {
	case timedOut != nil:
		err = fmt.Errorf("%d of %d agents, %d of %d frameworks: %w", len(p.Registered), r.agents, len(offers), len(r.observers), timedOut)
	case len(r.all) > 1:
		err = oldLeader.start()
	}
	return p.Registered.quantile(0.99), err
}

// offerDelays returns how long after the given time each framework got its first offer, if it has got one.
func (r *failoverRun) offerDelays(since time.Time) (delays durations) {
	for _, o := range r.observers {
		if at := o.firstOfferAt.Load(); at != 0 {
			delays = append(delays, time.Duration(at-since.UnixNano()))
		}
	}
	return delays
}

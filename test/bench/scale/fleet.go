package main

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/agent/route"
	"mezzo/api/link"
	"mezzo/election"
	"mezzo/internal/pause"
)

// shape is what all agents of a fleet have in common.
type shape struct {
	cpus       int // CPUs per agent; it has as many GiB of memory
	tasks      int // tasks that run on each agent from the start, with one CPU and one GiB each
	frameworks int // number of frameworks that own these tasks
}

// fleet is the set of simulated agents. They find their masters as real ones do.
type fleet struct {
	agents   []*agent
	list     string      // addresses of masters
	secure   *tls.Config // nil: the cluster is open
	attached atomic.Int64
	attempts atomic.Int64
	group    sync.WaitGroup
}

const (
	// together is how many agents attach for the first time at once.
	together = 64
	// answerTimeout is how long a master may take to welcome an agent, and waitFactor the
	// factor of an agent's waits, as in mezzo/agent.
	answerTimeout = 30 * time.Second
	waitFactor    = time.Second
)

// attach makes n agents, which stay until ctx ends, and returns once all have registered.
func attach(ctx context.Context, list string, leader *master, n int, s shape) (*fleet, error) {
	secure, err := leader.closed.SimulatedAgent()
	if err != nil {
		return nil, err
	}
	f := &fleet{list: list, secure: secure}
	gate := make(chan struct{}, together)
	for i := range n {
		f.agents = append(f.agents, newAgent(i, s))
	}
	for _, a := range f.agents {
		f.group.Go(func() {
			gate <- struct{}{}
			f.run(ctx, a, leader.addr, sync.OnceFunc(func() { <-gate }))
		})
	}
	start := time.Now()
	err = until(ctx, "agents to attach", 3*time.Minute, func() bool { return f.attached.Load() == int64(n) })
	say("%d agents attached in %v", f.attached.Load(), time.Since(start).Round(time.Millisecond))
	return f, err
}

// run keeps an agent attached. It calls welcome after the first registration.
func (f *fleet) run(ctx context.Context, a *agent, next string, welcome func()) {
	detector, err := election.Parse(f.list)
	if err != nil {
		panic(err) // this program built the list, so it is valid
	}
	r, random := route.New(waitFactor), rand.New(rand.NewPCG(uint64(a.number), 0))
	for addr, wait := "", time.Duration(0); ctx.Err() == nil; {
		_ = pause.For(ctx, wait)
		if next == "" {
			if next, err = detector.Detect(ctx, addr); err != nil {
				wait, next = r.Next(addr, route.Ending{}, random.Float64())
				continue
			}
		}
		addr = next
		f.attempts.Add(1)
		end := f.serve(ctx, a, addr, welcome)
		wait, next = r.Next(addr, end, random.Float64())
	}
}

// serve attaches an agent to the master at addr until the stream ends.
func (f *fleet) serve(ctx context.Context, a *agent, addr string, welcome func()) (end route.Ending) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(answerTimeout, cancel)
	defer silent.Stop()
	s, err := connect(ctx, addr, f.secure, a.hello)
	if err != nil {
		return end
	}
	first, err := s.recv()
	if err != nil || first.GetWelcome() == nil {
		end.Leader, end.ComeBack = link.Refusal(s.trailer)
		return end
	}
	silent.Stop()
	a.welcomed.Store(time.Now().UnixNano())
	f.attached.Add(1)
	defer f.attached.Add(-1)
	welcome()
	for end.Welcomed = true; ; {
		m, err := s.recv()
		if err == nil {
			err = a.take(s, m)
		}
		if err != nil {
			return end
		}
	}
}

// back returns, for each agent that attached after since, how long after since that was.
func (f *fleet) back(since time.Time) (all durations) {
	for _, a := range f.agents {
		if d := time.Duration(a.welcomed.Load() - since.UnixNano()); d > 0 {
			all = append(all, d)
		}
	}
	return all
}

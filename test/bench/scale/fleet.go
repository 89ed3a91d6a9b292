package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"mezzo/agent/masterlink"
	"mezzo/api/wire/link"
	"mezzo/client/election"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// agentSpec describes the resources and initial tasks of every agent in a fleet.
type agentSpec struct {
	cpus       int  // CPUs per agent; it has as many GiB of memory
	tasks      int  // tasks that run on each agent from the start, with one CPU and one GiB each
	frameworks int  // number of frameworks that own these tasks
	networkOf  int  // if not 0, these tasks are in the cluster network, which has that many agents
	first      int  // the number of the first agent
	standby    bool // in a closed cluster, the agents open standby connections
	// replicas, unless nil, makes new tasks run until they are killed, and counts them.
	replicas *replicas
	// newRunner, unless nil, returns what runs the tasks of an agent. h is its first registration.
	newRunner func(a *agent, h *link.Hello) runner
	// reportEvery, unless 0, is the time between two reports of the usage of the first tasks.
	reportEvery time.Duration
}

// fleet is the set of simulated agents. They find their masters as real ones do.
type fleet struct {
	agents      []*agent
	masterAddrs string         // comma-separated
	attached    atomic.Int64   // agents that are currently registered
	attempts    atomic.Int64   // connection attempts of all agents so far
	group       sync.WaitGroup // one goroutine per agent
}

const (
	// maxConcurrentAttaches limits how many agents perform their first registration at once.
	maxConcurrentAttaches = 64
	// answerTimeout is how long a master may take to answer a registration, and backoffFactor scales
	// the delay between attempts. Both match the real agent.
	answerTimeout = liveness.StallTimeout
	backoffFactor = time.Second
)

// attach starts n simulated agents and returns once all have registered. They run until ctx is
// canceled.
func attach(ctx context.Context, masterAddrs string, leader *master, n int, s agentSpec) (*fleet, error) {
	f := &fleet{masterAddrs: masterAddrs}
	sem := make(chan struct{}, maxConcurrentAttaches)
	for i := range n {
		a, err := newAgent(s.first+i, s, leader.closed)
		if err != nil {
			return nil, err
		}
		f.agents = append(f.agents, a)
	}
	for _, a := range f.agents {
		f.group.Go(func() {
			sem <- struct{}{} // released by the agent's first registration
			f.run(ctx, a, leader.addr, sync.OnceFunc(func() { <-sem }))
		})
	}
	start := time.Now()
	err := waitFor(ctx, "agents to attach", 6*time.Minute, func() bool { return f.attached.Load() == int64(n) })
	logf("%d agents attached in %v", f.attached.Load(), time.Since(start).Round(time.Millisecond))
	return f, err
}

// run keeps an agent registered, starting with the master at nextAddr and reconnecting with the real
// agent's backoff and lookout. It calls onRegistered after every registration.
func (f *fleet) run(ctx context.Context, a *agent, nextAddr string, onRegistered func()) {
	detector, err := election.Parse(f.masterAddrs)
	if err != nil {
		panic(err) // this program built the list, so it is valid
	}
	creds := insecure.NewCredentials()
	if a.tlsConfig != nil {
		creds = credentials.NewTLS(a.tlsConfig)
	}
	masters := masterlink.NewLookout(detector, masterlink.AskWith(grpc.WithTransportCredentials(creds)))
	masters.Standby = a.standby
	r := masterlink.NewRoute(backoffFactor)
	random := rand.New(rand.NewPCG(uint64(a.number), 0))
	// addr is the master that was tried last. From the outcome, r.Next decides how long to wait and where to go next.
	for addr, wait := "", time.Duration(0); ctx.Err() == nil; {
		_ = pause.For(ctx, wait)
		if nextAddr == "" { // the last attempt did not yield an address to try
			if nextAddr, err = masters.Detect(ctx, addr); err != nil {
				wait, nextAddr = r.Next(addr, masterlink.Outcome{}, random.Float64())
				continue
			}
		}
		addr = nextAddr
		f.attempts.Add(1)
		outcome := f.serve(ctx, a, masters, addr, onRegistered)
		wait, nextAddr = r.Next(addr, outcome, random.Float64())
	}
}

// serve registers an agent with the master at addr and handles messages until the stream ends. The
// result determines where and when run reconnects.
func (f *fleet) serve(
	ctx context.Context, a *agent, masters *masterlink.Lookout, addr string, onRegistered func(),
) (outcome masterlink.Outcome) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := masters.Watch(ctx, cancel, addr)
	defer watch.End(&outcome)
	timeout := time.AfterFunc(answerTimeout, func() { cancel(nil) })
	defer timeout.Stop()
	hello, err := a.encodedHello()
	if err != nil {
		return outcome
	}
	s, err := a.connect(ctx, addr, hello)
	if err != nil {
		return outcome
	}
	first, err := watch.Recv(s.recv)
	if err != nil || first.GetWelcome() == nil {
		// A master that refuses the agent may name the leader, or a delay, in the gRPC trailer.
		outcome.Leader, outcome.RetryAfter = link.Refusal(s.trailer)
		return outcome
	}
	timeout.Stop()
	a.registeredAt.Store(time.Now().UnixNano())
	f.attached.Add(1)
	defer f.attached.Add(-1)
	onRegistered()
	outcome.Welcomed = true
	if *lend && s.send(a.idle) != nil || a.handle(s, first) != nil {
		return outcome
	}
	go beat(ctx, s, time.Duration(first.GetWelcome().GetBeatMillis())*time.Millisecond)
	if a.reporter != nil {
		go a.reporter.run(ctx, s)
	}
	for {
		m, err := watch.Recv(s.recv)
		if u := m.GetRoutes(); u != nil && a.member != nil {
			err = a.member.update(s, u)
		} else if err == nil {
			err = a.handle(s, m)
		}
		if err != nil {
			return outcome
		}
	}
}

// beat sends a sign of life whenever nothing else has gone out for an interval, as a real agent does. It returns when ctx ends.
func beat(ctx context.Context, s *stream, interval time.Duration) {
	for interval > 0 && pause.For(ctx, interval-s.silence()) == nil {
		if s.silence() < interval {
			continue
		}
		if s.send(&link.FromAgent{Message: &link.FromAgent_Beat{Beat: &link.Beat{}}}) != nil {
			return
		}
	}
}

// registrationTimes returns how long after the given time each agent last registered. It omits
// agents that have not registered after that time.
func (f *fleet) registrationTimes(since time.Time) (all durations) {
	for _, a := range f.agents {
		if d := time.Duration(a.registeredAt.Load() - since.UnixNano()); d > 0 {
			all = append(all, d)
		}
	}
	return all
}

func (f *fleet) progress(since time.Time) progress {
	p := progress{Attached: int(f.attached.Load()), Attempts: int(f.attempts.Load()), Registered: f.registrationTimes(since)}
	for _, a := range f.agents {
		p.Standbys += a.standby.Len()
		if a.member == nil {
			continue
		}
		p.Updates += int(a.member.updates.Load())
		if d := time.Duration(a.member.updatedAt.Load() - since.UnixNano()); d > 0 {
			p.Reached++
			p.LastUpdate = max(p.LastUpdate, d)
		}
	}
	return p
}

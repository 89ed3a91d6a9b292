package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"time"

	"mezzo/agent/capacity"
	"mezzo/agent/core"
	"mezzo/agent/inbox"
	"mezzo/agent/qos/contention"
	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/meter"
	"mezzo/agent/runner"
	"mezzo/agent/volume/operation"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/link"
	"mezzo/api/wire/usage"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// usageMeter is the part of the loop that periodically samples the resource usage of the containers
// and the machine, and reports it to the master. The same samples show the core which capacity is idle.
type usageMeter struct {
	*inbox.Inbox
	log          *slog.Logger                                 // the agent's log
	interval     time.Duration                                // time between two samples
	window       time.Duration                                // see Config.SlackWindow
	daemon       Containers                                   // takes the samples of containers
	runner       *runner.Runner                               // has the containers to sample
	master       *uplink                                      // receives the reports
	onFinalUsage func(ids.ContainerID, *usage.ContainerUsage) // receives a task's final usage
	tally        *usageTally                                  // adds up the samples
	step         func(core.Event)                             // gives an event, such as an eviction, to the core
	disk         func() *disk.Status                          // returns the newest measurements of disk space
	volumeOps    *operation.Manager                           // has the workers, which are sampled like task groups

	busy    bool                                  // samples are being taken
	reports pace                                  // decides when the next report to the master is due
	told    containerReports                      // what the master knows about the containers
	node    *isolator.Usage                       // newest sample of the machine; nil before the first
	groups  map[ids.ContainerID]*isolator.Usage   // newest samples of task groups
	others  map[ids.ContainerID]*meter.WorkingSet // of task groups, and of the workers of volumeOps
	before  samples                               // the previous round
	pool    *poolGuard                            // protects reservations of memory; nil without cgroups
	io      *ioGuard                              // protects the shares of disks; nil without --io_control=auto
	stalls  contention.Finder                     // finds the containers that wait because of a neighbour

	// These belong to the worker that takes the samples.
	sleepers meter.Sleepers
	proc     *node.OpenFiles
}

// newUsageMeter returns the meter of an agent that offers these resources, with the guards that act on its samples.
func newUsageMeter(ctx context.Context, l *loop, d Deps, m capacity.Machine, plan capacity.Plan) (*usageMeter, error) {
	pool, err := newPoolGuard(ctx, l, d, m, plan)
	if err != nil {
		return nil, err
	}
	return &usageMeter{
		Inbox: l.Inbox, log: l.log, interval: l.cfg.UsageInterval, daemon: d.Containers, runner: l.runner, master: l.master,
		onFinalUsage: l.records.setFinalUsage, tally: l.tally, step: l.step, disk: l.disk.manager.Status, volumeOps: l.volumeOps,
		groups: make(map[ids.ContainerID]*isolator.Usage), window: l.cfg.SlackWindow, pool: pool, io: newIOGuard(l.log, d),
		proc: node.NewOpenFiles("/proc"),
	}, nil
}

// sampleTimeout limits one round of sampling. No new round starts while one is running.
const sampleTimeout = 30 * time.Second

// samples is the result of one round of sampling.
type samples struct {
	containers map[ids.ContainerID]isolator.Usage // includes task groups
	reused     map[ids.ContainerID]meter.Reuse    // has the containers that got no whole sample
	postponed  bool                               // some of them are meter.Postponed
	node       node.Sample
	nodeErr    error
	pool       *poolSample               // nil without cgroups
	ioCaps     map[ids.ContainerID]int64 // bytes per second, of the containers and task groups that the ioGuard slows
}

// sampled is a container, a task group or a worker in a round of sampling.
type sampled struct {
	id ids.ContainerID
	// mayPostpone is false for a borrower, which must never grow unseen, and for the parts of a task group, whose samples must add up.
	mayPostpone bool
}

// sample samples every running container and the machine, in a worker.
func (m *usageMeter) sample() {
	if m.busy {
		return
	}
	m.busy = true
	if m.pool.tookCache() { // With the old sample of a sleeping owner, the policy would take the same amount again.
		m.sleepers = meter.Sleepers{}
	}
	running, groups := make([]sampled, 0, len(m.runner.Containers())), make(map[ids.ContainerID]bool)
	for _, id := range m.volumeOps.Workers() {
		running = append(running, sampled{id: id})
	}
	for id, c := range m.runner.Containers() {
		if !c.Running {
			continue
		}
		running = append(running, sampled{id: id, mayPostpone: !c.Limits.Revocable && c.Group == ""})
		if c.Group != "" && !groups[c.Group] { // also sample each task group as a whole, once
			groups[c.Group] = true
			running = append(running, sampled{id: c.Group})
		}
	}
	m.Go(func() {
		s := m.read(running)
		m.PostResult(func() {
			m.busy = false
			m.handleSamples(s)
		})
	})
}

// read reads the kernel's counters. It leaves out containers that can't be sampled: they have
// ended meanwhile, or are not isolated.
func (m *usageMeter) read(running []sampled) samples {
	ctx, cancel := context.WithTimeout(m.Context(), sampleTimeout)
	defer cancel()
	s := samples{containers: make(map[ids.ContainerID]isolator.Usage, len(running))}
	s.reused = make(map[ids.ContainerID]meter.Reuse, len(running))
	s.node, s.nodeErr = node.Read(m.proc)
	s.node.Used.At = cmp.Or(s.node.Used.At, time.Now()) // it is zero after an error
	m.sleepers.Begin(s.node.Used)
	for _, one := range running {
		id := one.id
		cpuTime := func() (time.Duration, error) { return m.daemon.CPUTime(id) }
		if u, how := m.sleepers.Reuse(id, one.mayPostpone, cpuTime); how != meter.Outdated {
			s.containers[id], s.reused[id] = u, how
			s.postponed = s.postponed || how == meter.Postponed
			continue
		}
		switch u, err := m.daemon.Usage(ctx, id); {
		case err == nil:
			s.containers[id] = u
			m.sleepers.Record(id, u)
		case errors.Is(err, errs.NotFound), errors.Is(err, errs.Unsupported), ctx.Err() != nil: // not worth logging
		default:
			m.log.Debug("can't sample a container", "container_id", id, "err", err)
		}
	}
	m.pool.read(&s)
	s.ioCaps = m.io.add(s)
	return s
}

// handleSamples stores new samples, reports them to the master if a report is due, and passes
// them to the core.
func (m *usageMeter) handleSamples(s samples) {
	m.setWorkingSets(s)
	if s.postponed && m.pool.wouldAct(m.before, s) { // No task may lose memory or its life because of an old sample.
		m.sleepers = meter.Sleepers{}
		m.sample()
		return
	}
	m.pool.add(m.before, s)
	now := time.Now()
	report := &link.Usage{}
	nodeBefore := m.node
	pairs := make([]samplePair, 0, len(s.containers)) // containers that have two samples, from which rates can be computed
	if s.nodeErr != nil {
		m.log.Warn("can't measure the usage of the machine", "err", s.nodeErr)
	} else {
		report.Node = meter.Node(m.node, s.node)
		m.node = &s.node.Used
	}
	clear(m.groups)
	for id, u := range s.containers {
		m.tally.Sample(now, id, sampleOf(u))
		switch c := m.runner.Containers()[id]; {
		case c == nil: // task groups are no containers
			m.groups[id] = &u
		case c.Nested: // not reported separately: its usage counts towards its parent
			c.LastSample = &u
		case c.Running:
			if c.LastSample != nil {
				pairs = append(pairs, samplePair{id: id, c: c, before: c.LastSample, after: &u})
			}
			m.told.add(id, c, &u, s.reused[id])
			c.LastSample = &u
		}
	}
	m.told.endRound()
	m.tally.Tick(now)
	contended := findContention(&m.stalls, pairs, nodeBefore, s.node)
	if m.reports.due(now, m.interval) {
		addIOCaps(contended, s.ioCaps, m.runner.Containers())
		report.Containers, report.All = m.told.next(m.disk(), contended)
		m.send(report)
	}
	if idle, ok := idleSample(m.before, s, m.runner.Containers()); ok {
		m.step(core.Sampled{Sample: idle})
	} else {
		m.step(core.Tick{}) // A lower amount of revocable resources may be due.
	}
	m.before = s
}

// setWorkingSets replaces the kernel's working set in each sample, so that all its readers agree on what a container uses.
func (m *usageMeter) setWorkingSets(s samples) {
	others := make(map[ids.ContainerID]*meter.WorkingSet, len(m.others))
	for id, u := range s.containers {
		var w *meter.WorkingSet
		if c := m.runner.Containers()[id]; c != nil {
			w = &c.WorkingSet
			w.Borrows = c.Limits.Revocable
		} else {
			w = cmp.Or(m.others[id], new(meter.WorkingSet))
			others[id] = w
			w.Borrows = s.pool != nil && s.pool.reservations[id].Revocable
		}
		u.MemWorkingSetBytes = w.Add(m.window, u)
		s.containers[id] = u
	}
	m.others = others
}

// reportFinal reports a container's total usage. u is the sample taken at the container's exit, or
// zero if none was taken.
func (m *usageMeter) reportFinal(id ids.ContainerID, c *runner.Container, u isolator.Usage) {
	if u.At.IsZero() || c.Nested { // the usage of nested and standalone containers is not reported
		return
	}
	if c.LastSample != nil { // The kernel's working set may have cold page cache.
		u.MemWorkingSetBytes = min(u.MemWorkingSetBytes, c.LastSample.MemWorkingSetBytes)
	}
	last := usageReport(id, c, c.LastSample, u, m.disk())
	c.LastSample = &u
	if c.Executor == "" { // the container is a task's, and only tasks get a history record
		m.onFinalUsage(id, last)
	}
	m.send(&link.Usage{Containers: []*usage.ContainerUsage{last}})
}

// newest returns the newest samples of all containers and task groups.
func (m *usageMeter) newest() map[ids.ContainerID]*isolator.Usage {
	all := maps.Clone(m.groups)
	for id, c := range m.runner.Containers() {
		if c.LastSample != nil {
			all[id] = c.LastSample
		}
	}
	return all
}

// maxReported is the maximum number of containers in one message. A larger report continues in
// further messages, which the master adds to the first.
const maxReported = 10_000

// send sends a report.
func (m *usageMeter) send(u *link.Usage) {
	for _, part := range usageParts(u, maxReported) {
		m.master.send(&link.FromAgent{Message: &link.FromAgent_Usage{Usage: part}})
	}
}

// usageParts splits a report into messages; limit is the maximum number of containers in each. The
// first message is u itself, truncated, so only that one carries the machine's usage and the All
// flag.
func usageParts(u *link.Usage, limit int) []*link.Usage {
	parts := []*link.Usage{u}
	for rest := u.Containers; len(rest) > limit; {
		parts[len(parts)-1].Containers, rest = rest[:limit:limit], rest[limit:]
		parts = append(parts, &link.Usage{Containers: rest})
	}
	return parts
}

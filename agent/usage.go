package agent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/meter"
	"mezzo/api/ids"
	"mezzo/api/link"
	"mezzo/api/usage"
	"mezzo/internal/errs"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// usageMeter samples what containers and the machine use, and reports it to the master. With
// oversubscription, it also offers allocated but unused CPUs as revocable resources.
type usageMeter struct {
	*inbox
	log        *slog.Logger                                 // the agent's log
	interval   time.Duration                                // time between two samples
	daemon     Containers                                   // takes the samples of containers
	containers *containers                                  // the containers to sample
	master     *uplink                                      // receives the reports
	final      func(ids.ContainerID, *usage.ContainerUsage) // gets the last report about a task
	step       func(core.Event)                             // gives an event, such as an eviction, to the core

	busy    bool                                // samples are being taken
	reports pace                                // decides when the next report to the master is due
	node    *isolator.Usage                     // newest sample of the machine; nil before the first
	groups  map[ids.ContainerID]*isolator.Usage // newest samples of task groups
	over    oversubscription                    // offers unused CPUs as revocable, and takes them back
}

// sampleTimeout bounds the time for all samples together; the next ones wait until then.
const sampleTimeout = 30 * time.Second

// samples are taken at about the same time.
type samples struct {
	containers map[ids.ContainerID]isolator.Usage // includes task groups
	node       node.Sample
	nodeErr    error
}

// sample samples every running container and the machine, in a worker.
func (m *usageMeter) sample() {
	if m.busy {
		return
	}
	m.busy = true
	running, groups := []ids.ContainerID(nil), make(map[ids.ContainerID]bool)
	for id, c := range m.containers.all {
		if !c.running {
			continue
		}
		running = append(running, id)
		if c.Group != "" && !groups[c.Group] {
			groups[c.Group] = true
			running = append(running, c.Group)
		}
	}
	m.workers.Go(func() {
		s := m.read(running)
		m.result(func() {
			m.busy = false
			m.take(s)
		})
	})
}

// read reads the kernel's counters. It leaves out containers that can't be sampled: they have
// ended meanwhile, or are not isolated.
func (m *usageMeter) read(running []ids.ContainerID) samples {
	ctx, cancel := context.WithTimeout(m.ctx, sampleTimeout)
	defer cancel()
	s := samples{containers: make(map[ids.ContainerID]isolator.Usage, len(running))}
	for _, id := range running {
		u, err := m.daemon.Usage(ctx, id)
		switch {
		case err == nil:
			s.containers[id] = u
		case errors.Is(err, errs.NotFound), errors.Is(err, errs.Unsupported), ctx.Err() != nil:
		default:
			m.log.Debug("sample a container", "container_id", id, "err", err)
		}
	}
	s.node, s.nodeErr = node.Read(os.DirFS("/proc"))
	return s
}

// take keeps new samples and reports them to the master when a report is due.
func (m *usageMeter) take(s samples) {
	now := time.Now()
	due := m.reports.due(now, m.interval)
	report := &link.Usage{All: true}
	nodeBefore, all := m.node, []observed(nil)
	if s.nodeErr != nil {
		m.log.Warn("can't measure the usage of the machine", "err", s.nodeErr)
	} else {
		report.Node = meter.Node(m.node, s.node)
		m.node = &s.node.Used
	}
	clear(m.groups)
	for id, u := range s.containers {
		switch c := m.containers.all[id]; {
		case c == nil:
			m.groups[id] = &u
		case c.Nested: // its use counts for the container around it
			c.newest = &u
		case c.running:
			if c.newest != nil {
				all = append(all, observed{id, c, *c.newest, u})
			}
			if due {
				report.Containers = append(report.Containers, c.report(id, u))
			}
			c.newest = &u
		}
	}
	if due {
		m.send(report)
	}
	m.oversubscribe(all, nodeBefore, s)
}

// ended reports a container's total usage, from a sample taken at its end.
func (m *usageMeter) ended(id ids.ContainerID, c *container, u isolator.Usage) {
	if u.At.IsZero() {
		return
	}
	last := c.report(id, u)
	c.newest = &u
	if c.Executor == "" {
		m.final(id, last)
	}
	m.send(&link.Usage{Containers: []*usage.ContainerUsage{last}})
}

// report returns the report about a new sample, with rates since the sample before.
func (c *container) report(id ids.ContainerID, u isolator.Usage) *usage.ContainerUsage {
	r := meter.Container(c.newest, u, c.Limits)
	r.FrameworkId, r.TaskId, r.ContainerId = c.Framework.Proto(), c.Task.Proto(), id.Proto()
	if c.Executor != "" {
		r.ExecutorId = c.Executor.Proto()
	}
	return r
}

// newest returns the newest samples of all containers and task groups.
func (m *usageMeter) newest() map[ids.ContainerID]*isolator.Usage {
	all := maps.Clone(m.groups)
	for id, c := range m.containers.all {
		if c.newest != nil {
			all[id] = c.newest
		}
	}
	return all
}

// maxReported is how many containers are in one message. A report about more of them goes on in
// further messages, which add to the first.
const maxReported = 10_000

func (m *usageMeter) send(u *link.Usage) {
	for _, part := range usageParts(u, maxReported) {
		m.master.send(&link.FromAgent{Message: &link.FromAgent_Usage{Usage: part}})
	}
}

// usageParts splits u into messages. most is the largest number of containers in each.
func usageParts(u *link.Usage, most int) []*link.Usage {
	parts := []*link.Usage{u}
	for rest := u.Containers; len(rest) > most; {
		parts[len(parts)-1].Containers, rest = rest[:most:most], rest[most:]
		parts = append(parts, &link.Usage{Containers: rest})
	}
	return parts
}

package sim

import (
	"fmt"
	"slices"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/qos/eviction"
	"mezzo/agent/qos/revocable"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	"mezzo/api/wire/link"
	"mezzo/isolator"
)

// This file models what programs use, and stands in for the agent's sampling and for the kernel's OOM killer. A program uses its
// whole size, unless it has the label "idle". It then uses a tenth, except during a surge.

const (
	labelIdle = "idle"
	// sampleInterval is the time between two samples of an agent. A surge causes one at once, as a stall of memory would.
	sampleInterval = 5 * time.Second
)

var (
	// caps is the cap of all tasks of a machine. It is a little above the offer, as on a real machine.
	caps = eviction.Caps{MemBytes: (machineMemMB + 256) << 20, Pids: 1 << 20}
	// lending has a short window, so that capacity becomes idle within a story.
	lending = core.Lending{
		Config:  revocable.Config{Window: 6 * sampleInterval, Interval: sampleInterval},
		Machine: revocable.Amount{CPUMilli: 1000 * machineCPUs, MemBytes: caps.MemBytes}, MemCapBytes: caps.MemBytes,
	}
)

// AmountOf returns the CPUs and the memory among some resources.
func AmountOf(r resources.Resources) revocable.Amount {
	return revocable.Amount{CPUMilli: r.CPUMilli(), MemBytes: r.MemBytes()}
}

// Oversubscribed returns the message with which an agent reports its revocable resources.
func Oversubscribed(a revocable.Amount) *link.FromAgent {
	r := resources.MustParse(fmt.Sprintf("cpus{REV}:%.3f;mem{REV}:%d", float64(a.CPUMilli)/1000, a.MemBytes>>20))
	return &link.FromAgent{Message: &link.FromAgent_Oversubscribed{Oversubscribed: &link.Oversubscribed{Resources: r.Proto()}}}
}

// uses returns what the container's program uses now.
func (c *container) uses() revocable.Amount {
	switch size := c.task.size; {
	case !c.running:
		return revocable.Amount{}
	case c.task.label(labelIdle) != "" && c.surges == 0:
		return revocable.Amount{CPUMilli: size.CPUMilli / 10, MemBytes: size.MemBytes / 10}
	default:
		return size
	}
}

// surge makes all running programs of a service use their whole size at once, for a duration.
func surge(w *world, a arguments) {
	for _, c := range w.running() {
		if c.task.service == a.word(0) {
			c.surges++
			w.until(a.duration(1), func() { c.surges-- })
			c.host.noteGrowth()
		}
	}
}

// usedBytes returns the memory that all programs of a machine use.
func (m *machine) usedBytes() (sum int64) {
	for _, c := range m.containers {
		sum += c.uses().MemBytes
	}
	return sum
}

// noteGrowth must follow each rise of the memory in use. If the memory is short, the agent samples at once. If the agent has not
// freed enough a second later, the kernel kills borrowers.
func (m *machine) noteGrowth() {
	if m.usedBytes() <= caps.MemBytes {
		return
	}
	if a := m.agent; a != nil {
		a.after(100*time.Millisecond, a.sample)
	}
	m.w.after(time.Second, func() {
		for m.usedBytes() > caps.MemBytes {
			i := slices.IndexFunc(m.containers, func(c *container) bool { return c.running && c.task.borrows })
			if i < 0 {
				m.w.fail(OwnerKilled, "the tasks with reservations on %s need %d MiB, so the kernel must kill one", m.name, m.usedBytes()>>20)
			}
			m.containers[i].limitation = &isolator.Limitation{Cause: isolator.CauseNodeMemory, Message: "the machine ran out of memory"}
			m.containers[i].exit(137)
		}
	})
}

// sample measures the programs, and passes the result to the real eviction policy and to the core's estimator.
func (a *agent) sample() {
	a.post(func() {
		usage, memory := revocable.Sample{Tasks: map[string]revocable.Usage{}}, eviction.Sample{At: a.w.now}
		for _, c := range a.host.containers {
			if c.running {
				c.sampled = c.uses()
				usage.Tasks[string(c.id)] = revocable.Usage{CPUMilli: c.sampled.CPUMilli, MemBytes: c.sampled.MemBytes}
				memory.Tasks = append(memory.Tasks, a.describe(c))
				memory.NeededBytes += c.sampled.MemBytes
			}
		}
		free := caps.MemBytes - memory.NeededBytes
		memory.UsedBytes, memory.FreeBytes, memory.AvailableBytes = memory.NeededBytes, free, free
		for _, d := range a.policy.Add(memory) {
			a.evict(a.host.container(ids.ContainerID(d.ID)), d.Why)
		}
		a.step(core.Sampled{Sample: usage})
	})
}

// describe returns a container's last sample for the eviction policy.
func (a *agent) describe(c *container) eviction.Task {
	used := c.sampled.MemBytes
	t := eviction.Task{ID: string(c.id), Class: eviction.Job, ReservedBytes: c.task.size.MemBytes, NeededBytes: used}
	t.UsedBytes, t.WorkingSetBytes = used, used
	if c.task.borrows {
		t.Class = eviction.Revocable
		t.Arrived, t.BorrowedBytes = a.core.Borrower(c.id)
	}
	return t
}

// evict kills a program that the policy has selected. No program exceeds its size, so only a borrower may be selected.
func (a *agent) evict(c *container, why string) {
	if !c.task.borrows {
		a.w.fail(OwnerKilled, "%s evicts %s, which is within its reservation: %s", a.host.name, c.task.id, why)
	}
	a.w.logf("agent %s: preempts %s", a.host.name, c.task.id)
	a.step(core.Evict{Container: c.id, End: task.Preempted(why)})
	a.after(time.Millisecond, func() { c.exit(137) })
}

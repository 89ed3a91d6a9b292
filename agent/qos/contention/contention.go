// Package contention finds the containers that wait for a resource because of a neighbour, and that neighbour. It is pure.
//
// For each of CPU, memory and disk I/O, a container has a use and a share. The share is its reservation; for I/O it is the
// part of all containers' I/O that its weight entitles it to. The cause is the container that is furthest above its
// share. A container is stalled if it waits, if its own limit does not explain that, and if it is less than half as far
// above its share as the cause. For example, on a busy machine with 4 CPUs:
//
//	         reserved  uses  waits
//	db       1         0.4   30 %   stalled
//	encoder  0.1       2.0   40 %   the cause: 1.9 above its share
//	indexer  0.1       1.5   40 %   neither: it waits, but is 1.4 above its share itself
//
//mezzo:pure package
package contention

import (
	"cmp"
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/wire/usage"
	"mezzo/isolator"
)

const (
	// window is the time over which rates are averaged. It is that of the kernel's pressure averages.
	window = 10 * time.Second

	// A container waits if it is stalled for so many percent of the time.
	cpuWait, memoryWait, ioWait = 20, 10, 20

	// causeShare is the part of the machine's CPUs or memory that a cause must use.
	causeShare = 0.15
	// busyShare is the part of the CPUs that must be in use. On an idler machine, no neighbour keeps a container waiting.
	busyShare = 0.8
	// A container's own limit explains its waiting if it is throttled in throttledShare of its periods, or has
	// fullShare of its memory limit.
	throttledShare, fullShare = 0.1, 0.9

	// callBytes is what a request to a disk counts beside its size, so that many small requests count as much I/O.
	callBytes = 32 << 10
	// minCauseIO is the I/O that a cause must have, in bytes per second.
	minCauseIO = 1 << 20
)

// Sample has two successive measurements of a running container.
type Sample struct {
	ID            ids.ContainerID
	Limits        isolator.Limits
	Before, After *isolator.Usage
}

// Machine is the machine's capacity, and its use of CPUs between the two measurements.
type Machine struct {
	CPUs, UsedCPUs float64
	MemBytes       float64
	Elapsed        time.Duration // between its two measurements; those of a container may be further apart
}

// rates are the moving averages of one container.
type rates struct {
	cpus      float64
	throttled float64 // the share of periods, from 0 to 1
	io        float64 // bytes per second, including callBytes
}

// Finder remembers the rates of an agent's containers. The zero value is ready to use.
type Finder struct {
	rates    map[ids.ContainerID]rates // of exactly the containers in the last call of Find
	usedCPUs float64                   // the moving average of Machine.UsedCPUs
}

// Find takes one round of samples, and returns an entry for each container that is stalled or causes a stall.
func (f *Finder) Find(samples []Sample, m Machine) map[ids.ContainerID]*usage.Contention {
	f.average(samples, m)
	var allIO, allWeights float64
	for _, s := range samples {
		allIO += f.rates[s.ID].io
		if f.rates[s.ID].io >= 1 { // an idle container lends its share
			allWeights += s.Limits.IOWeight()
		}
	}
	found := map[ids.ContainerID]*usage.Contention{}
	// A lack of memory also makes containers wait for disks, so it comes first.
	judge(found, usage.Contention_MEMORY, samples, func(s Sample) claim {
		used, limit := float64(s.After.MemWorkingSetBytes), float64(s.Limits.MemLimitBytes)
		atLimit := limit > 0 && float64(s.After.MemCurrentBytes) >= fullShare*limit
		return claim{
			excess: used - reserved(s.Limits, float64(s.Limits.MemRequestBytes)), large: used >= causeShare*m.MemBytes,
			waits: pressureOf(s.After.MemPressure).SomeAvg10 >= memoryWait && !atLimit,
		}
	})
	judge(found, usage.Contention_IO, samples, func(s Sample) claim {
		io, waiting := f.rates[s.ID].io, pressureOf(s.After.IOPressure).SomeAvg10
		// A container that keeps a disk busy also waits for it.
		return claim{
			excess: io - allIO*s.Limits.IOWeight()/max(allWeights, 1), large: io >= minCauseIO && waiting >= ioWait,
			waits: waiting >= ioWait && !s.After.IO.Limited,
		}
	})
	judge(found, usage.Contention_CPU, samples, func(s Sample) claim {
		r := f.rates[s.ID]
		// "Some" would also count the time in which a container's own threads wait for each other.
		waits := pressureOf(s.After.CPUPressure).FullAvg10 >= cpuWait
		return claim{
			excess: r.cpus - reserved(s.Limits, float64(s.Limits.CPURequestMilli)/1000), large: r.cpus >= causeShare*m.CPUs,
			waits: waits && r.throttled < throttledShare && f.usedCPUs >= busyShare*m.CPUs,
		}
	})
	return found
}

// average moves the averages towards the samples, and forgets all other containers.
func (f *Finder) average(samples []Sample, m Machine) {
	next := make(map[ids.ContainerID]rates, len(samples))
	for _, s := range samples {
		r, elapsed := f.rates[s.ID], s.After.At.Sub(s.Before.At)
		if elapsed > 0 {
			step := stepFor(elapsed)
			moved := grown(s.Before.IO.InBytes, s.After.IO.InBytes) + grown(s.Before.IO.OutBytes, s.After.IO.OutBytes)
			io := (moved + callBytes*grown(s.Before.IO.Calls, s.After.IO.Calls)) / elapsed.Seconds()
			throttled := grown(s.Before.ThrottledPeriods, s.After.ThrottledPeriods) / max(grown(s.Before.Periods, s.After.Periods), 1)
			r.cpus += step * (float64(max(s.After.CPU-s.Before.CPU, 0))/float64(elapsed) - r.cpus)
			r.io += step * (io - r.io)
			r.throttled += step * (throttled - r.throttled)
		}
		next[s.ID] = r
	}
	f.rates = next
	f.usedCPUs += stepFor(m.Elapsed) * (m.UsedCPUs - f.usedCPUs)
}

// stepFor returns how far an average moves towards a value that has lasted so long, from 0 to 1.
func stepFor(elapsed time.Duration) float64 { return min(1, max(0, float64(elapsed)/float64(window))) }

// claim is a container's position in the conflict over one resource.
type claim struct {
	id     ids.ContainerID
	excess float64 // how far its use is above its share; negative if it is below
	large  bool    // it uses enough to be the cause
	waits  bool    // it waits, and its own limit does not explain that
}

// judge adds the cause and the stalled containers of one resource to found. It adds no cause if no container is stalled.
func judge(found map[ids.ContainerID]*usage.Contention, r usage.Contention_Resource, samples []Sample, claimOf func(Sample) claim) {
	var causes, waiting []claim
	for _, s := range samples {
		c := claimOf(s)
		c.id = s.ID
		if c.large && c.excess > 0 {
			causes = append(causes, c)
		}
		if c.waits {
			waiting = append(waiting, c)
		}
	}
	if len(causes) == 0 {
		return
	}
	cause := slices.MaxFunc(causes, func(a, b claim) int { return cmp.Or(cmp.Compare(a.excess, b.excess), cmp.Compare(a.id, b.id)) })
	partOf := func(id ids.ContainerID) *usage.Contention {
		if found[id] == nil {
			found[id] = &usage.Contention{}
		}
		return found[id]
	}
	stalls := false
	for _, c := range waiting {
		if c.excess < cause.excess/2 && found[c.id].GetStalled() == usage.Contention_UNKNOWN {
			partOf(c.id).Stalled = r.Enum()
			stalls = true
		}
	}
	if stalls {
		part := partOf(cause.id)
		part.Causes = append(part.Causes, r)
	}
}

// reserved returns request, or 0 for a revocable container, which has borrowed all that it uses.
func reserved(l isolator.Limits, request float64) float64 {
	if l.Revocable {
		return 0
	}
	return request
}

// pressureOf returns *p, or no pressure if the kernel does not measure it.
func pressureOf(p *isolator.Pressure) isolator.Pressure {
	if p == nil {
		return isolator.Pressure{}
	}
	return *p
}

// grown returns by how much a counter has grown, or 0 if it went backwards.
func grown(before, after uint64) float64 { return float64(after - min(before, after)) }

package agent

import (
	"cmp"

	"mezzo/agent/qos/contention"
	"mezzo/agent/runner"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/usage"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// findContention gives a round of samples to f, and returns the containers that are stalled or cause a stall. The result is not nil.
// before is the previous sample of the machine, or nil.
func findContention(
	f *contention.Finder, pairs []samplePair, before *isolator.Usage, now node.Sample,
) map[ids.ContainerID]*usage.Contention {
	if now.CPUs == 0 || before == nil {
		return map[ids.ContainerID]*usage.Contention{} // the machine has no two samples
	}
	samples := make([]contention.Sample, len(pairs))
	used := usedMilli(*before, now.Used)
	for i := range pairs {
		p := &pairs[i]
		used += p.idleCoreMilli()
		samples[i] = contention.Sample{ID: p.id, Limits: p.c.Limits, Before: p.before, After: p.after}
	}
	machine := contention.Machine{
		CPUs: float64(now.CPUs), UsedCPUs: float64(used) / 1000, MemBytes: float64(now.MemTotalBytes), Elapsed: now.Used.At.Sub(before.At),
	}
	return f.Find(samples, machine)
}

// addIOCaps adds to found the caps that slow containers, or their task groups.
func addIOCaps(found map[ids.ContainerID]*usage.Contention, caps map[ids.ContainerID]int64, all map[ids.ContainerID]*runner.Container) {
	if len(caps) == 0 {
		return
	}
	for id, c := range all {
		if bytes, ok := caps[cmp.Or(c.Group, id)]; ok {
			found[id] = &usage.Contention{Causes: found[id].GetCauses(), IoCapBytes: new(uint64(bytes))}
		}
	}
}

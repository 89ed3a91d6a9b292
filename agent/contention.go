package agent

import (
	"mezzo/agent/contention"
	"mezzo/api/ids"
	"mezzo/api/link"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// addContention gives a round of samples to f, and marks the containers in report that are stalled or cause a stall.
// before is the previous sample of the machine, or nil.
func addContention(report *link.Usage, f *contention.Finder, pairs []samplePair, before *isolator.Usage, now node.Sample) {
	if now.CPUs == 0 || before == nil {
		return // the machine has no two samples
	}
	samples := make([]contention.Sample, len(pairs))
	for i := range pairs {
		p := &pairs[i]
		samples[i] = contention.Sample{ID: p.id, Limits: p.c.Limits, Before: &p.before, After: &p.after}
	}
	machine := contention.Machine{
		CPUs: float64(now.CPUs), UsedCPUs: float64(usedMilli(*before, now.Used)) / 1000, MemBytes: float64(now.MemTotalBytes),
	}
	found := f.Find(samples, machine)
	for _, u := range report.Containers {
		u.Contention = found[ids.ContainerID(u.GetContainerId().GetValue())]
	}
}

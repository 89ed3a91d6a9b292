package core

import (
	"cmp"
	"math"
	"slices"

	"mezzo/api/readable"
	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/usage"
	"mezzo/components/services/sizing"
)

// size returns the size of the service's next task of a version.
func (s *service) size(v *version) sizing.Size {
	k := &s.core.cluster
	most := func(name string) int64 {
		amount := k.largest.Get(name)
		if limit, ok := k.quota.Limit[name]; ok {
			share := limit / resources.Scalar(max(s.Replicas, 1))
			amount = min(share, cmp.Or(amount, share))
		}
		return int64(amount)
	}
	return s.Profile.Choose(v.spec, sizing.Bounds{CeilingMB: s.core.cfg.CeilingMB, CPUMilli: most("cpus"), MemMB: most("mem") / 1000})
}

// leastSize returns size, with its automatic parts lowered to what the slot's last task had.
func (sl *slot) leastSize(v *version, size sizing.Size) sizing.Size {
	asked := &v.spec.Task.Size
	if asked.CPUMilli == 0 {
		size.CPUMilli = min(size.CPUMilli, cmp.Or(sl.Reserved.CPUMilli, sizing.DefaultCPUMilli))
	}
	if asked.MemMB == 0 {
		size.MemMB = min(size.MemMB, cmp.Or(sl.Reserved.MemMB, sizing.DefaultMemMB))
	}
	return size
}

// needsOf returns the resources that a task of a version and size takes from an offer.
func needsOf(v *version, size sizing.Size) resources.Quantities {
	q := resources.Quantities{{Name: "cpus", Amount: resources.Scalar(size.CPUMilli)}}
	if v.spec.Task.Size.Revocable && size.Lent != sizing.LentMem {
		q[0].Name = revocableCPUs
	}
	if disk := v.spec.Task.Size.DiskMB; disk > 0 {
		q = append(q, resources.Quantity{Name: "disk", Amount: resources.Scalar(1000 * disk)})
	}
	q = append(q, resources.Quantity{Name: "mem", Amount: resources.Scalar(1000 * size.MemMB)})
	if size.Lent != sizing.LentCPUs {
		q[len(q)-1].Name = revocableMem
	}
	for name, n := range v.spec.Task.Size.Scalars {
		q = append(q, resources.Quantity{Name: name, Amount: resources.Scalar(1000 * n)})
	}
	slices.SortFunc(q, func(a, b resources.Quantity) int { return cmp.Compare(a.Name, b.Name) })
	return q
}

func showSize(size sizing.Size, asked *spec.Size) api.Size {
	return api.Size{
		CPUs: float64(size.CPUMilli) / 1000, MemMB: float64(size.MemMB),
		CPULimit: float64(size.CPULimitMilli) / 1000, MemLimitMB: float64(size.MemLimitMB),
		Automatic: asked.CPUMilli == 0 || asked.MemMB == 0,
	}
}

// grow records that a task ran out of memory, and reports whether the next one gets a higher limit.
func (s *service) grow(t *task) bool {
	s.Profile.OutOfMemory(s.core.now, t.Size)
	s.save()
	next := s.size(t.version)
	if next.MemLimitMB <= t.Size.MemLimitMB {
		return false
	}
	s.report(api.ServiceEvent, "a task ran out of memory; the next one reserves %s and may use %s",
		readable.MiB(float64(next.MemMB)), readable.MiB(float64(next.MemLimitMB)))
	return true
}

// measure adds samples to the profiles of their services, and lets sizes and replicas follow their usage.
func (c *Core) measure(samples []*usage.TaskUsage) {
	type reading struct {
		cpuMilli, memMB float64   // the highest of all tasks
		loads           []float64 // see sizing.Scaler
		tasks           []*task   // those that were measured
	}
	readings := map[*service]*reading{}
	measured := map[*service]bool{}
	for _, sample := range samples {
		t := c.tasks[sample.GetTaskId().GetValue()]
		if t == nil || t.lost() || sample.GetUsed().GetMemory() == nil {
			continue
		}
		s := t.slot.service
		if !measured[s] {
			measured[s] = true
			readings[s] = &reading{}
		}
		r := readings[s]
		cpuMilli := 1000 * sample.GetUsed().GetCpu().GetRateCpus()
		if math.IsNaN(cpuMilli) || cpuMilli < 0 || cpuMilli > 1e9 { // An agent may send anything.
			cpuMilli = 0
		}
		r.tasks = append(r.tasks, t)
		r.cpuMilli = max(r.cpuMilli, cpuMilli)
		r.memMB = max(r.memMB, float64(sample.GetUsed().GetMemory().GetWorkingSetBytes())/(1<<20))
		if t.Proven && t.serving() && t == t.slot.Tasks[len(t.slot.Tasks)-1] {
			r.loads = append(r.loads, cpuMilli)
		}
	}
	for _, s := range sortedServices(measured) {
		r := readings[s]
		if s.Profile.Observe(c.now, r.cpuMilli, r.memMB) {
			s.save()
		}
		next := s.size(s.current)
		for _, t := range r.tasks {
			if t.version.Template == s.current.Template {
				t.followUsage(next)
			} else {
				t.followUsage(s.size(t.version))
			}
		}
		if s.current.spec.Autoscale != nil && !s.Removed && !halted(s) && s.blocked() == "" {
			s.autoscale(r.loads)
		}
	}
}

// autoscale sets the number of replicas from the CPU usage of each, in thousandths. It waits during an update.
func (s *service) autoscale(loads []float64) {
	if s.Rollout.Outcome == api.InProgress && s.Rollout.Replaces {
		return
	}
	reserved := float64(s.size(s.current).CPUMilli)
	for i := range loads {
		loads[i] /= reserved
	}
	n := s.scaler.Replicas(s.core.now, s.current.spec.Autoscale, s.Replicas, loads)
	if n != s.Replicas {
		s.report(api.ServiceEvent, "follows its CPU usage from %d to %s", s.Replicas, replicasText(n))
		s.Replicas = n
		s.save()
		s.unsettle()
	}
}

package resize

import (
	"math"

	api "mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/api/wire/usage"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// Autoscaler is a state.Controller whose number of replicas can follow their usage.
type Autoscaler interface {
	// Autoscale gets the CPU usage of each replica that serves, in thousandths.
	Autoscale(loads []float64)
}

// Measure adds samples to the profiles of their services, and lets sizes and replicas follow their usage.
func Measure(store *state.Store, samples []*usage.TaskUsage) {
	type reading struct {
		cpuMilli, memMB float64       // the highest of all tasks
		loads           []float64     // see sizing.Scaler
		tasks           []*state.Task // those that were measured
	}
	readings := map[*state.Service]*reading{}
	measured := map[*state.Service]bool{}
	for _, sample := range samples {
		t := store.Tasks[sample.GetTaskId().GetValue()]
		if t == nil || t.Lost() || sample.GetUsed().GetMemory() == nil {
			continue
		}
		t.Starved = t.Borrows() && sample.GetUsed().Starved()
		s := t.Service()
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
		if t.IsProven() && t.Serving() && t == t.Slot.Tasks[len(t.Slot.Tasks)-1] {
			r.loads = append(r.loads, cpuMilli)
		}
	}
	for _, s := range state.SortedServices(measured) {
		r := readings[s]
		s.ObserveUsage(r.cpuMilli, r.memMB)
		next := s.Size(s.Current)
		for _, t := range r.tasks {
			if t.Version.IsCurrent() {
				followUsage(t, next)
			} else {
				FollowUsage(t)
			}
		}
		if a, ok := s.Controller.(Autoscaler); ok {
			a.Autoscale(r.loads)
		}
	}
}

// FollowUsage adjusts the automatic parts of the task's size.
func FollowUsage(t *state.Task) { followUsage(t, t.Service().Size(t.Version)) }

// followUsage is FollowUsage for many tasks. next is the size of its version's next task.
func followUsage(t *state.Task, next sizing.Size) {
	s, asked := t.Service(), &t.Version.Spec.Task.Size
	if !mayFollowUsage(t) {
		return
	}
	to := t.Size
	if asked.Cores() > 0 {
		next.CPUMilli = to.CPUMilli
	}
	if asked.MemLimitMB == 0 && to.MemLimitMB != 0 && next.MemLimitMB > to.MemLimitMB {
		to.MemLimitMB = next.MemLimitMB // This needs no room, so it does not wait for the reservation.
	} else if s.LearnsSize(t.Version) {
		to = s.Store.JobSizes.Follow(t)
	} else if s.Profile.WarmedUp() && s.Current.Spec.Job == nil {
		to = s.Profile.Follow(t.Size, next)
	}
	if to == t.Size {
		t.DropResize()
	} else {
		begin(t, to)
	}
}

// mayFollowUsage reports whether the task runs, and nothing else is changing its size.
func mayFollowUsage(t *state.Task) bool {
	awaitsAnswer := t.Resize != nil && !t.Resize.Sent.IsZero()
	changing := t.Slot.Busy || !t.HasSizeOf(t.Version) || awaitsAnswer
	held := t.Service().WhyCannotLaunch() != "" || t.Version.IsPlaceholder()
	return t.Runs() && !changing && !held
}

// OutOfMemory records that a task ran out of memory, and reports whether the next one gets a higher limit.
func OutOfMemory(s *state.Service, t *state.Task) bool {
	s.Edit().Profile.OutOfMemory(s.Store.Now, t.Size)
	next := s.Size(t.Version)
	if next.MemLimitMB <= t.Size.MemLimitMB {
		return false
	}
	s.Report(api.ServiceEvent, "a task ran out of memory; the next one reserves %s and may use %s",
		readable.MiB(float64(next.MemMB)), readable.MiB(float64(next.MemLimitMB)))
	return true
}

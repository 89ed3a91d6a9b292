package jobsize

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/resize"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

const (
	// wellSampled is the number of samples from which they describe a task better than the peak in its last status does.
	wellSampled = 4
	// longestRamp is the age at which a task counts as steady even if it still grows, so that a leak does not hold back its peers.
	longestRamp = 30 * time.Minute
	// A task counts as endless once it has run for endlessAfter plus twice as long as any task of its kind that has succeeded.
	endlessAfter = 10 * time.Minute
	// unmeasuredMB is the peak for which a job reserves the default. It stands for a task that was never measured.
	unmeasuredMB = 192
	// maxFreeEvictions ends the free retries of a job whose larger size never fits, so that Fit keeps lowering it.
	maxFreeEvictions = 10
	maxPeakMB        = 1 << 30
)

// measured is what the samples of one running task have shown. It is not stored, so a new leader measures again.
type measured struct {
	first, grew time.Time // its first round of samples, and the latest one in which peakMB rose noticeably
	samples     int
	peakMB      float64 // of the working set
	cpuMilli    float64 // the sum over all samples, except the starved ones
	starved     int     // the samples in which a borrower got far less CPU time than it wanted
}

// steady reports whether the task's memory has stopped growing. A slow ramp rises by an eighth at ever longer intervals, so an
// older task must have been quiet for longer.
func (m *measured) steady(now time.Time) bool {
	return now.Sub(m.grew) >= max(event.UsageInterval/2, m.grew.Sub(m.first)/2) || now.Sub(m.first) >= longestRamp
}

// running summarizes the running tasks of a kind.
type running struct {
	peakMB   int64 // the highest; 0 if unknown
	cpuMilli int64 // the mean; 0 if unknown
	endless  bool  // the tasks are steady and have outlived the history, so they describe their kind better than it does
}

// Observe learns from a round of samples. Call it before resize.Measure, which resizes the sampled tasks.
func (l *Learner) Observe(samples []*usage.TaskUsage) {
	byTask := map[*state.Task]*usage.ContainerUsage{}
	for _, sample := range samples {
		t := l.store.Tasks[sample.GetTaskId().GetValue()]
		if t != nil && t.Version.Spec.Job != nil && sample.GetUsed().GetMemory() != nil {
			byTask[t] = sample.GetUsed()
		}
	}
	var unsampled []*state.Task
	for _, k := range l.kinds { // The kinds are independent, so their order does not matter.
		if len(k.tasks) > 0 {
			l.observeKind(k, byTask)
		}
		for t := range k.tasks {
			if byTask[t] == nil {
				unsampled = append(unsampled, t)
			}
		}
	}
	slices.SortFunc(unsampled, state.CompareTasks)
	for _, t := range unsampled { // They must give up their guess too.
		resize.FollowUsage(t)
	}
}

func (l *Learner) observeKind(k *kind, byTask map[*state.Task]*usage.ContainerUsage) {
	now := l.store.Now
	var peakMB, cpuMilli float64
	var samples, steady, growing int
	var endless bool
	for _, t := range slices.SortedFunc(maps.Keys(k.tasks), state.CompareTasks) {
		if !t.Runs() {
			continue
		}
		m := k.tasks[t]
		m.add(now, byTask[t], t.Borrows())
		peakMB = max(peakMB, m.peakMB)
		cpuMilli += m.cpuMilli
		samples += m.samples - m.starved
		endless = endless || l.Endless(t)
		if m.steady(now) {
			steady++
		} else if m.first.Before(now) {
			growing++
		}
	}
	settled := steady > 0 && steady >= growing
	next := running{peakMB: sizing.Round(peakMB), endless: settled && endless}
	if samples > 0 {
		next.cpuMilli = sizing.JobCPUs(cpuMilli / float64(samples))
	}
	if next != k.running {
		k.running = next
		l.store.ReviveOffers()
	}
	l.update(k, func(h *sizing.JobHistory) {
		if peakMB > 0 {
			h.AddPeak(now, peakMB)
		}
		if settled {
			h.AddSteadyRound(now)
		}
	})
}

// add records one round of samples. used is nil if the round lacks the task.
func (m *measured) add(now time.Time, used *usage.ContainerUsage, borrows bool) {
	if m.first.IsZero() {
		m.first, m.grew = now, now
	}
	if used == nil {
		return
	}
	m.samples++
	// A starved borrower says nothing about what its peers need. If it counted, they would borrow less, and starve each other more.
	switch cpuMilli := 1000 * used.GetCpu().GetRateCpus(); {
	case borrows && used.Starved():
		m.starved++
	case cpuMilli > 0 && cpuMilli < 1e9: // An agent may send anything.
		m.cpuMilli += cpuMilli
	}
	memMB := mebibytes(used.GetMemory().GetWorkingSetBytes())
	if sizing.Round(memMB) > sizing.Round(m.peakMB) {
		m.grew = now
	}
	m.peakMB = max(m.peakMB, memMB)
}

func mebibytes(bytes uint64) float64 { return min(math.Ceil(float64(bytes)/(1<<20)), maxPeakMB) }

// Endless reports whether a job's task has run for so long that nobody should wait for its end.
func (l *Learner) Endless(t *state.Task) bool {
	var longest time.Duration
	if k := l.kindOf(t.Service(), t.Version); k != nil {
		longest = k.estimate.Longest
	}
	return l.store.Now.Sub(t.Launched) > endlessAfter+2*longest
}

// Ended implements state.JobSizes.
func (l *Learner) Ended(t *state.Task, status *v1.TaskStatus, cause onexit.Cause) {
	k, now := l.kindOf(t.Service(), t.Version), l.store.Now
	if k == nil || k.tasks[t] == nil {
		return
	}
	totals, hasTotals := labels.UsedOf(status.GetLabels())
	reportedMB := mebibytes(totals.PeakMemBytes)
	peakMB := k.tasks[t].finalPeak(reportedMB)
	switch {
	case cause == onexit.OutOfMemory:
		peakMB = max(peakMB, float64(t.Size.MemLimitMB))
	case cause == onexit.Failed && evictedForMemory(t, status):
		peakMB = max(peakMB, float64(t.Size.MemMB))
		l.grow(t, peakMB)
	case cause == onexit.Evicted && t.Borrows() && max(peakMB, reportedMB) > float64(t.Size.MemMB): // It has outgrown its size.
		peakMB = max(peakMB, reportedMB)
		t.Service().Edit().Profile.OutOfMemory(now, sizing.Size{MemMB: sizing.Round(peakMB)})
	case cause == onexit.Failed:
		k.failures, k.failedAt = k.recentFailures(now)+1, now
		peakMB = max(peakMB, 1) // The history keeps the kind, with its streak, between two tasks.
	case cause == onexit.Succeeded && totals.PeakMemBytes == 0 && k.tasks[t].samples < wellSampled:
		peakMB = max(peakMB, unmeasuredMB)
	}
	var cpu *time.Duration
	if hasTotals && k.tasks[t].starved == 0 {
		cpu = &totals.CPU
	}
	l.update(k, func(h *sizing.JobHistory) {
		if peakMB > 0 {
			h.AddPeak(now, peakMB)
		}
		if cause == onexit.Succeeded {
			h.Project, h.Name, h.Stated = t.Service().Project, t.Version.Spec.Name, sizing.Stated(t.Version.Spec)
			ran := cmp.Or(t.Times.Ended, now).Sub(cmp.Or(t.Times.Started, t.Running, t.Launched))
			h.AddSuccess(now, ran, cmp.Or(cpu, k.tasks[t].cpuTime(ran)))
		}
	})
}

// recentFailures returns kind.failures while the streak of failures lasts.
func (k *kind) recentFailures(now time.Time) int {
	if now.Sub(k.failedAt) > state.UnplacedTime {
		return 0
	}
	return k.failures
}

// grow doubles the reservation of a job whose task was evicted at a peak.
func (l *Learner) grow(t *state.Task, peakMB float64) {
	s := t.Service()
	s.Edit().Profile.OutOfMemory(l.store.Now, sizing.Size{MemMB: sizing.Round(peakMB)})
	attempts := t.Slot.Failures
	if s.OneOff != nil {
		attempts = s.OneOff.Shown.Retried
	}
	t.Outgrown = l.Size(s, t.Version).MemMB > t.Size.MemMB && attempts < maxFreeEvictions
}

// finalPeak returns the memory that a task has needed, given the peak in its last status. That peak misses no spike, but it
// includes the page cache, and so reaches the limit in any task that reads large files.
func (m *measured) finalPeak(reportedMB float64) float64 {
	if m.samples >= wellSampled && reportedMB > 2*m.peakMB {
		return m.peakMB
	}
	return max(reportedMB, m.peakMB)
}

// cpuTime estimates a task's CPU time from its samples. It returns nil if there are none.
func (m *measured) cpuTime(ran time.Duration) *time.Duration {
	if m.samples == m.starved {
		return nil
	}
	return new(time.Duration(float64(ran) * m.cpuMilli / float64(m.samples-m.starved) / 1000))
}

// evictedForMemory reports whether the agent has evicted a task that may have exceeded a reservation that mezzo chose. The agent
// gives the same reason when it runs out of processes.
func evictedForMemory(t *state.Task, status *v1.TaskStatus) bool {
	evicted := status.Reason != nil && labels.EndReasonOf(status) == v1.TaskStatus_REASON_CONTAINER_LIMITATION
	totals, _ := labels.UsedOf(status.GetLabels())
	withinReservation := totals.PeakMemBytes > 0 && mebibytes(totals.PeakMemBytes) < float64(t.Size.MemMB)
	return evicted && t.Version.Spec.Task.Size.MemMB == 0 && !withinReservation
}

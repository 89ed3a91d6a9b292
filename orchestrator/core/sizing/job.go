package sizing

import (
	"cmp"
	"math"
	"slices"
	"time"

	"mezzo/api/mezzo/services/spec"
)

const (
	// minJobMemMB is the least memory that a job reserves once its usage is known.
	minJobMemMB = 64
	// launchSeconds is added to each run time when the mean CPU usage is computed. A job of a few milliseconds holds its
	// reservation mostly while it is launched, and would otherwise seem to need a whole CPU.
	launchSeconds = 5
	// peakStepMB is the most that rounding adds to a peak. An eighth of a large job would decide how many fit on an agent.
	peakStepMB = 256
	// maxConfidence is enough to halve any guess down to minJobMemMB.
	maxConfidence = 16
	daySeconds    = 86400
)

// JobHistory is what the jobs of one name have used during the last keptDays days. The zero value is empty. It is stored as JSON.
type JobHistory struct {
	Days []JobDay `json:"days"` // the oldest first; only days on which a job ran
	// These fields describe the latest job that has succeeded. Project is empty for a one-off job.
	Project string `json:"project,omitempty"`
	Name    string `json:"name,omitempty"`
	Stated  Size   `json:"stated,omitzero"`
}

// JobDay is one day of a JobHistory.
type JobDay struct {
	Number         int64   `json:"day"`                   // since 1970
	MemMB          int64   `json:"mem,omitempty"`         // the highest peak of a task
	LongestSeconds int64   `json:"longest,omitempty"`     // the longest run time of a task that has succeeded
	Confidence     int     `json:"confidence,omitempty"`  // see JobEstimate
	Runs           int     `json:"runs,omitempty"`        // the measured tasks that have succeeded
	CPUSeconds     float64 `json:"cpu_seconds,omitempty"` // of the same tasks
	Seconds        float64 `json:"seconds,omitempty"`     // the run time of the same tasks
}

// JobEstimate summarizes a JobHistory. Its amounts are rounded, so it rarely changes.
type JobEstimate struct {
	PeakMB   int64 // 0 if unknown
	CPUMilli int64 // the mean usage; 0 if unknown
	Longest  time.Duration
	// Confidence grows with each sign that PeakMB is final: by one for a task that has succeeded, and by two for each round of
	// samples in which the running tasks have stopped growing. Each step halves the guess.
	Confidence int
	Exact      bool  // reserve PeakMB without headroom
	LastDay    int64 // the latest JobDay.Number

	// These fields only make the estimate differ when the history is worth saving again.
	stated      Size
	roundedRuns int64
}

func (h *JobHistory) today(now time.Time) *JobDay {
	number := now.Unix() / daySeconds
	if n := len(h.Days); n == 0 || h.Days[n-1].Number < number {
		h.Days = append(slices.Clone(h.Days[max(0, n-keptDays):]), JobDay{Number: number})
	}
	return &h.Days[len(h.Days)-1]
}

// AddPeak records that a task has used that much memory.
func (h *JobHistory) AddPeak(now time.Time, memMB float64) {
	day := h.today(now)
	day.MemMB = max(day.MemMB, min(roundUp(memMB), int64(math.Ceil(min(memMB, 1<<40)/peakStepMB))*peakStepMB))
}

// AddSuccess records a task that has succeeded after a run time. cpu is nil if its CPU time is unknown.
func (h *JobHistory) AddSuccess(now time.Time, ran time.Duration, cpu *time.Duration) {
	day := h.today(now)
	day.LongestSeconds = max(day.LongestSeconds, roundUp(ran.Seconds()))
	day.Confidence = min(day.Confidence+1, maxConfidence)
	if cpu != nil {
		day.CPUSeconds += cpu.Seconds()
		day.Seconds += max(ran.Seconds(), 0)
		day.Runs++
	}
}

// AddSteadyRound records that the memory of the running tasks has stopped growing.
func (h *JobHistory) AddSteadyRound(now time.Time) {
	day := h.today(now)
	day.Confidence = min(day.Confidence+2, maxConfidence)
}

// Expiry returns when the oldest day is forgotten. The history must not be empty.
func (h *JobHistory) Expiry() time.Time {
	return time.Unix((h.Days[0].Number+keptDays+1)*daySeconds, 0)
}

// Expire forgets the days that are too old.
func (h *JobHistory) Expire(now time.Time) {
	for len(h.Days) > 0 && !now.Before(h.Expiry()) {
		h.Days = h.Days[1:]
	}
}

// Estimate summarizes the history.
func (h *JobHistory) Estimate() (e JobEstimate) {
	var cpuSeconds, seconds float64
	runs := 0
	for _, d := range h.Days {
		e.PeakMB = max(e.PeakMB, d.MemMB)
		e.Longest = max(e.Longest, time.Duration(min(d.LongestSeconds, keptDays*daySeconds))*time.Second)
		e.Confidence = min(e.Confidence+d.Confidence, maxConfidence)
		e.LastDay = d.Number
		cpuSeconds += d.CPUSeconds
		seconds += d.Seconds + launchSeconds*float64(d.Runs)
		runs += d.Runs
	}
	e.stated, e.roundedRuns = h.Stated, roundUp(float64(runs))
	if seconds > 0 {
		e.CPUMilli = JobCPUs(1000 * cpuSeconds / seconds)
	}
	return e
}

// Usage returns what one task has used, the reservation that would suffice, the number of measured tasks, and for how many hours
// tasks ran on an average day.
func (h *JobHistory) Usage(now time.Time) (used, needed Size, runs int, hoursPerDay float64) {
	var cpuSeconds, seconds float64
	for _, d := range h.Days {
		used.MemMB = max(used.MemMB, d.MemMB)
		cpuSeconds += d.CPUSeconds
		seconds += d.Seconds
		runs += d.Runs
	}
	if seconds == 0 {
		return used, needed, 0, 0
	}
	// A task's CPU time includes the start of its container, and its run time does not. So each task counts as a second at least.
	cpuMilli := min(1000*cpuSeconds/max(seconds, float64(runs)), 1e9)
	used.CPUMilli = int64(cpuMilli)
	needed = Size{CPUMilli: JobCPUs(headroom*cpuMilli + DefaultCPUMilli - 1), MemMB: max(WithHeadroom(float64(used.MemMB)), minJobMemMB)}
	days := max(now.Unix()/daySeconds-h.Days[0].Number+1, 1)
	return used, needed, runs, seconds / 3600 / float64(days)
}

// Stated returns the amounts that a spec states. The others are 0.
func Stated(service *spec.Service) Size {
	asked := &service.Task.Size
	return Size{CPUMilli: asked.CPUMilli, MemMB: asked.MemMB, CPULimitMilli: asked.CPULimitMilli, MemLimitMB: asked.MemLimitMB}
}

// JobCPUs returns the reservation for a mean CPU usage. It rounds down, so that four jobs of one thread fit on four CPUs.
func JobCPUs(usedMilli float64) int64 {
	return max(int64(min(usedMilli, 1e9))/DefaultCPUMilli, 1) * DefaultCPUMilli
}

// WithHeadroom returns the memory to reserve for a peak.
func WithHeadroom(peakMB float64) int64 { return roundUp(headroom * peakMB) }

// Round rounds an amount of memory up, by at most an eighth.
func Round(memMB float64) int64 { return roundUp(memMB) }

// memMB returns the memory that the estimate suggests.
func (e JobEstimate) memMB() int64 {
	const confident = 3
	least := int64(DefaultMemMB)
	if e.PeakMB > 0 && e.Confidence >= confident {
		least = minJobMemMB
	}
	if e.Exact {
		return max(e.PeakMB, least)
	}
	return max(WithHeadroom(float64(e.PeakMB)), least)
}

// GuessMB returns the memory that a job reserves while other jobs of its name run, and too little is known about them.
//
// The first guess is the default memory limit, which such a job may really use, or an eighth of a large agent. It is at most half
// of the agent and half of the quota, so that a second job can start.
func (e JobEstimate) GuessMB(b Bounds) int64 {
	return atMost(max(b.CeilingMB, b.MemMB/8), b.MemMB/2) >> e.Confidence
}

// ChooseForJob is like Choose, for a job. It takes the larger of the estimate for the job's name and of what the job itself has
// used, which p contains. It reserves at least guessMB, unless the job states its memory.
func (p *Profile) ChooseForJob(job *spec.Service, b Bounds, e JobEstimate, guessMB int64) Size {
	wanted, peakMB := p.wantedByJob(e, guessMB)
	// The limit rises in few steps, because each step resizes all running jobs of the name.
	for b.CeilingMB > 0 && b.CeilingMB < atMost(2*WithHeadroom(float64(peakMB)), b.MemMB) {
		b.CeilingMB = atMost(2*b.CeilingMB, b.MemMB)
	}
	return p.choose(job, b, wanted)
}

// wantedByJob returns the CPUs and the memory for a job that states neither, and the peak from which the memory follows.
func (p *Profile) wantedByJob(e JobEstimate, guessMB int64) (wanted Size, peakMB int64) {
	own := p.peaks()
	if p.WarmedUp() {
		e.PeakMB, e.Confidence = max(e.PeakMB, own.MemMB), maxConfidence
	}
	wanted = Size{CPUMilli: cmp.Or(e.CPUMilli, DefaultCPUMilli), MemMB: max(e.memMB(), own.GrownMB, guessMB)}
	if !e.Exact {
		wanted.MemMB = max(wanted.MemMB, WithHeadroom(float64(own.MemMB)))
	}
	if e.CPUMilli == 0 && own.CPUMilli > 0 {
		wanted.CPUMilli = JobCPUs(float64(own.CPUMilli))
	}
	return wanted, e.PeakMB
}

// Expected lowers the amounts that a borrower states to the mean CPU usage and the peak memory of its kind. size is the result of
// ChooseForJob, and keeps its limits. An amount that was never measured stays as it is.
//
// The peak gets no headroom. The agent keeps one margin for all its borrowers, and counts each with this size for its whole life.
func (p *Profile) Expected(job *spec.Service, size Size, e JobEstimate, guessMB int64) Size {
	e.Exact = true
	wanted, peakMB := p.wantedByJob(e, guessMB)
	if job.Task.Size.CPUMilli != 0 && e.CPUMilli > 0 {
		size.CPUMilli = min(size.CPUMilli, wanted.CPUMilli)
	}
	if job.Task.Size.MemMB != 0 && peakMB > 0 {
		size.MemMB = min(size.MemMB, wanted.MemMB)
	}
	return size
}

// Regrown raises the memory of a borrower that has outgrown an earlier size, even above what it states, as far as its limit and
// the bounds allow.
func (p *Profile) Regrown(size Size, b Bounds) Size {
	size.MemMB = max(size.MemMB, atMost(atMost(p.peaks().GrownMB, size.MemLimitMB), b.MemMB))
	return size
}

// HasGrown reports whether a task has run out of memory.
func (p *Profile) HasGrown() bool { return p.peaks().GrownMB > 0 }

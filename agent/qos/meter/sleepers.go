package meter

import (
	"maps"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/isolator"
)

// A whole sample of a container takes a dozen files, and its CPU time one. A container that has not run can't have allocated
// memory, started a process or begun to wait. So while its CPU time stands still, its last sample is repeated with a new time.
//
// Most services never sleep for a whole second, but run only for moments. An agent with many such light containers samples them in
// turns. A container that needs more CPU time gets a whole sample at once. So the work follows what the containers do, and not
// their number.
//
// The kernel can still reclaim a container's memory, or write its dirty pages. The rules below bound how late that shows.
const (
	// maxRepeat is the age at which a sample is no longer repeated.
	maxRepeat = 30 * time.Second
	// maxStalled is the share of time in which the machine may wait for memory, or for I/O. Above it, no sample is repeated, so the
	// guards of memory and disks get fresh ones whenever they have work. A light container also waits for less than this share.
	maxStalled = 0.05
	// maxLightCPUs is the most that a light container uses.
	maxLightCPUs = 0.01
	// lightsPerSecond is how many whole samples all light containers share, unless maxRepeat asks for more.
	lightsPerSecond = 50
)

// Reuse says whether a container's last sample can stand in for a new one.
type Reuse int

// The results of Sleepers.Reuse.
const (
	Outdated  Reuse = iota // the container needs a whole sample
	Repeated               // it has not run, so the sample is still true and has the current time
	Postponed              // it is light and waits for its turn, so the sample keeps its earlier time
)

// Sleepers decides which containers need no new sample. The zero value is ready for use.
type Sleepers struct {
	machine isolator.Usage               // at the beginning of the current round
	stalled bool                         // the machine has passed maxStalled since the round before
	last    map[ids.ContainerID]*sleeper // what is known about each container
	lights  int                          // the light containers so far in the current round
	turn    time.Duration                // how long a light container waits for its next whole sample; 0 if there are few
}

type sleeper struct {
	isolator.Usage           // its newest whole sample; At advances while the sample is repeated
	taken          time.Time // of that sample
	asleep         bool      // it neither ran nor waited between that sample and the one before
	light          bool      // it hardly did so; true for a container that is asleep

	seenCPU time.Duration // its CPU time in the last round
	seenAt  time.Time     // the time of that round
}

// Begin starts a round with a sample of the machine. It forgets old samples, and so the containers that have ended.
func (s *Sleepers) Begin(machine isolator.Usage) {
	memory := waited(machine.MemPressure) - waited(s.machine.MemPressure)
	io := waited(machine.IOPressure) - waited(s.machine.IOPressure)
	s.stalled = max(memory, io).Seconds() > maxStalled*machine.At.Sub(s.machine.At).Seconds()
	s.machine = machine
	s.turn = 0
	if s.lights > lightsPerSecond {
		s.turn = time.Duration(s.lights) * time.Second / lightsPerSecond
	}
	s.lights = 0
	maps.DeleteFunc(s.last, func(_ ids.ContainerID, last *sleeper) bool { return machine.At.Sub(last.taken) >= 2*maxRepeat })
}

// Reuse returns a container's last sample, unless the result is Outdated. The caller must then take a whole sample, and Record it.
// Reuse calls cpuTime only if that can save a whole sample. It postpones a sample only if mayPostpone is set.
func (s *Sleepers) Reuse(id ids.ContainerID, mayPostpone bool, cpuTime func() (time.Duration, error)) (isolator.Usage, Reuse) {
	last, now := s.last[id], s.machine.At
	if last == nil || now.Sub(last.taken) >= maxRepeat || s.stalled && last.MemPressure != nil { // Without cgroups v2, no guard acts.
		return isolator.Usage{}, Outdated
	}
	mayWait := mayPostpone && last.light && s.turn > 0 && now.Sub(last.taken) < s.turn
	if !last.asleep && !mayWait {
		return isolator.Usage{}, Outdated
	}
	cpu, err := cpuTime()
	isLight := (cpu - last.seenCPU).Seconds() <= maxLightCPUs*now.Sub(last.seenAt).Seconds()
	last.seenCPU, last.seenAt = cpu, now
	switch {
	case err == nil && last.asleep && cpu == last.CPU:
		last.At = now
		return last.Usage, Repeated
	case err == nil && mayWait && isLight:
		s.lights++
		return last.Usage, Postponed
	}
	return isolator.Usage{}, Outdated
}

// Record stores a whole sample.
func (s *Sleepers) Record(id ids.ContainerID, u isolator.Usage) {
	if s.last == nil {
		s.last = make(map[ids.ContainerID]*sleeper)
	}
	next := &sleeper{Usage: u, taken: u.At, seenCPU: u.CPU, seenAt: u.At}
	if last := s.last[id]; last != nil {
		before, after, elapsed := activityOf(last.Usage), activityOf(u), u.At.Sub(last.At).Seconds()
		waits := max(after.cpuWaits-before.cpuWaits, after.memWaits-before.memWaits, after.ioWaits-before.ioWaits)
		next.asleep = before == after
		next.light = (after.cpu-before.cpu).Seconds() <= maxLightCPUs*elapsed && waits.Seconds() <= maxStalled*elapsed
	}
	if next.light && !next.asleep {
		s.lights++
	}
	s.last[id] = next
}

// activity has the counters that stand still while a container sleeps.
type activity struct {
	cpu, cpuWaits, memWaits, ioWaits time.Duration
	io                               isolator.DiskIO
	network                          isolator.Traffic
}

func activityOf(u isolator.Usage) activity {
	return activity{u.CPU, waited(u.CPUPressure), waited(u.MemPressure), waited(u.IOPressure), u.IO, u.Network}
}

func waited(p *isolator.Pressure) time.Duration {
	if p == nil {
		return 0
	}
	return p.SomeTotal
}

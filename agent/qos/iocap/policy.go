package iocap

import (
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// minRound is the shortest time over which the Policy judges counters.
	minRound = 500 * time.Millisecond
	// window is the time over which a task's use is averaged. The page cache submits the writes of many seconds at once.
	window = 3 * time.Second
	// callBytes is what a request counts beside its size, so that many small requests count as much use.
	callBytes = 32 << 10
	// largeRequest is the mean size of requests from which a cap also limits their number.
	largeRequest = 384 << 10

	// A disk is congested if it has requests for busyShare of the time, and these take slowRequest on average.
	busyShare, slowRequest = 0.7, 10 * time.Millisecond
	// A task waits if it is stalled for waitShare of the time.
	waitShare = 0.1
	// A task is a borrower if it uses aboveShare times its share.
	aboveShare = 1.25

	// A cut multiplies a cap by cutFactor. The next cut waits for cutPause, because the disk's queue needs time to drain.
	cutFactor, cutPause = 2.0 / 3, 1500 * time.Millisecond
	// All borrowers together keep at least lentShare of the disk's speed, and each keeps minBytes per second. The file
	// system's journal and each sync may have to wait for a borrower's writes.
	lentShare, minBytes = 0.25, 1 << 20

	// A cap rises by slowRise per second once no task has waited for slowAfter, and by fastRise after fastAfter.
	slowRise, slowAfter = 0.05, 5 * time.Second
	fastRise, fastAfter = 0.25, 20 * time.Second
	// A cap binds while the task uses bindShare of it, or waits that share of the time for large requests. Only then does the
	// cap rise, so that it still smooths a task's next burst. It is reported for shownFor after that, and lifted after keptFor.
	bindShare, shownFor, keptFor = 0.75, 10 * time.Second, time.Minute
	// A cap is also lifted when it has risen to topSpeeds times the disk's speed.
	topSpeeds = 4
	// If tasks have waited for futileAfter although a cap was at its floor, the borrower is exempt for exemptFor.
	futileAfter, exemptFor = 30 * time.Second, 2 * time.Minute
)

// Counters describe the use of one disk. They only grow.
type Counters struct {
	Bytes, Calls uint64 // of reads and writes together
	// Waited is, for a task, the time in which one of its processes waited for any disk. For a disk, it is the sum of the
	// durations of its requests.
	Waited time.Duration
}

// since returns by how much c has grown. A counter that went backwards has grown by 0.
func (c Counters) since(before Counters) Counters {
	return Counters{c.Bytes - min(before.Bytes, c.Bytes), c.Calls - min(before.Calls, c.Calls), max(c.Waited-before.Waited, 0)}
}

func (c Counters) use() float64 { return float64(c.Bytes) + callBytes*float64(c.Calls) }

// Task is a sample of a task, or of a task group.
type Task struct {
	Counters
	Weight float64 // positive, and proportional to its I/O weight
	// Unprotected is set if the task's waits must not cause a cap: it is revocable, or has an I/O limit of its own.
	Unprotected bool
}

// Sample is one round of measurements of a disk.
type Sample struct {
	At     time.Time
	Disk   Counters        // of completed requests
	Busy   time.Duration   // the time in which the disk had requests; it only grows
	Tasks  map[string]Task // by ID. The Policy forgets a task that is missing.
	Master *Counters       // of a master on this machine; nil if there is none
}

// Cap limits a task's reads, and separately its writes.
type Cap struct {
	Bytes int64 // per second
	Binds bool  // the task has lately been close to the cap

	requestBytes float64 // the mean size of its recent requests
}

// WriteCalls returns the writes per second that belong to the cap, or 0 for no limit. splitBytes is the size into which the kernel
// splits larger requests, or 0 if that is unknown.
//
// The page cache submits up to tens of MiB as one request, which a limit of bytes delays but then lets through at once. A limit of
// requests also counts the parts, and so spreads them out. A task with small requests needs none.
func (c Cap) WriteCalls(splitBytes int64) int64 {
	if splitBytes <= 0 || c.requestBytes < largeRequest {
		return 0
	}
	return int64(math.Ceil(float64(c.Bytes)/c.requestBytes + float64(c.Bytes)/float64(splitBytes)))
}

// member is what the Policy remembers of a task.
type member struct {
	use, bytes   float64 // moving averages per second; use includes callBytes
	lastBytes    float64 // per second, in the newest round
	lastWaits    float64 // the share of the newest round in which it waited
	requestBytes float64 // the mean size of its requests: the lower of the moving average and the last round with requests

	cap         float64       // bytes per second; 0 if there is none
	cut, bound  time.Time     // when the cap was last lowered, and when it last bound
	futile      time.Duration // how long others have waited with the cap at its floor, since the task was last well above that
	floor       float64       // as of the last cut
	exemptUntil time.Time     // the task gets no cap before this time
}

// active reports whether the task has used the disk lately. After one request, that lasts for about 12 seconds.
func (m *member) active() bool { return m.use >= 100 }

// Policy has the caps of one disk. The zero value is ready to use.
type Policy struct {
	before Sample
	tasks  map[string]*member // those of before
	master member
	waited time.Time // when a protected task last waited for the congested disk
	// speed is the disk's highest use per second during congestion, since the oldest cap was set. It does not fall, because
	// each cap would otherwise lower the shares from which the next one is computed.
	speed float64
}

// Add takes a sample, and returns all caps by the IDs of their tasks. The Policy keeps s.Tasks and s.Master.
func (p *Policy) Add(s Sample) map[string]Cap {
	if elapsed := s.At.Sub(p.before.At); p.before.At.IsZero() {
		p.before = s
	} else if elapsed >= minRound {
		p.judge(s, elapsed)
		p.before = s
	}
	var caps map[string]Cap
	for id, m := range p.tasks {
		if m.cap == 0 {
			continue
		}
		if caps == nil {
			caps = map[string]Cap{}
		}
		caps[id] = Cap{Bytes: int64(m.cap), Binds: s.At.Sub(m.bound) < shownFor, requestBytes: m.requestBytes}
	}
	if caps == nil {
		p.speed = 0
	}
	return caps
}

// judge changes the caps after one round.
func (p *Policy) judge(s Sample, elapsed time.Duration) {
	p.average(s, elapsed)
	disk := s.Disk.since(p.before.Disk)
	busy := float64(s.Busy-p.before.Busy) >= busyShare*float64(elapsed)
	if busy && disk.Calls > 0 && disk.Waited >= time.Duration(disk.Calls)*slowRequest {
		p.speed = max(p.speed, disk.use()/elapsed.Seconds())
		p.protect(s, elapsed, float64(disk.Bytes)/elapsed.Seconds())
	}
	calm := s.At.Sub(p.waited)
	for _, m := range p.tasks {
		if m.cap > 0 {
			m.relax(s.At, elapsed, calm)
		}
		if m.cap > max(topSpeeds*p.speed, topSpeeds*minBytes) {
			m.cap, m.futile = 0, 0
		}
	}
}

// average moves the averages towards the sample.
func (p *Policy) average(s Sample, elapsed time.Duration) {
	if p.tasks == nil {
		p.tasks = map[string]*member{}
	}
	maps.DeleteFunc(p.tasks, func(id string, _ *member) bool { _, runs := s.Tasks[id]; return !runs })
	for id, t := range s.Tasks {
		if p.tasks[id] == nil {
			p.tasks[id] = &member{}
		}
		if before, known := p.before.Tasks[id]; known {
			p.tasks[id].add(t.since(before.Counters), elapsed)
		}
	}
	if s.Master != nil && p.before.Master != nil {
		p.master.add(s.Master.since(*p.before.Master), elapsed)
	}
}

func (m *member) add(grown Counters, elapsed time.Duration) {
	step := min(1, float64(elapsed)/float64(window))
	m.lastBytes = float64(grown.Bytes) / elapsed.Seconds()
	m.bytes += step * (m.lastBytes - m.bytes)
	m.use += step * (grown.use()/elapsed.Seconds() - m.use)
	m.lastWaits = float64(grown.Waited) / float64(elapsed)
	if grown.Calls > 0 {
		m.requestBytes = min(float64(grown.Bytes)/float64(grown.Calls), callBytes*m.bytes/(m.use-m.bytes))
	}
}

// protect cuts the caps of the borrowers if the master, or a task within its share, waits for the congested disk.
// diskBytes is what the disk has transferred per second.
func (p *Policy) protect(s Sample, elapsed time.Duration, diskBytes float64) {
	waits := func(now, before Counters) bool {
		return float64(now.since(before).Waited) >= waitShare*float64(elapsed)
	}
	order := slices.Sorted(maps.Keys(p.tasks)) // sums of floats depend on the order
	var weights float64
	for _, id := range order {
		if p.tasks[id].active() { // an idle task lends its share
			weights += s.Tasks[id].Weight
		}
	}
	share := func(id string) float64 { return p.speed * s.Tasks[id].Weight / weights }
	hurt := slices.ContainsFunc(order, func(id string) bool {
		t, m := s.Tasks[id], p.tasks[id]
		free := m.cap == 0 || s.At.Sub(m.bound) >= window // otherwise it waits for its own cap
		return m.active() && free && !t.Unprotected && m.use <= share(id) && waits(t.Counters, p.before.Tasks[id].Counters)
	})
	if s.Master != nil && p.before.Master != nil && p.master.active() && waits(*s.Master, *p.before.Master) {
		// Any tenant can make the master write. So it claims only half of the disk, although its weight is higher.
		hurt = true
		weights *= 2
	}
	if !hurt {
		return
	}
	p.waited = s.At
	borrowers := slices.DeleteFunc(order, func(id string) bool {
		m := p.tasks[id]
		return !m.active() || m.cap == 0 && m.use < aboveShare*share(id)
	})
	for _, id := range borrowers {
		m := p.tasks[id]
		floor := max(share(id), lentShare*p.speed/float64(len(borrowers)))
		m.lower(s.At, elapsed, max(floor*m.bytes/m.use, minBytes), min(max(m.bytes, m.lastBytes), diskBytes))
	}
}

// lower cuts the cap of a borrower that transfers rate bytes per second. If the floor has risen above the cap, the cap follows.
func (m *member) lower(now time.Time, elapsed time.Duration, floor, rate float64) {
	m.floor = floor
	switch {
	case now.Before(m.exemptUntil):
	case m.cap > 0 && m.cap <= floor*1.05:
		m.cap = max(m.cap, floor)
		m.futile += elapsed
		if m.futile >= futileAfter {
			m.cap, m.futile, m.exemptUntil = 0, 0, now.Add(exemptFor)
		}
	case rate > floor && now.Sub(m.cut) >= cutPause:
		if m.cap > 0 {
			rate = min(rate, m.cap)
		}
		m.cap, m.cut, m.bound = max(rate*cutFactor, floor), now, now
	}
}

// relax raises or lifts the cap. calm is the time since a protected task last waited.
func (m *member) relax(now time.Time, elapsed, calm time.Duration) {
	waitsForLarge := m.active() && m.requestBytes >= largeRequest && m.lastWaits >= bindShare
	if m.lastBytes < bindShare*m.cap && !waitsForLarge {
		if now.Sub(m.bound) >= keptFor {
			m.cap, m.futile = 0, 0
		}
		return
	}
	m.bound = now
	seconds := min(elapsed, window).Seconds()
	switch {
	case calm >= fastAfter:
		m.cap *= 1 + fastRise*seconds
	case calm >= slowAfter:
		m.cap *= 1 + slowRise*seconds
	}
	if m.cap >= aboveShare*m.floor {
		m.futile = 0
	}
}

package probe

import (
	"time"

	v1 "mezzo/api/mesos/v1"
)

// Config says how a task is checked.
type Config struct {
	Delay, Interval time.Duration
	Timeout         time.Duration // time limit of one attempt; 0 for none
	Grace           time.Duration // time after the task's start in which a health check may still fail
	MaxFailures     int           // failed health checks in a row after which the task is killed; at least 1
}

// fromSeconds converts the seconds in a message to a duration.
func fromSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// OfHealthCheck returns the Config of h, which must be valid.
func OfHealthCheck(h *v1.HealthCheck) Config {
	return Config{
		Delay: fromSeconds(h.GetDelaySeconds()), Interval: fromSeconds(h.GetIntervalSeconds()), Timeout: fromSeconds(h.GetTimeoutSeconds()),
		Grace: fromSeconds(h.GetGracePeriodSeconds()), MaxFailures: max(1, int(h.GetConsecutiveFailures())),
	}
}

// OfCheck returns the Config of c, which must be valid.
func OfCheck(c *v1.CheckInfo) Config {
	return Config{
		Delay:    fromSeconds(c.GetDelaySeconds()),
		Interval: fromSeconds(c.GetIntervalSeconds()),
		Timeout:  fromSeconds(c.GetTimeoutSeconds()),
	}
}

// Outcome is the result of one attempt.
type Outcome struct {
	Done bool   // there was an answer or a refusal in time
	OK   bool   // the answer is that of a healthy task
	Code int    // exit code of a command, or status of an HTTP answer
	Why  string // why it is not OK, for people
}

// Attempt is an attempt that must be made. Result takes its outcome, with its number.
type Attempt struct {
	Number  uint64
	Timeout time.Duration
}

// timer says when attempts are due.
type timer struct {
	cfg    Config
	next   time.Time // when the next attempt is due; zero before the start
	number uint64    // number of the newest attempt
	flying bool      // an attempt is under way
}

func (t *timer) start(at time.Time) { t.next, t.flying = at, false }

// Due returns the next attempt if it is time for it.
func (t *timer) Due(now time.Time) (Attempt, bool) {
	if t.next.IsZero() || t.flying || now.Before(t.next) {
		return Attempt{}, false
	}
	t.number++
	t.flying = true
	return Attempt{t.number, t.cfg.Timeout}, true
}

// NextWake returns when Due will return an attempt; false if none is planned.
func (t *timer) NextWake() (time.Time, bool) { return t.next, !t.next.IsZero() && !t.flying }

// landed reports whether a result is that of the attempt under way, and then plans the next one.
func (t *timer) landed(now time.Time, number uint64) bool {
	if !t.flying || number != t.number {
		return false
	}
	t.flying, t.next = false, now.Add(t.cfg.Interval)
	return true
}

// Health is a task's health check. NewHealth makes one.
type Health struct {
	timer
	started  time.Time // when the task, or this agent process, started
	counted  bool      // there was a result that counted
	failures int       // consecutive failures that counted
}

// NewHealth makes a health check. Start or Resume must follow.
func NewHealth(c Config) *Health { return &Health{timer: timer{cfg: c}} }

// Start starts the check of a task that has just started.
func (h *Health) Start(now time.Time) {
	h.started = now
	h.start(now.Add(h.cfg.Delay))
}

// Resume continues with a task of an earlier agent process. reported is the health that the framework
// knows; nil if it knows none.
func (h *Health) Resume(now time.Time, reported *bool) {
	h.started, h.counted = now, reported != nil
	if reported != nil && !*reported {
		h.failures = 1 // so that a success is reported
	}
	h.start(now.Add(h.cfg.Interval))
}

// Verdict is the action that a result of a health check calls for.
type Verdict struct {
	Report  bool // the framework must learn it
	Healthy bool
	Kill    bool // the task has failed too often
}

// Result takes the outcome of an attempt. It ignores the outcome of an earlier attempt.
func (h *Health) Result(now time.Time, number uint64, ok bool) Verdict {
	if !h.landed(now, number) {
		return Verdict{}
	}
	if ok {
		news := !h.counted || h.failures > 0
		h.counted, h.failures = true, 0
		return Verdict{Report: news, Healthy: true}
	}
	if !h.counted && now.Sub(h.started) <= h.cfg.Grace && h.cfg.Grace > 0 {
		return Verdict{}
	}
	h.counted = true
	h.failures++
	return Verdict{Report: true, Kill: h.failures >= h.cfg.MaxFailures}
}

// Failures returns how many failures in a row counted.
func (h *Health) Failures() int { return h.failures }

// Check is a task's general check. NewCheck makes one.
type Check struct {
	timer
	kind v1.CheckInfo_Type
	last Outcome // the newest outcome
	any  bool    // there was an outcome
}

// NewCheck makes a check. Start or Resume must follow.
func NewCheck(kind v1.CheckInfo_Type, c Config) *Check {
	return &Check{timer: timer{cfg: c}, kind: kind}
}

// Start starts the check of a task that has just started.
func (c *Check) Start(now time.Time) { c.start(now.Add(c.cfg.Delay)) }

// Resume continues with a task of an earlier agent process.
func (c *Check) Resume(now time.Time) { c.start(now.Add(c.cfg.Interval)) }

// Result takes the outcome of an attempt, and reports whether it differs from the one before.
func (c *Check) Result(now time.Time, number uint64, o Outcome) bool {
	if !c.landed(now, number) {
		return false
	}
	same := c.any && c.last.Done == o.Done && c.last.OK == o.OK && c.last.Code == o.Code
	c.last, c.any = o, true
	return !same
}

// Status returns the newest result for frameworks. Before the first one, only the check's type is
// set.
func (c *Check) Status() *v1.CheckStatusInfo {
	s := &v1.CheckStatusInfo{Type: c.kind.Enum()}
	switch c.kind {
	case v1.CheckInfo_COMMAND:
		s.Command = &v1.CheckStatusInfo_Command{}
		if c.last.Done {
			code := int32(c.last.Code)
			s.Command.ExitCode = &code
		}
	case v1.CheckInfo_HTTP:
		s.Http = &v1.CheckStatusInfo_Http{}
		if c.last.Done && c.last.Code != 0 {
			code := uint32(c.last.Code)
			s.Http.StatusCode = &code
		}
	case v1.CheckInfo_TCP:
		s.Tcp = &v1.CheckStatusInfo_Tcp{}
		if c.any {
			ok := c.last.OK
			s.Tcp.Succeeded = &ok
		}
	default: // the task was refused
	}
	return s
}

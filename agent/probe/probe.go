//mezzo:pure file
package probe

import (
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
)

// Config contains the timing and thresholds of a task's health check or general check.
type Config struct {
	Delay, Interval time.Duration // wait before the first attempt, and between a result and the next attempt
	Timeout         time.Duration // time limit of one attempt; 0 for none
	Grace           time.Duration // time after the task's start in which failed health checks are ignored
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
	Done bool   // there is a result, good or bad: the command exited, an HTTP response arrived, or a TCP dial returned
	OK   bool   // the attempt succeeded
	Code int    // exit code of a command, or HTTP status code
	Why  string // the reason for a failure, for status messages; it never quotes the task
	// Output is what a failed command has printed, or what was wrong with an HTTP answer. It may contain secrets, so it belongs only in the
	// task's log.
	Output string
	// Skipped means that the attempt says nothing about the task: the agent could not start it, or the task was frozen.
	Skipped bool
	// Harmless means that a failure is reported as usual, but must not kill the task.
	Harmless bool
	// Reason is set if the container can't run the program of a health check.
	Reason reasons.Code
}

// Attempt asks the caller to run a check once. The caller must then pass the outcome and Number to
// Result, which uses the number to detect stale results.
type Attempt struct {
	Number  uint64
	Timeout time.Duration
	// ExcusedUntil is the end of the grace period, if that still applies. An earlier failure is expected, and does not count.
	ExcusedUntil time.Time
	// Logged is the Output of the previous attempt, if the task's log need not get the same text again.
	Logged string
}

// WorthLogging reports whether the output of an attempt that has just ended belongs in the task's log. A healthy start leaves no line
// there, unless the check's program is missing.
func (a Attempt) WorthLogging(now time.Time, o Outcome) bool {
	const margin = time.Second // Result gets the outcome a moment later, when the grace period may be over.
	counts := o.Reason != "" || now.Add(margin).After(a.ExcusedUntil)
	return counts && !o.Skipped && o.Output != "" && o.Output != a.Logged
}

// timer schedules the attempts of one check, one at a time. Health and Check embed it.
type timer struct {
	cfg      Config
	next     time.Time // when the next attempt is due; zero before the start
	number   uint64    // number of the newest attempt
	inFlight bool      // an attempt is under way
}

func (t *timer) start(at time.Time) { t.next, t.inFlight = at, false }

// Due returns the next attempt and marks it as in flight. It returns false if no attempt is due yet.
func (t *timer) Due(now time.Time) (Attempt, bool) {
	if t.next.IsZero() || t.inFlight || now.Before(t.next) {
		return Attempt{}, false
	}
	t.number++
	t.inFlight = true
	return Attempt{Number: t.number, Timeout: t.cfg.Timeout}, true
}

// NextWake returns when the next attempt is due. It returns false if the check has not started or an
// attempt is in flight.
func (t *timer) NextWake() (time.Time, bool) { return t.next, !t.next.IsZero() && !t.inFlight }

// complete finishes the attempt with the given number and schedules the next one. It returns false,
// and changes nothing, if that attempt is not in flight.
func (t *timer) complete(now time.Time, number uint64) bool {
	if !t.inFlight || number != t.number {
		return false
	}
	t.inFlight, t.next = false, now.Add(t.cfg.Interval)
	return true
}

// Health is the state of a task's health check. It decides which results are reported to the
// framework, and when the task must be killed. Create one with NewHealth.
type Health struct {
	timer
	started     time.Time // when the task, or this agent process, started
	healthKnown bool      // a result has been reported, so the grace period no longer applies
	failures    int       // consecutive failures, excluding those ignored in the grace period
	// startInterval replaces a longer Config.Interval after a failure that the grace period excuses; 0: it does not.
	startInterval time.Duration

	passed   bool          // an attempt has succeeded
	patience time.Duration // no failure kills the task for this time after started, unless passed is set
	keep     bool          // no failure ever kills the task
	deferred bool          // once passed is set, the framework decides on the kill
}

// NewHealth returns a health check that is idle until Start or Resume is called.
func NewHealth(c Config) *Health { return &Health{timer: timer{cfg: c}} }

// Start starts the check of a task that has just started.
func (h *Health) Start(now time.Time) {
	h.started = now
	h.start(now.Add(h.cfg.Delay))
}

// Resume restarts the check after an agent restart. It takes the health that was last reported to
// the framework, or nil if there was none.
func (h *Health) Resume(now time.Time, reported *bool) {
	h.started, h.healthKnown = now, reported != nil
	h.passed = h.passed || reported != nil && *reported
	if reported != nil && !*reported {
		h.failures = max(h.failures, 1) // so that the next success counts as a change, and is reported
	}
	h.start(now.Add(h.cfg.Interval))
}

// Verdict is the action that a result of a health check calls for.
type Verdict struct {
	Report  bool // the result must be reported to the framework
	Healthy bool
	Kill    bool // the task has failed too often
}

// Result records whether the attempt with the given number succeeded. A success must be reported
// only if it changes the health, and a failure every time. The Verdict is zero for a stale result,
// and for a failure that the grace period excuses.
func (h *Health) Result(now time.Time, number uint64, ok bool) Verdict {
	if !h.complete(now, number) {
		return Verdict{}
	}
	if ok {
		changed := !h.healthKnown || h.failures > 0
		h.healthKnown, h.failures = true, 0
		h.passed = true
		return Verdict{Report: changed, Healthy: true}
	}
	inGracePeriod := h.cfg.Grace > 0 && now.Sub(h.started) <= h.cfg.Grace
	if inGracePeriod && !h.healthKnown {
		if h.startInterval > 0 {
			h.next = now.Add(min(h.startInterval, h.cfg.Interval))
		}
		return Verdict{}
	}
	h.healthKnown = true
	h.failures++
	return Verdict{Report: true, Kill: h.failures >= h.cfg.MaxFailures && !h.spared(now)}
}

// spared reports whether the agent lets the task run although its check keeps failing.
func (h *Health) spared(now time.Time) bool {
	switch {
	case h.keep:
		return true
	case h.passed:
		return h.deferred
	}
	return now.Sub(h.started) < h.patience
}

// inStartPeriod reports whether the task may still be preparing itself. The grace period of a service's task is its start_period
// and one interval.
func (h *Health) inStartPeriod(now time.Time) bool {
	return now.Sub(h.started) < h.cfg.Grace-h.cfg.Interval
}

// Failures returns the number of consecutive failures, excluding those ignored in the grace period.
func (h *Health) Failures() int { return h.failures }

// Check is the state of a task's general check (TaskInfo.check), whose results are passed on to the
// framework without interpretation. Create one with NewCheck.
type Check struct {
	timer
	kind      v1.CheckInfo_Type
	last      Outcome // the newest outcome
	hasResult bool    // last is valid
}

// NewCheck returns a general check that is idle until Start or Resume is called.
func NewCheck(kind v1.CheckInfo_Type, c Config) *Check {
	return &Check{timer: timer{cfg: c}, kind: kind}
}

// Start starts the check of a task that has just started.
func (c *Check) Start(now time.Time) { c.start(now.Add(c.cfg.Delay)) }

// Resume restarts the check after an agent restart.
func (c *Check) Resume(now time.Time) { c.start(now.Add(c.cfg.Interval)) }

// Result records the outcome of an attempt, and reports whether it differs from the previous
// outcome. It returns false for a stale result.
func (c *Check) Result(now time.Time, number uint64, o Outcome) bool {
	if !c.complete(now, number) {
		return false
	}
	same := c.hasResult && c.last.Done == o.Done && c.last.OK == o.OK && c.last.Code == o.Code
	c.last, c.hasResult = o, true
	return !same
}

// Status returns the latest result in the form used in status updates. Before the first result, it
// contains only the check's type and an empty message of that type.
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
		if c.hasResult {
			ok := c.last.OK
			s.Tcp.Succeeded = &ok
		}
	default: // a task with an unknown check type is rejected
	}
	return s
}

//mezzo:pure file
package probe

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
)

// Kind is one of a task's two checks.
type Kind int

// Kinds of checks.
const (
	HealthCheck  Kind = iota // TaskInfo.health_check: repeated failures kill the task
	GeneralCheck             // TaskInfo.check: results are only reported to the framework
)

// RunsCommand reports whether one of a task's checks runs a command in the task's container.
func RunsCommand(t *v1.TaskInfo, k Kind) bool {
	if k == HealthCheck {
		return t.GetHealthCheck().GetCommand() != nil
	}
	return t.GetCheck().GetCommand() != nil
}

// Probes combines the health check and the general check of one task with their latest results. The
// agent's core creates one per task with ForTask, calls Due at the time that NextWake returns, and
// passes each outcome to Result.
type Probes struct {
	health  *Health             // nil if the task has no health check
	check   *Check              // nil if it has no general check
	healthy *bool               // last reported health; nil if none has been reported
	status  *v1.CheckStatusInfo // latest result of the general check
	// starting is set while statuses get the label labels.HealthStarting.
	starting bool
	// ofProject is set for a task of a service or a job. Only its statuses get the label labels.CheckReason.
	ofProject bool
	// reason is the value for that label, or "". why is the message of the last attempt.
	reason reasons.Code
	why    string
	// logged has, for each Kind, the Outcome.Output of the last attempt if its failure was reported, and otherwise "".
	logged [2]string
}

// relogEvery is after how many failures in a row the same output of a health check is logged again. Logging each would bury the
// task's own output.
const relogEvery = 10

// ForTask returns the checks of a task. Call Start or Resume once the task is running.
func ForTask(info *v1.TaskInfo) (p Probes) {
	if h := info.GetHealthCheck(); h != nil {
		p.health = NewHealth(OfHealthCheck(h))
	}
	if c := info.GetCheck(); c != nil {
		p.check = NewCheck(c.GetType(), OfCheck(c))
		p.status = p.check.Status()
	}
	return p
}

// SetStartInterval sets the wait between health checks until the first result counts. 0 keeps the normal interval. The
// task must have a health check.
func (p *Probes) SetStartInterval(d time.Duration) { p.health.startInterval = d }

// SpareFirstStart lets no failure kill the task before its first success, because it has begun to write data.
func (p *Probes) SpareFirstStart() {
	if p.health != nil {
		p.health.patience = labels.Forever
	}
}

// SetPatience applies the labels labels.StartPatience, KeepUnhealthy and ReportUnhealthy of a task, which must have a health check.
// If the task belongs to a service or job, its first statuses also get the label labels.HealthStarting.
func (p *Probes) SetPatience(l *v1.Labels) {
	p.health.patience, _ = time.ParseDuration(labels.Value(l, labels.StartPatience)) // 0 after an error
	p.health.keep = labels.Value(l, labels.KeepUnhealthy) == "true"
	p.health.deferred = labels.Value(l, labels.ReportUnhealthy) == "true"
	p.ofProject = labels.Value(l, labels.Project) != ""
	p.starting = p.ofProject || labels.Value(l, labels.OneOff) != ""
}

// BeginUnhealthy makes the task's statuses say that it is unhealthy until its health check passes. That shows a
// framework that there is a check, if the framework did not set it itself.
func (p *Probes) BeginUnhealthy() { p.healthy = proto.Bool(false) }

// Restore recovers the check results from the task's newest status after an agent restart. It must
// be called before Resume.
func (p *Probes) Restore(newest *v1.TaskStatus) {
	p.healthy = newest.Healthy
	p.starting = p.starting && (newest.Healthy == nil || labels.IsStarting(newest))
	p.reason, p.why = reasons.Code(labels.Value(newest.GetLabels(), labels.CheckReason)), newest.GetMessage()
	p.restoreLoss(newest)
	if newest.GetCheckStatus() != nil {
		p.status = newest.GetCheckStatus()
	}
}

// Describe copies the latest results into s. Like Mesos, it omits the result of the general check
// from TASK_STARTING.
func (p *Probes) Describe(s *v1.TaskStatus) {
	s.Healthy = p.healthy
	if s.GetState() != v1.TaskState_TASK_STARTING {
		s.CheckStatus = p.status
	}
	p.describeLoss(s)
	live := []v1.TaskState{v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_KILLING}
	if p.starting && slices.Contains(live, s.GetState()) {
		addLabel(s, labels.HealthStarting, "true")
	}
}

// MissingProgram returns why the container can't run the program of the health check, as a code and as a message. Both are empty if
// it can.
func (p *Probes) MissingProgram() (reasons.Code, string) {
	if p.reason == "" {
		return "", ""
	}
	return p.reason, p.why
}

func addLabel(s *v1.TaskStatus, key, value string) {
	s.Labels = &v1.Labels{Labels: append(slices.Clip(s.GetLabels().GetLabels()), &v1.Label{Key: &key, Value: &value})}
}

// noteReason records whether the container can run the program of the health check, and reports whether that is news. A program
// that is missing in the start period may still be installed.
func (p *Probes) noteReason(now time.Time, o Outcome) bool {
	if !p.ofProject || p.health.passed || p.health.inStartPeriod(now) {
		o.Reason = ""
	}
	changed := o.Reason != p.reason
	p.reason, p.why = o.Reason, o.Why
	return changed
}

// Start starts the checks of a task that has just started.
func (p *Probes) Start(now time.Time) {
	if p.health != nil {
		p.health.Start(now)
	}
	if p.check != nil {
		p.check.Start(now)
	}
}

// Resume restarts the checks after an agent restart.
func (p *Probes) Resume(now time.Time) {
	if p.health != nil {
		p.health.Resume(now, p.healthy)
	}
	if p.check != nil {
		p.check.Resume(now)
	}
}

// Excuse gives the health check its retries and its time for the start again, after something outside the task has held the task up.
func (p *Probes) Excuse(now time.Time) {
	if h := p.health; h != nil && !h.started.IsZero() {
		h.started, h.failures = now, min(h.failures, 1) // one failure stays, so that the next success is reported
	}
}

// Due calls start for each attempt that is due. The caller must pass the attempt's outcome to
// Result.
func (p *Probes) Due(now time.Time, start func(Kind, Attempt)) {
	if p.health != nil {
		if a, ok := p.health.Due(now); ok {
			h := p.health
			if !h.healthKnown {
				a.ExcusedUntil = h.started.Add(h.cfg.Grace)
			}
			if n := h.failures + 1; n != h.cfg.MaxFailures && n%relogEvery != 0 { // The log of a killed task ends with the cause.
				a.Logged = p.logged[HealthCheck]
			}
			start(HealthCheck, a)
		}
	}
	if p.check != nil {
		if a, ok := p.check.Due(now); ok {
			a.Logged = p.logged[GeneralCheck]
			start(GeneralCheck, a)
		}
	}
}

// NextWake returns when the next attempt of either check is due, or false if none is scheduled.
func (p *Probes) NextWake() (next time.Time, ok bool) {
	if p.health != nil {
		next, ok = p.health.NextWake()
	}
	if p.check != nil {
		if at, scheduled := p.check.NextWake(); scheduled && (!ok || at.Before(next)) {
			next, ok = at, true
		}
	}
	return next, ok
}

// Update describes the status update that a check result requires.
type Update struct {
	Reason  v1.TaskStatus_Reason
	Message string
	Kill    bool // the task must be killed because its health check failed too often
}

// Result records the outcome of an attempt, identified by the kind and the attempt number that Due
// supplied. It returns the update to send to the framework, or nil if there is nothing to report.
func (p *Probes) Result(now time.Time, kind Kind, number uint64, o Outcome) *Update {
	if o.Output != "" {
		o.Why += ", see the task's log"
	}
	switch {
	case o.Skipped && kind == HealthCheck && p.health != nil:
		p.health.complete(now, number)
	case o.Skipped && kind == GeneralCheck && p.check != nil:
		p.check.complete(now, number)
	case kind == HealthCheck && p.health != nil:
		current := p.health.inFlight && number == p.health.number
		v := p.health.Result(now, number, o.OK)
		v.Kill = v.Kill && !o.Harmless
		news := current && p.noteReason(now, o)
		if v.Report || current && o.Reason != "" {
			p.logged[HealthCheck] = o.Output
		}
		switch {
		case v.Report:
		case news:
			return &Update{Reason: v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED, Message: o.Why}
		default:
			return nil
		}
		p.healthy = proto.Bool(v.Healthy)
		p.starting = p.starting && !v.Healthy && p.health.failures < p.health.cfg.MaxFailures
		update := &Update{Reason: v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED, Message: o.Why, Kill: v.Kill}
		if v.Kill {
			update.Message = "Killed because " + p.Failures()
		}
		if v.Kill && !p.health.passed && p.health.patience > 0 {
			update.Message += "; it has never passed, so set start_period if the task needs longer to start"
		}
		return update
	case kind == GeneralCheck && p.check != nil:
		p.logged[GeneralCheck] = o.Output
		if changed := p.check.Result(now, number, o); !changed {
			return nil
		}
		p.status = p.check.Status()
		return &Update{Reason: v1.TaskStatus_REASON_TASK_CHECK_STATUS_UPDATED, Message: o.Why}
	}
	return nil
}

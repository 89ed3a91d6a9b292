package probe

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// Kind is one of a task's two checks.
type Kind int

// Kinds of checks: TaskInfo.health_check and TaskInfo.check.
const (
	HealthCheck Kind = iota
	GeneralCheck
)

// Probes are the checks of one task, and their newest results. ForTask makes them.
type Probes struct {
	health  *Health // nil if the task has no health check
	check   *Check  // nil if it has no general check
	healthy *bool   // nil before the first result of the health check that counts
	status  *v1.CheckStatusInfo
}

// ForTask returns the checks of a task. Start or Resume must follow once it runs.
func ForTask(i *v1.TaskInfo) (p Probes) {
	if h := i.GetHealthCheck(); h != nil {
		p.health = NewHealth(OfHealthCheck(h))
	}
	if c := i.GetCheck(); c != nil {
		p.check = NewCheck(c.GetType(), OfCheck(c))
		p.status = p.check.Status()
	}
	return p
}

// Restore takes over the results in the newest status of a task of an earlier process.
func (p *Probes) Restore(newest *v1.TaskStatus) {
	if p.healthy = newest.Healthy; newest.GetCheckStatus() != nil {
		p.status = newest.GetCheckStatus()
	}
}

// Describe adds the newest results to a status. Mesos leaves out those of the general check while the
// task is starting.
func (p *Probes) Describe(s *v1.TaskStatus) {
	if s.Healthy = p.healthy; s.GetState() != v1.TaskState_TASK_STARTING {
		s.CheckStatus = p.status
	}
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

// Resume continues with the checks of a task that an earlier process launched.
func (p *Probes) Resume(now time.Time) {
	if p.health != nil {
		p.health.Resume(now, p.healthy)
	}
	if p.check != nil {
		p.check.Resume(now)
	}
}

// Due calls start for each attempt that must be made now. Result takes the outcome.
func (p *Probes) Due(now time.Time, start func(Kind, Attempt)) {
	if p.health != nil {
		if a, ok := p.health.Due(now); ok {
			start(HealthCheck, a)
		}
	}
	if p.check != nil {
		if a, ok := p.check.Due(now); ok {
			start(GeneralCheck, a)
		}
	}
}

// NextWake returns when Due will start an attempt; false if none is planned.
func (p *Probes) NextWake() (next time.Time, ok bool) {
	if p.health != nil {
		next, ok = p.health.NextWake()
	}
	if p.check != nil {
		if at, planned := p.check.NextWake(); planned && (!ok || at.Before(next)) {
			next, ok = at, true
		}
	}
	return next, ok
}

// News is what the framework must learn of a result.
type News struct {
	Reason  v1.TaskStatus_Reason
	Message string
	Kill    bool // the task must end, because its health check failed too often
}

// Result takes the outcome of an attempt; nil if the framework need not learn it.
func (p *Probes) Result(now time.Time, kind Kind, number uint64, o Outcome) *News {
	switch {
	case kind == HealthCheck && p.health != nil:
		v := p.health.Result(now, number, o.OK)
		if !v.Report {
			return nil
		}
		p.healthy = proto.Bool(v.Healthy)
		news := &News{v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED, o.Why, v.Kill}
		if v.Kill {
			news.Message = fmt.Sprintf("Killed for its health: checked %d times in a row without success; %s", p.health.Failures(), o.Why)
		}
		return news
	case kind == GeneralCheck && p.check != nil && p.check.Result(now, number, o):
		p.status = p.check.Status()
		return &News{Reason: v1.TaskStatus_REASON_TASK_CHECK_STATUS_UPDATED, Message: o.Why}
	}
	return nil
}

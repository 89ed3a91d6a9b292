package agent

import (
	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/meter"
	"mezzo/agent/runner"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/usage"
	"mezzo/isolator"
)

// reportsPerRefresh is how many reports may pass until the master gets the samples of sleeping containers with a new time.
const reportsPerRefresh = 5

// containerReports builds the containers' part of the reports for the master. It builds a container's message only if that has
// changed, and leaves all messages out while none has. The zero value is ready for use.
type containerReports struct {
	all       map[ids.ContainerID]*containerReport // the containers of the newest round
	hasEnded  bool                                 // a container has left all since the last report
	untilFull int                                  // the number of reports before the next one that builds all messages
}

// containerReport has the inputs of one container's message.
type containerReport struct {
	c             *runner.Container
	before, after *isolator.Usage // its last two samples; before is nil after the first
	isSampled     bool            // add has got it since the last endRound

	message *usage.ContainerUsage // nil if it must be built; never changed, because the outbox may be encoding it
	limits  isolator.Limits       // as in message
	disk    disk.Use              // as in message
}

// add records a running container's part in the current round. u is its sample, and c.LastSample still the one before.
func (r *containerReports) add(id ids.ContainerID, c *runner.Container, u *isolator.Usage, how meter.Reuse) {
	one := r.all[id]
	if one == nil {
		if r.all == nil {
			r.all = make(map[ids.ContainerID]*containerReport)
		}
		one = &containerReport{c: c, after: u}
		r.all[id] = one
	}
	one.isSampled = true
	if how != meter.Postponed {
		one.before, one.after = c.LastSample, u
	}
	if how == meter.Outdated {
		one.message = nil
	}
}

// endRound forgets the containers that add has not got in the current round.
func (r *containerReports) endRound() {
	for id, one := range r.all {
		if !one.isSampled {
			delete(r.all, id)
			r.hasEnded = true
		}
		one.isSampled = false
	}
}

// resend makes the next report list all containers, for a master that has none.
func (r *containerReports) resend() { r.untilFull = 0 }

// next returns the messages of all containers, or false if the master has them already.
func (r *containerReports) next(measured *disk.Status, contended map[ids.ContainerID]*usage.Contention) ([]*usage.ContainerUsage, bool) {
	isRefresh := r.untilFull == 0
	if isRefresh {
		r.untilFull = reportsPerRefresh
	}
	r.untilFull--
	hasChanged := isRefresh || r.hasEnded
	r.hasEnded = false
	for id, one := range r.all {
		space, contention := measured.Containers[id], contended[id]
		isCurrent := one.message != nil && one.limits == one.c.Limits && one.disk == space
		if isCurrent && !isRefresh && contention == nil && one.message.Contention == nil {
			continue
		}
		one.message, one.limits, one.disk = usageReport(id, one.c, one.before, *one.after, measured), one.c.Limits, space
		one.message.Contention = contention
		hasChanged = true
	}
	if !hasChanged {
		return nil, false
	}
	messages := make([]*usage.ContainerUsage, 0, len(r.all))
	for _, one := range r.all {
		messages = append(messages, one.message)
	}
	return messages, true
}

// usageReport builds a container's message from a sample. Rates are relative to before, which may be nil.
func usageReport(
	id ids.ContainerID, c *runner.Container, before *isolator.Usage, u isolator.Usage, measured *disk.Status,
) *usage.ContainerUsage {
	r := meter.Container(before, u, c.Limits)
	r.FrameworkId = c.Framework.Proto()
	r.TaskId = c.Task.Proto()
	r.ContainerId = id.Proto()
	if c.Executor != "" {
		r.ExecutorId = c.Executor.Proto()
	}
	r.Disk = diskUsage(measured, id)
	return r
}

package agent

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/qos"
	"mezzo/agent/slack"
	"mezzo/agent/task"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/isolator"
	"mezzo/resources"
)

// oversubscription is the state with which the usageMeter offers allocated but idle CPUs as
// revocable resources, and throttles or evicts revocable tasks that slow down other tasks. Packages
// slack and qos make the decisions. This file feeds them samples and applies the results.
type oversubscription struct {
	estimator  *slack.Estimator // nil if no revocable resources are offered
	controller *qos.Controller  // nil if revocable tasks are never throttled or evicted
	interval   time.Duration    // minimum time between two estimates sent to the same master

	offeredMilli int64     // the last estimate sent, in milli-CPUs
	offeredOn    *outbox   // the stream it was sent on; a new stream needs a new estimate
	offeredAt    time.Time // when it was sent
}

func newOversubscription(c Config) oversubscription {
	o := oversubscription{interval: c.OversubscribedResourcesInterval}
	if c.ResourceEstimator == EstimatorSlack {
		o.estimator = slack.New(slack.Config{Window: c.SlackWindow, Margin: c.SlackMargin})
	}
	if c.QoSController == QoSPressure {
		o.controller = qos.New(qos.Default())
	}
	return o
}

// throttled returns the number of revocable containers that are currently throttled.
func (o oversubscription) throttled() int {
	if o.controller == nil {
		return 0
	}
	return o.controller.Throttled()
}

// samplePair is a container with its newest sample and the one before.
type samplePair struct {
	id            ids.ContainerID
	c             *container
	before, after isolator.Usage
}

// usedMilli returns the average CPU usage between two samples, in milli-CPUs.
func usedMilli(before, after isolator.Usage) int64 {
	wall := after.At.Sub(before.At)
	if wall <= 0 || after.CPU < before.CPU {
		return 0
	}
	return int64(1000 * float64(after.CPU-before.CPU) / float64(wall))
}

// fractionOfInterval returns d as a fraction of the time between two samples, clamped to [0, 1].
func fractionOfInterval(before, after isolator.Usage, d time.Duration) float64 {
	wall := after.At.Sub(before.At)
	if wall <= 0 {
		return 0
	}
	return min(1, max(0, float64(d)/float64(wall)))
}

// cpuWaits returns the fraction of time in which some process of the container waited for a CPU.
// Time spent throttled by the container's own limit is subtracted, because it does not indicate
// contention.
func (o samplePair) cpuWaits() float64 {
	a, b := o.before.CPUPressure, o.after.CPUPressure
	if a == nil || b == nil {
		return 0
	}
	return fractionOfInterval(o.before, o.after, b.SomeTotal-a.SomeTotal-(o.after.Throttled-o.before.Throttled))
}

// memStalls returns the fraction of time in which all processes of the container waited for
// memory.
func (o samplePair) memStalls() float64 {
	a, b := o.before.MemPressure, o.after.MemPressure
	if a == nil || b == nil {
		return 0
	}
	return fractionOfInterval(o.before, o.after, b.FullTotal-a.FullTotal)
}

// oversubscribe updates the amount of revocable CPUs, and throttles or evicts revocable tasks if others
// need their resources. nodeBefore is the machine's sample before s, or nil.
func (m *usageMeter) oversubscribe(all []samplePair, nodeBefore *isolator.Usage, s samples) {
	// The samples come from a map. Sort them so that the decisions don't depend on its order.
	slices.SortFunc(all, func(a, b samplePair) int { return cmp.Compare(a.id, b.id) })
	if m.oversub.estimator != nil && nodeBefore != nil && s.nodeErr == nil {
		m.estimate(all, *nodeBefore, s)
	}
	if m.oversub.controller != nil {
		m.enforceQoS(all)
	}
}

// estimate computes how many allocated CPUs are idle. It sends the estimate to the master at once on
// a new stream, and otherwise only if it changed, at most once per interval.
func (m *usageMeter) estimate(all []samplePair, nodeBefore isolator.Usage, s samples) {
	now := s.node.Used.At
	sample := slack.Sample{CPUsMilli: 1000 * int64(s.node.CPUs), UsedMilli: usedMilli(nodeBefore, s.node.Used)}
	for _, o := range all {
		used := usedMilli(o.before, o.after)
		if o.c.Limits.Revocable {
			sample.RevocableUsed += used
			continue
		}
		sample.Tasks = append(sample.Tasks, slack.Task{ID: string(o.id), AllocatedMilli: o.c.Limits.CPURequestMilli, UsedMilli: used})
	}
	over := &m.oversub
	milli := over.estimator.Add(now, sample)
	reconnected := over.offeredOn != m.master.stream
	changeDue := milli != over.offeredMilli && now.Sub(over.offeredAt) >= over.interval
	if m.master.stream == nil || !reconnected && !changeDue {
		return
	}
	over.offeredMilli, over.offeredOn, over.offeredAt = milli, m.master.stream, now
	offer := &link.Oversubscribed{Resources: revocableCPUs(milli).Proto()}
	m.master.send(&link.FromAgent{Message: &link.FromAgent_Oversubscribed{Oversubscribed: offer}})
	m.log.Debug("oversubscribed", "cpus_milli", milli)
}

// revocableCPUs converts milli-CPUs to a revocable ("{REV}") cpus resource.
func revocableCPUs(milli int64) resources.Resources {
	if milli <= 0 {
		return resources.Resources{}
	}
	return resources.MustParse("cpus{REV}:" + strconv.FormatFloat(float64(milli)/1000, 'f', -1, 64))
}

// enforceQoS passes the samples to the QoS controller, and throttles or evicts the revocable tasks
// that the controller selects.
func (m *usageMeter) enforceQoS(all []samplePair) {
	var tasks []qos.Task
	var now time.Time // time of the samples
	for _, o := range all {
		if o.after.At.After(now) {
			now = o.after.At
		}
		tasks = append(tasks, qos.Task{
			ID: string(o.id), Name: o.c.name(o.id), Revocable: o.c.Limits.Revocable,
			AllocatedMilli: o.c.Limits.CPURequestMilli, UsedMilli: usedMilli(o.before, o.after),
			CPUWaits: o.cpuWaits(), MemStalls: o.memStalls(), MemBytes: o.after.MemCurrentBytes,
		})
	}
	for _, d := range m.oversub.controller.Add(now, tasks) {
		id := ids.ContainerID(d.ID)
		c := m.containers.all[id]
		if c == nil {
			continue
		}
		if d.Evict {
			m.log.Info("revocable task evicted", "container_id", id, "task", c.name(id), "why", d.Why)
			m.step(core.Evict{Container: id, End: task.End{
				Reason: v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum(), Message: "Preempted because it uses revocable resources: " + d.Why,
			}})
			continue
		}
		m.log.Info("revocable task throttled", "container_id", id, "task", c.name(id), "limit_milli", d.LimitMilli, "why", d.Why)
		c.throttleMilli = d.LimitMilli // 0 lifts the throttling
		m.containers.applyLimits(id, c)
	}
}

// name returns a name for logs and messages: the task ID if there is one, or else the container ID.
func (c *container) name(id ids.ContainerID) string {
	if c.Task != "" {
		return string(c.Task)
	}
	return string(id)
}

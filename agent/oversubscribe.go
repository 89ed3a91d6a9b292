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

// oversubscription offers CPUs that are allocated but unused a second time, as revocable resources. It
// takes them back when other tasks suffer.
type oversubscription struct {
	estimator  *slack.Estimator // nil: nothing is offered again
	controller *qos.Controller  // nil: nothing is taken back
	interval   time.Duration    // least time between two messages to the same master

	offeredMilli int64     // CPUs in the newest message, in 1/1000
	offeredOn    *outbox   // stream of that message; the master at the other end knows it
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

// throttled returns how many containers have less CPU for now, because others suffer.
func (o oversubscription) throttled() int {
	if o.controller == nil {
		return 0
	}
	return o.controller.Throttled()
}

// observed is a container with its newest sample and the one before.
type observed struct {
	id            ids.ContainerID
	c             *container
	before, after isolator.Usage
}

// usedMilli returns the CPUs used between two samples, in 1/1000.
func usedMilli(before, after isolator.Usage) int64 {
	wall := after.At.Sub(before.At)
	if wall <= 0 || after.CPU < before.CPU {
		return 0
	}
	return int64(1000 * float64(after.CPU-before.CPU) / float64(wall))
}

// part returns by how much a total grew between two samples, as a share of the time between
// them.
func part(before, after isolator.Usage, grown time.Duration) float64 {
	wall := after.At.Sub(before.At)
	if wall <= 0 {
		return 0
	}
	return min(1, max(0, float64(grown)/float64(wall)))
}

// cpuWaits returns the share of the time in which a process of the container waited for a CPU.
// It leaves out waits for the container's own limit, which are not the machine's fault.
func (o observed) cpuWaits() float64 {
	a, b := o.before.CPUPressure, o.after.CPUPressure
	if a == nil || b == nil {
		return 0
	}
	return part(o.before, o.after, b.SomeTotal-a.SomeTotal-(o.after.Throttled-o.before.Throttled))
}

// memStalls returns the share of the time in which all processes of the container waited for
// memory.
func (o observed) memStalls() float64 {
	a, b := o.before.MemPressure, o.after.MemPressure
	if a == nil || b == nil {
		return 0
	}
	return part(o.before, o.after, b.FullTotal-a.FullTotal)
}

// oversubscribe updates the amount of revocable CPUs, and throttles or evicts revocable tasks if others
// need their resources. nodeBefore is the machine's sample before s, or nil.
func (m *usageMeter) oversubscribe(all []observed, nodeBefore *isolator.Usage, s samples) {
	slices.SortFunc(all, func(a, b observed) int { return cmp.Compare(a.id, b.id) })
	if m.over.estimator != nil && nodeBefore != nil && s.nodeErr == nil {
		m.estimate(all, *nodeBefore, s)
	}
	if m.over.controller != nil {
		m.protect(all)
	}
}

// estimate computes how many CPUs are allocated and not used, and sends the number to the master
// if it changed or the master is new.
func (m *usageMeter) estimate(all []observed, nodeBefore isolator.Usage, s samples) {
	now := s.node.Used.At
	sample := slack.Sample{CPUsMilli: 1000 * int64(s.node.CPUs), UsedMilli: usedMilli(nodeBefore, s.node.Used)}
	for _, o := range all {
		used := usedMilli(o.before, o.after)
		if o.c.Limits.Revocable {
			sample.RevocableUsed += used
			continue
		}
		sample.Tasks = append(sample.Tasks, slack.Task{ID: string(o.id), GivenMilli: o.c.Limits.CPURequestMilli, UsedMilli: used})
	}
	over := &m.over
	milli := over.estimator.Add(now, sample)
	isNew := over.offeredOn != m.master.stream
	if m.master.stream == nil || !isNew && (milli == over.offeredMilli || now.Sub(over.offeredAt) < over.interval) {
		return
	}
	over.offeredMilli, over.offeredOn, over.offeredAt = milli, m.master.stream, now
	offer := &link.Oversubscribed{Resources: revocableCPUs(milli).Proto()}
	m.master.send(&link.FromAgent{Message: &link.FromAgent_Oversubscribed{Oversubscribed: offer}})
	m.log.Debug("oversubscribed", "cpus_milli", milli)
}

func revocableCPUs(milli int64) resources.Resources {
	if milli <= 0 {
		return resources.Resources{}
	}
	return resources.MustParse("cpus{REV}:" + strconv.FormatFloat(float64(milli)/1000, 'f', -1, 64))
}

// protect throttles or ends revocable tasks when others suffer.
func (m *usageMeter) protect(all []observed) {
	var tasks []qos.Task
	var now time.Time // time of the samples
	for _, o := range all {
		if o.after.At.After(now) {
			now = o.after.At
		}
		tasks = append(tasks, qos.Task{
			ID: string(o.id), Name: o.c.name(o.id), Revocable: o.c.Limits.Revocable,
			GivenMilli: o.c.Limits.CPURequestMilli, UsedMilli: usedMilli(o.before, o.after),
			CPUWaits: o.cpuWaits(), MemStalls: o.memStalls(), MemBytes: o.after.MemCurrentBytes,
		})
	}
	for _, d := range m.over.controller.Add(now, tasks) {
		id := ids.ContainerID(d.ID)
		c := m.containers.all[id]
		if c == nil {
			continue
		}
		if d.Evict {
			m.log.Info("revocable task evicted", "container_id", id, "task", c.name(id), "why", d.Why)
			m.step(core.Evict{Container: id, End: task.End{
				Reason: v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum(), Message: "Preempted, for it is on revocable resources: " + d.Why,
			}})
			continue
		}
		m.log.Info("revocable task throttled", "container_id", id, "task", c.name(id), "limit_milli", d.LimitMilli, "why", d.Why)
		c.throttleMilli = d.LimitMilli
		m.containers.applyLimits(id, c)
	}
}

// name returns the name of a container for people.
func (c *container) name(id ids.ContainerID) string {
	if c.Task != "" {
		return string(c.Task)
	}
	return string(id)
}

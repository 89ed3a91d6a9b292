package core

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/internal/sorted"
	"mezzo/master/framework"
)

// This file connects, disconnects and updates frameworks. Package framework decides whether a
// subscription is allowed.

// send sends an event to the framework, if it is connected.
func (c *Core) send(f *framework.Member, ev *scheduler.Event) {
	if f.Stream == "" {
		return
	}
	f.Counts.Events++
	c.emit(SendFramework{f.Stream, ev})
}

// failStream sends an ERROR event on stream s and closes it.
func (c *Core) failStream(s StreamID, message string) {
	c.emit(SendFramework{s, errorEvent(message)})
	c.emit(CloseFramework{s})
}

// frameworkFailedOver is the error sent on a framework's old stream when it subscribes again. Do not
// reword it, because frameworks match the exact text.
//
// Source: Mesos, master.cpp.
const frameworkFailedOver = "Framework failed over"

// subscribe performs SUBSCRIBE: it registers a framework, or moves it from its earlier stream
// to this one. If that is not possible, it sends an ERROR event on the new stream, as Mesos
// does.
func (c *Core) subscribe(s StreamID, d framework.Description) {
	if d.Info.GetId().GetValue() == "" {
		c.counts[MessagesRegisterFramework]++
	} else {
		c.counts[MessagesReregisterFramework]++
	}
	f, err := c.frameworks.CheckSubscribe(d) // f is the registered framework with the same ID, if any.
	isNew := f == nil
	if err == nil && isNew {
		f, err = c.registerFramework(d)
	}
	if err != nil {
		why := errs.Text(err)
		c.failStream(s, why)
		c.trace(Info, "framework refused", "framework_id", d.Info.GetId().GetValue(), "name", d.Info.GetName(), "reason", why)
		return
	}
	if !isNew {
		c.disconnect(f, frameworkFailedOver)
		c.applyDescription(f, d)
		f.Reregistered = c.now
	}
	c.timers.Stop(f.Failover)
	c.frameworks.Connect(f, s)
	c.send(f, &scheduler.Event{Type: scheduler.Event_SUBSCRIBED.Enum(), Subscribed: &scheduler.Event_Subscribed{
		FrameworkId:              f.ID.Proto(),
		HeartbeatIntervalSeconds: proto.Float64(c.cfg.Heartbeat.Seconds()),
		MasterInfo:               c.cfg.Master,
	}})
	must(c.alloc.SetConnected(f.ID, true))
	c.cycle.RequestAll(c.now) // Schedule an allocator run over all agents.
	if !isNew {
		c.resendUpdates(f)
	}
	c.notifyFramework(f, isNew)
	c.trace(Info, "framework subscribed", "framework_id", string(f.ID), "name", f.Info.GetName())
}

// registerFramework adds a framework that subscribes for the first time. If a limit on the number of
// frameworks has been reached, it removes an idle framework to make room, or fails if there is none.
func (c *Core) registerFramework(d framework.Description) (*framework.Member, error) {
	idle, err := c.frameworks.Removable(d)
	if err != nil {
		return nil, err
	}
	if idle != nil {
		c.trace(Warn, "idle framework removed to admit another", "framework_id", string(idle.ID), "frameworks", fmt.Sprint(c.frameworks.Len()))
		c.removeFramework(idle)
	}
	if d.Info.GetId().GetValue() == "" {
		id := c.newID.framework()
		for c.frameworks.Get(id) != nil || c.frameworks.IsCompleted(id) { // Skip IDs that frameworks chose themselves.
			id = c.newID.framework()
		}
		d.Info.Id = id.Proto()
	}
	f := framework.New(c.now, d, c.workload.AddFramework(d.Info))
	c.frameworks.Add(f)
	must(c.alloc.AddFramework(f.ForAllocator(c.cfg.ShareByUser)))
	return f, nil
}

// recoverFramework adds f to the allocator as disconnected. f has not subscribed to this master, and
// is known only from the registry or from an agent. It is removed unless it subscribes within its
// failover timeout or the agent timeout, whichever ends later. A framework that is quarantined stays; see quarantine.go.
func (c *Core) recoverFramework(f *framework.Member) {
	must(c.alloc.AddFramework(f.ForAllocator(c.cfg.ShareByUser)))
	must(c.alloc.SetConnected(f.ID, false))
	c.logQuarantined(quarantinedFramework(&f.Framework))
	if f.Quarantine == "" && !c.start.restored { // it may have got a longer timeout since the backup, or not know the new masters yet
		c.awaitFramework(f, c.cfg.agentTimeout())
	}
}

// findOrRecover returns the framework that an agent describes. If the master does not know it,
// it adds the framework as recovered.
func (c *Core) findOrRecover(info *v1.FrameworkInfo) *framework.Member {
	if f := c.frameworks.Get(ids.FrameworkID(info.GetId().GetValue())); f != nil {
		return f
	}
	f := framework.New(c.now, framework.Description{Info: info}, c.workload.AddFramework(info))
	c.frameworks.Recover(f, c.now)
	c.recoverFramework(f)
	c.notifyFramework(f, true)
	c.trace(Info, "framework recovered", "framework_id", string(f.ID), "name", info.GetName())
	return f
}

// resendUpdates asks agents to resend the updates that f has not acknowledged. Agents retry on their
// own, but with a backoff of up to 10 minutes.
func (c *Core) resendUpdates(f *framework.Member) {
	agents := map[ids.AgentID]bool{}
	for _, t := range f.Work.Tasks() {
		agents[t.Agent] = true
	}
	for _, o := range c.operations.Of(f.ID) {
		agents[o.Agent] = true
	}
	for _, id := range sorted.Keys(agents) {
		c.sendAgent(c.agents[id], &link.FromMaster{
			Message: &link.FromMaster_ResendUpdates{ResendUpdates: &link.ResendUpdates{FrameworkId: f.ID.Proto()}},
		})
	}
}

// disconnect marks f as disconnected and takes back its offers. It sends errorMessage as an ERROR
// event and closes the stream. If the stream is already closed, pass "" to skip that.
func (c *Core) disconnect(f *framework.Member, errorMessage string) {
	if !f.Connected {
		return
	}
	must(c.alloc.SetConnected(f.ID, false))
	c.gangs.Set(c.now, f.ID, nil)
	c.vacancies.Unsubscribed(c.now, f.ID, false /* removed */)
	if errorMessage != "" {
		c.failStream(f.Stream, errorMessage)
	}
	c.frameworks.Disconnect(c.now, f)
	for _, o := range f.Offers.Sorted() {
		c.returnOffer(o, 0) // without a refusal
		c.cycle.Request(c.now, o.Agent)
	}
	c.inverse.Disconnect(f.ID)
}

// streamClosed disconnects the framework that used stream s and starts its failover timer.
func (c *Core) streamClosed(s StreamID) {
	f := c.frameworks.On(s)
	if f == nil {
		return
	}
	c.disconnect(f, "")
	wait := c.awaitFramework(f, 0)
	c.notifyFramework(f, false)
	c.trace(Info, "framework disconnected", "framework_id", string(f.ID), "dur", wait.String())
}

// awaitFramework starts the timer that removes f unless it subscribes again, and returns the timer's
// duration. The timer fires when f has been disconnected for its failover timeout, but no sooner
// than minWait from now.
func (c *Core) awaitFramework(f *framework.Member, minWait time.Duration) time.Duration {
	timeout := time.Duration(f.Info.GetFailoverTimeout() * float64(time.Second))
	wait := max(minWait, timeout)
	if c.cfg.Clock.Settled(c.now) { // The removal kills the tasks, so it must not come early.
		wait = max(minWait, timeout-max(0, c.now.Sub(f.Disconnected)))
	}
	f.Failover = c.timers.After(c.now, wait, func() {
		c.trace(Info, "framework failover timeout", "framework_id", string(f.ID))
		c.removeFramework(f)
	})
	return wait
}

// applyDescription replaces the description of f, and rescinds its offers for roles that it gave up.
func (c *Core) applyDescription(f *framework.Member, d framework.Description) {
	c.frameworks.Describe(f, d)
	roles := setOf(f.Roles())
	for _, o := range f.Offers.Sorted() {
		if !roles[o.Role] {
			c.rescind(o)
		}
	}
	must(c.alloc.UpdateFramework(f.ForAllocator(c.cfg.ShareByUser)))
}

// LiveTasks returns the tasks that may be running in the wanted frameworks, with only their names, users, labels and containers.
func (c *Core) LiveTasks(wanted func(*v1.FrameworkInfo) bool) (all []*v1.Task) {
	for _, f := range c.frameworks.Sorted() {
		if !wanted(f.Info) {
			continue
		}
		for _, t := range slices.Concat(f.Work.Tasks(), f.Work.Unreachable()) {
			if !t.Ended() {
				all = append(all, &v1.Task{Name: t.Info.Name, User: t.Info.User, Labels: t.Info.Labels, Container: t.Info.Container})
			}
		}
	}
	return all
}

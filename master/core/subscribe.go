package core

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/errs"
	"mezzo/internal/sorted"
	"mezzo/master/framework"
)

// This file connects, disconnects and updates frameworks. Package framework decides which may subscribe.

// send sends an event to the framework, if it is connected.
func (c *Core) send(f *framework.Member, ev *scheduler.Event) {
	if f.Stream == "" {
		return
	}
	f.Counts.Events++
	c.emit(SendFramework{f.Stream, ev})
}

// fail sends the reason why a stream ends, and closes it.
func (c *Core) fail(s StreamID, message string) {
	c.emit(SendFramework{s, errorEvent(message)})
	c.emit(CloseFramework{s})
}

// frameworkFailedOver ends the earlier stream of a framework. Frameworks compare it letter by letter.
//
// Source: Mesos, master.cpp.
const frameworkFailedOver = "Framework failed over"

// subscribe performs SUBSCRIBE: it registers a framework, or moves it from its earlier stream
// to this one. If that is not possible, it sends an ERROR event on the new stream, as Mesos
// does.
func (c *Core) subscribe(s StreamID, call *scheduler.Call_Subscribe) {
	d := framework.Description{Info: call.GetFrameworkInfo(), Suppressed: call.GetSuppressedRoles(), Constraints: call.GetOfferConstraints()}
	if d.Info.GetId().GetValue() == "" {
		c.counts[MessagesRegisterFramework]++
	} else {
		c.counts[MessagesReregisterFramework]++
	}
	f, err := c.frameworks.Subscriber(d)
	isNew := f == nil
	if err == nil && isNew {
		f, err = c.registerFramework(d)
	}
	if err != nil {
		why := errs.Text(err)
		c.fail(s, why)
		c.trace(Info, "framework refused", "framework_id", d.Info.GetId().GetValue(), "name", d.Info.GetName(), "reason", why)
		return
	}
	if !isNew {
		c.disconnect(f, frameworkFailedOver)
		c.update(f, d)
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
	c.cycle.RequestAll(c.now)
	if !isNew {
		c.resendUpdates(f)
	}
	c.notifyFramework(f, isNew)
	c.trace(Info, "framework subscribed", "framework_id", string(f.ID), "name", f.Info.GetName())
}

// registerFramework adds a framework that subscribes for the first time. An idle one may have to make room.
func (c *Core) registerFramework(d framework.Description) (*framework.Member, error) {
	idle, err := c.frameworks.Removable(d.Info.GetPrincipal())
	if err != nil {
		return nil, err
	}
	if idle != nil {
		c.trace(Warn, "idle framework removed to admit another", "framework_id", string(idle.ID), "frameworks", fmt.Sprint(c.frameworks.Len()))
		c.removeFramework(idle)
	}
	if d.Info.GetId().GetValue() == "" {
		id := c.newID.framework()
		for c.frameworks.Get(id) != nil || c.frameworks.IsCompleted(id) {
			id = c.newID.framework()
		}
		d.Info.Id = id.Proto()
	}
	f := framework.New(c.now, d, c.workload.AddFramework(d.Info))
	c.frameworks.Add(f)
	must(c.alloc.AddFramework(f.ForAllocator()))
	return f, nil
}

// recoverFramework lets the allocator know a framework that was not connected to this master yet. The framework has
// to subscribe again, and has at least as long as a silent agent.
func (c *Core) recoverFramework(f *framework.Member) {
	must(c.alloc.AddFramework(f.ForAllocator()))
	must(c.alloc.SetConnected(f.ID, false))
	c.awaitFramework(f, c.cfg.agentTimeout())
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

// resendUpdates asks agents to repeat the updates that f has not acknowledged. They repeat
// them by themselves, but less and less often, up to every 10 minutes.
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

// disconnect ends f's stream and takes its offers back. If the stream is still open, why is
// sent on it first; it is empty for a stream that the framework closed.
func (c *Core) disconnect(f *framework.Member, why string) {
	if !f.Connected {
		return
	}
	must(c.alloc.SetConnected(f.ID, false))
	if why != "" {
		c.fail(f.Stream, why)
	}
	c.frameworks.Disconnect(c.now, f)
	for _, o := range f.Offers.Sorted() {
		c.returnOffer(o, 0)
		c.cycle.Request(c.now, o.Agent)
	}
	c.inverse.Disconnect(f.ID)
}

// streamClosed gives the framework of a closed stream its failover timeout to return.
func (c *Core) streamClosed(s StreamID) {
	f := c.frameworks.On(s)
	if f == nil {
		return
	}
	c.disconnect(f, "")
	wait := c.awaitFramework(f, 0)
	c.acknowledgeAllFor(f)
	c.notifyFramework(f, false)
	c.trace(Info, "framework disconnected", "framework_id", string(f.ID), "dur", wait.String())
}

// awaitFramework removes f when its failover timeout has passed since it disconnected. least is the
// shortest time to wait, counted from now. It returns how long it waits.
func (c *Core) awaitFramework(f *framework.Member, least time.Duration) time.Duration {
	timeout := time.Duration(f.Info.GetFailoverTimeout() * float64(time.Second))
	wait := max(least, timeout-c.now.Sub(f.Disconnected))
	f.Failover = c.timers.After(c.now, wait, func() {
		c.trace(Info, "framework failover timeout", "framework_id", string(f.ID))
		c.removeFramework(f)
	})
	return wait
}

// update replaces the description of f, and rescinds its offers for roles that it gave up.
func (c *Core) update(f *framework.Member, d framework.Description) {
	c.frameworks.Describe(f, d)
	roles := setOf(f.Roles())
	for _, o := range f.Offers.Sorted() {
		if !roles[o.Role] {
			c.rescind(o)
		}
	}
	must(c.alloc.UpdateFramework(f.ForAllocator()))
}

// updateFramework performs UPDATE_FRAMEWORK.
func (c *Core) updateFramework(f *framework.Member, call *scheduler.Call_UpdateFramework) error {
	d := framework.Description{Info: call.GetFrameworkInfo(), Suppressed: call.GetSuppressedRoles(), Constraints: call.GetOfferConstraints()}
	if err := c.frameworks.CheckUpdate(f, d); err != nil {
		return err
	}
	c.update(f, d)
	c.notifyFramework(f, false)
	c.cycle.RequestAll(c.now)
	return nil
}

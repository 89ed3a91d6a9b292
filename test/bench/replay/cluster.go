package main

import (
	"fmt"
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	api "mezzo/api/mezzo/services"
	"mezzo/api/wire/grant"
	"mezzo/internal/timers"
	"mezzo/master"
	mastercore "mezzo/master/core"
	"mezzo/master/httpapi"
	"mezzo/master/registry"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/messages"
	"mezzo/test/sim"
)

const (
	// latency is the time that a message takes between the master and an agent or the orchestrator.
	latency = 2 * time.Millisecond
	// Allocation cycles take most of a replay's time, and most of them change nothing. So the master's timers fire at most once in
	// busyTick, and only once in quietTick when no agent has reported a change for quietAfter. That can only delay a job.
	busyTick, quietTick, quietAfter = time.Second, time.Minute, 1500 * time.Millisecond
)

var epoch = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// cluster connects the real cores of the master and the orchestrator with modelled machines, in simulated time.
type cluster struct {
	now      time.Time
	events   timers.Queue
	master   *mastercore.Core
	machines []*machine // the connection of each is its index + 1
	teams    map[mastercore.StreamID]*team
	err      error // the first thing that went wrong

	exact   bool      // the master's timers always fire on time
	changed time.Time // when an agent last reported a change, or a user made a request
	ticked  time.Time // when the master's timers last fired
}

// newCluster returns a cluster whose master has the default settings.
func newCluster(seed uint64, exact bool) (*cluster, error) {
	c := &cluster{now: epoch, changed: epoch, exact: exact, teams: map[mastercore.StreamID]*team{}}
	settings := master.Default()
	info := &v1.MasterInfo{Id: new("replay"), Ip: new(uint32(0)), Port: new(uint32(master.DefaultPort))}
	var err error
	c.master, err = mastercore.New(c.now, settings.Core(info, seed), registry.NewState())
	return c, err
}

func (c *cluster) fail(err error) {
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("after %v: %w", c.now.Sub(epoch), err)
	}
}

func (c *cluster) after(d time.Duration, f func()) *timers.Timer { return c.events.After(c.now, d, f) }

// every calls f at intervals.
func (c *cluster) every(d time.Duration, f func()) {
	c.after(d, func() {
		f()
		c.every(d, f)
	})
}

// pass lets simulated time pass.
func (c *cluster) pass(d time.Duration) {
	over := false
	c.after(d, func() { over = true })
	for !over && c.err == nil {
		wake := state.Latest(c.now, c.master.NextWake())
		if !c.exact {
			if wake = state.Latest(wake, c.ticked.Add(busyTick)); wake.Sub(c.changed) > quietAfter {
				wake = state.Latest(wake, c.ticked.Add(quietTick))
			}
		}
		if wake.Before(c.events.Next()) {
			c.now, c.ticked = wake, wake
			c.step(mastercore.Tick{})
		} else {
			c.now = c.events.Next()
			c.events.Fire(c.now)
		}
	}
}

// step passes an event to the master, and delivers the master's messages.
func (c *cluster) step(ev mastercore.Event) {
	for _, e := range c.master.Step(c.now, ev) {
		switch e := e.(type) {
		case mastercore.SendFramework:
			c.after(latency, func() { c.teams[e.Stream].receive(e.Event) })
		case mastercore.SendAgent:
			c.after(latency, func() { c.machines[e.Conn-1].receive(e.Message) })
		case mastercore.Reply:
			c.fail(e.Err)
		case mastercore.Fatal:
			c.fail(e.Err)
		}
	}
}

// team runs the orchestrator's core of one team. It stands in for the loop of package orchestrator.
type team struct {
	*cluster
	name    string
	core    *core.Core
	wake    *timers.Timer    // for the next Flush
	dirty   bool             // the core has changed, so wake is due at once
	unacked []*v1.TaskStatus // the updates since the last Flush
	onJob   func(api.OneOff) // receives each new state of a job
}

// addTeam subscribes the framework of a new team.
func (c *cluster) addTeam(name string, seed uint64) (*team, error) {
	t := &team{cluster: c, name: name}
	var err error
	if t.core, err = core.New(state.Config{Seed: seed, Role: name}, nil); err != nil {
		return nil, err
	}
	c.teams[mastercore.StreamID(name)] = t
	t.observe()
	info := messages.Framework(t.framework(), name)
	t.call(&wire.Call{Type: wire.Call_SUBSCRIBE.Enum(), Subscribe: &wire.Call_Subscribe{FrameworkInfo: info}})
	return t, c.err
}

func (t *team) framework() string { return api.FrameworkPrefix + t.name }

// observe gives the core the list of agents.
func (t *team) observe() { t.handle(event.Agents{Agents: httpapi.Agents(t.master.Snapshot().Sort())}) }

func (t *team) call(call *wire.Call) {
	call.FrameworkId = ids.FrameworkID(t.framework()).Proto()
	ev := mastercore.SchedulerCall{Stream: mastercore.StreamID(t.name), Call: call, Grant: grant.Everything()}
	t.fail(ev.Prepare())
	t.step(ev)
}

// receive passes an event of the master to the core.
func (t *team) receive(ev *wire.Event) {
	switch ev.GetType() {
	case wire.Event_SUBSCRIBED:
		t.handle(event.Subscribed{Framework: t.framework()})
	case wire.Event_OFFERS:
		t.handle(event.Offers{Offers: ev.GetOffers().GetOffers()})
	case wire.Event_RESCIND:
		t.handle(event.Rescind{Offer: ev.GetRescind().GetOfferId().GetValue()})
	case wire.Event_UPDATE:
		t.unacked = append(t.unacked, ev.GetUpdate().GetStatus())
		t.handle(event.Status{Status: ev.GetUpdate().GetStatus()})
	case wire.Event_GANGS:
		for _, s := range ev.GetGangs().GetStatuses() {
			t.handle(messages.GangStatus(s))
		}
	}
}

func (t *team) handle(e event.Event) {
	t.core.Handle(t.now, e)
	t.flushSoon()
}

// flushSoon calls flush after the other events of this moment.
func (t *team) flushSoon() {
	if !t.dirty {
		t.events.Stop(t.wake)
		t.dirty, t.wake = true, t.after(0, t.flush)
	}
}

// flush lets the core decide, and makes its calls.
func (t *team) flush() {
	effects := t.core.Flush(t.now)
	t.dirty, t.wake = false, nil
	if !effects.Wake.IsZero() {
		t.wake = t.after(max(effects.Wake.Sub(t.now), latency), t.flush)
	}
	calls, err := sim.CallsFor(t.name, &effects)
	t.fail(err)
	for _, call := range calls {
		t.call(call)
	}
	for _, s := range t.unacked {
		if len(s.GetUuid()) > 0 {
			ack := &wire.Call_Acknowledge{AgentId: s.GetAgentId(), TaskId: s.GetTaskId(), Uuid: s.GetUuid()}
			t.call(&wire.Call{Type: wire.Call_ACKNOWLEDGE.Enum(), Acknowledge: ack})
		}
	}
	t.unacked = nil
	for _, job := range effects.OneOffs {
		t.onJob(job)
	}
}

// noteRequest must follow each request of a user to the core.
func (t *team) noteRequest() {
	t.changed = t.now
	t.flushSoon()
}

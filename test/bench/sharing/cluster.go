package main

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/allocator"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/internal/timers"
	"mezzo/master/core"
	"mezzo/master/registry"
)

const (
	agentCPUs = 4
	memPerCPU = 1024 // MiB; tasks use half of it
	// latency is the time from an effect of the core to the answer of an agent or a framework.
	latency = 2 * time.Millisecond
)

var epoch = time.Unix(1_800_000_000, 0)

// cluster is the master's real core with simulated agents, frameworks and time.
type cluster struct {
	core   *core.Core
	now    time.Time
	events timers.Queue

	agentCPUs  int      // the size of each agent
	agents     []*agent // the connection of each is its index + 1
	frameworks map[core.StreamID]*framework
	updates    uint64 // the number of status updates so far

	// verify makes each step check the core's invariants.
	verify bool
	err    error // the first thing that went wrong
}

// agent is a simulated agent.
type agent struct {
	conn  core.ConnID
	id    *v1.AgentID
	tasks map[string]*task
	cpus  int // of its tasks
	dead  bool
}

// newCluster returns a cluster with the master's default settings.
func newCluster(agents, cpus int, seed uint64) (*cluster, error) {
	cfg := core.Config{
		Master:             &v1.MasterInfo{Id: proto.String("M"), Ip: proto.Uint32(0), Port: proto.Uint32(5050)},
		AllocationInterval: time.Second, OfferTimeout: time.Minute, AgentPingTimeout: 15 * time.Second, MaxAgentPingTimeouts: 5,
		RegistryGCInterval: time.Hour, RegistryMaxAgentAge: time.Hour, RegistryMaxAgentCount: 100_000,
		ShareByUser: true, ContendedOfferTimeout: 5 * time.Second,
		Allocator: allocator.Config{Seed: seed, EarmarkFor: 10 * time.Second, OffersNeedCPUs: true},
	}
	cfg.Allocator.SetDefaults()
	c := &cluster{now: epoch, agentCPUs: cpus, frameworks: map[core.StreamID]*framework{}}
	var err error
	if c.core, err = core.New(c.now, cfg, registry.NewState()); err != nil {
		return nil, err
	}
	c.after(24*time.Hour, func() {}) // keeps the queue from becoming empty
	for range agents {
		c.addAgent()
	}
	return c, c.err
}

func amounts(cpus, mem int) resources.Quantities {
	return resources.Quantities{{Name: "cpus", Amount: resources.Scalar(cpus * 1000)}, {Name: "mem", Amount: resources.Scalar(mem * 1000)}}
}

func (c *cluster) addAgent() {
	a := &agent{conn: core.ConnID(len(c.agents) + 1), tasks: map[string]*task{}}
	c.agents = append(c.agents, a)
	name := "h" + strconv.Itoa(len(c.agents))
	c.step(core.AgentHello{Conn: a.conn, IP: name, Hello: &link.Hello{
		Agent: &v1.AgentInfo{Hostname: &name, Resources: amounts(c.agentCPUs, c.agentCPUs*memPerCPU).Resources().Proto()},
	}})
}

// lose lets an agent die with its tasks. An operator marks it gone after the given time.
func (c *cluster) lose(a *agent, goneAfter time.Duration) {
	a.dead = true
	for _, t := range a.tasks {
		t.halt()
	}
	c.step(core.AgentDisconnected{Conn: a.conn})
	c.after(goneAfter, func() { c.step(core.MarkAgentGone{Agent: ids.AgentID(a.id.GetValue())}) })
}

func (c *cluster) after(d time.Duration, f func()) *timers.Timer { return c.events.After(c.now, d, f) }

func (c *cluster) failf(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf("after %v: %s", c.now.Sub(epoch), fmt.Sprintf(format, args...))
	}
}

// run advances the time until all frameworks are done, and fails after limit.
func (c *cluster) run(limit time.Duration) error {
	for c.err == nil && !c.isDone() {
		if wake := c.core.NextWake(); wake.Before(c.events.Next()) {
			if wake.After(c.now) {
				c.now = wake
			}
			c.step(core.Tick{})
		} else {
			c.now = c.events.Next()
			c.events.Fire(c.now)
		}
		if c.now.Sub(epoch) > limit {
			c.failf("the work is not done")
		}
	}
	return c.err
}

func (c *cluster) isDone() bool {
	for _, f := range c.frameworks {
		if len(f.finished) < f.total() {
			return false
		}
	}
	return true
}

// step passes an event to the core, and its effects to the agents and frameworks.
func (c *cluster) step(ev core.Event) {
	for _, e := range c.core.Step(c.now, ev) {
		switch e := e.(type) {
		case core.SendFramework:
			c.after(latency, func() { c.frameworks[e.Stream].receive(e.Event) })
		case core.SendAgent:
			c.receive(c.agents[e.Conn-1], e.Message)
		case core.Reply:
			if e.Err != nil {
				c.failf("%T: %v", ev, e.Err)
			}
		case core.Fatal:
			c.failf("%v", e.Err)
		}
	}
	if c.verify {
		if err := c.core.Check(); err != nil {
			c.failf("%T: %v", ev, err)
		}
	}
}

// receive lets an agent handle a message of the master.
func (c *cluster) receive(a *agent, m *link.FromMaster) {
	switch {
	case a.dead:
	case m.GetWelcome() != nil:
		a.id = m.GetWelcome().GetAgentId()
	case m.GetPing() != nil:
		c.send(a, &link.FromAgent{Message: &link.FromAgent_Pong{Pong: &link.Pong{}}})
	case m.GetRunTask() != nil:
		run := m.GetRunTask()
		t := c.frameworks[core.StreamID(run.GetFramework().GetId().GetValue())].tasks[run.GetTask().GetTaskId().GetValue()]
		t.agent = a
		a.tasks[t.id] = t
		a.cpus += t.framework.cpus
		if a.cpus > c.agentCPUs {
			c.failf("task %s starts on an agent that has no room for it", t.id)
		}
		c.report(t, v1.TaskState_TASK_RUNNING, nil)
		t.start()
	}
}

func (c *cluster) end(t *task, state v1.TaskState, reason *v1.TaskStatus_Reason) {
	delete(t.agent.tasks, t.id)
	t.agent.cpus -= t.framework.cpus
	c.report(t, state, reason)
}

func (c *cluster) report(t *task, state v1.TaskState, reason *v1.TaskStatus_Reason) {
	c.updates++
	c.send(t.agent, &link.FromAgent{Message: &link.FromAgent_StatusUpdate{StatusUpdate: &link.StatusUpdate{
		FrameworkId: t.framework.id,
		Status: &v1.TaskStatus{
			TaskId: &v1.TaskID{Value: &t.id}, AgentId: t.agent.id, State: state.Enum(), Reason: reason,
			Timestamp: proto.Float64(core.Seconds(c.now)), Uuid: binary.BigEndian.AppendUint64(make([]byte, 8), c.updates),
		},
	}}})
}

func (c *cluster) send(a *agent, m *link.FromAgent) {
	c.after(latency, func() {
		if !a.dead {
			c.step(core.AgentMessage{Conn: a.conn, Message: m})
		}
	})
}

package core

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/features"
	"mezzo/api/wire/link"
	"mezzo/internal/sorted"
	"mezzo/master/maintenance"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

// agentHello handles the first message on an agent's connection. It registers the agent, or
// reregisters it if it already has an ID.
//
// The master rejects an agent in one of two ways:
//   - It closes the connection if the Hello is invalid, or if the sender may not use the agent's ID.
//     The agent destroys nothing, and retries.
//   - It sends Shutdown if the agent was marked gone, its tasks were reported as gone, or the machine is down for maintenance.
func (c *Core) agentHello(ev AgentHello) {
	h, err := c.checkHello(ev)
	if err != nil {
		c.refuseAgent(ev.Conn, ev.Hello, err)
		return
	}
	id := h.agentID()
	before := c.roster.Get(id) // what the master knew about the agent before this Hello
	if err := c.checkClaim(h, before); err != nil {
		c.refuseAgent(ev.Conn, ev.Hello, err)
		return
	}
	if why := c.whyBanned(h, before); why != "" {
		c.shutDownConn(ev.Conn, why)
		c.forgetBanned(h, before)
		return
	}
	former, err := c.checkMachine(h, before)
	if err == nil {
		err = c.checkReport(h, before)
	}
	if err == nil && id == "" {
		err = c.routes.CheckNewAgent(h.GetTunnel())
	}
	if err != nil {
		c.refuseAgent(ev.Conn, ev.Hello, err)
		return
	}
	if id == "" {
		c.endPredecessors(h)
	}
	if len(former) > 0 {
		c.roster.ForgetUnreachable(h.machine, id)
		c.expel(former, "was replaced: its machine registered with another ID")
	}
	if id == "" {
		c.register(ev.Conn, h)
		return
	}
	c.counts[MessagesReregisterAgent]++
	a := c.agents[id]
	var accepted bool
	if a == nil { // The agent is recovered from the registry, unreachable or unknown.
		accepted = c.addAgent(ev.Conn, h, id)
	} else {
		accepted = c.reregister(a, ev.Conn, h)
	}
	if !accepted {
		return
	}
	c.counts[AgentReregistrations]++
	c.connectRoutes(c.agents[id], h)
	if before.State == roster.Unreachable {
		c.judged = true
		// The tasks that the agent reported have been added back. Its other tasks no longer exist.
		c.endUnreachable(id, v1.TaskState_TASK_GONE, v1.TaskStatus_REASON_AGENT_REREGISTERED, workload.MissingTaskMessage)
	}
	// If the agent is being drained, kill the tasks that have no kill request yet. The existing
	// requests were resent above.
	c.killTasksForDrain(c.agents[id], false /* all */)
}

// refuseAgent closes the connection of an agent that may try again.
func (c *Core) refuseAgent(conn ConnID, h *link.Hello, err error) {
	c.emit(CloseAgent{conn, err})
	c.trace(Warn, "agent refused", "hostname", h.GetAgent().GetHostname(), "err", err.Error())
}

// shutDownConn tells the agent on conn, whose Hello was rejected, to shut down, and closes conn.
func (c *Core) shutDownConn(conn ConnID, why string) {
	why = strings.ToValidUTF8(why, "?") // It can contain a hostname, and the link accepts only UTF-8.
	c.emit(SendAgent{conn, &link.FromMaster{Message: &link.FromMaster_Shutdown{Shutdown: &link.Shutdown{Message: why}}}})
	c.emit(CloseAgent{conn, fmt.Errorf("%s: %w", why, errs.Conflict)})
	c.trace(Warn, "agent shut down", "err", why)
}

// register assigns an ID to a new agent and adds it. Only one agent can listen at an address, so the
// new agent replaces any agent that is registered at the same address.
//
// If the old agent is on a different machine, the new agent is refused until the old one is
// unreachable. The address that an agent claims is not verified, so any machine could otherwise end
// another machine's tasks.
func (c *Core) register(conn ConnID, h *hello) {
	c.counts[MessagesRegisterAgent]++
	if err := c.checkDiskIsFree(h); err != nil {
		c.refuseAgent(conn, h.Hello, err)
		return
	}
	for _, id := range sorted.Keys(c.addresses[h.address]) {
		old := c.agents[id]
		if h.isFromOtherMachine(c.roster.Get(id)) {
			c.refuseAgent(conn, h.Hello, fmt.Errorf("agent %s on another machine already listens at %s: %w", id, h.address, errs.Conflict))
			return
		}
		if old.Connected {
			c.emit(CloseAgent{old.conn, fmt.Errorf("a new agent registered at %s: %w", h.address, errs.Conflict)})
		}
		c.counts[AgentRemovalsRegistered]++
		c.removeAgent(old, "was replaced: a new agent registered at its address", v1.TaskState_TASK_GONE)
	}
	// An agent that has not reregistered since a master failover may have had the name and the port, with another IP address.
	if old := c.roster.RecoveredAt(h.Agent); old != "" && !h.isFromOtherMachine(c.roster.Get(old)) {
		c.markRecoveredUnreachable(old, "was replaced: a new agent registered where it was")
	}
	id := c.newID.agent()
	// An agent may already have claimed this ID in its Hello.
	for c.roster.Get(id).State != roster.Unknown || c.endedAgents.Has(string(id)) {
		id = c.newID.agent()
	}
	if c.addAgent(conn, h, id) {
		c.counts[AgentRegistrations]++
		c.connectRoutes(c.agents[id], h)
		c.roster.ForgetAway(h.Agent, h.machine)
	}
}

// addAgent adds an agent that is not registered with this master, along with the tasks and executors
// that it reports. It reports whether the agent was accepted.
func (c *Core) addAgent(conn ConnID, h *hello, id ids.AgentID) bool {
	a := &agent{Agent: Agent{ID: id}}
	if !c.attach(a, conn, h) {
		return false
	}
	c.trace(Info, "agent registered", "agent_id", string(id), "hostname", a.Info.GetHostname(), "resources", a.Total.String())
	return true
}

// reregister moves a registered agent to a new connection, ends the tasks that the agent no longer
// reports, and resends pending kill requests. It reports whether the agent was accepted.
func (c *Core) reregister(a *agent, conn ConnID, h *hello) bool {
	if a.Connected {
		c.emit(CloseAgent{a.conn, fmt.Errorf("the agent opened another stream: %w", errs.Conflict)})
		c.agentDisconnected(a.conn)
	}
	for _, x := range a.work.Executors() {
		if !h.report.HasExecutor(x) { // it ended, or never started
			// No need to release its resources, because the allocator's entry is rebuilt below.
			c.workload.RemoveExecutor(x)
		}
	}
	// attach adds the agent back to the allocator with the resources from the Hello. If that fails,
	// restore the previous entry.
	c.vacancies.Yield(a.ID)
	must(c.alloc.RemoveAgent(a.ID))
	undo := c.workload.AdoptSizes(&a.work, h.report)
	if !c.attach(a, conn, h) {
		undo()
		must(c.addToAllocator(a, a.Info, a.Total, workload.ReportDiff{}))
		must(c.alloc.SetHold(a.ID, allocator.HoldDisconnected, true))
		return false
	}
	a.Reregistered = c.now
	c.releaseTogether(func() {
		for _, t := range a.work.Tasks() {
			switch kill, killed := a.work.Killed(t); {
			case !h.report.HasTask(t):
				c.taskChanged(c.workload.EndMissing(c.now, t))
			case killed && t.Live():
				c.sendAgent(a, killMessage(t, kill))
			}
		}
	})
	c.trace(Info, "agent reregistered", "agent_id", string(a.ID), "hostname", a.Info.GetHostname())
	return true
}

// attach does the work that registration and reregistration share. It adds the agent to the
// allocator and makes conn the agent's connection. It also adds the reported tasks and executors
// that were unknown or unreachable, except those of removed frameworks. The master asks the agent to
// shut those frameworks down.
//
// If the reported resources are inconsistent, attach refuses the agent, changes nothing and returns
// false.
func (c *Core) attach(a *agent, conn ConnID, h *hello) bool {
	diff := c.workload.DiffReport(a.ID, h.report, func(id ids.FrameworkID) bool { return h.ended[id] })
	err := c.addToAllocator(a, h.Agent, h.total, diff)
	if err != nil && diff.DropOverlaps(&a.work) { // Refusing the agent would be permanent: nobody could then kill its tasks.
		c.trace(Warn, "several tasks of an agent have the same port", "agent_id", string(a.ID), "err", errs.Text(err))
		err = c.addToAllocator(a, h.Agent, h.total, diff)
	}
	if err != nil {
		c.refuseAgent(conn, h.Hello, err)
		return false
	}
	a.endedFrameworks = h.ended
	isNew := c.agents[a.ID] == nil
	if isNew {
		c.agents[a.ID] = a
		c.workload.AddAgent(a.ID, &a.work)
	}
	moved := !isNew && !h.isFrom(a)
	before := c.roster.Get(a.ID)
	c.connectAgent(a, conn, h)
	c.conditionsReported(a, h.GetConditions())
	a.Disk = checkedDisk(h.GetDisk())
	c.moveInSchedule(a, maintenance.NewHost(before.Info.GetHostname(), before.IP))
	c.applySchedule(a)  // the maintenance schedule
	if isNew || moved { // The API has no other event that carries an agent's address.
		c.notify(AgentAdded{a.view()})
	}
	for _, x := range diff.Executors {
		c.findOrRecover(h.frameworks[x.Framework]) // adds the framework if the master does not know it
		c.workload.AddExecutor(x)
	}
	for _, t := range diff.Tasks {
		f := c.findOrRecover(h.frameworks[t.Framework])
		c.workload.Add(t)
		c.gangs.adopt(t)
		c.notify(TaskAdded{t, f.Info})
		if t.Live() { // For an ended task, the agent itself sends the terminal update.
			c.send(f, updateEvent(f.Work.StateOf(c.now, t, v1.TaskStatus_REASON_AGENT_REREGISTERED, "the agent came back with the task")))
		} else {
			c.vacancies.Ended(c.now, ownerOf(f), t, true /* needsAck */)
		}
	}
	c.announceReportedEnds(a, h.report)
	for _, t := range diff.Elsewhere {
		other := c.frameworks.Get(t.Framework).Work.Task(t.ID).Agent
		c.trace(Warn, "task reported by two agents", "task_id", string(t.ID), "agent_id", string(a.ID), "other_agent_id", string(other))
		if t.Live() {
			c.stopDuplicate(a, t)
		}
	}
	for _, id := range diff.Completed { // removed frameworks that still run on the agent
		c.shutDownFramework(a, id)
	}
	c.sendOperationStatuses(c.operations.RemoveUnreported(a.ID, h.GetOperations()))
	for _, m := range h.GetOperations() {
		c.applyOperationUpdate(a, m)
	}
	c.cycle.Request(c.now, a.ID)
	return true
}

// frameworkEnded reports whether a framework that an agent reports has been removed. It also returns
// true if a different principal now uses the framework's ID, because that principal must not inherit
// the tasks.
func (c *Core) frameworkEnded(id ids.FrameworkID, reported *v1.FrameworkInfo) bool {
	if f := c.frameworks.Get(id); f != nil {
		reportedPrincipal := reported.GetPrincipal()
		currentPrincipal := f.Info.GetPrincipal()
		return reportedPrincipal != "" && currentPrincipal != "" && reportedPrincipal != currentPrincipal
	}
	return c.frameworks.IsCompleted(id) || c.endedFrameworks.Has(string(id))
}

// connectAgent makes conn the agent's connection, updates a and the roster from the Hello, starts
// the ping timer and sends the Welcome message.
func (c *Core) connectAgent(a *agent, conn ConnID, h *hello) {
	info := proto.CloneOf(h.Agent)
	info.Id = a.ID.Proto()
	c.setAddress(a, h.address)
	a.Info, a.Version, a.IP = info, h.GetVersion(), h.ip
	a.Release = h.GetFeatures().GetRelease()
	a.Platform, a.Machine = h.GetPlatform(), h.machine
	a.url = agentURL(&a.Agent)
	a.Capabilities, a.Total = h.GetCapabilities(), h.total
	a.Lends = false
	a.maxTasks = max(0, h.GetMaxTasks())
	c.logQuarantined(quarantinedReservations(a.ID, a.Total))
	a.conn = conn
	a.Connected = true
	a.missedPings, a.farewells = 0, farewells{}
	a.uptime = h.GetUptimeMillis()
	a.contested, a.serialSaved = time.Time{}, c.now
	if c.roster.Get(a.ID).State == roster.Recovered {
		a.Reregistered = c.now
		c.start.holdsOffers = c.start.holdsOffers && c.waitsForAgents()
		c.start.lastReturn = c.now
	}
	a.Registered = c.roster.Register(c.now, a.ID, info)
	c.roster.Bind(a.ID, h.machine) // From now on, no other machine can reregister this agent.
	delete(c.expired, h.machine)
	c.roster.Locate(a.ID, h.ip, h.GetGeneration())
	c.roster.SetAttestation(a.ID, h.attestation)
	a.unconfirmed = "" // the Hello shows which operations the agent has applied
	c.connections[conn] = a
	beat := c.presence.Connect(a.ID, h.GetBeats())
	c.timers.Stop(a.timer)
	a.timer = c.timers.After(c.now, c.cfg.AgentPingTimeout, func() { c.ping(a) })
	c.sendAgent(a, &link.FromMaster{Message: &link.FromMaster_Welcome{Welcome: &link.Welcome{
		AgentId:             info.Id,
		Master:              c.cfg.Master,
		PingIntervalMillis:  c.cfg.AgentPingTimeout.Milliseconds(),
		MaxMissedPings:      int32(c.cfg.MaxAgentPingTimeouts),
		BeatMillis:          beat.Milliseconds(),
		UsageIntervalMillis: c.cfg.usageInterval(c.workload.Len()).Milliseconds(),
		Features:            features.Link.Handshake(c.cfg.Release),
		DiskSerial:          c.roster.Get(a.ID).DiskSerial,
	}}})
}

// setAddress updates a.Address and the index c.addresses. An empty address removes a from the index.
func (c *Core) setAddress(a *agent, address string) {
	delete(c.addresses[a.Address], a.ID)
	if len(c.addresses[a.Address]) == 0 {
		delete(c.addresses, a.Address)
	}
	a.Address = address
	if address == "" {
		return
	}
	if c.addresses[address] == nil {
		c.addresses[address] = map[ids.AgentID]bool{}
	}
	c.addresses[address][a.ID] = true
}

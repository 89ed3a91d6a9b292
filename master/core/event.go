package core

import (
	"google.golang.org/protobuf/proto"

	"mezzo/master/operation"

	"mezzo/allocator"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/maintenance"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master/framework"
	"mezzo/master/policy"
)

// StreamID identifies a SUBSCRIBE stream.
type StreamID = framework.StreamID

// ConnID numbers the connections of agents. No number is used twice.
type ConnID uint64

// Event is something that happened. Its messages belong to the core from then on.
type Event interface {
	// apply changes the core and emits the effects of the event.
	apply(c *Core)
}

// Events of frameworks.
type (
	// SchedulerCall is a call that validation.Call accepts. Stream is the id of the new
	// stream for a SUBSCRIBE; for other calls it is that of the header, or empty. It is
	// answered by a Reply.
	SchedulerCall struct {
		Stream StreamID
		Call   *scheduler.Call
		// Forbidden has the reasons why the framework may not do parts of an ACCEPT. Its
		// keys are operations and TaskInfos of Call.
		Forbidden map[proto.Message]string
		// Creators are the principals whose persistent volumes an ACCEPT may mount or resize.
		Creators operation.Creators
		// Unchecked is true if the shell has forgotten Stream, and so could not check what the framework
		// may do. The call is refused, even if it overtook the StreamClosed.
		Unchecked bool
	}

	// StreamClosed says that a framework closed its stream, or can't be reached.
	StreamClosed struct{ Stream StreamID }
)

// Events of agents.
type (
	// AgentHello is the first message on an agent's connection: it registers or
	// reregisters. IP is the address that it comes from.
	AgentHello struct {
		Conn ConnID
		IP   string
		// Machine is the agent's machine, as its certificate names it; empty if it has none.
		Machine string
		Hello   *link.Hello
	}

	// AgentMessage is any later message.
	AgentMessage struct {
		Conn    ConnID
		Message *link.FromAgent
	}

	// AgentDisconnected says that an agent's connection ended.
	AgentDisconnected struct{ Conn ConnID }
)

// Events of operators. Each is answered by a Reply.
type (
	// KillTask kills one task.
	KillTask struct {
		Framework ids.FrameworkID
		Task      ids.TaskID
		Policy    *v1.KillPolicy
	}

	// Teardown removes a framework with its tasks.
	Teardown struct{ Framework ids.FrameworkID }

	// SetQuotas changes the quota of roles, all or none; a zero Quota removes that of its
	// role. The Reply is errs.Conflict if it would work with Force.
	SetQuotas struct {
		Quotas map[string]allocator.Quota
		Force  bool
		Before policy.Precondition
	}

	// SetWeights changes the weights of roles, all or none.
	SetWeights struct{ Weights map[string]policy.Weight }

	// SetDeactivated deactivates an agent, which then gets no more offers; or reactivates
	// it, which ends its drain too.
	SetDeactivated struct {
		Agent ids.AgentID
		On    bool
	}

	// DrainAgent deactivates an agent and ends its tasks.
	DrainAgent struct {
		Agent  ids.AgentID
		Config *v1.DrainConfig
	}

	// MarkAgentGone says that an agent will never return.
	MarkAgentGone struct{ Agent ids.AgentID }

	// SetSchedule replaces the whole schedule of maintenance.
	SetSchedule struct{ Schedule *maintenance.Schedule }

	// StartMaintenance takes scheduled machines down: all or none.
	StartMaintenance struct{ Machines []*v1.MachineID }

	// StopMaintenance ends the maintenance of machines that are down: all or none.
	StopMaintenance struct{ Machines []*v1.MachineID }

	// Operate performs an operation, RESERVE to SHRINK_VOLUME, on resources of an agent
	// that no task uses. The Reply is errs.Conflict if there is not enough.
	Operate struct {
		Agent     ids.AgentID
		Operation *v1.Offer_Operation
	}

	// Explain asks why a framework gets no offers: in one role if Role is set, of one agent
	// if Agent is. The Reply has an Explanation.
	Explain struct {
		Framework ids.FrameworkID
		Role      string
		Agent     ids.AgentID
	}

	// QueryAgent asks an agent for tasks that ended there. The Reply says whether the query
	// was sent; the shell gets the agent's answer.
	QueryAgent struct {
		Agent ids.AgentID
		Query *link.HistoryQuery
	}
)

// Events of the shell.
type (
	// SetWhitelist limits offers to the agents on some hosts; if All is set, it ends that.
	SetWhitelist struct {
		Hosts []string
		All   bool
	}

	// Watch begins or ends the effects that report changes, such as TaskUpdated. What the
	// Snapshot of that moment shows, together with the changes since, is what a later
	// Snapshot shows.
	Watch struct{ On bool }

	// Tick says that the time of NextWake has come.
	Tick struct{}
)

func (e SchedulerCall) apply(c *Core) {
	reply := Reply{Err: c.schedulerCall(e)}
	if f := c.frameworks.On(e.Stream); f != nil {
		reply.User = f.Info.GetUser()
	}
	c.emit(reply)
}

func (e StreamClosed) apply(c *Core) { c.streamClosed(e.Stream) }

func (e AgentHello) apply(c *Core)        { c.agentHello(e) }
func (e AgentMessage) apply(c *Core)      { c.agentMessage(e) }
func (e AgentDisconnected) apply(c *Core) { c.agentDisconnected(e.Conn) }

func (e KillTask) apply(c *Core)         { c.reply(c.killByOperator(e)) }
func (e Teardown) apply(c *Core)         { c.reply(c.teardownByOperator(e.Framework)) }
func (e SetQuotas) apply(c *Core)        { c.reply(c.setQuotas(e)) }
func (e SetWeights) apply(c *Core)       { c.reply(c.setWeights(e.Weights)) }
func (e SetDeactivated) apply(c *Core)   { c.reply(c.setDeactivated(e)) }
func (e DrainAgent) apply(c *Core)       { c.reply(c.drainAgent(e)) }
func (e MarkAgentGone) apply(c *Core)    { c.reply(c.markGone(e.Agent)) }
func (e SetSchedule) apply(c *Core)      { c.reply(c.setSchedule(e.Schedule)) }
func (e StartMaintenance) apply(c *Core) { c.reply(c.startMaintenance(e.Machines)) }
func (e StopMaintenance) apply(c *Core)  { c.reply(c.stopMaintenance(e.Machines)) }
func (e Operate) apply(c *Core)          { c.reply(c.operateByOperator(e)) }
func (e QueryAgent) apply(c *Core)       { c.reply(c.queryAgent(e)) }
func (e Explain) apply(c *Core) {
	explanation, err := c.explain(e)
	c.emit(Reply{Err: err, Explanation: explanation})
}

func (e SetWhitelist) apply(c *Core) { c.setWhitelist(e) }
func (e Watch) apply(c *Core)        { c.watching = e.On }
func (e Tick) apply(c *Core)         { c.tick() }

package core

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/allocator"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/maintenance"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/grant"
	"mezzo/api/wire/link"
	"mezzo/internal/sorted"
	"mezzo/master/framework"
	"mezzo/master/operation"
	"mezzo/master/policy"
)

// StreamID identifies a SUBSCRIBE stream.
type StreamID = framework.StreamID

// ConnID numbers the connections of agents. No number is used twice.
type ConnID uint64

// Event is an input to Core.Step: a call, a message or a timer tick. The core takes ownership of the
// protobuf messages in an event, and may keep or modify them.
type Event interface {
	// apply changes the core and emits the effects of the event.
	apply(c *Core)
}

// Events from frameworks.
type (
	// SchedulerCall is a scheduler API call that has passed validation.Call and Prepare. For SUBSCRIBE, Stream
	// identifies the new stream. For other calls it is the value of the Mesos-Stream-Id header,
	// which may be empty. The core answers with a Reply.
	SchedulerCall struct {
		Stream StreamID
		Call   *scheduler.Call
		// Forbidden maps each part of an ACCEPT that failed authorization to the reason. Its keys
		// are pointers to operations and TaskInfos within Call.
		Forbidden map[proto.Message]string
		// Grant goes to the agent with the launches of an ACCEPT. The agent compares each container with it.
		Grant *grant.Grant
		// Grants replaces Grant for some tasks outside groups, by their IDs. Different members submit the services of a team.
		Grants map[string]*grant.Grant
		// SecretBytes has the size of the tasks' secrets, whose values the core never sees. Those of a group count for its first task.
		SecretBytes map[*v1.TaskInfo]int
		// Creators are the principals whose persistent volumes an ACCEPT may mount or resize.
		Creators operation.Creators
		// CheckQuota returns an error if the caller of a SUBSCRIBE or an ACCEPT would evade a quota by using a role. It is
		// pure, and may be nil.
		CheckQuota func(role string, isLimited func(role string) bool) error
		// CheckRole returns an error if the rules don't let the caller of a SUBSCRIBE or an UPDATE_FRAMEWORK use a role. It is
		// pure, and may be nil.
		CheckRole func(role string) error
		// Unchecked is true if the shell no longer knows Stream and therefore could not authorize
		// the call. The core rejects such a call even if it has not yet received StreamClosed.
		Unchecked bool

		prepared
	}

	// ReviewRoles checks the refused roles of the framework on Stream again, with the current rules. The functions are
	// as in SchedulerCall. The core answers with a Reply.
	ReviewRoles struct {
		Stream     StreamID
		CheckRole  func(role string) error
		CheckQuota func(role string, isLimited func(role string) bool) error
	}

	// StreamClosed reports that a framework closed its stream, or can't be reached.
	StreamClosed struct{ Stream StreamID }
)

// Events from agents.
type (
	// AgentHello is the first message on an agent's connection: it registers or
	// reregisters. IP is the address that it comes from.
	AgentHello struct {
		Conn ConnID
		IP   string
		// Machine is the machine ID in the agent's certificate; empty without a certificate.
		Machine string
		Hello   *link.Hello
		parsed  *parsedReport // see Prepare
	}

	// AgentMessage is any later message.
	AgentMessage struct {
		Conn    ConnID
		Message *link.FromAgent
	}

	// AgentDisconnected reports that an agent's connection ended.
	AgentDisconnected struct{ Conn ConnID }
)

// Events from operators. Each is answered by a Reply.
type (
	// KillTask kills one task.
	KillTask struct {
		Framework ids.FrameworkID
		Task      ids.TaskID
		Policy    *v1.KillPolicy
	}

	// Teardown removes a framework with its tasks.
	Teardown struct{ Framework ids.FrameworkID }

	// SetQuotas changes the quota of several roles atomically. A zero Quota removes the role's
	// quota. The Reply is errs.Conflict if the change would only succeed with Force.
	SetQuotas struct {
		Quotas map[string]allocator.Quota
		Force  bool                // allows guarantees above the cluster's capacity, and limits below current consumption
		Before policy.Precondition // whether the roles must, or must not, already have a quota
		// Expected has the quotas that some roles must have now. Otherwise the Reply is errs.Conflict, even with Force.
		Expected map[string]allocator.Quota
	}

	// SetWeights changes the weights of several roles atomically.
	SetWeights struct{ Weights map[string]policy.Weight }

	// SetDeactivated deactivates an agent if On is true, so that its resources are no longer
	// offered. Otherwise it reactivates the agent, which also clears a finished drain.
	SetDeactivated struct {
		Agent ids.AgentID
		On    bool
		// CancelDrain lets a reactivation end a drain that is not finished. Mesos does not have that.
		CancelDrain bool
	}

	// DrainAgent deactivates an agent and ends its tasks.
	DrainAgent struct {
		Agent  ids.AgentID
		Config *v1.DrainConfig
	}

	// MarkAgentGone declares that an agent will never return.
	MarkAgentGone struct{ Agent ids.AgentID }

	// SetSchedule replaces the whole schedule of maintenance.
	SetSchedule struct{ Schedule *maintenance.Schedule }

	// StartMaintenance takes scheduled machines down: all or none.
	StartMaintenance struct{ Machines []*v1.MachineID }

	// StopMaintenance ends the maintenance of machines that are down: all or none.
	StopMaintenance struct{ Machines []*v1.MachineID }

	// Operate applies an operation, such as RESERVE or CREATE, to an agent's unused resources. The
	// Reply is errs.Conflict if those resources are insufficient.
	Operate struct {
		Agent     ids.AgentID
		Operation *v1.Offer_Operation
	}

	// Explain asks why a framework gets no offers. Role and Agent, if set, restrict the question to
	// one role and one agent. The Reply carries an Explanation.
	Explain struct {
		Framework ids.FrameworkID
		Role      string
		Agent     ids.AgentID
	}
)

// Events from the shell (package master) itself.
type (
	// SetWhitelist restricts offers to the agents on Hosts. If All is set, it lifts the restriction.
	SetWhitelist struct {
		Hosts []string
		All   bool
	}

	// KeepPorts replaces the ports that some frameworks of the orchestrator keep, as their REQUESTs would. The frameworks need not be
	// subscribed. The core answers with a Reply.
	KeepPorts map[ids.FrameworkID][]*v1.Port

	// SetRoutes replaces the host names of some running tasks of one of the orchestrator's frameworks. It is answered with a Reply,
	// which has the first refusal.
	SetRoutes struct {
		Framework ids.FrameworkID
		Tasks     []sites.TaskRoutes
	}

	// RevokeMachines reports machines whose certificates were revoked, by ID. Their agents become unreachable.
	RevokeMachines struct{ Machines []string }

	// Watch turns the effects that report changes, such as TaskUpdated, on or off. A watcher that
	// takes a Snapshot at that moment and applies the changes to it stays in sync with later
	// snapshots.
	Watch struct{ On bool }

	// Tick reports that the time returned by NextWake has come. Backlog is how long messages from or to agents
	// have been waiting in the shell; 0 if none waits.
	Tick struct{ Backlog time.Duration }
)

func (e SchedulerCall) apply(c *Core) {
	reply := Reply{Err: c.schedulerCall(e)}
	if f := c.frameworks.On(e.Stream); f != nil {
		reply.User = f.Info.GetUser()
		reply.RolesRefused = len(f.Wanted.Refused) > 0
	}
	c.emit(reply)
}

func (e ReviewRoles) apply(c *Core)  { c.emit(Reply{RolesRefused: c.reviewRoles(e)}) }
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
func (e Explain) apply(c *Core) {
	explanation, err := c.explain(e)
	c.emit(Reply{Err: err, Explanation: explanation})
}

func (e SetWhitelist) apply(c *Core) { c.setWhitelist(e) }
func (e Watch) apply(c *Core)        { c.watching = e.On }
func (e Tick) apply(c *Core)         { c.tick(e.Backlog) }

func (e KeepPorts) apply(c *Core) {
	for _, id := range sorted.Keys(e) {
		if f := c.frameworks.Get(id); f != nil {
			c.routes.KeepPorts(c.now, f.Info, e[id])
		}
	}
	c.emit(Reply{})
}

func (e SetRoutes) apply(c *Core) {
	var refusal error
	if f := c.frameworks.Get(e.Framework); f != nil {
		for _, task := range e.Tasks {
			refusal = cmp.Or(refusal, c.routes.SetRoutes(c.now, f.Info, task))
		}
	}
	c.emit(Reply{Err: refusal})
}

func (e RevokeMachines) apply(c *Core) {
	for _, machine := range e.Machines {
		c.roster.Revoke(machine)
		c.expel(c.roster.OfMachine(machine), "was revoked")
	}
}

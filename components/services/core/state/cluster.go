package state

import (
	"maps"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources"
	"mezzo/api/volumes"
	"mezzo/components/services/core/constraint"
	"mezzo/components/services/core/effect"
	"mezzo/components/services/core/event"
	"mezzo/internal/sorted"
)

// MaintenanceLead is how long before a machine's maintenance its replicas move.
const MaintenanceLead = 15 * time.Minute

// Cluster is what the core knows of the agents.
type Cluster struct {
	Nodes map[string]*Node // by ID: the agents that the master lists, and those that have a task
	list  []*Node          // the same, sorted by ID; nil if it must be made again
	Known bool             // an Agents event has arrived
	// gone has the IDs of the agents that an operator has removed for good, as far as the master still lists them.
	gone map[string]bool
	// knownAt is when the first one did. A new leader gets it before its subscription, and some teams never subscribe.
	knownAt time.Time
	// awaiting is set while the record awaitingKey exists, and wasAwaiting is set if it existed when this Core started.
	awaiting, wasAwaiting bool
	// Largest has, for each resource, the most that one agent has.
	Largest resources.Quantities
	// CoreCosts has the different results of CoreCost for the listed agents that have exclusive cores, the lowest first.
	CoreCosts []resources.Scalar
	Offered   []*Node // the nodes that have offers
	Silent    []*Node // the nodes whose field silence is set
	Unheard   []*Node // the nodes that were away in the last list of agents, with a verdict other than Present; sorted by ID
	Quota     event.Quota
	// Allocated is that of the last event.Allocated. All teams share the map.
	Allocated map[string]resources.Quantities
	// Growing has the tasks whose resize waits for an offer of their agent.
	Growing map[*Task]bool
	// Strays has the live tasks that the records lack, by the IDs of agent and task. No set is empty.
	Strays map[string]map[string]bool
	// Abandoned has the agent of each lost task whose volume a user has given up, by task ID. See stray.go.
	Abandoned map[string]string
}

// NodeState says whether an agent takes tasks. Its text completes "the agent is".
type NodeState string

// The values of NodeState.
const (
	Active   NodeState = "active"
	Inactive NodeState = "deactivated, sick or disconnected"
	Draining NodeState = "drained"
	Away     NodeState = "unreachable"
	Unlisted NodeState = "gone"
)

// Node is one agent.
type Node struct {
	constraint.Agent
	presence
	silence silence // tells when the leases of its tasks end
	Port    int32   // of its HTTP API
	Disk    string  // see volumes.Place; it identifies the agent across IDs. Until Listed is set, it may be missing
	Listed  bool    // the master's list of agents has had it, so Disk is known
	State   NodeState
	drained bool                 // the last list of agents had its drain; State may be newer
	Total   resources.Quantities // at least what it has ever offered
	Others  resources.Quantities // the part of Total that is reserved for other roles
	HasGPUs bool                 // Total has some
	// DiskMB and Closed are the results of roomFor.
	DiskMB int64
	Closed bool
	// Down and Up are the start and the end of its maintenance. Down is zero if there is none, Up if it has no end.
	Down, Up time.Time
	// JobDeadline is when its drain kills the jobs that still run. It is zero unless a drain has such a deadline.
	JobDeadline time.Time
	// NoNetwork says why it has no cluster network. That counts until NoNetworkUntil. Package batch sets both.
	NoNetwork      string
	NoNetworkUntil time.Time

	Tasks map[*Task]bool       // the tenant's, also lost ones
	Used  resources.Quantities // by these tasks

	// offers, Launches and resizes are empty between two calls of Flush, except for new offers.
	offers   []*v1.Offer
	Launches []effect.Launch
	launched []*Task // the task of each of Launches
	resizes  []effect.Resize
	// Free holds the unused resources of the offers. Flush keeps it, to explain why a task waits.
	Free       resources.Quantities
	OfferedAt  time.Time
	OfferedMem resources.Scalar // of its latest offers
}

// EnsureNode returns the agent with that ID, and adds it if it is unknown.
func (k *Cluster) EnsureNode(id, host string) *Node {
	n := k.Nodes[id]
	if n == nil {
		n = &Node{Agent: constraint.Agent{ID: id, Host: host}, State: Unlisted, Tasks: map[*Task]bool{}}
		k.Nodes[id] = n
		k.list = nil
	}
	return n
}

// Sorted returns the agents, sorted by ID. The caller must not change the result.
func (k *Cluster) Sorted() []*Node {
	if k.list == nil {
		for _, id := range sorted.Keys(k.Nodes) {
			k.list = append(k.list, k.Nodes[id])
		}
	}
	return k.list
}

// Leaving reports whether replicas should leave the agent now.
func (n *Node) Leaving(now time.Time) bool {
	return n.State == Draining || n.Scheduled(now) && !now.Before(n.Down.Add(-MaintenanceLead))
}

// SparesJobs reports whether the agent is being drained, and its jobs may still finish.
func (n *Node) SparesJobs(now time.Time) bool {
	return n.State == Draining && now.Before(n.JobDeadline)
}

// Scheduled reports whether the agent has a maintenance that is not over.
func (n *Node) Scheduled(now time.Time) bool {
	return !n.Down.IsZero() && (n.Up.IsZero() || now.Before(n.Up))
}

// Registered reports whether the agent's attributes are known.
func (n *Node) Registered() bool { return n.State != Away && n.State != Unlisted }

// TakesTasks reports whether the agent is active, and answers. n may be nil.
func (n *Node) TakesTasks() bool { return n != nil && n.State == Active && n.Verdict == Present }

// Place returns the agent as the location of a volume.
func (n *Node) Place() volumes.Place {
	return volumes.Place{Agent: n.ID, Disk: n.Disk, Host: n.Host, Port: n.Port}
}

// describe sets the facts of the agent, and reports whether one has changed.
func (n *Node) describe(a constraint.Agent, port int32, state NodeState, u *v1.Unavailability) bool {
	samePlace := n.Host == a.Host && n.Zone == a.Zone && n.Region == a.Region
	same := samePlace && maps.Equal(n.Attributes, a.Attributes) && n.State == state
	n.Agent = a
	n.Port = port
	n.State = state
	return n.SetMaintenance(u) || !same
}

// SetMaintenance records the agent's maintenance, which may be nil.
func (n *Node) SetMaintenance(u *v1.Unavailability) (changed bool) {
	var down, up time.Time
	if u != nil {
		down = time.Unix(0, u.GetStart().GetNanoseconds())
	}
	if u.GetDuration() != nil {
		up = down.Add(time.Duration(u.GetDuration().GetNanoseconds()))
	}
	changed = !down.Equal(n.Down) || !up.Equal(n.Up)
	n.Down, n.Up = down, up
	return changed
}

// SetAgents replaces what the core knows of the agents. The list may be older than the latest offer or status, so
// it never ends a task by itself.
func (st *Store) SetAgents(list *master.Response_GetAgents) {
	k := &st.Cluster
	var changed []*Node
	listed := make(map[*Node]bool, len(k.Nodes))
	k.Largest, k.CoreCosts = nil, nil
	for _, a := range list.GetAgents() {
		info := a.GetAgentInfo()
		n := k.EnsureNode(info.GetId().GetValue(), info.GetHostname())
		listed[n] = true
		state := Active
		if a.DrainInfo != nil {
			state = Draining
		} else if !a.GetActive() || a.GetDeactivated() {
			state = Inactive
		}
		n.noteDrain(state == Draining)
		n.Total = Plain(a.GetTotalResources())
		n.DiskMB, n.Closed = roomFor(st.Config.Role, a.GetTotalResources())
		n.Others = reservedForOthers(st.Config.Role, a.GetTotalResources())
		sameDisk := n.Listed && n.Disk == a.GetDiskId()
		n.Disk, n.Listed = a.GetDiskId(), true
		n.HasGPUs = n.Total.Get("gpus") > 0
		k.Largest = k.Largest.Max(n.Total)
		facts := constraint.NewAgent(n.ID, info.GetHostname(), info.GetDomain(), info.GetAttributes())
		sameDeadline := n.JobDeadline.Equal(jobDeadline(a))
		n.JobDeadline = jobDeadline(a)
		if n.describe(facts, info.GetPort(), state, a.GetUnavailability()) || !sameDisk || !sameDeadline {
			changed = append(changed, n)
		}
		k.noteCoreCost(n)
	}
	absent := map[string]bool{}
	for _, info := range list.GetRecoveredAgents() {
		absent[k.EnsureNode(info.GetId().GetValue(), info.GetHostname()).ID] = true
	}
	for _, a := range list.GetUnreachableAgents() {
		absent[k.EnsureNode(a.GetAgentId().GetValue(), a.GetHostname()).ID] = true
	}
	k.gone = map[string]bool{}
	for _, id := range list.GetGoneAgents() {
		k.gone[id.GetValue()] = true
	}
	verdicts := verdictsOf(list)
	st.noteAwaited(list, verdicts)
	shutDown, cutOff := shutDownOf(list), cutOffOf(list)
	for _, n := range k.Sorted() {
		n.ShutDown, n.CutOff = shutDown[n.ID], cutOff[n.ID]
		state := Unlisted
		if absent[n.ID] {
			state = Away
		}
		// The removal of a silent agent is no sign of life. Its tasks stay unknown until the master has answered for them.
		isRemoved := !listed[n] && !absent[n.ID] && len(n.offers) == 0 && n.hasUnansweredTask()
		if !isRemoved && n.judge(st.Now, verdicts[n.ID]) {
			changed = append(changed, n)
		}
		if listed[n] || len(n.offers) > 0 {
			continue
		}
		if n.State != state {
			n.State = state
			changed = append(changed, n)
		}
		if state == Unlisted && len(n.Tasks) == 0 {
			st.Inventory.remove(n.ID)
			delete(k.Nodes, n.ID)
			k.list = nil
		}
	}
	k.Unheard = slices.DeleteFunc(slices.Clone(k.Sorted()), func(n *Node) bool { return n.State != Away || n.Verdict == Present })
	st.noteSilences(list)
	st.AgentsListed.Notify()
	if !k.Known {
		k.Known, k.knownAt = true, st.Now
		st.ReviveOffers()
		st.VolumeMayLeave.Notify()
		st.EachServiceAndOneOff((*Service).MarkDirty)
	}
	st.NodesChanged(changed)
}

// jobDeadline returns Node.JobDeadline for an agent.
func jobDeadline(a *master.Response_GetAgents_Agent) time.Time {
	wait := a.GetDrainInfo().GetConfig().GetJobDeadline().GetNanoseconds()
	if wait == 0 {
		return time.Time{}
	}
	return time.Unix(0, a.GetEstimatedDrainStartTime().GetNanoseconds()+wait)
}

// NodesChanged marks the services dirty that a change of these agents concerns.
func (st *Store) NodesChanged(nodes []*Node) {
	if len(nodes) == 0 {
		return
	}
	st.AgentsChanged.Notify()
	st.VolumeMayLeave.Notify()
	concerned := maps.Clone(st.Wanting)
	var lost []string
	for _, n := range nodes {
		for t := range n.Tasks {
			concerned[t.Service()] = true
			if t.masterKnowsMore() {
				lost = append(lost, t.ID)
			}
			if t.IsOrphan() { // Its grace period may begin only now, so wait for the answer.
				t.Confirmed = false
			}
		}
	}
	slices.Sort(lost)
	for _, id := range slices.Compact(lost) {
		st.Effects.Reconcile = append(st.Effects.Reconcile, st.Tasks[id].Ref())
	}
	st.askAboutAbandoned(func(agent string) bool {
		return slices.ContainsFunc(nodes, func(n *Node) bool { return n.ID == agent && n.Registered() })
	})
	st.ReviveOffers()
	st.EachServiceAndOneOff(func(s *Service) {
		if concerned[s] || s.Current.Spec.Global || s.Displaced {
			s.MarkDirty()
		}
	})
}

// masterKnowsMore reports whether a change of the task's agent can have changed the master's answer about the task.
func (t *Task) masterKnowsMore() bool {
	returned := t.Unreachable() && t.Node.State != Away
	judged := t.Node.Verdict == Unreachable && !t.Confirmed
	removed := t.Node.State == Unlisted // A leader reports no end for the tasks of an agent that it has never heard from.
	return returned || judged || removed || t.IsOrphan()
}

// hasUnansweredTask reports whether the agent has a task that the master has called neither unreachable nor unknown.
func (n *Node) hasUnansweredTask() bool {
	for t := range n.Tasks {
		if !t.Unreachable() && !t.IsOrphan() {
			return true
		}
	}
	return false
}

// noteDrain records whether a list of agents has a drain of the agent. If the drain was cancelled, its notices no longer count.
func (n *Node) noteDrain(drained bool) {
	if n.drained && !drained {
		for t := range n.Tasks {
			t.Drained = false
		}
	}
	n.drained = drained
}

// SetDraining records that an agent is drained.
func (st *Store) SetDraining(n *Node) {
	if n.State != Draining {
		n.State = Draining
		st.NodesChanged([]*Node{n})
	}
}

// OverQuota returns the first of some resources that the team's quota has no room for, or "".
func (k *Cluster) OverQuota(needs resources.Quantities) (name string) {
	for _, q := range needs {
		if limit, ok := k.Quota.Limit[q.Name]; ok && k.Quota.Consumed[q.Name]+q.Amount > limit {
			return q.Name
		}
	}
	return ""
}

// ReservedForOther reports whether a resource is reserved for a role that is neither this one nor above it.
func ReservedForOther(role string, r *v1.Resource) bool {
	owner := r.GetRole()
	if stack := r.GetReservations(); len(stack) > 0 {
		owner = stack[len(stack)-1].GetRole()
	}
	return owner != "*" && owner != "" && !resources.Within(role, owner)
}

func reservedForOthers(role string, total []*v1.Resource) resources.Quantities {
	var others []*v1.Resource
	for _, r := range total {
		if ReservedForOther(role, r) {
			others = append(others, r)
		}
	}
	return Plain(others)
}

// roomFor returns the disk of an agent that a role may use. closed is set if all its CPUs, or all its disk, are reserved for others.
func roomFor(role string, total []*v1.Resource) (diskMB int64, closed bool) {
	open, reserved := map[string]float64{}, map[string]bool{}
	for _, r := range total {
		if ReservedForOther(role, r) {
			reserved[r.GetName()] = true
		} else if r.Revocable == nil {
			open[r.GetName()] += r.GetScalar().GetValue()
		}
	}
	allReserved := func(name string) bool { return reserved[name] && open[name] == 0 }
	return int64(min(open["disk"], 1<<40)), allReserved("cpus") || allReserved("disk")
}

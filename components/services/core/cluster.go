package core

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources"
	"mezzo/components/services/placement"
	"mezzo/internal/sorted"
)

// maintenanceLead is how long before a machine's maintenance its replicas move.
const maintenanceLead = 15 * time.Minute

// cluster is what the core knows of the agents.
type cluster struct {
	nodes map[string]*node // by ID: the agents that the master lists, and those that have a task
	list  []*node          // the same, sorted by ID; nil if it must be made again
	known bool             // an Agents event has arrived
	// awaiting is set while the record awaitingKey exists, and wasAwaiting is set if it existed when this Core started.
	awaiting, wasAwaiting bool
	// largest has, for each resource, the most that one agent has.
	largest resources.Quantities
	offered []*node // the nodes that have offers
	silent  []*node // the nodes whose field silence is set
	unheard []*node // the nodes that were away in the last list of agents, with a verdict other than present; sorted by ID
	quota   Quota
	// growing has the tasks whose resize waits for an offer of their agent.
	growing map[*task]bool
	// strays has the live tasks that the records lack, by the IDs of agent and task. No set is empty.
	strays map[string]map[string]bool
	// abandoned has the agent of each lost task whose volume a user has given up, by task ID. See orphan.go.
	abandoned map[string]string
	transfers transfers // the volumes that are on their way to an agent
	effort    effort    // the steps that the current Flush or read has spent searching for agents
	turns     groupTurns
}

// nodeState says whether an agent takes tasks. Its text completes "the agent is".
type nodeState string

const (
	active   nodeState = "active"
	inactive nodeState = "deactivated, sick or disconnected"
	draining nodeState = "drained"
	away     nodeState = "unreachable"
	unlisted nodeState = "gone"
)

// node is one agent.
type node struct {
	placement.Agent
	presence
	silence silence // see lease.go
	port    int32   // of its HTTP API; with Host, it identifies the agent across IDs
	state   nodeState
	total   resources.Quantities // at least what it has ever offered
	gpus    bool                 // total has some
	// diskMB and closed are the results of roomFor.
	diskMB int64
	closed bool
	// down and up are the start and the end of its maintenance. down is zero if there is none, up if it has no end.
	down, up time.Time
	// noNetwork says why it has no cluster network. That counts until noNetworkUntil.
	noNetwork      string
	noNetworkUntil time.Time

	tasks map[*task]bool       // the tenant's, also lost ones
	used  resources.Quantities // by these tasks

	// offers, launches and resizes are empty between two calls of Flush, except for new offers.
	offers   []*v1.Offer
	launches []Launch
	resizes  []Resize
	// free holds the unused resources of the offers. Flush keeps it, to explain why a task waits.
	free       resources.Quantities
	offeredAt  time.Time
	offeredMem resources.Scalar // of its latest offers
}

// node returns the agent with that ID, and adds it if it is unknown.
func (k *cluster) node(id, host string) *node {
	n := k.nodes[id]
	if n == nil {
		n = &node{Agent: placement.Agent{ID: id, Host: host}, state: unlisted, tasks: map[*task]bool{}}
		k.nodes[id] = n
		k.list = nil
	}
	return n
}

func (k *cluster) sorted() []*node {
	if k.list == nil {
		for _, id := range sorted.Keys(k.nodes) {
			k.list = append(k.list, k.nodes[id])
		}
	}
	return k.list
}

// leaving reports whether replicas should leave the agent now.
func (n *node) leaving(now time.Time) bool {
	return n.state == draining || n.scheduled(now) && !now.Before(n.down.Add(-maintenanceLead))
}

// scheduled reports whether the agent has a maintenance that is not over.
func (n *node) scheduled(now time.Time) bool {
	return !n.down.IsZero() && (n.up.IsZero() || now.Before(n.up))
}

// registered reports whether the agent's attributes are known.
func (n *node) registered() bool { return n.state != away && n.state != unlisted }

// describe sets the facts of the agent, and reports whether one has changed.
func (n *node) describe(a placement.Agent, port int32, state nodeState, u *v1.Unavailability) bool {
	same := n.Host == a.Host && n.Zone == a.Zone && n.Region == a.Region && maps.Equal(n.Attributes, a.Attributes) && n.state == state
	n.Agent = a
	n.port = port
	n.state = state
	return n.setMaintenance(u) || !same
}

func (n *node) setMaintenance(u *v1.Unavailability) (changed bool) {
	var down, up time.Time
	if u != nil {
		down = time.Unix(0, u.GetStart().GetNanoseconds())
	}
	if u.GetDuration() != nil {
		up = down.Add(time.Duration(u.GetDuration().GetNanoseconds()))
	}
	changed = !down.Equal(n.down) || !up.Equal(n.up)
	n.down, n.up = down, up
	return changed
}

// setAgents replaces what the core knows of the agents. The list may be older than the latest offer or status, so
// it never ends a task by itself.
func (c *Core) setAgents(list *master.Response_GetAgents) {
	k := &c.cluster
	var changed []*node
	listed := make(map[*node]bool, len(k.nodes))
	k.largest = nil
	for _, a := range list.GetAgents() {
		info := a.GetAgentInfo()
		n := k.node(info.GetId().GetValue(), info.GetHostname())
		listed[n] = true
		state := active
		if a.DrainInfo != nil {
			state = draining
		} else if !a.GetActive() || a.GetDeactivated() {
			state = inactive
		}
		n.total = plain(a.GetTotalResources())
		n.diskMB, n.closed = roomFor(c.cfg.Role, a.GetTotalResources())
		n.gpus = n.total.Get("gpus") > 0
		k.largest = k.largest.Max(n.total)
		facts := placement.NewAgent(n.ID, info.GetHostname(), info.GetDomain(), info.GetAttributes())
		if n.describe(facts, info.GetPort(), state, a.GetUnavailability()) {
			changed = append(changed, n)
		}
	}
	absent := map[string]bool{}
	for _, info := range list.GetRecoveredAgents() {
		absent[k.node(info.GetId().GetValue(), info.GetHostname()).ID] = true
	}
	for _, a := range list.GetUnreachableAgents() {
		absent[k.node(a.GetAgentId().GetValue(), a.GetHostname()).ID] = true
	}
	verdicts := verdictsOf(list)
	noteAwaited(c, list, verdicts)
	for _, n := range k.sorted() {
		if n.judge(c.now, verdicts[n.ID]) {
			changed = append(changed, n)
		}
		state := unlisted
		if absent[n.ID] {
			state = away
		}
		if listed[n] || len(n.offers) > 0 {
			continue
		}
		if n.state != state {
			n.state = state
			changed = append(changed, n)
		}
		if state == unlisted && len(n.tasks) == 0 {
			delete(k.nodes, n.ID)
			k.list = nil
		}
	}
	k.unheard = slices.DeleteFunc(slices.Clone(k.sorted()), func(n *node) bool { return n.state != away || n.verdict == present })
	noteSilences(c, list)
	c.keeper.Changed()
	if !k.known {
		k.known, c.stale = true, true
		reviewSoon(c)
		c.eachServiceAndOneOff((*service).unsettle)
	}
	c.nodesChanged(changed)
}

// nodesChanged settles the services that a change of these agents concerns.
func (c *Core) nodesChanged(nodes []*node) {
	if len(nodes) == 0 {
		return
	}
	c.keeper.Changed()
	c.line.gangs.surveyor.changes++
	reviewSoon(c)
	concerned := maps.Clone(c.wanting)
	var lost []string
	for _, n := range nodes {
		for t := range n.tasks {
			concerned[t.slot.service] = true
			if t.unreachable() && n.state != away || n.verdict == unreachable && !t.confirmed || !t.Orphaned.IsZero() { // The master knows more now.
				lost = append(lost, t.ID)
			}
			if !t.Orphaned.IsZero() { // Its grace period may begin only now, so wait for the answer.
				t.confirmed = false
			}
		}
	}
	slices.Sort(lost)
	for _, id := range slices.Compact(lost) {
		c.effects.Reconcile = append(c.effects.Reconcile, c.tasks[id].ref())
	}
	askAboutAbandoned(c, func(agent string) bool {
		return slices.ContainsFunc(nodes, func(n *node) bool { return n.ID == agent && n.registered() })
	})
	c.stale = true
	c.eachServiceAndOneOff(func(s *service) {
		if concerned[s] || s.current.spec.Global || s.displaced {
			s.unsettle()
		}
	})
}

func (c *Core) addOffers(offers []*v1.Offer) {
	k := &c.cluster
	var changed []*node
	for _, o := range offers {
		n := k.node(o.GetAgentId().GetValue(), o.GetHostname())
		port := n.port
		if port == 0 {
			port = o.GetUrl().GetAddress().GetPort()
		}
		if n.describe(placement.NewAgent(n.ID, o.GetHostname(), o.GetDomain(), o.GetAttributes()), port, active, o.GetUnavailability()) {
			changed = append(changed, n)
		}
		if len(n.offers) == 0 {
			k.offered = append(k.offered, n)
			n.free = nil
		}
		n.offers = append(n.offers, o)
		n.offeredAt = c.now
		n.free = n.free.Add(plain(o.GetResources()))
		n.offeredMem = n.free.Get("mem")
		if !n.total.Contains(n.free) {
			n.total = n.total.Max(n.free)
			k.largest = k.largest.Max(n.total)
		}
	}
	c.nodesChanged(changed)
}

func (k *cluster) rescind(id string) {
	for i, n := range k.offered {
		at := slices.IndexFunc(n.offers, func(o *v1.Offer) bool { return o.GetId().GetValue() == id })
		if at < 0 {
			continue
		}
		n.free = n.free.Minus(plain(n.offers[at].GetResources()))
		n.offers = slices.Delete(n.offers, at, at+1)
		if len(n.offers) == 0 {
			k.offered = slices.Delete(k.offered, i, i+1)
		}
		return
	}
}

func (k *cluster) dropOffers() {
	for _, n := range k.offered {
		n.offers, n.launches, n.resizes = nil, nil, nil
	}
	k.offered = nil
}

// answerInverse accepts an inverse offer if the core will move all its tasks off the agent.
func (c *Core) answerInverse(offers []*v1.InverseOffer) {
	var changed []*node
	for _, o := range offers {
		// One that names resources is no maintenance: it announces a preemption, after which the core replaces the task.
		leaves := len(o.GetResources()) == 0
		if n := c.cluster.nodes[o.GetAgentId().GetValue()]; n != nil && leaves {
			if n.setMaintenance(o.GetUnavailability()) {
				changed = append(changed, n)
			}
			for t := range n.tasks {
				leaves = leaves && (t.movable(t.version) || t.version.spec.Global || leavesWithVolumes(t))
			}
		}
		if leaves {
			c.effects.AcceptInverse = append(c.effects.AcceptInverse, o.GetId().GetValue())
		} else {
			c.effects.DeclineInverse = append(c.effects.DeclineInverse, o.GetId().GetValue())
		}
	}
	c.nodesChanged(changed)
}

// The core counts revocable CPUs and memory under these names, which no resource of an agent can have.
const (
	revocablePrefix = "revocable "
	revocableCPUs   = revocablePrefix + "cpus"
	revocableMem    = revocablePrefix + "mem"
)

// plain sums the resources that tasks can take: scalars that are not volumes. Of revocable ones, only CPUs and memory count.
func plain(list []*v1.Resource) (sum resources.Quantities) {
	for _, r := range list {
		amount := resources.Scalar(math.Round(r.GetScalar().GetValue() * 1000))
		r = renameRevocable(r)
		if amount > 0 && r.Disk == nil && r.Shared == nil && r.Revocable == nil {
			sum = sum.Add(resources.Quantities{{Name: r.GetName(), Amount: amount}})
		}
	}
	return sum
}

// pooled returns one offer with the resources of all offers of the agent.
func (n *node) pooled() *v1.Offer {
	all := &v1.Offer{}
	for _, o := range n.offers {
		for _, r := range o.GetResources() {
			all.Resources = append(all.Resources, renameRevocable(r))
		}
	}
	return all
}

// renameRevocable returns revocable CPUs or memory as a plain resource with revocablePrefix, and any other resource as it is.
func renameRevocable(r *v1.Resource) *v1.Resource {
	if r.Revocable != nil && (r.GetName() == "cpus" || r.GetName() == "mem") {
		r = proto.CloneOf(r)
		r.Name, r.Revocable = new(revocablePrefix+r.GetName()), nil
	}
	return r
}

// restoreRevocable undoes renameRevocable in place.
func restoreRevocable(list []*v1.Resource) []*v1.Resource {
	for _, r := range list {
		if name, ok := strings.CutPrefix(r.GetName(), revocablePrefix); ok {
			r.Name, r.Revocable = &name, &v1.Resource_RevocableInfo{}
		}
	}
	return list
}

package allocator

import (
	"fmt"
	"math/rand/v2"

	"mezzo/allocator/sorter"
	"mezzo/api/ids"
	"mezzo/internal/bitset"
	"mezzo/internal/errs"
	"mezzo/internal/minheap"
	"mezzo/internal/slots"
	"mezzo/resources"
	"mezzo/resources/quota"
)

// Allocator decides which framework is offered which resources. See the package comment.
type Allocator struct {
	cfg  Config     // the settings; never changed after New
	rand *rand.Rand // the only source of chance, seeded by Config.Seed

	// agents has each agent by its ID, agentList the same agents in the order of the
	// last shuffle.
	agents    map[ids.AgentID]*agent
	agentList []*agent
	// agentsUsed is the number of agents on which a framework has an allocation, for frameworks that are
	// registered here and for others. Zero entries are deleted.
	agentsUsed map[ids.FrameworkID]int

	frameworks map[ids.FrameworkID]*framework // the registered frameworks
	requesting int                            // number of frameworks with pending requests

	// roles has each role with at least one client, by its path. roleOrder has the
	// same roles by share; a role is active there if one of its clients is.
	roles     map[string]*role
	roleOrder sorter.Sorter[*role]

	// clients has each client at its index; unused indexes are nil. activeClients are
	// the indexes of those with client.active set.
	clients       slots.Slots[*client]
	activeClients bitset.Set
	// constraints has each constraint that at least one client has, by its key.
	constraints map[string]*constraint

	// expiries has an entry for each refusal that some client made, the earliest end
	// first. Entries of refusals that were cleared early stay until they are popped,
	// or until there are purgeAt entries: then they are removed.
	expiries minheap.Heap[expiry]
	purgeAt  int
	// lastGeneration is the newest client.generation.
	lastGeneration uint64

	// totals is the sum of all agents' totals: shares are fractions of it.
	totals *sorter.Totals
	// nonRevocable is the same without revocable resources: what can be guaranteed.
	nonRevocable resources.Quantities
	// counterBound is the sum of all agent.counterBound. It never overflows.
	counterBound resources.Quantities
	// freeUnreserved is the sum of all agent.unreserved, in the dimensions of the ledger.
	freeUnreserved resources.Amounts
	// splittable is the number of agents with maxParts above 0.
	splittable int

	// ledger has the roles' quotas, and what they consume.
	ledger *quota.Ledger

	// eligibilityVersion grows when a client may have become eligible for agents that
	// did not change themselves: it became active, or a quota leaves it more. See
	// agent.skipVersion.
	eligibilityVersion uint64

	cycle                          // the state of the current Allocate
	visitRole   func(*role) bool   // searches the role's clients; reports whether to go on
	visitClient func(*client) bool // the method visit
}

// New returns an allocator without agents and frameworks.
func New(cfg Config) (*Allocator, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("allocator: %w", err)
	}
	random := rand.New(rand.NewPCG(cfg.Seed, 0))
	totals := sorter.NewTotals(cfg.FairSharingExcludedResourceNames...)
	a := &Allocator{
		cfg:         cfg,
		rand:        random,
		agents:      map[ids.AgentID]*agent{},
		agentsUsed:  map[ids.FrameworkID]int{},
		frameworks:  map[ids.FrameworkID]*framework{},
		roles:       map[string]*role{},
		totals:      totals,
		roleOrder:   newSorter[*role](cfg.RoleSorter, totals, random),
		constraints: map[string]*constraint{},
		ledger:      quota.NewLedger(),
		expiries:    minheap.New(earlier),

		eligibilityVersion: 1, // 0 stands for "look at this agent", see agent.skipVersion
	}
	// Made once: making them for each search would cost a tenth of a cycle.
	a.visitClient = a.visit
	a.visitRole = func(r *role) bool {
		r.order.Order()(a.visitClient)
		return a.search.client == nil
	}
	return a, nil
}

// newSorter returns the sorter that the configuration names.
func newSorter[T any](name string, t *sorter.Totals, r *rand.Rand) sorter.Sorter[T] {
	if name == "random" {
		return sorter.NewRandom[T](t, r)
	}
	return sorter.NewDRF[T](t)
}

// SetWeight sets the weight of a role, in thousandths. A role of twice the weight gets
// twice the resources of its siblings. The role need not exist: the weight holds as
// soon as it does.
func (a *Allocator) SetWeight(roleName string, weight uint32) error {
	if err := resources.ValidateRole(roleName); err != nil {
		return fmt.Errorf("set weight: %w", err)
	}
	if weight == 0 {
		return fmt.Errorf("set weight of role %q: it is 0: %w", roleName, errs.Invalid)
	}
	a.roleOrder.SetWeight(roleName, weight)
	return nil
}

// agent returns the agent with this ID, or errs.NotFound.
func (a *Allocator) agent(id ids.AgentID) (*agent, error) { return find(a.agents, "agent", id) }

// framework returns the framework with this ID, or errs.NotFound.
func (a *Allocator) framework(id ids.FrameworkID) (*framework, error) {
	return find(a.frameworks, "framework", id)
}

func find[K ~string, V any](m map[K]*V, what string, id K) (*V, error) {
	if v := m[id]; v != nil {
		return v, nil
	}
	return nil, fmt.Errorf("%s %s: %w", what, id, errs.NotFound)
}

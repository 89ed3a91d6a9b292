package core

import (
	"net/netip"
	"time"

	"mezzo/allocator"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/routes"
	"mezzo/internal/clock"
	"mezzo/master/policy"
)

// Config holds the settings of a Core. Fields that come from a command-line flag are named after it;
// for example, AgentPingTimeout is --agent_ping_timeout.
type Config struct {
	Master    *v1.MasterInfo // describes this master; every ID that the core assigns begins with this master's ID
	Release   string         // the release of this program, recorded with the features that the registry uses
	Heartbeat time.Duration  // the interval that SUBSCRIBED announces; the shell sends heartbeats
	Clock     clock.Watch    // what the process knows about the steps of its clock when the term begins

	AllocationInterval       time.Duration // time between two offer cycles over all agents
	OfferTimeout             time.Duration // how long an offer may stay unanswered before it is rescinded; 0: no timeout
	AgentPingTimeout         time.Duration // time between two pings of an agent
	MaxAgentPingTimeouts     int           // how many pings in a row an agent may leave unanswered
	MaxUsageSamplesPerSecond int           // how many task samples all agents together may send per second; 0: no limit

	// AgentLostTimeout is the silence after which an agent counts as lost; 0 means never. See package presence.
	AgentLostTimeout time.Duration

	// ContendedOfferTimeout is how long an offer may stay unanswered while another framework waits for its
	// resources. If it or OfferTimeout is 0, only OfferTimeout applies.
	ContendedOfferTimeout time.Duration
	// ShareByUser lets the frameworks of one user compete as one within a role.
	ShareByUser bool

	// ProofKey authenticates launches (see package proof). All masters have the same one. If it is empty,
	// as in an open cluster, the master believes whatever agents report.
	ProofKey []byte

	RootSubmissions bool     // Frameworks may run as root.
	Roles           []string // the only roles that may be used; empty: any role

	NetworkRange      netip.Prefix      // the addresses of the cluster network; see routing.Config
	NetworkEncryption routes.Encryption // see routing.Config
	MasterNetworks    []netip.Prefix    // the networks of the masters' machines, which a chosen range avoids

	Allocator allocator.Config         // the allocator's settings
	Weights   map[string]policy.Weight // the roles' weights, used only if the registry has none

	AgentReregisterTimeout    time.Duration // how long agents may take to reregister after a failover; 0: see awaitAgents
	RecoveryAgentRemovalLimit float64       // the master stops leading if a larger fraction (0 to 1) of agents misses that timeout
	AgentRemovalGap           time.Duration // minimum time between two removals of unresponsive agents; 0: none
	RegistryGCInterval        time.Duration // time between two searches for agents past RegistryMaxAgentAge
	RegistryMaxAgentAge       time.Duration // how long an unreachable or gone agent is remembered

	Limits ledger.Settings // the limits of accounts that differ from their defaults

	MaxCompletedFrameworks          int // how many completed frameworks are remembered
	MaxCompletedTasksPerFramework   int // how many completed tasks are remembered for each framework
	MaxUnreachableTasksPerFramework int // how many unreachable tasks are remembered for each framework
	RegistryMaxAgentCount           int // how many unreachable agents are remembered; gone agents have the same limit
	MaxTaskMemory                   int // how many bytes all completed and unreachable tasks may take; 0: workload.DefaultMaxMemory
}

// isClosed reports whether the cluster is closed, so that callers can't make up principals.
func (c *Config) isClosed() bool { return len(c.ProofKey) > 0 }

// usageInterval returns the interval between usage reports that keeps a cluster with the given
// number of tasks within MaxUsageSamplesPerSecond. It returns 0 if there is no limit.
func (c *Config) usageInterval(tasks int) time.Duration {
	if c.MaxUsageSamplesPerSecond == 0 {
		return 0
	}
	return time.Duration(tasks) * time.Second / time.Duration(c.MaxUsageSamplesPerSecond)
}

// agentTimeout returns how long an agent may be unresponsive or disconnected before it is marked
// unreachable.
func (c *Config) agentTimeout() time.Duration {
	return c.AgentPingTimeout * time.Duration(c.MaxAgentPingTimeouts)
}

package routes

import "net/netip"

// Listing is the JSON of the masters' /network: the part of the cluster network that the caller may see.
type Listing struct {
	Range        netip.Prefix    `json:"range"`
	Used         []netip.Prefix  `json:"used"` // the parts of Range that agents route
	ServiceRange netip.Prefix    `json:"service_range"`
	MaxSubnets   int             `json:"max_subnets"`
	Encryption   string          `json:"encryption"` // of the traffic between agents: "on", "off", "unavailable" or "undecided"
	Subnets      []ListedSubnet  `json:"subnets"`    // sorted by address
	Services     []ListedService `json:"services"`   // sorted by principal, role and name
	Addresses    []ListedAddress `json:"addresses"`  // sorted by address
	Ports        []ListedPort    `json:"ports"`      // sorted by number
	Reserved     []ReservedPorts `json:"reserved"`   // sorted by number
	Problems     []ListedProblem `json:"problems"`   // sorted by port and text
	// Firewalls has the connected agents whose firewall closes some ports, sorted by their first host name.
	Firewalls []ListedFirewall `json:"firewalls"`
}

// ListedProblem is a problem of connected agents.
type ListedProblem struct {
	Text     string   `json:"text"`               // it names the fix
	Agents   []string `json:"agents"`             // the host names of all agents that have it, sorted
	Port     uint16   `json:"port,omitempty"`     // the port that they don't forward; 0 if it is not about one port
	Protocol string   `json:"protocol,omitempty"` // that of Port
}

// ReservedPorts is a range of ports that tasks can't publish.
type ReservedPorts struct {
	First    uint64 `json:"first"`
	Last     uint64 `json:"last"`
	Protocol string `json:"protocol,omitempty"` // "tcp" or "udp"; empty for both
	For      string `json:"for"`                // what needs them, such as "ssh" or ForOffers
}

// ForOffers marks the ports that at least one agent offers to tasks. They can't be published on all agents, but on
// a single one that does not offer them.
const ForOffers = "the agents' offers"

// ListedTenant names the owner of a service, an address or a port.
type ListedTenant struct {
	Team      string `json:"team,omitempty"` // empty if it belongs to a framework's account
	Principal string `json:"principal"`
	Role      string `json:"role"`
}

// ListedNetwork is a network, with the short names that a task or a service has there.
type ListedNetwork struct {
	Name    string   `json:"name"`
	Aliases []string `json:"aliases,omitempty"`
}

// ListedSubnet is the subnet of an agent.
type ListedSubnet struct {
	Subnet   netip.Prefix `json:"subnet"`
	AgentID  string       `json:"agent_id"`
	Hostname string       `json:"hostname,omitempty"` // empty unless the agent is registered
	Host     netip.Addr   `json:"host"`               // the address of its machine
	State    string       `json:"state"`              // "active", "unreachable" or "gone"
}

// ListedService is a service.
type ListedService struct {
	ListedTenant
	Name     string          `json:"name"`
	Address  netip.Addr      `json:"address"`
	Networks []ListedNetwork `json:"networks"`
	Tasks    int             `json:"tasks"` // those that have not ended
	Ready    int             `json:"ready"` // those among them that are ready, and not suspect
}

// The states of a ListedAddress.
const (
	StateNotReady = "not ready" // it is starting, unhealthy or being killed, or it is an executor
	StateReady    = "ready"
	StateSuspect  = "suspect" // it is ready, but its agent is silent
	StateEnded    = "ended"   // the task has ended, and its container is being removed
)

// ListedAddress is a task or an executor that has an address.
type ListedAddress struct {
	ListedTenant
	Address     netip.Addr      `json:"address"`
	State       string          `json:"state"`
	FrameworkID string          `json:"framework_id"`
	TaskID      string          `json:"task_id,omitempty"`
	ExecutorID  string          `json:"executor_id,omitempty"`
	Name        string          `json:"name,omitempty"`
	AgentID     string          `json:"agent_id"`
	Hostname    string          `json:"hostname,omitempty"`
	Service     string          `json:"service,omitempty"`
	Networks    []ListedNetwork `json:"networks"`
}

// ListedPort is a published port, of all agents or of one.
type ListedPort struct {
	ListedTenant
	Port     uint16 `json:"port"`
	Protocol string `json:"protocol"`           // "tcp" or "udp"
	IP       string `json:"ip,omitempty"`       // the only address of the machine that has the port
	Site     string `json:"site,omitempty"`     // the host name that the agents' reverse proxies serve on the port
	AgentID  string `json:"agent_id,omitempty"` // empty if all agents have the port
	Hostname string `json:"hostname,omitempty"`
	Target   uint16 `json:"target"`
	Holder   string `json:"holder"`            // as in `service "web"`
	Service  string `json:"service,omitempty"` // the name of the holder, if that is a service
	Ready    int    `json:"ready"`             // the number of its backends that are not suspect
	Kept     bool   `json:"kept,omitempty"`    // its service has no task now, so Target and Service are unknown
}

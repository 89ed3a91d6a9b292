// Package request describes what a task asks of the network: the networks that it joins, its names, its
// service and its ports. It reads that from the messages of the v1 API, and writes it into them. Masters,
// agents and clients all use it, so they agree on what a task means. The package is pure.
//
// A framework asks with these fields:
//
//	network_infos[].name            mezzo, mezzo/NAME, or the name of a CNI network; see also MesosBridge
//	network_infos[].labels          mezzo.alias=NAME and mezzo.internal=true
//	network_infos[].port_mappings   ports of the task's own agent
//	docker.network                  BRIDGE is mezzo; USER takes the names from network_infos
//	docker.parameters               network, network-alias and publish, as in docker run
//	labels                          mezzo.service, mezzo.publish and mezzo.publish_local
//	                                mezzo.project, mezzo.project_names, mezzo.hostname and mezzo.round_robin
//	discovery                       name, like mezzo.service; the label mezzo.publish=PORT on a port
//
// A task that uses none of them stays on the host's network. So does a task that only has a DiscoveryInfo,
// because many frameworks set one for every task.
//
//mezzo:pure package
package request

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
)

// Default is the name of a tenant's default network. Its other networks are Default + "/" + NAME.
const Default = "mezzo"

// Unavailable is part of the message of a task that has not started because its agent can't be in the cluster network at all.
const Unavailable = "the agent has no cluster network"

// UnavailableError returns the error for such a task, with the code reasons.NoClusterNetwork.
func UnavailableError(cause error) error {
	return reasons.With(reasons.NoClusterNetwork, fmt.Errorf("%s: %w", Unavailable, cause))
}

// The labels with which a task asks. All but LabelService can be repeated.
const (
	LabelService      = "mezzo.service"       // of a task: NAME
	LabelPublish      = "mezzo.publish"       // of a task: PORT:TARGET[/udp], or HOST:443:TARGET; of a port in DiscoveryInfo: PORT
	LabelPublishLocal = "mezzo.publish_local" // of a task: [IP:]PORT:TARGET[/udp]
	LabelAlias        = "mezzo.alias"         // of a NetworkInfo: NAME
	LabelInternal     = "mezzo.internal"      // of a NetworkInfo: true
)

// The labels of a task that decide what names mean. They count only in mezzo networks. Only LabelHostname can be repeated.
const (
	LabelProject      = "mezzo.project"       // NAME
	LabelProjectNames = "mezzo.project_names" // NAME,NAME,…
	LabelHostname     = "mezzo.hostname"      // NAME
	LabelRoundRobin   = "mezzo.round_robin"   // true
)

// AddressVariables is a variable of a task that lists others, with commas. The agent sets those to the task's own address.
const AddressVariables = "MEZZO_ADDRESS_VARIABLES"

// Limits of one Request.
const (
	MaxNetworks = 16  // mezzo and CNI networks together
	MaxAliases  = 16  // in one network
	MaxPorts    = 256 // of all scopes and networks together
	MaxName     = 128 // bytes in the name of a network, an alias or a service

	MaxHostnames    = 4
	MaxProjectNames = 256
)

// Request is what one task or container asks for. The zero value is the host's network.
type Request struct {
	// Networks are the tenant's own networks that it joins. It has one interface and one address for all.
	Networks []Network
	// CNI are the site's networks that it joins, with one interface each.
	CNI []CNINetwork
	// LoopbackOnly asks for a namespace with no other device. All other fields are then empty.
	LoopbackOnly bool

	// Service is the tenant's service of which the task is a backend, in lower case; empty if there is none.
	// It needs Networks.
	Service string
	// Ports are the ports of agents that lead to the task's address in Networks.
	Ports []Port

	Naming // it is empty without Networks
}

// Network is a task's membership in one of its tenant's networks.
type Network struct {
	Name    string   // Default, or Default + "/" + NAME
	Aliases []string // short names in this network, in lower case
	// Internal is true if the network gives the task no way out; see Request.Confined.
	Internal bool
}

// CNINetwork is a task's membership in a network that CNI plugins build.
type CNINetwork struct {
	Name      string
	Ports     []Port          // for the plugins to map; all have the scope Mapped
	Addresses []netip.Addr    // the addresses that it asks for; usually none
	Info      *v1.NetworkInfo // the framework's description, which plugins may read; nil if there is none
}

// OnHost reports whether the task shares the host's network.
func (r Request) OnHost() bool { return !r.LoopbackOnly && !r.Connected() }

// Connected reports whether the task joins a mezzo network or a CNI network.
func (r Request) Connected() bool { return len(r.Networks) > 0 || len(r.CNI) > 0 }

// Guarded reports whether the task is in mezzo networks only. Its host then drops the packets that it forges, and
// it sees no packets of others, so raw sockets give it no power.
func (r Request) Guarded() bool { return len(r.Networks) > 0 && len(r.CNI) == 0 }

// Confined reports whether the task is in internal networks only. It then reaches nothing but their tasks and services.
func (r Request) Confined() bool {
	return r.Guarded() && !slices.ContainsFunc(r.Networks, func(n Network) bool { return !n.Internal })
}

// NetworkNames returns the names of r.Networks.
func (r Request) NetworkNames() []string {
	var names []string
	for _, n := range r.Networks {
		names = append(names, n.Name)
	}
	return names
}

// IsMezzo reports whether name belongs to one of a tenant's own networks, and not to a CNI network.
func IsMezzo(name string) bool { return name == Default || strings.HasPrefix(name, Default+"/") }

// Named returns the full name of a tenant's network: "mezzo/back" for "back".
func Named(name string) string { return Default + "/" + name }

// Tenant returns the name of the tenant that owns the networks and services of a task. It is unambiguous,
// because a role can't contain a space.
func Tenant(role, principal string) string { return role + " " + principal }

// SplitTenant reverses Tenant. A role has no spaces.
func SplitTenant(tenant string) (role, principal string) {
	role, principal, _ = strings.Cut(tenant, " ")
	return role, principal
}

// Validate checks r's names, ports and limits. The functions that return a Request have already called it.
//
// Errors: errs.Invalid.
func (r Request) Validate() error {
	switch n := len(r.Networks) + len(r.CNI); {
	case n > MaxNetworks:
		return invalid("%d networks are too many, the limit is %d", n, MaxNetworks)
	case r.LoopbackOnly && n > 0:
		return invalid("the network none can't be combined with another network")
	case len(r.Networks) == 0 && (r.Service != "" || len(r.Ports) > 0):
		return invalid("a service or a published port needs the network %s or %s/NAME: add one to network_infos", Default, Default)
	}
	if err := r.validateNetworks(); err != nil {
		return err
	}
	if err := r.Naming.validate(); err != nil {
		return err
	}
	if r.Service != "" {
		if err := CheckName("service", r.Service); err != nil {
			return err
		}
	}
	ports := slices.Clone(r.Ports)
	for _, n := range r.CNI {
		ports = append(ports, n.Ports...)
	}
	return validatePorts(ports)
}

func (r Request) validateNetworks() error {
	names := r.NetworkNames()
	for _, n := range r.Networks {
		if !IsMezzo(n.Name) {
			return invalid("network %.60q: want %s or %s/NAME", n.Name, Default, Default)
		}
		if len(n.Aliases) > MaxAliases {
			return invalid("network %.60q: %d aliases are too many, the limit is %d", n.Name, len(n.Aliases), MaxAliases)
		}
		for _, alias := range n.Aliases {
			if err := CheckName("alias", alias); err != nil {
				return err
			}
		}
	}
	for _, n := range r.CNI {
		if IsMezzo(n.Name) {
			return invalid("network %.60q is not a CNI network", n.Name)
		}
		names = append(names, n.Name)
	}
	for i, name := range names {
		if err := CheckNetworkName(name); err != nil {
			return err
		}
		if slices.Contains(names[:i], name) {
			return invalid("network %q is listed twice", name)
		}
	}
	return nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Unsupported)...)
}

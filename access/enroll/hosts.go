package enroll

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
)

// hostIndex finds the registered agents by host name and by IP address. It is safe for concurrent use.
type hostIndex struct {
	mu      sync.Mutex
	agents  map[string][]Member // keyed by normalizeHost
	expires time.Time
}

// indexAgePerMember is how long a hostIndex is used, for each machine in it: a second for 10,000 agents.
// Reading them for each request would take too long when they all join at once.
const indexAgePerMember = 100 * time.Microsecond

// agentsAt returns the agents that have a host name or IP address, and are not revoked. It includes those
// that are away.
//
// Errors: errs.Unavailable.
func (g *Registrar) agentsAt(ctx context.Context, host string) ([]Member, error) {
	x := &g.hosts
	x.mu.Lock()
	defer x.mu.Unlock()
	if now := time.Now(); !now.Before(x.expires) {
		members, err := g.members(ctx)
		if err != nil {
			return nil, err
		}
		x.agents = map[string][]Member{}
		x.expires = now.Add(time.Duration(len(members)) * indexAgePerMember)
		for _, m := range members {
			if m.Kind != authority.Agent || m.Left && !m.Away {
				continue
			}
			for _, key := range slices.Compact([]string{normalizeHost(m.Name), normalizeHost(m.IP)}) {
				x.agents[key] = append(x.agents[key], m)
			}
		}
	}
	a := g.Authority()
	return slices.DeleteFunc(slices.Clone(x.agents[normalizeHost(host)]), func(m Member) bool { return a.Revoked(m.ID) }), nil
}

// checkNames returns an error if the machine with an ID, which joins from remoteAddr, asks for the host name of
// an agent on another host. Agents that share a host may share its name; the leader then compares their ports.
//
// Errors: errs.Invalid; errs.Unavailable.
func (g *Registrar) checkNames(ctx context.Context, id string, names []string, remoteAddr string) error {
	clientIP, _, _ := net.SplitHostPort(remoteAddr)
	if net.ParseIP(clientIP).IsLoopback() || len(names) > authority.MaxNames { // Sign rejects too many names
		return nil
	}
	for _, name := range names {
		holders, err := g.agentsAt(ctx, name)
		if errors.Is(err, errStarting) {
			return nil // the leader checks the name again when the agent registers
		}
		if err != nil {
			return err
		}
		if slices.ContainsFunc(holders, func(m Member) bool { return m.ID == id }) {
			continue
		}
		for _, m := range holders {
			if normalizeHost(m.Name) == normalizeHost(name) && normalizeHost(m.IP) != normalizeHost(clientIP) {
				return fmt.Errorf("the name %s is in use by machine %s at %s; if this machine replaces it, run `mezzo admin authority revoke %s`; "+
					"otherwise give this agent another --hostname: %w", name, m.ID, m.IP, m.ID, errs.Invalid)
			}
		}
	}
	return nil
}

// MachinesAt returns the machine ID of the agent at a host name or IP address. If agent is not empty, only the agent with that ID
// counts, so another agent gains nothing by claiming the address. Otherwise port chooses among several agents, and there are
// several results if agents report the same address and port. port may be empty.
//
// Errors: errs.Conflict if no such agent is there, or port is needed; errs.Unavailable.
func (g *Registrar) MachinesAt(ctx context.Context, host, port, agent string) ([]string, error) {
	agents, err := g.agentsAt(ctx, host)
	if err != nil {
		return nil, err
	}
	agents = slices.DeleteFunc(agents, func(m Member) bool { return m.Away || agent != "" && m.Agent != agent })
	if slices.ContainsFunc(agents, func(m Member) bool { return m.ID != agents[0].ID }) {
		if port == "" {
			return nil, fmt.Errorf("%d agents are at %q: add &port= with the port of the one that you call: %w", len(agents), host, errs.Conflict)
		}
		agents = slices.DeleteFunc(agents, func(m Member) bool { return strconv.Itoa(m.Port) != port })
	}
	if len(agents) == 0 && agent != "" {
		return nil, fmt.Errorf("agent %.100q is not registered with a certificate at %q: `mezzo agents` shows its address: %w",
			agent, host, errs.Conflict)
	}
	if len(agents) == 0 {
		return nil, fmt.Errorf("no agent with a certificate is registered at %q: use a name or address that `mezzo agents` shows: %w",
			host, errs.Conflict)
	}
	var machines []string
	for _, m := range agents {
		machines = append(machines, m.ID)
	}
	slices.Sort(machines)
	return slices.Compact(machines), nil
}

package taskinfo

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
)

// ServiceName returns the name under which the network knows a service. It is unique in the tenant, because the
// name of a project has no dots.
func ServiceName(project, service string) string { return strings.ToLower(service) + "." + project }

// applyNetwork gives a task its networks, names and ports. It leaves out ports whose numbers are not chosen yet.
func (l *Launch) applyNetwork(info *v1.TaskInfo) error {
	t := &l.Service.Task
	r := request.Request{LoopbackOnly: t.NetworkMode == spec.NoNetwork}
	confined := t.Confined() // Otherwise the internal networks change nothing, and the spec's hash leaves them out.
	for _, n := range t.Networks {
		r.Networks = append(r.Networks, request.Network{Name: n.FullName(), Aliases: n.Aliases, Internal: confined})
	}
	for _, name := range t.CNI {
		r.CNI = append(r.CNI, request.CNINetwork{Name: name})
	}
	for _, p := range t.Ports {
		port := request.Port{Port: uint16(p.Published), Target: uint16(p.Target), UDP: p.UDP, Host: p.Host}
		if p.Local {
			port.Scope = request.Local
		}
		if p.HostIP != "" {
			var err error
			if port.IP, err = netip.ParseAddr(p.HostIP); err != nil {
				return fmt.Errorf("ports: %.60q is not an IP address: %w", p.HostIP, errs.Invalid)
			}
		}
		if p.Published != 0 {
			r.Ports = append(r.Ports, port)
		}
	}
	if l.OneOff {
		r.Service = strings.ToLower(t.Service)
	} else if len(r.Networks) > 0 && (l.Service.Job == nil || len(r.Ports) > 0) { // A job needs no address that outlives its tasks.
		r.Service = ServiceName(l.Project, l.Service.Name)
	}
	if len(r.Networks) > 0 && !l.OneOff {
		r.Naming = request.Naming{Project: l.Project, ProjectNames: l.ProjectNames, Hostnames: l.hostnames(), RoundRobin: t.RoundRobin}
	} else if len(r.Networks) > 0 { // A job that is made from a service is a peer of its project, but no replica.
		r.Naming = request.Naming{Project: l.Project, ProjectNames: l.ProjectNames}
		if m := l.Member; m != nil {
			r.Hostnames = []string{m.Peers[m.Rank]}
		}
	}
	return r.Apply(info)
}

// hostnames returns the names that lead to this replica alone. It leaves out those that DNS can't carry.
func (l *Launch) hostnames() (names []string) {
	container := fmt.Sprintf("%s-%s-%d", l.Project, l.Service.Name, l.Slot) // as Compose names it
	for _, name := range []string{container, l.Hostname()} {
		if name = strings.ToLower(name); request.CheckName("host name", name) == nil && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

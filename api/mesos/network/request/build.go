package request

import (
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// Apply writes r into a command task that asks for no network yet, so that OfTask returns r. Call it after the
// task's container is complete; a task without one gets one. The zero Request changes nothing.
//
// Errors: errs.Invalid; t is then unchanged.
func (r Request) Apply(t *v1.TaskInfo) error {
	if err := r.Validate(); err != nil {
		return err
	}
	if r.LoopbackOnly && !isDocker(t.GetContainer()) {
		return invalid("the network none needs a container of the type DOCKER")
	}
	t.Container = r.withNetworks(t.GetContainer())
	t.Labels = r.withLabels(t.GetLabels())
	return nil
}

// ApplyGroup is Apply for a task group: the executor gets the networks, and the first task gets the service and
// the published ports.
//
// Errors: errs.Invalid; nothing is then changed.
func (r Request) ApplyGroup(executor *v1.ExecutorInfo, first *v1.TaskInfo) error {
	if err := r.Validate(); err != nil {
		return err
	}
	if r.LoopbackOnly {
		return invalid("a task group can't have the network none")
	}
	executor.Container = r.withNetworks(executor.GetContainer())
	first.Labels = r.withLabels(first.GetLabels())
	return nil
}

// withNetworks adds the networks to c, which may be nil, and returns it.
func (r Request) withNetworks(c *v1.ContainerInfo) *v1.ContainerInfo {
	if r.OnHost() {
		return c
	}
	if c == nil {
		c = &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum()}
	}
	if isDocker(c) && c.Docker != nil {
		c.Docker.Network = v1.ContainerInfo_DockerInfo_USER.Enum()
		if r.LoopbackOnly {
			c.Docker.Network = v1.ContainerInfo_DockerInfo_NONE.Enum()
		}
	}
	for i, n := range r.Networks {
		info := &v1.NetworkInfo{Name: proto.String(n.Name)}
		for _, alias := range n.Aliases {
			info.Labels = withLabel(info.Labels, LabelAlias, alias)
		}
		if n.Internal {
			info.Labels = withLabel(info.Labels, LabelInternal, "true")
		}
		if i == 0 {
			info.PortMappings = Mappings(r.Ports)
		}
		c.NetworkInfos = append(c.NetworkInfos, info)
	}
	for _, n := range r.CNI {
		c.NetworkInfos = append(c.NetworkInfos, n.Proto())
	}
	return c
}

// Proto returns n as a NetworkInfo.
func (n CNINetwork) Proto() *v1.NetworkInfo {
	info := &v1.NetworkInfo{Name: &n.Name, PortMappings: Mappings(n.Ports), Labels: n.Info.GetLabels(), Groups: n.Info.GetGroups()}
	if info.IpAddresses = n.Info.GetIpAddresses(); len(info.IpAddresses) > 0 { // they may also ask for a protocol
		return info
	}
	for _, ip := range n.Addresses {
		info.IpAddresses = append(info.IpAddresses, &v1.NetworkInfo_IPAddress{IpAddress: proto.String(ip.String())})
	}
	return info
}

// Mappings returns the ports with the scope Mapped as port_mappings.
func Mappings(ports []Port) (all []*v1.NetworkInfo_PortMapping) {
	for _, p := range ports {
		if p.Scope == Mapped {
			all = append(all, &v1.NetworkInfo_PortMapping{
				HostPort: proto.Uint32(uint32(p.Port)), ContainerPort: proto.Uint32(uint32(p.Target)), Protocol: proto.String(p.Protocol()),
			})
		}
	}
	return all
}

// withLabels adds the service, the published ports and the naming to l, which may be nil, and returns it.
func (r Request) withLabels(l *v1.Labels) *v1.Labels {
	if r.Service != "" {
		l = withLabel(l, LabelService, r.Service)
	}
	for _, p := range r.Ports {
		switch p.Scope {
		case Everywhere:
			l = withLabel(l, LabelPublish, p.String())
		case Local:
			l = withLabel(l, LabelPublishLocal, p.String())
		case Mapped: // part of the container
		}
	}
	return r.addTo(l)
}

func withLabel(l *v1.Labels, key, value string) *v1.Labels {
	if l == nil {
		l = &v1.Labels{}
	}
	l.Labels = append(l.Labels, &v1.Label{Key: &key, Value: &value})
	return l
}

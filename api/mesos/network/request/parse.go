package request

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/sites"
)

// Task is a *v1.TaskInfo or a *v1.Task.
type Task interface {
	GetContainer() *v1.ContainerInfo
	GetLabels() *v1.Labels
	GetDiscovery() *v1.DiscoveryInfo
}

// OfTask returns what a task asks for. executor is the task's custom executor or the executor of its group,
// and nil for a command task. The tasks of an executor share its networks, aliases and port mappings, which are
// part of the result, and add their own service and published ports.
//
// A command task that names no network, but has one of this package's labels, joins the network Default.
//
// Errors: errs.Invalid, errs.Unsupported.
func OfTask(t Task, executor *v1.ExecutorInfo) (Request, error) {
	r, err := networksOf(t.GetContainer(), executor)
	if err != nil {
		return Request{}, err
	}
	if err := r.readLabels(t.GetLabels()); err != nil {
		return Request{}, err
	}
	if err := r.readDiscoveryPorts(t.GetDiscovery()); err != nil {
		return Request{}, err
	}
	if r.OnHost() && (r.Service != "" || len(r.Ports) > 0) && executor == nil && !asksForHost(t.GetContainer()) {
		r.join(Default)
	}
	if r.Service == "" && len(r.Networks) > 0 {
		r.Service = serviceName(t.GetDiscovery().GetName())
	}
	if len(r.Networks) > 0 {
		r.Naming = namingOf(t.GetLabels())
	}
	if err := r.Validate(); err != nil {
		return Request{}, err
	}
	return r, nil
}

// networksOf returns the networks of a task that has the container c and this executor, which may be nil.
func networksOf(c *v1.ContainerInfo, executor *v1.ExecutorInfo) (Request, error) {
	if executor == nil {
		return OfContainer(c)
	}
	if executor.GetType() == v1.ExecutorInfo_DEFAULT { // only a custom executor reads its tasks' containers itself
		own, err := OfContainer(c)
		if own.Connected() {
			return Request{}, unsupported("the tasks of a group share one network: ask for it in the executor's container")
		}
		if err != nil || own.LoopbackOnly {
			return own, err
		}
	}
	r, err := OfContainer(executor.GetContainer())
	if err != nil {
		return Request{}, fmt.Errorf("executor: %w", err)
	}
	return r, nil
}

// OfContainer returns what a container asks for by itself, such as that of an executor. c may be nil.
//
// Errors: errs.Invalid, errs.Unsupported.
func OfContainer(c *v1.ContainerInfo) (Request, error) {
	if n := len(c.GetNetworkInfos()); n > MaxNetworks {
		return Request{}, invalid("container.network_infos: %d networks are too many, the limit is %d", n, MaxNetworks)
	}
	var r Request
	var err error
	if isDocker(c) {
		err = r.readDocker(c)
	} else {
		err = r.readInfos(c.GetNetworkInfos(), func(name string) (string, bool) { return name, true })
	}
	if err == nil {
		err = r.Validate()
	}
	if err != nil {
		return Request{}, err
	}
	return r, nil
}

// readInfos adds networks. meaning returns the network that a name stands for, and whether it counts.
func (r *Request) readInfos(infos []*v1.NetworkInfo, meaning func(name string) (string, bool)) error {
	for i, info := range infos {
		name, counts := meaning(info.GetName())
		if !counts {
			continue
		}
		if err := r.readInfo(name, info); err != nil {
			return fmt.Errorf("container.network_infos[%d]: %w", i, err)
		}
	}
	return nil
}

func (r *Request) readInfo(name string, info *v1.NetworkInfo) error {
	ports, err := mappedPorts(info.GetPortMappings())
	if err != nil {
		return err
	}
	aliases := valuesOf(info.GetLabels(), LabelAlias)
	internal := valuesOf(info.GetLabels(), LabelInternal)
	switch {
	case len(internal) > 0 && (!IsMezzo(name) || !slices.Equal(internal, []string{"true"})):
		return invalid("%s: write it once, with the value true, for the network %s or %s/NAME", LabelInternal, Default, Default)
	case name == "" && len(ports)+len(aliases)+len(info.GetIpAddresses()) > 0:
		return invalid("name is missing: set it to %s, or to the name of a CNI network", Default)
	case name == "": // the host's network
		return nil
	case IsMezzo(name):
		for _, a := range info.GetIpAddresses() {
			if a.GetIpAddress() != "" || a.GetProtocol() != v1.NetworkInfo_IPv4 {
				return unsupported("ip_addresses: the agent chooses one IPv4 address; "+
					"use the label %s for a stable address, or a CNI network", LabelService)
			}
		}
		r.Networks = append(r.Networks, Network{Name: name, Internal: len(internal) > 0})
		r.Ports = append(r.Ports, ports...)
		return r.Networks[len(r.Networks)-1].addAliases(aliases)
	case len(aliases) > 0:
		return unsupported("%s: only the networks %s and %s/NAME have names", LabelAlias, Default, Default)
	}
	addresses, err := askedAddresses(info)
	r.CNI = append(r.CNI, CNINetwork{Name: name, Ports: ports, Addresses: addresses, Info: info})
	return err
}

// maxAddresses bounds the ip_addresses of one NetworkInfo.
const maxAddresses = 8

func askedAddresses(info *v1.NetworkInfo) (all []netip.Addr, err error) {
	if n := len(info.GetIpAddresses()); n > maxAddresses {
		return nil, invalid("ip_addresses: %d are too many, the limit is %d", n, maxAddresses)
	}
	for _, a := range info.GetIpAddresses() {
		if a.GetIpAddress() == "" {
			continue
		}
		ip, err := netip.ParseAddr(a.GetIpAddress())
		if err != nil || ip.Zone() != "" {
			return nil, invalid("ip_addresses: %.60q is not an IP address", a.GetIpAddress())
		}
		all = append(all, ip)
	}
	return all, nil
}

func (n *Network) addAliases(aliases []string) error {
	if len(aliases) > MaxAliases {
		return invalid("%d aliases are too many, the limit is %d", len(aliases), MaxAliases)
	}
	for _, alias := range aliases {
		if alias = strings.ToLower(alias); !slices.Contains(n.Aliases, alias) {
			n.Aliases = append(n.Aliases, alias)
		}
	}
	return nil
}

// join adds a mezzo or CNI network, unless r has it.
func (r *Request) join(name string) {
	switch {
	case slices.Contains(r.NetworkNames(), name), slices.ContainsFunc(r.CNI, func(n CNINetwork) bool { return n.Name == name }):
	case IsMezzo(name):
		r.Networks = append(r.Networks, Network{Name: name})
	default:
		r.CNI = append(r.CNI, CNINetwork{Name: name})
	}
}

// readLabels adds the service and the published ports in a task's labels.
func (r *Request) readLabels(labels *v1.Labels) error {
	for _, l := range labels.GetLabels() {
		var err error
		switch l.GetKey() {
		case LabelService:
			if r.Service != "" {
				return invalid("label %s: a task can belong to only one service", LabelService)
			}
			r.Service = strings.ToLower(l.GetValue())
			err = CheckName("service", r.Service)
		case LabelPublish:
			err = r.publish(l.GetValue(), Everywhere)
		case LabelPublishLocal:
			err = r.publish(l.GetValue(), Local)
		case LabelAlias, LabelInternal:
			err = invalid("it belongs in the labels of one of container.network_infos")
		}
		if err != nil {
			return fmt.Errorf("label %s: %w", l.GetKey(), err)
		}
	}
	return nil
}

// readDiscoveryPorts publishes the ports of d that have the label LabelPublish.
func (r *Request) readDiscoveryPorts(d *v1.DiscoveryInfo) error {
	for i, p := range d.GetPorts().GetPorts() {
		for _, port := range valuesOf(p.GetLabels(), LabelPublish) {
			if err := r.publish(fmt.Sprintf("%s:%d/%s", port, p.GetNumber(), p.GetProtocol()), Everywhere); err != nil {
				return fmt.Errorf("discovery.ports[%d]: label %s: %w", i, LabelPublish, err)
			}
		}
	}
	return nil
}

func (r *Request) publish(text string, scope Scope) error {
	host, port, _ := strings.Cut(text, ":")
	if !strings.Contains(port, ":") || !sites.IsName(host) {
		host, port = "", text
	}
	p, err := ParsePort(port, scope)
	p.Host = host
	switch {
	case err != nil:
		return err
	case p.Scope != scope:
		return invalid("port %.60q: only %s takes an address", text, LabelPublishLocal)
	case len(r.Ports) >= MaxPorts:
		return tooManyPorts()
	}
	r.Ports = append(r.Ports, p)
	return nil
}

// valuesOf returns the values of the labels with this key.
func valuesOf(labels *v1.Labels, key string) (values []string) {
	for _, l := range labels.GetLabels() {
		if l.GetKey() == key {
			values = append(values, l.GetValue())
		}
	}
	return values
}

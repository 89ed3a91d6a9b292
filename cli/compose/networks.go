package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
	"mezzo/internal/sorted"
)

// links gives the linked services their further names.
func (s *service) links() {
	for _, link := range s.in.Links {
		name, alias, renamed := strings.Cut(link, ":")
		if other := s.active[name]; other != nil && renamed { // dependencies refuses unknown services
			other.aliases = append(other.aliases, alias)
		}
	}
	for _, link := range s.in.ExternalLinks {
		if name, alias, renamed := strings.Cut(link, ":"); renamed && name != alias {
			s.refuse("external_links", "%s can't be renamed from here; give it the alias %s in a network that both share", name, alias)
		} else {
			s.adapt("external_links", "%s is found by its name if it is in an external network that this service joins", name)
		}
	}
}

func (s *service) networks() {
	switch mode := s.in.NetworkMode; {
	case mode != "" && len(s.in.Networks) > 0:
		s.refuse("network_mode", "it can't be combined with networks; remove one")
	case mode == "host" || mode == "none":
		s.task.NetworkMode = spec.NetworkMode(mode)
	case mode == "bridge" || mode == "default":
		s.adapt("network_mode", "the service joins the project's default network")
		s.join(cmp.Or(s.project.Networks["default"].Name, s.project.Name+"_default"), nil)
	case strings.Contains(mode, ":"):
		s.refuse("network_mode", "services can't share one network stack; remove it, and reach the other service by its name")
	case mode != "":
		s.adapt("network_mode", "the service joins your network %s", mode)
		s.join(mode, nil)
	}
	for _, key := range sorted.Keys(s.in.Networks) {
		s.network(key, cmp.Or(s.in.Networks[key], &types.ServiceNetworkConfig{}))
	}
	if s.task.NetworkMode == spec.HostNetwork && len(s.active) > 1 {
		s.add(Honoured, "network_mode", "other services may run on other agents, and don't find this one by its name")
	}
}

// network joins the network that the file defines under key.
func (s *service) network(key string, use *types.ServiceNetworkConfig) {
	n, defined := s.project.Networks[key]
	if !defined {
		s.refuse("networks", "%s is not defined; add it to the top-level networks", key)
		return
	}
	s.used["networks."+key] = true
	if n.External && n.Name == "host" || n.Driver == "host" {
		if n.Internal {
			s.translator.refuse("networks."+key+".internal", "the host's network can't be internal; remove the driver")
		}
		s.task.NetworkMode = spec.HostNetwork
		return
	}
	if !slices.Contains([]string{"", "bridge", "overlay"}, n.Driver) {
		s.translator.refuse("networks."+key+".driver", "the cluster has no %s networks; remove the driver, or use `network_mode: host`", n.Driver)
	}
	if n.External {
		s.translator.adapt("networks."+key+".external", "your projects that name the network %s share it", n.Name)
		s.result.ExternalNetworks = append(s.result.ExternalNetworks, n.Name)
	}
	s.join(cmp.Or(n.Name, s.project.Name+"_"+key), use.Aliases) // the name may be a variable that is not set
	if ip := use.Ipv4Address; ip != "" && s.mentions(ip) {
		s.refuse("networks.ipv4_address", "tasks have no fixed addresses, but the file uses %s; write %s there instead", ip, s.out.Name)
	} else if ip != "" {
		s.adapt("networks.ipv4_address", "the cluster chooses the address; reach the service by its name")
	}
}

func (s *service) join(name string, aliases []string) {
	aliases = slices.Concat(aliases, s.aliases)
	for _, alias := range []string{s.in.ContainerName, s.in.Hostname} {
		if request.CheckName("alias", strings.ToLower(alias)) == nil {
			aliases = append(aliases, alias)
		}
	}
	s.task.Networks = append(s.task.Networks, spec.Network{Name: name, Aliases: aliases})
	for key, n := range s.project.Networks {
		if n.Internal && cmp.Or(n.Name, s.project.Name+"_"+key) == name {
			s.task.InternalNetworks = append(s.task.InternalNetworks, name)
		}
	}
}

// mentions reports whether the settings of any service contain the IP address, other than as its own.
func (t *translator) mentions(ip string) bool {
	pattern := regexp.MustCompile(`(^|[^0-9.])` + regexp.QuoteMeta(ip) + `($|[^0-9])`)
	for _, s := range t.active {
		text, _ := json.Marshal([]any{s.in.Environment, s.in.Command, s.in.Entrypoint, s.in.ExtraHosts, s.in.DNS}) // strings always encode
		if pattern.Match(text) {
			return true
		}
	}
	return false
}

func (s *service) ports() {
	if len(s.in.Ports) > 0 && s.task.NetworkMode != "" {
		s.adapt("ports", "no effect with `network_mode: %s`, as in Docker", s.task.NetworkMode)
		return
	}
	if len(s.in.Ports) > 0 && s.task.Confined() {
		s.adapt("ports", "no effect, as in Docker, because all networks of the service are internal; add another one to publish them")
		return
	}
	for _, in := range s.in.Ports {
		p := spec.Port{Target: int(in.Target), UDP: strings.EqualFold(in.Protocol, "udp"), Local: in.Mode == "host"}
		if !p.UDP && !strings.EqualFold(cmp.Or(in.Protocol, "tcp"), "tcp") {
			s.refuse("ports", "only tcp and udp are forwarded; for %s use `network_mode: host`", in.Protocol)
			continue
		}
		first, _, isRange := strings.Cut(in.Published, "-")
		var err error
		if p.Published, err = strconv.Atoi(cmp.Or(first, "0")); err != nil {
			s.refuse("ports", "%.20q is not a port; use a number", in.Published)
		}
		if isRange {
			s.adapt("ports", "all replicas share port %s, so the rest of %s is not used", first, in.Published)
		}
		s.bindAddress(&p, in.HostIP)
		if !slices.Contains(s.task.Ports, p) {
			s.task.Ports = append(s.task.Ports, p)
		}
	}
}

// sites translates the value of x-mezzo.https, which is "HOST:PORT" or a list of those. spec.Project checks the host names.
func (s *service) sites(value any) {
	const key = extensionKey + ".https"
	for _, entry := range asList(value) {
		text, _ := entry.(string)
		colon := strings.LastIndex(text, ":")
		target, err := strconv.Atoi(text[colon+1:])
		if colon < 1 || err != nil {
			s.refuse(key, "%.100q is not HOST:PORT; name the container's HTTP port too, as in shop.example.com:8000", fmt.Sprint(entry))
			continue
		}
		s.task.Ports = append(s.task.Ports, spec.Port{Host: text[:colon], Target: target})
	}
}

// redirects translates the value of x-mezzo.redirect_from, which is a host name or a list of those. Call it after sites. The names
// become host names of the service, with the port of its first name, unless x-mezzo.https lists them too.
func (s *service) redirects(value any) {
	const key = extensionKey + ".redirect_from"
	routes := s.task.Routes()
	for _, entry := range asList(value) {
		text, _ := entry.(string)
		name, err := sites.ParseName(text)
		if err != nil {
			s.refuse(key, "%s", errs.Text(err))
			continue
		}
		if len(routes) == 0 {
			s.refuse(key, "the service has no host name to redirect to; add x-mezzo.https")
			return
		}
		isListed := func(host string) bool {
			listed, _ := sites.ParseName(host) // spec.Project reports a bad name
			return listed == name
		}
		if !slices.ContainsFunc(s.task.Hosts(), isListed) {
			s.task.Ports = append(s.task.Ports, spec.Port{Host: name, Target: routes[0].Port})
		}
		s.out.Site.RedirectFrom = append(s.out.Site.RedirectFrom, name)
	}
}

// asList returns the entries of a value that may be missing, a single entry, or a list.
func asList(value any) []any {
	list, isList := value.([]any)
	if !isList && value != nil {
		return []any{value}
	}
	return list
}

// bindAddress limits p to an address of the agent, unless that is empty or stands for all.
func (s *service) bindAddress(p *spec.Port, address string) {
	ip, err := netip.ParseAddr(address)
	switch {
	case address == "" || ip == netip.IPv4Unspecified():
	case ip == netip.IPv6Unspecified():
		s.adapt("ports", "port %d is published on IPv4 only", p.Published)
	case ip.IsLoopback():
		p.Local = true
		p.HostIP = "127.0.0.1"
		if ip.Is4() {
			p.HostIP = address
		}
		s.adapt("ports", "%s is the loopback address of the agent that runs the task; `mezzo port-forward` reaches it", p.HostIP)
	case err == nil && ip.Is4():
		p.Local = true
		p.HostIP = address
		s.warn("ports", "%s:%d works only on the agent with that address; add a placement constraint for it", address, p.Published)
	default:
		s.refuse("ports", "%.50q is not an IPv4 address; remove it to publish the port on every agent", address)
	}
}

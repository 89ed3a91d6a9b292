package run

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	netrequest "mezzo/api/mesos/network/request"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services/spec"
)

// networkSpec holds the unparsed flags of `mezzo run` that concern the network.
type networkSpec struct {
	networks, published, aliases []string
	service                      string
}

func (s *networkSpec) addFlags(f *pflag.FlagSet) {
	f.StringArrayVarP(&s.published, "publish", "p", nil,
		"forward a port of every agent to the task: `[IP:]PORT:TARGET[/udp]`; with an IP, only on the task's own\n"+
			"agent. Can be repeated")
	f.StringArrayVar(&s.networks, "network", nil,
		"`network` to join: that of a project, such as shop_default; mezzo/NAME for a new one; or a CNI network.\n"+
			"Can be repeated. Or host, or none (default: $"+networkVariable+", or your team's network mezzo; with --host-files, host)")
	f.StringVar(&s.service, "service", "", "`name` of a service: tasks with the same one share an address and their published ports")
	f.StringArrayVar(&s.aliases, "alias", nil, "further `name` under which your other tasks reach it; can be repeated")
}

// networkVariable is the environment variable with the default of --network.
const networkVariable = "MEZZO_NETWORK"

// apply gives a job what the flags ask for. name is as for parse, and usual is the value of networkVariable.
func (s networkSpec) apply(job *spec.OneOff, name, usual string) error {
	t := &job.Task
	needsMezzo := len(s.published)+len(s.aliases) > 0 || s.service != ""
	if t.HostFiles {
		usual = cmp.Or(usual, "host")
	}
	if len(s.networks) == 0 && usual != "" && (!needsMezzo || usual != "host" && usual != "none") {
		s.networks = []string{usual}
	}
	for _, n := range s.networks {
		switch {
		case n != "host" && n != "none":
			job.Networks = append(job.Networks, cmp.Or(map[string]string{"bridge": netrequest.Default}[n], n))
		case len(s.networks) > 1:
			return failure.Invalid.Errorf("--network %s can't be combined with another network", n)
		case needsMezzo:
			return failure.Invalid.Errorf("--publish, --service and --alias need --network mezzo or another network of the cluster, not %s", n)
		case n == "none" && t.HostFiles:
			return failure.Invalid.Errorf("--network none can't be combined with --host-files")
		default:
			t.NetworkMode = spec.NetworkMode(n)
		}
	}
	// Only the cluster knows which networks are its own, so check the names and ports with the default one.
	s.networks = []string{netrequest.Default}
	r, err := s.parse(name)
	if err != nil {
		return err
	}
	job.Aliases, t.Service = r.Networks[0].Aliases, r.Service
	for _, p := range r.Ports {
		port := spec.Port{Published: int(p.Port), Target: int(p.Target), UDP: p.UDP, Local: p.Scope == netrequest.Local}
		if p.IP.IsValid() && !p.IP.IsUnspecified() {
			port.HostIP = p.IP.String()
		}
		t.Ports = append(t.Ports, port)
	}
	return nil
}

// parse returns what the flags ask for, for a task group. name is the value of --name, which becomes an alias of a task without a
// service if it is a valid one.
func (s *networkSpec) parse(name string) (r netrequest.Request, err error) {
	names := s.networks
	needsMezzo := len(s.published)+len(s.aliases) > 0 || s.service != ""
	if needsMezzo && len(names) == 0 {
		names = []string{netrequest.Default}
	}
	r.Service = strings.ToLower(s.service)
	aliases := s.allAliases(name)
	for _, n := range names {
		switch {
		case (n == "host" || n == "none") && len(names) > 1:
			return r, failure.Invalid.Errorf("--network %s can't be combined with another network", n)
		case n == "host":
		case n == "none":
			r.LoopbackOnly = true
		case n == "bridge":
			r.Networks = append(r.Networks, netrequest.Network{Name: netrequest.Default, Aliases: aliases})
		case netrequest.IsMezzo(n):
			r.Networks = append(r.Networks, netrequest.Network{Name: n, Aliases: aliases})
		default:
			r.CNI = append(r.CNI, netrequest.CNINetwork{Name: n})
		}
	}
	if needsMezzo && len(r.Networks) == 0 {
		return r, failure.Invalid.Errorf("--publish, --service and --alias need --network mezzo or --network mezzo/NAME")
	}
	for _, text := range s.published {
		p, err := netrequest.ParsePort(text, netrequest.Everywhere)
		if err != nil {
			return r, failure.Invalid.Errorf("--publish: %w", err)
		}
		r.Ports = append(r.Ports, p)
	}
	return r, r.Validate()
}

// allAliases returns the values of --alias, and the name of the service or else of the task.
func (s *networkSpec) allAliases(name string) (all []string) {
	if s.service != "" {
		name = s.service
	}
	if name = strings.ToLower(name); netrequest.CheckName("alias", name) == nil {
		all = append(all, name)
	}
	for _, alias := range s.aliases {
		if alias = strings.ToLower(alias); !slices.Contains(all, alias) {
			all = append(all, alias)
		}
	}
	return all
}

package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	netrequest "mezzo/api/network/request"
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
		"`network` to join: mezzo, mezzo/NAME or a CNI network, and can be repeated; or host, or none\n"+
			"(default: mezzo with --publish, --service or --alias, otherwise host)")
	f.StringVar(&s.service, "service", "", "`name` of a service: tasks with the same one share an address and their published ports")
	f.StringArrayVar(&s.aliases, "alias", nil, "further `name` under which your other tasks reach it; can be repeated")
}

// parse returns what the flags ask for. name is the value of --name, which becomes an alias of a task without a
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
			return r, fmt.Errorf("--network %s can't be combined with another network", n)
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
		return r, errors.New("--publish, --service and --alias need --network mezzo or --network mezzo/NAME")
	}
	for _, text := range s.published {
		p, err := netrequest.ParsePort(text, netrequest.Everywhere)
		if err != nil {
			return r, fmt.Errorf("--publish: %w", err)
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

// applyNetwork writes what a run asks of the network into its tasks.
func (r *request) applyNetwork(n netrequest.Request) error {
	task := r.parts[0].task
	switch {
	case n.LoopbackOnly && (r.group() || task.GetContainer().GetDocker() == nil):
		return errors.New("--network none can't be combined with --group or --host-files")
	case r.group():
		return n.ApplyGroup(r.executor, task)
	}
	return n.Apply(task)
}

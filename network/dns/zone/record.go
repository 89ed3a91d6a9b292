package zone

import (
	"net/netip"
	"slices"
	"strings"

	"mezzo/network/view"
)

// record is one meaning of a name. It has at most one of its three values. Without any, it only makes the
// name exist.
type record struct {
	name string
	rank rank
	use  use
	from owner // the index sets it

	address netip.Addr
	target  Target
	pointer string
}

// rank orders the records of a name. Only those with the lowest count.
type rank int

const (
	own         rank = iota - 1 // the client's own address, for one of its own names
	good                        // the usual rank
	readyHost                   // a host name, which gives way to a service or an alias of that name
	unreadyHost                 // the same for a task that is not ready, as while it replaces another
	doubtful                    // a task whose agent is silent, or a service without tasks
	empty                       // a record without a value
)

// use indicates what a record means if that depends on the client.
type use int

const (
	fixed        use = iota
	serviceAlias     // the service's address, the client's own, or those of the tasks
	taskList         // the addresses of the service's tasks
	hostname         // the task's address, which may be the client's own
)

func (r record) effectiveRank() rank {
	if !r.address.IsValid() && r.target.Host == "" && r.pointer == "" {
		return empty
	}
	return r.rank
}

// bestRank returns the lowest rank of some records.
func bestRank(all []record) rank {
	best := empty
	for _, r := range all {
		best = min(best, r.effectiveRank())
	}
	return best
}

// preferred returns the records with the lowest rank.
func preferred(all []record) []record {
	best := bestRank(all)
	return slices.DeleteFunc(slices.Clone(all), func(r record) bool { return r.effectiveRank() != best })
}

func doubtfulIf(doubt bool) rank {
	if doubt {
		return doubtful
	}
	return good
}

// tasksPrefix turns a short name into the name of its ready tasks, as in Docker Swarm.
const tasksPrefix = "tasks."

// An index has the tasks of a service under the first of these names, and those that ask for round robin also under the
// second. The names lie in no domain, so no lookup finds them directly.
func tasksOf(service string) string      { return service + " tasks" }
func roundRobinOf(service string) string { return service + " round robin" }

// serviceRecords returns the short names and the reverse name of a service.
func serviceRecords(s *view.Service) []record {
	all := []record{{name: reverse(s.Address), pointer: s.Name + "." + Domain}}
	names := append([]string{s.Name}, s.Aliases...)
	short, project := splitService(s.Name)
	isOfProject := project != "" && slices.Contains(s.Aliases, short)
	if isOfProject {
		names = append(names, project+"_"+short) // Swarm's name
	}
	for _, name := range names {
		r := record{name: name + "." + Domain, address: s.Address, rank: doubtfulIf(s.Idle), use: serviceAlias}
		if isOfProject && name == s.Name { // so that the service's own tasks have a name for its address
			r.use = fixed
		}
		all = append(all, r, record{name: tasksPrefix + name + "." + Domain, use: taskList})
	}
	return all
}

// splitService returns the parts of a name of the form SERVICE.PROJECT. Both are empty for a name without a dot.
func splitService(name string) (short, project string) {
	dot := strings.LastIndexByte(name, '.')
	if dot < 0 {
		return "", ""
	}
	return name[:dot], name[dot+1:]
}

// endpointRecords returns all names of a task or an executor. An alias leads to it even before it is ready,
// because its health may depend on its peers finding it.
func endpointRecords(e *view.Endpoint) []record {
	if !e.Address.IsValid() { // it is not connected yet
		return nil
	}
	unique := uniqueLabel(e, Label(e.Name), "") + ".task." + Domain
	all := []record{{name: unique, address: e.Address}, {name: reverse(e.Address), pointer: unique}}
	var ifReady netip.Addr
	if e.Ready {
		ifReady = e.Address
		all = append(all, mesosRecords(e)...)
	}
	if e.Service != "" && !e.Ended {
		all = append(all, record{name: tasksOf(e.Service)})
		if e.RoundRobin {
			all = append(all, record{name: roundRobinOf(e.Service)})
		}
	}
	for _, alias := range e.Aliases {
		all = append(all,
			record{name: alias + "." + Domain, address: e.Address},
			record{name: tasksPrefix + alias + "." + Domain, address: ifReady})
	}
	for i := range all {
		all[i].rank = doubtfulIf(e.Suspect)
	}
	if e.Ended {
		return all
	}
	hostRank := unreadyHost
	if e.Ready {
		hostRank = max(readyHost, doubtfulIf(e.Suspect))
	}
	for _, name := range e.Hostnames {
		all = append(all, record{name: name + "." + Domain, address: e.Address, rank: hostRank, use: hostname})
	}
	return all
}

package labels

import (
	"slices"
	"strconv"
	"strings"
)

// Listening is a label of the statuses of a service's running task. Its value is a PortList of the TCP ports on which other tasks
// can reach it, published or not. If the task closes all its published ports, the list keeps the last ones that it had.
const Listening = "mezzo.listening"

// AwaitPorts is a label of a service's task. Its value is a PortList of TCP ports in the container. The task is not ready until it
// has listened on all of them. Until then, its statuses have the same label with the ports that are left.
const AwaitPorts = "mezzo.await_ports"

// OptionalPorts is a label of a service's task. Its value is the part of AwaitPorts that the task may never open, such as a port
// that its predecessor may have picked at random. The agent stops waiting for these ports soon after the task has opened any other.
const OptionalPorts = "mezzo.optional_ports"

// AwaitAnswers is a label of a service's task. Its value is a sites.RouteList. Unless the task has a health check, the agent requests
// "/" for each of these host names, and the route's port stays in AwaitPorts until the task has answered without a server error (5xx).
const AwaitAnswers = "mezzo.await_answers"

// Routes is a label of the statuses of a service's running task whose host names have changed since its launch. Its value is the
// Digest of the sites.RouteList that the proxies of all agents have for the task.
const Routes = "mezzo.routes"

// MayBeRandom reports whether a port is so high that a program may have picked it at random. Linux picks ports from 32768 on, and
// programs that pick their own often begin lower.
func MayBeRandom(port int) bool { return port >= 10000 }

// MaxPorts limits a PortList.
const MaxPorts = 64

// PortList is a set of ports as a text, such as "80,443".
type PortList string

// ListPorts returns the list of the lowest MaxPorts ports.
func ListPorts(ports []int) PortList {
	ports = slices.Compact(slices.Sorted(slices.Values(ports)))
	var names []string
	for _, port := range ports[:min(len(ports), MaxPorts)] {
		names = append(names, strconv.Itoa(port))
	}
	return PortList(strings.Join(names, ","))
}

// Ports returns the first MaxPorts ports of the list. It ends at an element that is no port.
func (l PortList) Ports() (ports []int) {
	for name := range strings.SplitSeq(string(l), ",") {
		port, err := strconv.ParseUint(name, 10, 16)
		if err != nil || len(ports) == MaxPorts {
			break
		}
		ports = append(ports, int(port))
	}
	return ports
}

// Without returns the ports of l that other lacks.
func (l PortList) Without(other PortList) PortList {
	drop := other.Ports()
	return ListPorts(slices.DeleteFunc(l.Ports(), func(port int) bool { return slices.Contains(drop, port) }))
}

// Common returns the ports that both lists have.
func (l PortList) Common(other PortList) PortList {
	if l == other {
		return l
	}
	return l.Without(l.Without(other))
}

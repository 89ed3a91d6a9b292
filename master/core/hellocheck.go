package core

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/lazy"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/features"
	"mezzo/api/wire/link"
	pb "mezzo/api/wire/registry"
	"mezzo/master/framework"
	"mezzo/master/maintenance"
	"mezzo/master/registry"
	"mezzo/master/workload"
)

// hello is a validated and parsed link.Hello, the message with which an agent registers or
// reregisters.
type hello struct {
	*link.Hello
	address    string // address of the agent's HTTP API, as "host:port"
	ip         string // IP address of the machine; empty if unknown
	peerIP     string // the address that the connection comes from
	machine    string // the machine named in the agent's certificate; empty if it has none
	total      resources.Resources
	frameworks map[ids.FrameworkID]*v1.FrameworkInfo // the frameworks with tasks or executors on the agent
	report     *workload.Report                      // the tasks and executors there

	// checkReport sets these.

	ended       map[ids.FrameworkID]bool // the reported frameworks that were removed
	attestation *pb.Dossier              // the agent's new attestation; nil in an open cluster
}

// agentID returns the agent's id; it is empty for an agent that registers for the first time.
func (h *hello) agentID() ids.AgentID { return ids.AgentID(h.Agent.GetId().GetValue()) }

// checkHello validates and parses a Hello without changing any state. It rejects the whole Hello if
// any resource, framework, task or executor in it is invalid, because the master must be able to
// account for everything on the agent.
func (c *Core) checkHello(ev AgentHello) (*hello, error) {
	h := &hello{Hello: ev.Hello, machine: ev.Machine}
	if _, duplicate := c.connections[ev.Conn]; duplicate {
		return nil, fmt.Errorf("received hello twice on one stream: %w", errs.Conflict)
	}
	if ev.Prepare(); ev.parsed.excess != nil {
		return nil, ev.parsed.excess
	}
	if h.Hello.GetAgent().GetHostname() == "" {
		return nil, invalid("agent has no hostname")
	}
	name := fmt.Sprintf("the agent on %.100q", h.Agent.GetHostname())
	// Reject an agent that is too old, or that requires a protocol feature unknown to this master.
	if err := features.Link.CheckPeer(h.GetFeatures(), name, "upgrade the masters first; the agent's tasks run on meanwhile"); err != nil {
		return nil, err
	}
	if err := c.checkRelease(name, h.GetFeatures().GetRelease()); err != nil {
		return nil, err
	}
	if err := h.parseAddress(ev.IP); err != nil {
		return nil, err
	}
	// The ID and the description will be saved in the registry, and a failed write would end this
	// master's term. So check now that the ID is valid UTF-8 and that the description is small enough.
	if id := h.Agent.GetId(); id != nil {
		if err := ids.Validate("agent", id.GetValue()); err != nil {
			return nil, err
		}
		if err := registry.CheckText("agent id", id.GetValue()); err != nil {
			return nil, err
		}
	}
	if err := registry.CheckSize(h.Agent); err != nil {
		return nil, fmt.Errorf("agent's description: %w", err)
	}
	var err error
	if h.total, err = resources.FromProto(h.Agent.GetResources()); err == nil {
		err = checkTotal(h.total)
	}
	if err != nil {
		return nil, fmt.Errorf("agent resources: %w", err)
	}
	h.frameworks, h.report = ev.parsed.frameworks, ev.parsed.report
	return h, ev.parsed.err
}

// parsedReport is the part of a Hello whose size tenants decide.
type parsedReport struct {
	frameworks map[ids.FrameworkID]*v1.FrameworkInfo
	report     *workload.Report
	excess     error // the bound that the Hello exceeds; nothing is parsed then
	err        error
}

// Prepare checks the bounds of the Hello and parses its frameworks, tasks and executors, once. That takes seconds for the largest
// ones, and needs no Core. So the shell calls it in the goroutine of the agent's stream.
func (ev *AgentHello) Prepare() {
	if ev.parsed == nil {
		ev.parsed = &parsedReport{frameworks: map[ids.FrameworkID]*v1.FrameworkInfo{}}
		if ev.parsed.excess = bounds.CheckFields(ev.Hello); ev.parsed.excess == nil {
			ev.parsed.err = ev.parsed.parse(ev.Hello)
		}
	}
}

func (p *parsedReport) parse(h *link.Hello) (err error) {
	for _, info := range h.GetFrameworks() {
		id := info.GetId().GetValue()
		if err := errors.Join(ids.Validate("framework", id), framework.CheckInfo(info)); err != nil {
			return fmt.Errorf("framework %q: %w", id, err)
		}
		p.frameworks[ids.FrameworkID(id)] = info
	}
	// Each task and executor must belong to one of the frameworks above.
	p.report, err = workload.ParseReport(h, func(f ids.FrameworkID) bool { return p.frameworks[f] != nil })
	return err
}

// checkTotal returns an error if the allocator would refuse an agent's total. A new agent must not fail after
// it has replaced its predecessor, and no agent may fill the cluster's sums, which have room for 9,000 times
// the limit.
func checkTotal(total resources.Resources) error {
	for r := range total.All() {
		if r.AllocatedTo() != "" {
			return invalid("%v is allocated", r)
		}
	}
	for _, q := range total.Quantities() {
		if q.Amount > resources.MaxScalar {
			return invalid("%v %s in all, more than %v", q.Amount, q.Name, resources.MaxScalar)
		}
	}
	return nil
}

// parseAddress sets h.address and h.ip. If the agent advertises no address, it uses peerIP, the
// source address of the connection.
func (h *hello) parseAddress(peerIP string) error {
	h.address = h.GetAddress()
	if h.address == "" {
		format := "%s:%d"
		if strings.Contains(peerIP, ":") {
			format = "[%s]:%d"
		}
		h.address = fmt.Sprintf(format, peerIP, h.Agent.GetPort())
	}
	if err := checkAddress(h.address); err != nil {
		return err
	}
	// Prefer the advertised IP address. If the agent advertises a hostname, fall back to peerIP.
	h.peerIP, _ = maintenance.CanonicalIP(peerIP)
	var ok bool
	if h.ip, ok = maintenance.CanonicalIP(hostOf(h.address)); !ok {
		h.ip = h.peerIP
	}
	return nil
}

// addressPattern matches "host:port", with an IPv6 address in brackets, and captures the port.
var addressPattern = lazy.Regexp(`^(?:[\w.-]{1,255}|\[[\w:.%]{2,64}\]):(\d{1,5})$`)

// checkAddress validates an agent's address, which is later embedded in URLs and messages.
func checkAddress(address string) error {
	match := addressPattern().FindStringSubmatch(address)
	if match == nil {
		return invalid("address %.100q is not host:port", address)
	}
	if _, err := strconv.ParseUint(match[1], 10, 16); err != nil {
		return invalid("address %q has a port above 65535", address)
	}
	return nil
}

// splitAddress splits "host:port"; an IPv6 address keeps its brackets.
func splitAddress(address string) (host, port string) {
	if i := strings.LastIndexByte(address, ':'); i >= 0 {
		return address[:i], address[i+1:]
	}
	return address, ""
}

func hostOf(address string) string {
	host, _ := splitAddress(address)
	return host
}

package core

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"mezzo/api/features"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
	"mezzo/master/framework"
	"mezzo/master/maintenance"
	"mezzo/master/registry"
	"mezzo/master/workload"
	"mezzo/resources"
)

// hello is a valid link.Hello with its parts in the core's form.
type hello struct {
	*link.Hello
	address    string // address of the agent's HTTP API, as "host:port"
	ip         string // IP address of the machine; empty if unknown
	machine    string // copied from AgentHello.Machine
	total      resources.Resources
	frameworks map[ids.FrameworkID]*v1.FrameworkInfo // the frameworks with tasks or executors on the agent
	report     *workload.Report                      // the tasks and executors there
}

// agentID returns the agent's id; it is empty for an agent that registers for the first time.
func (h *hello) agentID() ids.AgentID { return ids.AgentID(h.Agent.GetId().GetValue()) }

// checkHello parses a Hello. It is not valid if the master could not account for all that the
// agent has and runs.
func (c *Core) checkHello(ev AgentHello) (*hello, error) {
	h := &hello{
		Hello:      ev.Hello,
		machine:    ev.Machine,
		frameworks: map[ids.FrameworkID]*v1.FrameworkInfo{},
	}
	if _, second := c.connections[ev.Conn]; second {
		return nil, fmt.Errorf("hello came twice on one stream: %w", errs.Conflict)
	}
	if h.Hello.GetAgent().GetHostname() == "" {
		return nil, invalid("agent has no hostname")
	}
	name := fmt.Sprintf("the agent on %.100q", h.Agent.GetHostname())
	if err := features.Link.Check(h.GetFeatures(), name, "upgrade the masters first; the agent's tasks run on meanwhile"); err != nil {
		return nil, err
	}
	if err := h.parseAddress(ev.IP); err != nil {
		return nil, err
	}
	if id := h.Agent.GetId(); id != nil {
		if err := ids.Validate("agent", id.GetValue()); err != nil {
			return nil, err
		}
	}
	if err := registry.CheckSize(h.Agent); err != nil {
		return nil, fmt.Errorf("agent's description: %w", err)
	}
	var err error
	if h.total, err = resources.FromProto(h.Agent.GetResources()); err != nil {
		return nil, fmt.Errorf("agent resources: %w", err)
	}
	for _, info := range h.GetFrameworks() {
		id := info.GetId().GetValue()
		if err := errors.Join(ids.Validate("framework", id), framework.CheckInfo(info)); err != nil {
			return nil, fmt.Errorf("framework %q: %w", id, err)
		}
		h.frameworks[ids.FrameworkID(id)] = info
	}
	h.report, err = workload.ParseReport(h.Hello, func(f ids.FrameworkID) bool { return h.frameworks[f] != nil })
	return h, err
}

// parseAddress sets where the agent's API listens, and the address of its machine. If the agent does
// not name an address, the one that it connected from is used.
func (h *hello) parseAddress(from string) error {
	h.address = h.GetAddress()
	if h.address == "" {
		format := "%s:%d"
		if strings.Contains(from, ":") {
			format = "[%s]:%d"
		}
		h.address = fmt.Sprintf(format, from, h.Agent.GetPort())
	}
	if err := checkAddress(h.address); err != nil {
		return err
	}
	var ok bool
	if h.ip, ok = maintenance.CanonicalIP(hostOf(h.address)); !ok {
		h.ip, _ = maintenance.CanonicalIP(from)
	}
	return nil
}

// addressForm is "host:port"; an IPv6 address has brackets.
var addressForm = regexp.MustCompile(`^(?:[\w.-]{1,255}|\[[\w:.%]{2,64}\]):(\d{1,5})$`)

// checkAddress checks an agent's address, which becomes part of URLs and of texts for people.
func checkAddress(address string) error {
	form := addressForm.FindStringSubmatch(address)
	if form == nil {
		return invalid("address %.100q is not host:port", address)
	}
	if _, err := strconv.ParseUint(form[1], 10, 16); err != nil {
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

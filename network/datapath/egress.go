package datapath

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"mezzo/api/wire/reach"
	"mezzo/network/wiring"
)

// This file restricts what tasks reach outside the cluster network. Unlike the rest of the table, these rules change, because
// the order of a tenant's ranges matters. Tasks with the same rules share two chains, and two maps lead there:
//
//	a packet of a task ─┬▶ this machine  ─▶ map reach_machine ─▶ chain machine_HASH
//	                    └▶ anywhere else ─▶ map reach_outside ─▶ chain outside_HASH
//
// A task in internal networks has no entry in the maps, nor in the set of tasks that may leave. So a missing element never opens a way out.
//
// Each packet is checked, not only the first of its flow, so closing a range also ends the open connections.

const (
	machineMap wiring.Set = "reach_machine" // address of a local task : verdict
	outsideMap wiring.Set = "reach_outside" // likewise
	leaveSet   wiring.Set = "may_leave"     // address of a local task that the maps list
	apiSet     wiring.Set = "apis"          // address . TCP port of a master or of this agent
)

// Egress is what the tasks of this machine may reach. A task that it does not list reaches only the tasks and services of its
// networks, and the name server.
type Egress struct {
	Tenants []Reach
	APIs    []netip.AddrPort // IPv4; all listed tasks reach these over TCP
}

// Reach has the rules of some tasks.
type Reach struct {
	Tasks []netip.Addr
	Rules reach.Rules
}

// egress is an Egress as the kernel has it. The zero value is empty.
type egress struct {
	profiles map[string]reach.Rules // by a hash of the rules, which ends the names of their chains
	tasks    map[netip.Addr]string  // each task's key of profiles
	users    map[string]int         // the number of tasks that have each key of profiles
	apis     map[netip.AddrPort]bool
}

func profileName(rules reach.Rules) string {
	hash := sha256.New()
	fmt.Fprintln(hash, rules.Open, rules.NFS)
	for _, rule := range rules.List {
		fmt.Fprintln(hash, rule.Host, rule.Range, rule.Port, rule.Allow)
	}
	return fmt.Sprintf("%x", hash.Sum(nil)[:10])
}

func newEgress(e Egress) egress {
	out := egress{map[string]reach.Rules{}, map[netip.Addr]string{}, map[string]int{}, map[netip.AddrPort]bool{}}
	for _, t := range e.Tenants {
		name := profileName(t.Rules)
		out.profiles[name] = t.Rules
		out.users[name] += len(t.Tasks)
		for _, task := range t.Tasks {
			out.tasks[task] = name
		}
	}
	for _, api := range e.APIs {
		out.apis[api] = true
	}
	return out
}

// SetEgress changes what tasks may reach. Load keeps the setting. After an error, the caller must call Load.
func (h *Host) SetEgress(e Egress) error {
	old := h.egress
	h.egress = newEgress(e)
	if h.tunnel == 0 { // there is no table before the first Load
		return nil
	}
	return h.netfilter.commit(h.egress.since(old))
}

// AddEgress is like SetEgress, but adds one task that the setting lacks. Call it only after SetEgress and Load.
func (h *Host) AddEgress(task netip.Addr, rules reach.Rules) error {
	name := profileName(rules)
	before := h.egress.only(task, name)
	h.egress.profiles[name] = rules
	h.egress.tasks[task] = name
	h.egress.users[name]++
	return h.netfilter.commit(h.egress.only(task, name).since(before))
}

// RemoveEgress is the inverse of AddEgress. It does nothing for a task that the setting lacks.
func (h *Host) RemoveEgress(task netip.Addr) error {
	name, exists := h.egress.tasks[task]
	if !exists {
		return nil
	}
	before := h.egress.only(task, name)
	delete(h.egress.tasks, task)
	h.egress.users[name]--
	if h.egress.users[name] == 0 {
		delete(h.egress.users, name)
		delete(h.egress.profiles, name)
	}
	return h.netfilter.commit(h.egress.only(task, name).since(before))
}

// only returns a copy of what e has of one task and one profile.
func (e egress) only(task netip.Addr, profile string) (part egress) {
	if rules, exists := e.profiles[profile]; exists {
		part.profiles = map[string]reach.Rules{profile: rules}
	}
	if name, exists := e.tasks[task]; exists {
		part.tasks = map[netip.Addr]string{task: name}
	}
	return part
}

// calledPort is the destination port before NAT.
var calledPort = field{size: 2, load: flowAddress(unix.NFT_CT_PROTO_DST, original).load}

// restrictions adds the fixed part: it passes each packet that a task sends out of the cluster network to the task's chain.
func (r *ruleset) restrictions() {
	r.verdictMap(machineMap, key{source})
	r.verdictMap(outsideMap, key{source})
	r.set(leaveSet, key{source}, nil)
	r.set(apiSet, key{destination, port}, nil)
	dispatch := func(name wiring.Set) clause { return append(source.load(first), verdictFrom(name)...) }
	// These come after the other filters, which drop some packets without an answer.
	begin := func(name string, hook uint32) {
		r.hook(name, "filter", hook, filter+1)
		r.anyFamilyRule("", inDevice.isNot([]byte(wiring.TaskDevicePrefix)...), r.accept)
		r.rule("", flowDirection.is(reply), r.accept)
		r.rule("", protocol.is(unix.IPPROTO_ICMP), flowState.hasAny(expr.CtStateBitRELATED), r.accept)
	}
	leave := func() {
		r.rule("only internal networks", key{source}.notIn(leaveSet), goTo("refuse"))
		r.rule("mezzo's own APIs", protocol.is(unix.IPPROTO_TCP), key{destination, port}.in(apiSet), r.accept)
	}
	end := func(name wiring.Set) {
		r.rule("", dispatch(name))
		r.rule("", goTo("refuse"))
	}

	begin("task_to_machine", unix.NF_INET_LOCAL_IN)
	gateway := destination.is(r.Gateway.AsSlice()...)
	for _, p := range []wiring.Protocol{wiring.UDP, wiring.TCP} {
		r.rule("", gateway, protocol.is(byte(p)), port.is(portBytes(r.DNSPorts[p])...), r.accept)
	}
	leave()
	r.rule("the agent relays a published port", gateway, isFrontend(wiring.Ports), r.accept)
	r.rule("the HTTPS proxy", protocol.is(unix.IPPROTO_TCP), key{port}.in(wiring.ProxyPorts), r.accept)
	r.rule("", isPing(), r.accept)
	end(machineMap)

	begin("task_to_outside", unix.NF_INET_FORWARD)
	r.rule("", destination.isUsed(), called.isUsed(), r.accept)
	leave()
	r.rule("a published port", destination.isUsed(), r.accept)
	r.rule("a port that other software forwards", flowStatus.hasAny(statusDNAT), dispatch(machineMap))
	end(outsideMap)
}

// reachChain adds a chain with the IPv4 rules of a list. The last of them matches every packet.
func (r *ruleset) reachChain(name string, list []reach.Rule, address, toPort field) {
	r.chain(name)
	for _, rule := range list {
		var to clause
		outcome := goTo("refuse")
		if rule.Allow {
			outcome = verdict(expr.VerdictAccept, "")
		}
		if rule.Range.Addr().Is6() {
			continue
		}
		if rule.Range.IsValid() {
			to = address.within(rule.Range)
		}
		if rule.Port == 0 {
			r.rule("", to, outcome)
			continue
		}
		for _, p := range []wiring.Protocol{wiring.TCP, wiring.UDP} {
			r.rule("", to, protocol.is(byte(p)), toPort.is(portBytes(rule.Port)...), outcome)
		}
	}
}

// since returns the messages that turn old into e.
func (e egress) since(old egress) []message {
	r := &ruleset{}
	var removed, added, unused []message
	for _, name := range slices.Sorted(maps.Keys(e.profiles)) {
		if _, exists := old.profiles[name]; !exists {
			r.reachChain("machine_"+name, e.profiles[name].Machine(), called, calledPort)
			r.reachChain("outside_"+name, e.profiles[name].Outside(), destination, port)
		}
	}
	for set, prefix := range map[wiring.Set]string{machineMap: "machine_", outsideMap: "outside_"} {
		for task, name := range old.tasks {
			if e.tasks[task] != name {
				removed = append(removed, oneElement(unix.NFT_MSG_DELSETELEM, set, task.AsSlice(), nil))
			}
		}
		for task, name := range e.tasks {
			if old.tasks[task] != name {
				added = append(added, oneElement(unix.NFT_MSG_NEWSETELEM, set, task.AsSlice(), goToData(prefix+name)))
			}
		}
		for name := range old.profiles {
			if _, used := e.profiles[name]; !used { // this deletes its rules too
				unused = append(unused, newMessage(unix.NFT_MSG_DELCHAIN, 0, "chain "+prefix+name, text(unix.NFTA_CHAIN_NAME, prefix+name)))
			}
		}
	}
	for task := range old.tasks {
		if e.tasks[task] == "" {
			removed = append(removed, oneElement(unix.NFT_MSG_DELSETELEM, leaveSet, task.AsSlice(), nil))
		}
	}
	for task := range e.tasks {
		if old.tasks[task] == "" {
			added = append(added, oneElement(unix.NFT_MSG_NEWSETELEM, leaveSet, task.AsSlice(), nil))
		}
	}
	apiKey := func(a netip.AddrPort) []byte {
		return slices.Concat(a.Addr().AsSlice(), portBytes(a.Port()), []byte{0, 0})
	}
	for api := range old.apis {
		if !e.apis[api] {
			removed = append(removed, oneElement(unix.NFT_MSG_DELSETELEM, apiSet, apiKey(api), nil))
		}
	}
	for api := range e.apis {
		if !old.apis[api] {
			added = append(added, oneElement(unix.NFT_MSG_NEWSETELEM, apiSet, apiKey(api), nil))
		}
	}
	return slices.Concat(r.chains, r.rules, removed, added, unused)
}

// oneElement returns a message about one element of a set. data is an encoded attribute, or nil.
func oneElement(kind uint16, set wiring.Set, k, data []byte) message {
	element := nested(unix.NFTA_LIST_ELEM, nested(unix.NFTA_SET_ELEM_KEY, attribute(unix.NFTA_DATA_VALUE, k)), data)
	return newMessage(kind, 0, "an element of "+string(set),
		text(unix.NFTA_SET_ELEM_LIST_SET, string(set)), nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, element))
}

// goToData returns the data of an element that sends a packet to a chain.
func goToData(chain string) []byte {
	code := int32(unix.NFT_GOTO)
	return nested(unix.NFTA_SET_ELEM_DATA,
		nested(unix.NFTA_DATA_VERDICT, number(unix.NFTA_VERDICT_CODE, uint32(code)), text(unix.NFTA_VERDICT_CHAIN, chain)))
}

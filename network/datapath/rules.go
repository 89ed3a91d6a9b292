package datapath

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// ruleset builds the messages that create the table's sets, chains and rules. `nft list table inet mezzo`
// shows the result.
type ruleset struct {
	Config                        // the addresses and ports that the rules name
	cgroup              clause    // matches sockets of tasks; nil if they have no cgroup
	sets, chains, rules []message // the kernel needs them in this order
	current             string    // the chain that gets the next rule

	// Clauses that many rules use.
	accept, drop, fromOurs, fromTask, fromTunnel, toOurs, toTunnelPort, known, published, forgotten clause
}

// Priorities of chains. Source: linux, include/uapi/linux/netfilter_ipv4.h.
const (
	beforeJoining  = -450 // of fragments
	beforeTracking = -300
	afterTracking  = -150
	destinationNAT = -100
	filter         = 0
	sourceNAT      = 100
)

const statusDNAT = 1 << 5 // IPS_DST_NAT

// Flags of a TCP segment.
const flagSYN, flagRST, flagACK = 0x02, 0x04, 0x10

var loopback = netip.PrefixFrom(netip.AddrFrom4([4]byte{127}), 8)

func buildRules(cfg Config, cgroup, otherCards clause, f forwarding) []message {
	r := &ruleset{
		Config: cfg, cgroup: cgroup,
		accept: verdict(expr.VerdictAccept, ""), drop: verdict(expr.VerdictDrop, ""),
		fromOurs: inDevice.begins(devicePrefix), toOurs: outDevice.begins(devicePrefix),
		fromTask: inDevice.begins(wiring.TaskDevicePrefix), fromTunnel: inDevice.named(tunnelDevice),
		toTunnelPort: toUDPPort(cfg.TunnelPort),
		known:        flowState.hasAny(expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED),
		published:    slices.Concat(flowStatus.hasAny(statusDNAT), called.isUnused()),
		// A segment from the middle of a connection whose flow the kernel does not have.
		forgotten: slices.Concat(protocol.is(unix.IPPROTO_TCP), tcpFlags.masked([]byte{flagSYN}, expr.CmpOpEq, []byte{0}),
			flowState.hasAny(expr.CtStateBitNEW)),
	}
	r.set(wiring.Sources, key{inDevice, source}, nil)
	r.set(wiring.Classes, key{source}, key{priority})
	r.set(wiring.Admits, key{source, priority}, nil)
	r.set(wiring.Hairpin, key{source, destination}, nil)
	r.set(wiring.Exposed, key{destination, protocol, port}, nil)
	r.set(wiring.LocalOwners, key{destination, tcpAck}, nil)
	r.set(wiring.BackendOwners, key{destination}, key{tcpAck})
	r.set(wiring.Proxied, key{destination, port}, nil)
	r.set(wiring.ProxyPorts, key{port}, nil)
	r.set(wiring.Reserved, key{destination}, nil)
	r.set(wiring.ReservedFor, key{source, destination}, nil)
	r.set(wiring.UsedBlocks, key{source}, nil)
	r.set(wiring.OwnBlocks, key{source}, nil)
	r.set(wiring.Agents, key{source}, nil)
	r.set(calledSet, key{destination}, nil, number(unix.NFTA_SET_FLAGS, unix.NFT_SET_TIMEOUT|unix.NFT_SET_EVAL))

	r.refusal()

	r.forgeries(otherCards)
	r.icmpErrors()
	r.frontends()
	r.forwarding()
	r.noRouter(f)
	r.host()
	r.shares()
	r.restrictions()
	r.leaving()
	return slices.Concat(r.sets, r.chains, r.rules)
}

// currentMap has one element, which leads to the chain that sends a refusal.
const currentMap wiring.Set = "current"

// refusal adds the chain "refuse", which tells a sender at once that it can't connect.
//
// While Load replaces the table, the kernel can run the old rules for a moment with their maps already empty. A sender repeats a
// dropped packet, but a refusal would end its connection. So each refusal depends on a map too.
func (r *ruleset) refusal() {
	zero := make([]byte, source.size)
	r.verdictMap(currentMap, key{source})
	r.chain("send_refusal")
	r.rule("", protocol.is(unix.IPPROTO_TCP), encode(&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}))
	r.rule("", encode(&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}))
	r.rules = append(r.rules, oneElement(unix.NFT_MSG_NEWSETELEM, currentMap, zero, goToData("send_refusal")))
	r.chain("refuse")
	r.rule("", source.and(zero), verdictFrom(currentMap))
	r.rule("the table is being replaced", r.drop)
}

// forgeries makes source addresses in the cluster network trustworthy, and keeps the tunnel out of NAT.
func (r *ruleset) forgeries(otherCards clause) {
	untrack := encode(&expr.Notrack{})
	// Each fragment is checked by itself, or a task could supply a part of another's datagram.
	r.hook("addresses", "filter", unix.NF_INET_PRE_ROUTING, beforeJoining)
	r.anyFamilyRule("only IPv4", r.fromOurs, family.isNot(unix.NFPROTO_IPV4), r.drop)
	r.rule("false source", r.fromTask, key{inDevice, source}.notIn(wiring.Sources), r.drop)
	r.rule("false source in the tunnel", r.fromTunnel, source.isUnused(), r.drop)
	for _, p := range []wiring.Protocol{wiring.UDP, wiring.TCP} {
		r.rule("Docker's name server", r.fromTask, toNameServer(dockerResolver, p), r.accept)
	}
	r.rule("other software may set route_localnet", r.fromOurs, destination.within(loopback), r.drop)
	r.rule("", r.fromOurs, r.accept)
	r.rule("", inDevice.named("lo"), r.accept)
	r.rule("from outside", source.isUsed(), r.drop)
	r.rule("from outside", destination.isUsed(), r.drop)

	r.hook("guard", "filter", unix.NF_INET_PRE_ROUTING, beforeTracking)
	r.rule("tunnel packet from a task", r.fromOurs, r.toTunnelPort, r.drop)
	// Pings between agents need no flow, or a tenant that fills the table of flows could make its peers seem dead.
	own := wiring.HostAddress(r.Subnet).AsSlice()
	r.rule("ping", r.fromTunnel, isPing(), r.isHostAddress(source), destination.is(own...), untrack)
	r.rule("", r.fromOurs, r.accept)
	r.rule("", inDevice.named("lo"), r.accept)
	if otherCards != nil {
		r.rule("tunnel packet at another card", r.toTunnelPort, otherCards, r.drop)
	}
	if r.Key != nil { // WireGuard knows its peers by their keys, and can't choose the address from which it sends
		r.rule("", r.toTunnelPort, toThisMachine(), untrack, r.accept)
	}
	r.rule("", r.toTunnelPort, key{source}.in(wiring.Agents), toThisMachine(), untrack, r.accept)
	// An agent knows only the peers that its tasks need, but a trial has all pairs. The tunnel drops these packets.
	r.rule("trial", r.toTunnelPort, isTrial(), toThisMachine(), untrack, r.accept)
	r.rule("tunnel packet from a stranger", r.toTunnelPort, r.drop)

	// A tunnel packet has the priority of the packet in it, which the chain "approve" has set.
	r.hook("tunnel", "filter", unix.NF_INET_LOCAL_OUT, beforeTracking)
	r.rule("", r.toTunnelPort, priority.is(native(approved)...), setPriority(constant(first, native(0))), untrack, r.accept)
	if r.Key != nil { // WireGuard resets the priority, but no process can send from its port
		r.rule("", protocol.is(unix.IPPROTO_UDP), sourcePort.is(portBytes(r.TunnelPort)...), untrack, r.accept)
	}
	r.rule("tunnel packet from a process", r.toTunnelPort, r.drop)
	r.rule("ping", isPing(), source.is(own...), destination.isUsed(), r.isHostAddress(destination), untrack)
	r.rule("prompt", protocol.is(unix.IPPROTO_TCP), priority.is(native(approved)...), setPriority(constant(first, native(0))), untrack)
}

// icmpErrors lets a task send ICMP errors only about its own flows. The kernel counts such a packet as a part of the
// flow that it quotes, whatever its source.
func (r *ruleset) icmpErrors() {
	r.chain("icmp_errors")
	for _, direction := range []byte{original, reply} { // Hairpin has the pairs of equal addresses
		r.rule("", key{source, flowAddress(unix.NFT_CT_SRC_IP, direction)}.in(wiring.Hairpin), r.accept)
	}
	r.rule("about the flow of another", r.drop)
	r.hook("tracked", "filter", unix.NF_INET_PRE_ROUTING, afterTracking)
	r.rule("", protocol.is(unix.IPPROTO_ICMP), r.fromTask, flowState.hasAny(expr.CtStateBitRELATED|expr.CtStateBitINVALID),
		goTo("icmp_errors"))
}

func toUDPPort(number uint16) clause {
	return slices.Concat(protocol.is(unix.IPPROTO_UDP), port.is(portBytes(number)...))
}

func toNameServer(a netip.Addr, p wiring.Protocol) clause {
	return slices.Concat(destination.is(a.AsSlice()...), protocol.is(byte(p)), port.is(portBytes(53)...))
}

// isPing matches ICMP's echo requests and replies, which have the types 8 and 0.
func isPing() clause {
	return slices.Concat(protocol.is(unix.IPPROTO_ICMP), icmpType.masked([]byte{^byte(8)}, expr.CmpOpEq, []byte{0}))
}

// hostBits is the mask of an address's position in its subnet.
func (r *ruleset) hostBits() []byte {
	return binary.BigEndian.AppendUint32(nil, ^binary.BigEndian.Uint32(net.CIDRMask(r.Subnet.Bits(), 32)))
}

// subnetOf is the first address of an address's subnet or further block.
func (r *ruleset) subnetOf(f field) key {
	return key{{size: f.size, load: func(uint32) clause { return f.and(net.CIDRMask(r.Subnet.Bits(), 32)) }}}
}

// isOwn matches if an address is in this agent's subnet or in one of its further blocks.
func (r *ruleset) isOwn(f field) clause { return r.subnetOf(f).in(wiring.OwnBlocks) }

// isHostAddress matches if an address of the range is the first of its subnet.
func (r *ruleset) isHostAddress(f field) clause {
	return f.masked(r.hostBits(), expr.CmpOpEq, native(0))
}

func toThisMachine() clause {
	addressType := encode(&expr.Fib{Register: first, FlagDADDR: true, ResultADDRTYPE: true})
	return append(addressType, compare(expr.CmpOpEq, native(unix.RTN_LOCAL))...)
}

// frontendKey returns the fields that identify a frontend of this kind.
func frontendKey(kind wiring.Kind) key {
	switch kind {
	case wiring.Services:
		return key{destination}
	case wiring.Ports:
		return key{protocol, port}
	default:
		return key{destination, protocol, port}
	}
}

func isFrontend(kind wiring.Kind) clause { return frontendKey(kind).in(kind.All()) }

// frontends sends new flows to the name server and to backends.
func (r *ruleset) frontends() {
	r.chain("frontends")
	gateway := r.Gateway.AsSlice()
	for _, p := range []wiring.Protocol{wiring.UDP, wiring.TCP} {
		toOurs := slices.Concat(constant(first, gateway), constant(unix.NFT_REG_2, portBytes(r.DNSPorts[p])),
			translate(expr.NATTypeDestNAT, unix.NFT_REG_2))
		r.rule("name server", toNameServer(r.Gateway, p), toOurs)
		r.rule("Docker's name server", r.fromTask, toNameServer(dockerResolver, p), toOurs)
	}
	r.rule("no backend is ready", key{destination}.in(wiring.Reserved), key{source, destination}.notIn(wiring.ReservedFor), r.accept)
	r.rule("", isFrontend(wiring.Services), goTo(string(wiring.Services)))
	r.rule("", destination.isUsed(), r.accept)
	r.rule("the agent relays these", destination.within(loopback), r.accept)
	r.rule("", isFrontend(wiring.Addressed), toThisMachine(), goTo(string(wiring.Addressed)))
	r.rule("", isFrontend(wiring.Ports), toThisMachine(), goTo(string(wiring.Ports)))
	for _, kind := range []wiring.Kind{wiring.Services, wiring.Ports, wiring.Addressed} {
		r.backends(kind)
	}
	r.hook("arriving", "nat", unix.NF_INET_PRE_ROUTING, destinationNAT)
	r.rule("", jump("frontends"))
	r.hook("own", "nat", unix.NF_INET_LOCAL_OUT, destinationNAT)
	r.rule("", jump("frontends"))
}

// backends chooses one of a frontend's n backends at random, without knowing n.
//
// Each rule draws a slot below its limit, and does nothing if the slot is empty. The limits fall by halves. As
// long as the limit is at least n, all backends are equally likely. It is rare, less than 1 in 100, that all
// those draws fail; a later rule then chooses among the first backends. The last draws slot 0, which is
// never empty while there is a backend, not even during a change.
func (r *ruleset) backends(kind wiring.Kind) {
	const drawsPerLimit = 4
	frontend, value, portRegister := frontendKey(kind), key{destination, port}, uint32(first+1)
	if kind == wiring.Services {
		value, portRegister = key{destination}, 0
	}
	r.set(kind.All(), frontend, nil)
	r.set(kind.Crowded(), frontend, nil)
	r.set(kind.Backends(), slices.Concat(frontend, key{random(1)}), value)
	draw := func(limit uint32) {
		r.rule("", slices.Concat(frontend, key{random(limit)}).mapped(kind.Backends()), translate(expr.NATTypeDestNAT, portRegister))
	}
	drawBetween := func(highest, lowest uint32) {
		for limit := highest; limit >= lowest; limit /= 2 {
			for range drawsPerLimit {
				draw(limit)
			}
		}
	}
	r.chain(string(kind.Crowded()))
	drawBetween(4*wiring.MaxBackends, 8*wiring.FewBackends)
	r.chain(string(kind))
	r.rule("", frontend.in(kind.Crowded()), jump(string(kind.Crowded())))
	drawBetween(4*wiring.FewBackends, 2)
	draw(1)
}

// refuseEndedTasks adds a rule that resets TCP connections to the addresses of this agent that no task has.
// Their route leads to the tunnel, like that of all used blocks. With a route that rejects them, an open connection
// would only get ICMP errors, which it ignores.
func (r *ruleset) refuseEndedTasks() {
	r.rule("no such task", protocol.is(unix.IPPROTO_TCP), r.isOwn(destination), key{destination, destination}.notIn(wiring.Hairpin),
		destination.isNot(wiring.HostAddress(r.Subnet).AsSlice()...), flowState.hasAny(expr.CtStateBitNEW|expr.CtStateBitESTABLISHED),
		goTo("refuse"))
}

// forwarding keeps tenants and their networks apart. The sender's agent and the receiver's both check a new
// flow, because each knows for sure only which task has its own addresses.
func (r *ruleset) forwarding() {
	invalid := flowState.hasAny(expr.CtStateBitINVALID)
	r.hook("between", "filter", unix.NF_INET_FORWARD, filter)
	r.rule("tunnel packet by NAT", r.toTunnelPort, r.drop)
	r.rule("an unused address looks like another tenant's", r.fromTask, outDevice.named(tunnelDevice),
		flowState.hasAny(expr.CtStateBitNEW), r.isOwn(called), goTo("to_tunnel"))
	r.refuseEndedTasks()
	r.rule("", r.known, r.accept)
	r.rule("would reset its connection", r.fromOurs, invalid, r.drop)
	r.rule("would reset its connection", r.toOurs, invalid, r.drop)
	r.rule("no backend", destination.within(r.Services), destination.isUsed(), goTo("refuse"))
	r.rule("", r.toOurs, r.published, r.accept)
	r.rule("", outDevice.begins(wiring.TaskDevicePrefix), goTo("to_task"))
	r.rule("", r.fromTunnel, r.drop)
	r.rule("", outDevice.named(tunnelDevice), goTo("to_tunnel"))

	// The priority serves as a variable, since other software uses marks. "approve" overwrites it anyway.
	admitted := func(local, other field) clause {
		return append(setPriority(key{other}.mapped(wiring.Classes)), key{local, priority}.in(wiring.Admits)...)
	}
	r.chain("to_task")
	r.rule("", admitted(destination, source), r.accept)
	r.rule("root on another agent", r.fromTunnel, r.isHostAddress(source), r.accept)
	forwarded := slices.Concat(r.fromTunnel, source.masked(r.hostBits(), expr.CmpOpEq, r.hostBits()))
	// See wiring.Tag. A sender whose routes name no owner for the backend leaves the number at 0.
	r.rule("meant for another owner", forwarded, protocol.is(unix.IPPROTO_TCP), tcpAck.isNot(native(0)...),
		key{destination, tcpAck}.notIn(wiring.LocalOwners), goTo("refuse"))
	r.rule("published port of another agent", forwarded, key{destination, protocol, port}.in(wiring.Exposed), r.accept)
	r.rule("the address had another task", r.forgotten, goTo("refuse"))
	r.rule("", r.drop)
	r.chain("to_tunnel")
	r.rule("", admitted(source, destination), r.accept)
	r.rule("the task has ended", r.forgotten, goTo("refuse"))
	r.rule("", r.drop)
}

// host governs the processes on the machine's own network, which include tasks of any tenant.
func (r *ruleset) host() {
	// Only a privileged process can make a socket transparent, so no task can pose as the name server. While
	// the agent restarts, queries get no "port unreachable", and resolvers try again instead of failing.
	ours := append(encode(&expr.Socket{Key: expr.SocketKeyTransparent, Register: first}), compare(expr.CmpOpEq, []byte{1})...)
	r.chain("names")
	r.rule("", ours, r.accept)
	r.rule("", r.drop)

	r.hook("to_host", "filter", unix.NF_INET_LOCAL_IN, filter)
	for _, p := range []wiring.Protocol{wiring.UDP, wiring.TCP} {
		r.rule("", destination.is(r.Gateway.AsSlice()...), protocol.is(byte(p)), port.is(portBytes(r.DNSPorts[p])...), goTo("names"))
	}
	r.rule("", r.known, r.accept)
	r.rule("probes", r.fromTunnel, protocol.is(unix.IPPROTO_ICMP), r.accept)
	r.rule("", r.fromTunnel, r.drop)
	r.rule("", destination.isUsed(), r.accept)
	r.rule("", destination.within(loopback), r.accept)
	r.rule("no backend", isFrontend(wiring.Addressed), goTo("refuse"))
	r.rule("no backend", isFrontend(wiring.Ports), goTo("refuse"))

	r.hook("from_host", "filter", unix.NF_INET_LOCAL_OUT, filter)
	// NAT skips a segment that does not fit its flow, so the machine gets it, and answers with a reset that would end the task's
	// connection. That reset fits no flow either. The segment itself passes, because other software may expect such packets.
	r.rule("answer to a stray segment", protocol.is(unix.IPPROTO_TCP), tcpFlags.masked([]byte{flagRST}, expr.CmpOpEq, []byte{flagRST}),
		flowState.hasAny(expr.CtStateBitINVALID), destination.outside(loopback), r.drop)
	r.rule("", destination.isUnused(), r.accept)
	r.refuseEndedTasks()
	r.rule("", r.known, r.accept)
	r.rule("", r.published, r.accept)
	r.rule("the relay's task has ended", priority.is(native(wiring.RelayPriority)...), r.forgotten, goTo("refuse"))
	r.rule("the kernel answers a ping", protocol.is(unix.IPPROTO_ICMP), icmpType.is(0), r.isHostAddress(destination), r.accept)
	if r.cgroup != nil {
		r.rule("task on the host's network", r.cgroup, goTo("refuse"))
	}
	r.rule("no backend", destination.within(r.Services), destination.isNot(r.Gateway.AsSlice()...), goTo("refuse"))
	r.rule("root", user.is(native(0)...), r.accept)
	r.rule("the HTTPS proxy", user.is(native(wiring.ProxyUser)...), protocol.is(unix.IPPROTO_TCP), key{destination, port}.in(wiring.Proxied),
		key{destination}.notIn(wiring.FullVisited), r.accept)
	r.rule("", goTo("refuse"))
}

// leaving makes replies come back the same way, and lets packets through the gates.
func (r *ruleset) leaving() {
	r.hook("leaving", "nat", unix.NF_INET_POST_ROUTING, sourceNAT)
	r.rule("the agent pings these", outDevice.named(tunnelDevice), r.noteCalled(unix.NFT_DYNSET_OP_UPDATE))
	r.rule("hairpin", key{source, destination}.in(wiring.Hairpin), sendFrom(r.Gateway))
	r.rule("", outDevice.named(tunnelDevice), r.published, sendFrom(wiring.EntryAddress(r.Subnet)))
	r.rule("relay", outDevice.named(tunnelDevice), priority.is(native(wiring.RelayPriority)...), sendFrom(wiring.EntryAddress(r.Subnet)))
	r.rule("the HTTPS proxy", outDevice.named(tunnelDevice), user.is(native(wiring.ProxyUser)...), sendFrom(wiring.EntryAddress(r.Subnet)))
	r.rule("root", outDevice.named(tunnelDevice), r.subnetOf(source).notIn(wiring.OwnBlocks), sendFrom(wiring.HostAddress(r.Subnet)))
	r.rule("", r.isOwn(source), destination.isUnused(), encode(&expr.Masq{FullyRandom: true}))

	r.hook("approve", "filter", unix.NF_INET_POST_ROUTING, sourceNAT+1)
	r.rule("the agent pings these", outDevice.named(tunnelDevice), flowDirection.is(original), r.noteCalled(unix.NFT_DYNSET_OP_ADD))
	r.rule("the route came before the block", outDevice.named(tunnelDevice), destination.isUnused(), r.drop)
	// TCP ignores the acknowledgement number of a connection's first segment, so that field can carry the wiring.Tag.
	r.rule("name the backend's owner", source.is(wiring.EntryAddress(r.Subnet).AsSlice()...), protocol.is(unix.IPPROTO_TCP),
		tcpFlags.masked([]byte{flagSYN | flagACK}, expr.CmpOpEq, []byte{flagSYN}), setTCPAck(key{destination}.mapped(wiring.BackendOwners)))
	r.rule("", r.toOurs, setPriority(constant(first, native(approved))), r.accept)
	r.rule("another route leads past the tunnel", destination.isUsed(), outDevice.isNot([]byte("lo\x00")...), r.drop)
}

// set adds a set, or a map if value is not nil.
func (r *ruleset) set(name wiring.Set, k, value key, more ...[]byte) {
	kind, size := k.shape()
	fields := [][]byte{text(unix.NFTA_SET_NAME, string(name)), number(unix.NFTA_SET_ID, uint32(len(r.sets)+1)),
		number(unix.NFTA_SET_KEY_TYPE, kind), number(unix.NFTA_SET_KEY_LEN, size), slices.Concat(more...)}
	if value != nil {
		kind, size = value.shape()
		fields = append(fields, number(unix.NFTA_SET_FLAGS, unix.NFT_SET_MAP),
			number(unix.NFTA_SET_DATA_TYPE, kind), number(unix.NFTA_SET_DATA_LEN, size))
	}
	var hints []byte // for the nft program
	switch {
	case k[len(k)-1].kind == typeInteger || name == wiring.BackendOwners:
		hints = userdata.Append(hints, userdata.NFTNL_UDATA_SET_KEY_TYPEOF, k.typeOf())
		if value != nil {
			hints = userdata.Append(hints, userdata.NFTNL_UDATA_SET_DATA_TYPEOF, value.typeOf())
		}
	case name == wiring.Classes || name == wiring.Payers:
		const hostByteOrder = 1
		hints = userdata.AppendUint32(hints, userdata.NFTNL_UDATA_SET_DATABYTEORDER, hostByteOrder)
	}
	if hints != nil {
		fields = append(fields, attribute(unix.NFTA_SET_USERDATA, hints))
	}
	r.sets = append(r.sets, newMessage(unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, "set "+string(name), fields...))
}

// verdictMap adds a map whose values are verdicts.
func (r *ruleset) verdictMap(name wiring.Set, k key) {
	r.set(name, k, nil, number(unix.NFTA_SET_FLAGS, unix.NFT_SET_MAP), number(unix.NFTA_SET_DATA_TYPE, unix.NFT_DATA_VERDICT))
}

// chain begins a chain.
func (r *ruleset) chain(name string, fields ...[]byte) {
	r.current = name
	r.chains = append(r.chains, newMessage(unix.NFT_MSG_NEWCHAIN, unix.NLM_F_CREATE, "chain "+name,
		text(unix.NFTA_CHAIN_NAME, name), slices.Concat(fields...)))
}

// hook begins a chain that the kernel calls. It accepts the packets that no rule drops.
func (r *ruleset) hook(name, kind string, hook uint32, order int32) {
	r.chain(name, text(unix.NFTA_CHAIN_TYPE, kind),
		nested(unix.NFTA_CHAIN_HOOK, number(unix.NFTA_HOOK_HOOKNUM, hook), number(unix.NFTA_HOOK_PRIORITY, uint32(order))))
}

// rule adds a rule for IPv4 packets to the current chain.
func (r *ruleset) rule(comment string, clauses ...clause) {
	r.anyFamilyRule(comment, family.is(unix.NFPROTO_IPV4), slices.Concat(clauses...))
}

func (r *ruleset) anyFamilyRule(comment string, clauses ...clause) {
	fields := [][]byte{text(unix.NFTA_RULE_CHAIN, r.current), nested(unix.NFTA_RULE_EXPRESSIONS, clauses...)}
	if comment != "" {
		fields = append(fields, attribute(unix.NFTA_RULE_USERDATA, userdata.AppendString(nil, userdata.TypeComment, comment)))
	}
	m := newMessage(unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND, "a rule of chain "+r.current, fields...)
	r.rules = append(r.rules, m)
}

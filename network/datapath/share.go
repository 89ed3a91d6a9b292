package datapath

import (
	"cmp"
	"slices"
	"time"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// The kernel fills these sets with a token bucket for each value of wiring.Payers.
const (
	flowRates  wiring.Set = "flow_rates"
	queryRates wiring.Set = "query_rates"
)

const (
	// secondsToFill is the least time in which one account could fill an empty table of flows.
	secondsToFill = 16
	// queriesPerSecond limits the UDP queries of one account's tasks to the name server, whose socket they would otherwise fill.
	queriesPerSecond, queryBurst = 5000, 2000
)

// exceeds matches the packets beyond a rate, for the account of the local task at an address. It leaves the account's
// number in the packet's priority, because the nft program can't print a key that comes straight from a map.
func exceeds(task field, rates wiring.Set, perSecond, burst int) clause {
	limit := &expr.Limit{Type: expr.LimitTypePkts, Rate: uint64(perSecond), Over: true, Unit: expr.LimitTimeSecond, Burst: uint32(burst)}
	return slices.Concat(setPriority(key{task}.mapped(wiring.Payers)), priority.load(first), encode(&expr.Dynset{
		SrcRegKey: first, SetName: string(rates), Operation: unix.NFT_DYNSET_OP_UPDATE, Timeout: time.Minute, Exprs: []expr.Any{limit},
	}))
}

// shares keeps one account from filling the table of flows, or the name server's socket. Its chains come after those that
// keep tenants apart, so a packet that these drop costs the receiver's account nothing.
func (r *ruleset) shares() {
	const defaultSize = 1 << 18
	_, size := FlowTable()
	perSecond := max(1, cmp.Or(r.MaxFlows, size, defaultSize)/secondsToFill)
	r.set(wiring.Payers, key{source}, key{priority})
	r.set(wiring.Full, key{source}, nil)
	r.set(wiring.FullVisited, key{destination}, nil)
	for _, name := range []wiring.Set{flowRates, queryRates} {
		r.set(name, key{priority}, nil, number(unix.NFTA_SET_FLAGS, unix.NFT_SET_TIMEOUT|unix.NFT_SET_EVAL))
	}
	charge := func(chain string, task field) {
		r.chain(chain)
		r.rule("its account has too many flows", key{task}.in(wiring.Full), r.drop)
		r.rule("its account begins flows too fast", exceeds(task, flowRates, perSecond, perSecond), r.drop)
		r.rule("", setPriority(constant(first, native(0))))
	}
	charge("charge_client", source)
	charge("charge_server", destination)
	r.chain("charge_visitor")
	r.rule("its ports have too many flows", key{destination}.in(wiring.FullVisited), r.drop)

	isNew := flowState.hasAny(expr.CtStateBitNEW)
	r.chain("new_flows")
	r.rule("", r.fromTask, goTo("charge_client"))
	r.rule("", r.published, goTo("charge_visitor"))
	r.rule("", r.fromTunnel, source.masked(r.hostBits(), expr.CmpOpEq, r.hostBits()), goTo("charge_visitor"))
	r.rule("", r.fromTunnel, goTo("charge_server"))
	r.hook("shared", "filter", unix.NF_INET_FORWARD, filter+1)
	r.rule("", isNew, goTo("new_flows"))

	r.hook("shared_host", "filter", unix.NF_INET_LOCAL_IN, filter+1)
	toNames := slices.Concat(destination.is(r.Gateway.AsSlice()...), toUDPPort(r.DNSPorts[wiring.UDP]))
	r.rule("its account asks for names too fast", r.fromTask, toNames, exceeds(source, queryRates, queriesPerSecond, queryBurst), r.drop)
	r.rule("", r.fromTask, isNew, goTo("charge_client"))
}

package datapath

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Other agents accept tunnel packets from a machine as soon as it has a subnet, whether or not it has built its
// network. Any process there could then write such packets, and reach all tenants. The fence prevents that. It is
// our table with a single rule, and the whole table replaces it. Like that table, it passes the packets of SendTrial.

// needsFence reports whether other machines can know a machine by this address.
func needsFence(machine netip.Addr) bool { return machine.IsValid() && !machine.IsLoopback() }

func fence(tunnelPort uint16) []message {
	r := &ruleset{}
	r.hook("fence", "filter", unix.NF_INET_POST_ROUTING, filter)
	r.rule("tunnel packet without a tunnel", toUDPPort(tunnelPort), priority.isNot(native(approved)...), verdict(expr.VerdictDrop, ""))
	return slices.Concat([]message{newMessage(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, "table")}, r.chains, r.rules)
}

// Fence keeps a machine without the network from sending to the tunnel's port. It leaves an existing fence alone unless
// renew is true, and always an agent's whole table. A machine on which another program's tunnel has the port gets none.
//
// Errors: errs.Unsupported, errs.Forbidden.
func Fence(machine netip.Addr, tunnelPort uint16, renew bool) (err error) {
	if !needsFence(machine) {
		return nil
	}
	links, err := dump(netlink.LinkList)
	if err != nil {
		return err
	}
	built, shared := false, false
	for _, link := range links {
		built = built || link.Attrs().Name == tunnelDevice
		if v, ok := link.(*netlink.Vxlan); ok {
			shared = shared || v.Name != tunnelDevice && v.Port == int(tunnelPort)
		}
	}
	s, err := openNetfilter(0)
	if err != nil {
		return explain(err, "open nftables", "nfnetlink")
	}
	defer func() { err = errors.Join(err, s.close()) }()
	query := []message{newMessage(unix.NFT_MSG_GETTABLE, 0, "table")}
	switch exists := s.exchange(appendMessages(nil, query), query) == nil; {
	case exists && built, !exists && shared:
	case shared:
		err = s.commit(removeTable())
	case renew || !exists:
		err = s.commit(append(removeTable(), fence(tunnelPort)...))
	}
	return explain(err, "keep tasks from sending to the tunnel's port", "nf_tables")
}

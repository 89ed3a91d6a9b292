package datapath

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// calledSet has the subnets to which a client has sent within calledFor. The kernel fills it.
const (
	calledSet wiring.Set = "called"
	calledFor            = time.Minute
)

// noteCalled returns the clause that adds a packet's destination to the set. The operation "update" also renews an element.
// "add" only reads an existing one, which is cheap enough for each packet.
func (r *ruleset) noteCalled(operation uint32) clause {
	return slices.Concat(destination.and(net.CIDRMask(r.Subnet.Bits(), 32)),
		encode(&expr.Dynset{SrcRegKey: first, SetName: string(calledSet), Operation: operation, Timeout: calledFor}))
}

// CalledPeers returns the subnets to which this machine or one of its tasks has begun a flow within the last minute, or
// keeps sending on an older one.
func (h *Host) CalledPeers() (subnets []netip.Prefix, err error) {
	answers, err := h.netfilter.list(newMessage(unix.NFT_MSG_GETSETELEM, unix.NLM_F_DUMP, "elements of "+string(calledSet),
		text(unix.NFTA_SET_ELEM_LIST_SET, string(calledSet))))
	for _, kind := range []uint16{unix.NFTA_SET_ELEM_LIST_ELEMENTS, unix.NFTA_LIST_ELEM, unix.NFTA_SET_ELEM_KEY, unix.NFTA_DATA_VALUE} {
		answers = attributesOf(answers, kind)
	}
	for _, key := range answers {
		subnets = append(subnets, netip.PrefixFrom(address(key), h.cfg.Subnet.Bits()))
	}
	return subnets, err
}

// attributesOf returns the values of all attributes of a kind in some lists of attributes.
func attributesOf(lists [][]byte, kind uint16) (values [][]byte) {
	for _, list := range lists {
		attributes, _ := nl.ParseRouteAttr(list) // the kernel has written them
		for _, a := range attributes {
			if a.Attr.Type&^unix.NLA_F_NESTED == kind {
				values = append(values, a.Value)
			}
		}
	}
	return values
}

package datapath

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

type flowFilter func(wiring.Flow) bool

func (f flowFilter) MatchConntrackFlow(c *netlink.ConntrackFlow) bool {
	return f(wiring.Flow{
		Protocol: wiring.Protocol(c.Forward.Protocol),
		Client:   address(c.Forward.SrcIP),
		Called:   netip.AddrPortFrom(address(c.Forward.DstIP), c.Forward.DstPort),
		Server:   netip.AddrPortFrom(address(c.Reverse.SrcIP), c.Reverse.SrcPort),
	})
}

// DeleteFlows makes the kernel forget the IPv4 flows that match. It reads all flows of the machine, so callers
// should collect their work. It may run concurrently with anything else.
func DeleteFlows(match func(wiring.Flow) bool) error { return deleteFlows(flowFilter(match)) }

func deleteFlows(filter netlink.CustomConntrackFilter) error {
	_, err := dump(func() ([]struct{}, error) {
		_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, filter)
		return nil, err
	})
	if errors.Is(err, unix.EINVAL) { // the answer to a request for an unknown subsystem
		err = fmt.Errorf("%w (%w)", unix.EOPNOTSUPP, err)
	}
	return explain(err, "delete tracked connections", "nf_conntrack_netlink")
}

// connectionOf converts a flow. ok is false unless it is a TCP connection in which an end may still wait for the other.
func connectionOf(f *netlink.ConntrackFlow) (c wiring.Connection, ok bool) {
	tcp, ok := f.ProtoInfo.(*netlink.ProtoInfoTCP)
	if !ok {
		return c, false
	}
	switch tcp.State {
	case nl.TCP_CONNTRACK_SYN_SENT:
		c.Phase = wiring.Opening
	case nl.TCP_CONNTRACK_ESTABLISHED:
		c.Phase = wiring.Open
	case nl.TCP_CONNTRACK_FIN_WAIT, nl.TCP_CONNTRACK_CLOSE_WAIT:
		c.Phase = wiring.HalfClosed
	default:
		return c, false
	}
	c.Client = netip.AddrPortFrom(address(f.Forward.SrcIP), f.Forward.SrcPort)
	c.Called = netip.AddrPortFrom(address(f.Forward.DstIP), f.Forward.DstPort)
	c.Server = netip.AddrPortFrom(address(f.Reverse.SrcIP), f.Reverse.SrcPort)
	c.Caller = netip.AddrPortFrom(address(f.Reverse.DstIP), f.Reverse.DstPort)
	return c, true
}

// Connections returns the TCP connections whose server is in a range. Like DeleteFlows, it reads all flows of the machine,
// and returns their number.
func Connections(servers netip.Prefix) (found []wiring.Connection, flows int, err error) {
	flows, err = EachConnection(func(c wiring.Connection, _ time.Duration) {
		if servers.Contains(c.Server.Addr()) {
			found = append(found, c)
		}
	})
	return found, flows, err
}

// connectionFilter gets the results of connectionOf.
type connectionFilter func(c wiring.Connection, ok bool) bool

func (f connectionFilter) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	return f(connectionOf(flow))
}

// DeleteConnections is like DeleteFlows, for results of Connections.
func DeleteConnections(these map[wiring.Connection]bool) error {
	return deleteFlows(connectionFilter(func(c wiring.Connection, ok bool) bool { return ok && these[c] }))
}

// FlowTimeouts returns the kernel's current timeouts of TCP flows, or else its defaults.
func FlowTimeouts() wiring.Timeouts {
	read := func(state string, standard int) time.Duration {
		seconds, _ := strconv.Atoi(sysctlValue("netfilter/nf_conntrack_tcp_timeout_" + state)) // 0 after an error
		return time.Duration(cmp.Or(seconds, standard)) * time.Second
	}
	return wiring.Timeouts{Open: read("established", 432000), HalfClosed: min(read("close_wait", 60), read("fin_wait", 120))}
}

// EachConnection visits all TCP connections, with the time until the kernel forgets each. Like DeleteFlows, it reads all flows
// of the machine, and returns their number.
func EachConnection(visit func(c wiring.Connection, left time.Duration)) (flows int, err error) {
	// The library would decode all flows at once for a list, but does so one by one for a filter.
	err = deleteFlows(flowVisitor(func(f *netlink.ConntrackFlow) {
		flows++
		if c, ok := connectionOf(f); ok {
			visit(c, time.Duration(f.TimeOut)*time.Second)
		}
	}))
	return flows, err
}

// flowVisitor is a filter that matches no flow.
type flowVisitor func(*netlink.ConntrackFlow)

func (visit flowVisitor) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	visit(f)
	return false
}

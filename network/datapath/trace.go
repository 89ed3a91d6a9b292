package datapath

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// traceTable marks the packets that Trace follows. Its socket owns it, so it ends with the process.
const traceTable = "mezzo_trace"

// Drop is the place at which nftables has dropped or rejected a packet. That includes the rules of iptables-nft.
type Drop struct {
	Table string // with its family, such as "inet firewalld"
	Chain string
	Rule  uint64 // its handle, as `nft -a list ruleset` shows it; 0 for the chain's policy
}

func (d Drop) String() string {
	if d.Rule == 0 {
		return fmt.Sprintf("the policy of chain %s in the nftables table %s", d.Chain, d.Table)
	}
	return fmt.Sprintf("rule %d of chain %s in the nftables table %s", d.Rule, d.Chain, d.Table)
}

// Owner returns the program that has written the rule, or "" if its names don't show that. It is only for messages.
func (d Drop) Owner() string {
	switch {
	case d.Table == "inet "+firewalldTable:
		return "firewalld"
	case d.Table == "inet "+tableName:
		return "mezzo"
	case strings.HasPrefix(d.Chain, "ufw-"):
		return "ufw"
	case d.Table == "ip filter":
		return "iptables"
	}
	return ""
}

// Trace calls send, and returns where the first packet from or to a task was dropped meanwhile, or nil. The kernel itself
// reports that, as for `nft monitor trace`. Calls must not overlap.
func Trace(task netip.Addr, send func()) (_ *Drop, err error) {
	s, err := openNetfilter(0)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	reports, err := openNetfilter(1 << (unix.NFNLGRP_NFTRACE - 1))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, reports.close()) }()
	const room = 4 << 20 // each rule that a packet matches is a report
	err = errors.Join(unix.SetsockoptInt(reports.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, room), s.commit(tracing(task)))
	if err != nil {
		return nil, err
	}
	send()
	const mostReports = 10000 // another program may be tracing too
	for range mostReports {
		n, err := unix.Read(reports.fd, reports.answer)
		if errors.Is(err, unix.ENOBUFS) {
			continue
		}
		if err != nil {
			break
		}
		all, _ := syscall.ParseNetlinkMessage(reports.answer[:n]) // the kernel has written them
		for _, m := range all {
			if drop := dropOf(m.Data); drop != nil {
				return drop, nil
			}
		}
	}
	return nil, nil
}

// tracing returns the messages that create traceTable.
func tracing(task netip.Addr) []message {
	const beforeAll = -1000
	r := &ruleset{}
	trace := append(constant(first, []byte{1}), encode(&expr.Meta{Key: expr.MetaKeyNFTRACE, SourceRegister: true, Register: first})...)
	for _, hook := range []uint32{unix.NF_INET_PRE_ROUTING, unix.NF_INET_FORWARD, unix.NF_INET_LOCAL_OUT} {
		r.hook(fmt.Sprint("hook", hook), "filter", hook, beforeAll)
		r.rule("", source.is(task.AsSlice()...), trace)
		r.rule("", destination.is(task.AsSlice()...), trace)
	}
	table := newMessage(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, "table", number(unix.NFTA_TABLE_FLAGS, tableOwner))
	all := slices.Concat([]message{table}, r.chains, r.rules)
	for i, m := range all {
		all[i].body = append(text(unix.NFTA_TABLE_NAME, traceTable), m.body[len(inTable()):]...)
	}
	return all
}

// dropOf returns the Drop that a report describes, or nil if its packet goes on.
func dropOf(report []byte) *Drop {
	const headerSize = 4 // struct nfgenmsg
	if len(report) < headerSize {
		return nil
	}
	value := func(path ...uint16) []byte {
		values := [][]byte{report[headerSize:]}
		for _, kind := range path {
			values = attributesOf(values, kind)
		}
		return slices.Concat(values...)
	}
	families := map[byte]string{
		unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_BRIDGE: "bridge", unix.NFPROTO_NETDEV: "netdev",
	}
	name := func(kind uint16) string { return unix.ByteSliceToString(value(kind)) }
	d := &Drop{Table: families[report[0]] + " " + name(unix.NFTA_TRACE_TABLE), Chain: name(unix.NFTA_TRACE_CHAIN)}
	dropped := native(0) // NF_DROP
	handle := value(unix.NFTA_TRACE_RULE_HANDLE)
	switch {
	case bytes.Equal(value(unix.NFTA_TRACE_POLICY), dropped):
		return d
	case bytes.Equal(value(unix.NFTA_TRACE_VERDICT, unix.NFTA_VERDICT_CODE), dropped) && len(handle) == 8:
		d.Rule = binary.BigEndian.Uint64(handle)
		return d
	}
	return nil
}

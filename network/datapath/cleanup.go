package datapath

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file removes the network from a machine on which no agent runs, for `mezzo admin cleanup`. Each function returns a sentence
// for each thing that it has done.

// RemoveDevices deletes the devices of all tasks, the tunnel, and our routes.
func RemoveDevices() (done []string, err error) {
	tasks := 0
	err = eachTask(func(_ netip.Addr, index int) error {
		tasks++
		return ignoreMissing(netlink.LinkDel(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}}))
	})
	if tasks > 0 && err == nil {
		done = append(done, fmt.Sprintf("deleted the devices of %d tasks", tasks))
	}
	if _, built := Owner(); built {
		if err := deleteDevice(tunnelDevice); err != nil {
			return done, err
		}
		done = append(done, "deleted the device "+tunnelDevice)
	}
	h := &Host{links: &netlink.Handle{}}
	return done, errors.Join(err, h.removeRoutes(func(r netlink.Route) bool {
		done = append(done, fmt.Sprintf("deleted the route to %s", r.Dst))
		return true
	}))
}

// RemoveTable deletes the nftables table, also if it is only a Fence.
func RemoveTable() (done []string, err error) {
	s, err := openNetfilter(0)
	if errors.Is(err, unix.EPROTONOSUPPORT) { // a kernel without nftables has no table
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	query := []message{newMessage(unix.NFT_MSG_GETTABLE, 0, "table")}
	if missing := s.exchange(appendMessages(nil, query), query); missing != nil {
		return nil, nil
	}
	if err := s.commit(removeTable()); err != nil {
		return nil, explain(err, "delete the nftables table", tableModules)
	}
	return []string{"deleted the nftables table inet " + tableName}, nil
}

// CloseFirewall deletes the iptables rules that Firewall.Open has added. They carry the comment "mezzo".
//
//mezzo:readstext iptables lists its rules only as text
func CloseFirewall(ctx context.Context) (done []string, all error) {
	ctx, cancel := context.WithTimeout(ctx, firewallTimeout)
	defer cancel()
	for _, program := range iptablesPrograms() {
		listing, _ := exec.CommandContext(ctx, program, "-w", "-S").Output() // a table that iptables can't list is not its own
		for line := range strings.Lines(string(listing)) {
			rule, isRule := strings.CutPrefix(strings.TrimSpace(line), "-A ")
			if !isRule || !strings.Contains(rule, " -m comment --comment mezzo -j ") || !strings.Contains(rule, " "+devicePrefix) {
				continue
			}
			if out, err := exec.CommandContext(ctx, program, strings.Fields("-w -D "+rule)...).CombinedOutput(); err != nil {
				all = errors.Join(all, fmt.Errorf("%s -D %s: %w: %.200s", program, rule, err, out))
				continue
			}
			done = append(done, "deleted the iptables rule "+rule)
		}
	}
	return done, errors.Join(all, ctx.Err())
}

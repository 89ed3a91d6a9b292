package datapath

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// Flags of a table. Only its owner's socket can change an owned table, and `nft flush ruleset` skips it. Without
// persist, which came with Linux 6.9, the table would end with its owner.
//
// Source: linux, include/uapi/linux/netfilter/nf_tables.h.
const tableOwner, tablePersist = 2, 4

const tableModules = "nf_tables nf_conntrack nft_chain_nat nft_ct nft_fib_inet nft_limit nft_masq nft_nat nft_numgen nft_reject_inet " +
	"nft_socket"

// removeTable deletes the table, whether or not it exists.
func removeTable() []message {
	return []message{newMessage(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, "table"), newMessage(unix.NFT_MSG_DELTABLE, 0, "table")}
}

// replaceTable replaces the whole table in one transaction. Tracked flows keep their backends.
func (h *Host) replaceTable(elements []wiring.Element) error {
	cgroup, err := inCgroup(h.cfg.TaskCgroup)
	if err != nil {
		return err
	}
	content := append(buildRules(h.cfg, cgroup, h.underlay.otherCards, h.forwarding), elementMessages(unix.NFT_MSG_NEWSETELEM, elements)...)
	content = append(content, h.egress.since(egress{})...)
	create := func(flags uint32) []message {
		return append(removeTable(), newMessage(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, "table", number(unix.NFTA_TABLE_FLAGS, flags)))
	}
	h.owned = !h.cfg.Unowned
	if h.owned {
		err = h.netfilter.commit(slices.Concat(create(tableOwner|tablePersist), content))
		h.owned = !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EINVAL)
	}
	if !h.owned {
		err = h.netfilter.commit(slices.Concat(create(0), content))
	}
	return explain(err, "create the nftables table", tableModules)
}

// Forwards reports whether the kernel handles a frontend. Before the first Load, that is the previous agent's work.
func (h *Host) Forwards(f wiring.Frontend) bool {
	query := elementMessages(unix.NFT_MSG_GETSETELEM, []wiring.Element{f.Element()})
	return h.netfilter.exchange(appendMessages(nil, query), query) == nil
}

// inCgroup returns a clause that matches sockets in or below a cgroup v2 directory, or nil if dir is empty.
func inCgroup(dir string) (clause, error) {
	if dir == "" {
		return nil, nil
	}
	id, level, err := FindCgroup(dir)
	if err != nil {
		return nil, err
	}
	ancestor := encode(&expr.Socket{Key: expr.SocketKeyCgroupv2, Level: level, Register: first})
	return append(ancestor, compare(expr.CmpOpEq, binary.NativeEndian.AppendUint64(nil, id))...), nil
}

// FindCgroup returns the ID of a cgroup v2 directory, and its distance from the root.
func FindCgroup(dir string) (id uint64, level uint32, err error) {
	info, err := os.Stat(dir)
	if err != nil {
		return 0, 0, fmt.Errorf("the cgroup of tasks: %w", err)
	}
	own := info.Sys().(*syscall.Stat_t)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		var parent unix.Stat_t
		if unix.Stat(filepath.Dir(dir), &parent) != nil || parent.Dev != own.Dev {
			break
		}
		level++
	}
	return own.Ino, level, nil
}

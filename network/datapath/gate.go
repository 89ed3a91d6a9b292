package datapath

import (
	"errors"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A gate is a traffic filter on each of our devices. It lets a packet leave only if our table has approved it. If
// the table is deleted, tasks thus get no packets, instead of those of all tenants.

// approved is the priority that our table gives to packets. The kernel resets the priority of a packet that
// leaves a task, and a process on the host needs CAP_NET_ADMIN or CAP_NET_RAW to set one above 6.
const approved = 0x6d7a0001

const gateModules = "sch_ingress cls_bpf"

func loadGate() (*ebpf.Program, error) {
	const priorityOffset = 32 // in struct __sk_buff
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "mezzo_gate", Type: ebpf.SchedCLS, License: "Apache-2.0",
		Instructions: asm.Instructions{
			asm.LoadMem(asm.R2, asm.R1, priorityOffset, asm.Word),
			asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_UNSPEC)), // go on with other filters
			asm.JEq.Imm(asm.R2, approved, "end"),
			asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_SHOT)),
			asm.Return().WithSymbol("end"),
		},
	})
	return p, explain(err, "load a BPF program", gateModules)
}

// hasGate reports whether a device's first filter is the gate. The gate of an earlier agent counts.
func (h *Host) hasGate(link netlink.Link) bool {
	filters, _ := dump(func() ([]netlink.Filter, error) { return h.links.FilterList(link, netlink.HANDLE_MIN_EGRESS) })
	return slices.ContainsFunc(filters, func(f netlink.Filter) bool {
		program, ok := f.(*netlink.BpfFilter)
		return ok && program.Priority == 1 && program.Name == "mezzo_gate" && program.DirectAction
	})
}

// addGate is idempotent.
func (h *Host) addGate(device int) error {
	err := h.links.QdiscAdd(&netlink.GenericQdisc{QdiscType: "clsact",
		QdiscAttrs: netlink.QdiscAttrs{LinkIndex: device, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}})
	if err == nil || errors.Is(err, unix.EEXIST) {
		where := netlink.FilterAttrs{LinkIndex: device, Parent: netlink.HANDLE_MIN_EGRESS, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL}
		err = h.links.FilterReplace(&netlink.BpfFilter{FilterAttrs: where, Fd: h.gate.FD(), Name: "mezzo_gate", DirectAction: true})
	}
	return explain(err, "add a traffic filter", gateModules)
}

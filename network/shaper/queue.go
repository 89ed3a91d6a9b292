package shaper

import (
	"errors"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/network/datapath"
)

// queueHandle marks an HTB as ours. It differs from the upper half of the priorities that the cluster network uses, because HTB would
// take those for classes.
const queueHandle = 0x6d7b << 16

func isOurs(q netlink.Qdisc) bool {
	return q.Type() == "htb" && q.Attrs().Handle == queueHandle && q.Attrs().Parent == netlink.HANDLE_ROOT
}

func ourQueue(device int) *netlink.Htb {
	q := netlink.NewHtb(netlink.QdiscAttrs{LinkIndex: device, Handle: queueHandle, Parent: netlink.HANDLE_ROOT})
	q.Defcls = uint32(hostClass)
	return q
}

// addQueue gives a device our queue, which holds nothing back until it has classes. The kernel refuses to replace any queue but its
// own default.
func (k *kernel) addQueue(device int) error {
	err := k.links.QdiscAdd(ourQueue(device))
	if errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("the kernel lacks HTB: run `modprobe sch_htb`: %w", err)
	}
	return err
}

// setClass creates or changes a class.
func (k *kernel) setClass(device int, c class) error {
	where := netlink.ClassAttrs{LinkIndex: device, Handle: queueHandle | uint32(c.id), Parent: queueHandle | uint32(rootClass)}
	burst := shareBurst
	if c.id == rootClass {
		where.Parent, burst = netlink.HANDLE_ROOT, linkBurst
	}
	return k.links.ClassReplace(netlink.NewHtbClass(where, netlink.HtbClassAttrs{
		Rate: uint64(c.rate), Ceil: uint64(c.ceil), Buffer: bytesIn(c.rate, burst), Cbuffer: bytesIn(c.ceil, linkBurst),
		Prio: c.priority, Quantum: c.turnBytes,
	}))
}

// addLeaf gives a class the queue in which its packets wait, unless it has one. fq_codel keeps that queue short, and lets a heartbeat or
// a keystroke pass the class's large transfers.
func (k *kernel) addLeaf(device int, id classID, link Rate) (err error) {
	where := netlink.QdiscAttrs{LinkIndex: device, Parent: queueHandle | uint32(id)}
	if !k.noCodel {
		err = k.links.QdiscAdd(&netlink.FqCodel{QdiscAttrs: where, ECN: 1, Flows: 256, MemoryLimit: queueBytes(link)})
		k.noCodel = errors.Is(err, unix.ENOENT)
	}
	if k.noCodel {
		err = k.links.QdiscAdd(&netlink.GenericQdisc{QdiscAttrs: where, QdiscType: "bfifo"}) // 1,000 frames
	}
	if errors.Is(err, unix.EEXIST) {
		return nil
	}
	return err
}

// classifyOn makes our queue on a device ask c for the class of each packet.
func (k *kernel) classifyOn(device int, c *classifier) error {
	where := netlink.FilterAttrs{LinkIndex: device, Parent: queueHandle, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL}
	return k.links.FilterReplace(&netlink.BpfFilter{FilterAttrs: where, Fd: c.onCard.FD(), Name: "mezzo_classify"})
}

// program returns the ID of the program in our queue on a device, or 0. A queue gets its program after its classes.
func (k *kernel) program(device int) ebpf.ProgramID {
	filters, _ := k.links.FilterList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: device}}, queueHandle)
	for _, f := range filters {
		if f, ok := f.(*netlink.BpfFilter); ok {
			return ebpf.ProgramID(f.Id)
		}
	}
	return 0
}

// earlierSenders returns the map of the program in our queue on a device, or nil. The caller must close it.
func (k *kernel) earlierSenders(device int) *ebpf.Map {
	p, err := ebpf.NewProgramFromID(k.program(device))
	if err != nil {
		return nil
	}
	defer p.Close()
	info, err := p.Info()
	if err != nil {
		return nil
	}
	if ids, _ := info.MapIDs(); len(ids) == 1 {
		senders, _ := ebpf.NewMapFromID(ids[0]) // nil after an error
		return senders
	}
	return nil
}

// tagFilter returns the place of the tagger: on the tunnel, behind its gate.
func tagFilter(tunnel int) *netlink.BpfFilter {
	where := netlink.FilterAttrs{LinkIndex: tunnel, Parent: netlink.HANDLE_MIN_EGRESS, Handle: 1, Priority: 2, Protocol: unix.ETH_P_ALL}
	return &netlink.BpfFilter{FilterAttrs: where, Fd: -1, Name: "mezzo_tag", DirectAction: true}
}

// tagTunnel gives the tunnel its filter. It does nothing until the tunnel is up, because only then is it sure to have a place for filters.
func (k *kernel) tagTunnel(c *classifier) error {
	tunnel, err := k.links.LinkByName(datapath.TunnelDevice)
	if errors.As(err, new(netlink.LinkNotFoundError)) || err == nil && tunnel.Attrs().RawFlags&unix.IFF_UP == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	f := tagFilter(tunnel.Attrs().Index)
	f.Fd = c.tagger.FD()
	return k.links.FilterReplace(f)
}

// untagTunnel removes the tunnel's filter. Tags do no harm, so a failure does not matter.
func (k *kernel) untagTunnel() {
	if tunnel := k.index(datapath.TunnelDevice); tunnel != 0 {
		_ = k.links.FilterDel(tagFilter(tunnel))
	}
}

// Remove gives all devices with an agent's queue the kernel's default again, and returns their names. No agent may be running. The one
// with this work directory may add its queues again.
func Remove(workDir string) (names []string, err error) {
	if err := os.Remove(recordFile(workDir)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	k, err := openKernel()
	if err != nil {
		return nil, err
	}
	defer k.close()
	k.untagTunnel()
	queues, err := dump(func() ([]netlink.Qdisc, error) { return k.links.QdiscList(nil) })
	for _, q := range queues {
		if !isOurs(q) {
			continue
		}
		device, failure := k.links.LinkByIndex(q.Attrs().LinkIndex)
		if failure == nil {
			failure = k.links.QdiscDel(ourQueue(device.Attrs().Index))
		}
		if failure == nil {
			names = append(names, device.Attrs().Name)
		}
		err = errors.Join(err, failure)
	}
	return names, err
}

// Package datapath builds an agent's part of the cluster network in the kernel, over netlink: a routed veth
// pair for each task, a tunnel to the other agents (WireGuard or VXLAN), and one nftables table. Package wiring
// decides what they contain. All of it outlives the agent.
//
//	task ─ eth0 ═ mzt0a2a0102 ─┐            ┌─ mzvx ═ UDP 4789 ═ other agents
//	task ─ eth0 ═ mzt0a2a0103 ─┴─ routing ──┴─ the host's devices, with NAT
//
// docs/design/network.md#one-agents-network gives the reasons.
package datapath

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/wire/routes"
	"mezzo/network/sitenet"
	"mezzo/network/wiring"
)

// The names of our devices begin with devicePrefix. Both kinds of tunnel have the same name, so no machine can have both.
const (
	devicePrefix = "mz"
	tunnelDevice = sitenet.TunnelDevice
)

// TunnelDevice is the name of the tunnel. Once it is up, it has a place for traffic filters, in which priority 1 is taken.
const TunnelDevice = tunnelDevice

// Config describes an agent's part of the network.
type Config struct {
	wiring.Layout
	// Owner is a text that names the agent. Owner returns it to other agents on the machine.
	Owner string
	// RunDir is for facts about the machine that must end with a reboot.
	RunDir string
	// Machine is the address at which other agents reach this one.
	Machine netip.Addr
	// Listen keeps the tunnel's port off all cards but the one with this address, unless it is the zero value.
	Listen netip.Addr
	// TunnelPort is the UDP port of the tunnel, the same on all agents.
	TunnelPort uint16
	// Key makes the tunnel WireGuard. If it is nil, the tunnel is VXLAN, which is clear text.
	Key *PrivateKey
	// MTU is that of tasks, in bytes. If it is 0, it follows from the device that has the address Machine.
	MTU int
	// NoOffload makes the kernel compute the checksums of packets in a VXLAN tunnel.
	NoOffload bool
	// DNSPorts are the ports of Gateway to which port 53 leads. Their sockets must have IP_TRANSPARENT.
	DNSPorts map[wiring.Protocol]uint16
	// TaskCgroup is the cgroup v2 directory that contains all tasks, or empty.
	TaskCgroup string
	// MaxFlows replaces the size of the kernel's table of flows, unless it is 0.
	MaxFlows int
	// Unowned leaves the table open to other programs, as it always is before Linux 6.9.
	Unowned bool
	// Changed gets a value, if it has room, when another program has changed any nftables rules, or what the machine forwards.
	Changed chan<- struct{}
}

// Host is the network of this machine. It is not safe for concurrent use.
type Host struct {
	cfg        Config // MTU is not 0
	links      *netlink.Handle
	netfilter  *netfilterSocket
	gate       *ebpf.Program
	watch      *watch     // of nftables
	settings   *watch     // of forwarding
	forwarding forwarding // what the table guards
	wireGuard  *wireGuard // nil without cfg.Key
	tunnel     int        // the device's index, once Load has succeeded
	announced  *announcements
	unsettled  bool // the last Repair has failed

	// The plan, apart from the table.
	used  routes.Blocks
	peers map[netip.Prefix]wiring.Peer
	tasks map[netip.Addr]*task

	owned    bool     // other programs can't change the table
	fenced   bool     // Remove leaves a fence
	egress   egress   // what the table has, or gets with the next Load
	underlay underlay // the card below the tunnel
}

// Open prepares to build the network. It changes nothing on the machine.
//
// Errors: errs.Unsupported if the kernel lacks a feature, errs.Forbidden.
func Open(cfg Config) (_ *Host, err error) {
	h := &Host{cfg: cfg, fenced: needsFence(cfg.Machine), tasks: map[netip.Addr]*task{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, h.Close())
		}
	}()
	if h.links, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return nil, err
	}
	if h.netfilter, err = openNetfilter(0); err != nil {
		return nil, explain(err, "open nftables", "nfnetlink")
	}
	if h.watch, err = watchTables(h.netfilter.portID, cfg.Changed); err != nil {
		return nil, explain(err, "watch nftables", "nfnetlink")
	}
	if h.settings, err = watchForwarding(cfg.Changed); err != nil {
		return nil, err
	}
	if h.announced, err = openAnnouncements(); err != nil {
		return nil, err
	}
	if h.gate, err = loadGate(); err != nil {
		return nil, err
	}
	if cfg.Key != nil {
		if h.wireGuard, err = openWireGuard(); err != nil {
			return nil, err
		}
	}
	return h, h.findUnderlay(cfg.Key != nil)
}

// MTU returns that of tasks, in bytes.
func (h *Host) MTU() int { return h.cfg.MTU }

// Load builds the network, or takes over and repairs an existing one without interrupting it. Afterwards the kernel
// has exactly the given elements and peers.
//
// Errors: errs.Unsupported, errs.Forbidden, errs.Conflict if the tunnel's port is in use.
func (h *Host) Load(all wiring.Changes) (err error) {
	if err := h.renewWatch(); err != nil {
		return err
	}
	h.cfg.Blocks = all.Blocks
	h.used, h.peers = all.Used, map[netip.Prefix]wiring.Peer{}
	maps.Copy(h.peers, all.Peers)
	if err := h.followCard(); err != nil {
		return err
	}
	if h.forwarding, err = recordForwarding(h.cfg.RunDir); err != nil {
		return fmt.Errorf("record what the machine forwards: %w", err)
	}
	// The table would cut off another program's tunnel, so the port is claimed first. Its gate is still closed.
	if err := converge(h.compareTunnel).err; err != nil {
		return err
	}
	if err := h.setOffload(); err != nil {
		return err
	}
	if err := h.replaceTable(all.Add); err != nil {
		return err
	}
	if err := converge(h.layers(func(netip.Addr) bool { return true })...).err; err != nil {
		return err
	}
	return h.forwarding.switchOn()
}

// Apply makes changes. After an error, the caller must call Load.
func (h *Host) Apply(c wiring.Changes) error {
	h.cfg.Blocks = c.Blocks
	if !slices.Equal(c.Used, h.used) {
		h.used = c.Used
		if err := converge(h.compareRoutes).err; err != nil {
			return err
		}
	}
	if err := h.changePeers(c.Peers); err != nil { // first, so that a new backend can be reached
		return err
	}
	removals := elementMessages(unix.NFT_MSG_DELSETELEM, c.Remove)
	return h.netfilter.commit(append(removals, elementMessages(unix.NFT_MSG_NEWSETELEM, c.Add)...))
}

// Close leaves the network running.
func (h *Host) Close() error {
	var all []error
	if h.links != nil {
		h.links.Close()
	}
	if h.wireGuard != nil {
		all = append(all, h.wireGuard.client.Close())
	}
	for _, w := range []*watch{h.watch, h.settings} {
		if w != nil {
			all = append(all, w.close())
		}
	}
	if h.announced != nil {
		all = append(all, h.announced.close())
	}
	if h.netfilter != nil {
		all = append(all, h.netfilter.close())
	}
	return errors.Join(append(all, h.gate.Close())...)
}

// Remove deletes the tunnel and the routes, and leaves a Fence in place of the table. The caller has detached all tasks.
func (h *Host) Remove() error {
	if _, err := RestoreForwarding(h.cfg.RunDir); err != nil { // the table must go on guarding
		return err
	}
	table := removeTable()
	if h.fenced {
		table = append(table, fence(h.cfg.TunnelPort)...)
	}
	return errors.Join(deleteDevice(tunnelDevice), h.removeRoutes(func(netlink.Route) bool { return true }), h.netfilter.commit(table))
}

// Discard is Remove for the network of an earlier process. Other agents may still know the machine, so it leaves a Fence.
func Discard(runDir string, tunnelPort uint16) error {
	h, err := Open(Config{RunDir: runDir, TunnelPort: tunnelPort})
	if err != nil {
		return err
	}
	h.fenced = true
	return errors.Join(h.Remove(), h.Close())
}

// Owner returns Config.Owner of the agent that has built this machine's network, or false if there is none.
func Owner() (string, bool) {
	link, err := netlink.LinkByName(tunnelDevice)
	if err != nil {
		return "", false
	}
	return link.Attrs().Alias, true
}

// explain adds the fix to the error of a step that needs these kernel modules.
func explain(err error, step, modules string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return fmt.Errorf("%s: %w; the cluster network needs an agent that runs as root, with CAP_NET_ADMIN and CAP_BPF, "+
			"and no other agent on the machine may use it: %w", step, err, errs.Forbidden)
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOENT), errors.Is(err, unix.EPROTONOSUPPORT),
		errors.Is(err, unix.EAFNOSUPPORT), errors.Is(err, unix.ENOSYS):
		return fmt.Errorf("%s: %w; the agent's kernel lacks a feature: run `modprobe -a %s` there, or use the host's network: %w",
			step, err, modules, errs.Unsupported)
	}
	return fmt.Errorf("%s: %w", step, err)
}

func sysctlValue(name string) string {
	b, _ := os.ReadFile("/proc/sys/net/" + name) // a setting that can't be read has no value
	return strings.TrimSpace(string(b))
}

// switchOn sets a sysctl below net to 1. It succeeds with a read-only /proc/sys if the value is already right.
func switchOn(name string) error {
	err := os.WriteFile("/proc/sys/net/"+name, []byte("1"), 0)
	if err != nil && sysctlValue(name) != "1" {
		return fmt.Errorf("run `sysctl net.%s=1` on the agent's machine: %w", strings.ReplaceAll(name, "/", "."), err)
	}
	return nil
}

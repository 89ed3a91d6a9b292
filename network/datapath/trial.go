package datapath

// Probe needs a tunnel at both ends, and can't tell which direction fails. A trial works before any task has asked for
// the network: one agent sends UDP packets to the tunnel's port of another, which watches for them. Firewalls treat
// them like the tunnel's own packets. They have another VXLAN network identifier, and no type that WireGuard knows,
// so a tunnel drops them.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

const (
	trialID = tunnelID + 1
	// A trial packet has the headers of IP, UDP and VXLAN, then the trial's number, then the sender's address.
	udpOverhead = 28
	trialBytes  = 8 + 4 + 4
)

// isTrial matches a UDP packet with the VXLAN network identifier of trials.
func isTrial() clause {
	const offset = 8 + 4 // the UDP header, and VXLAN's flags
	return header(expr.PayloadBaseTransportHeader, offset, 4, 0, nil).is(binary.BigEndian.AppendUint32(nil, trialID<<8)...)
}

// trialSizes are the sizes of IP packets that a trial sends below the tunnel's largest. They are usual MTUs.
var trialSizes = []int{100, 576, 1280, 1380, 1400, 1420, 1450, 1460, 1480, 1492, 1500, 8900, 9000}

// SendTrial sends packets of several sizes to the tunnel's port of each peer, and returns the largest size: that of the
// largest IP packets of the tunnel, in bytes. It uses only Machine, TunnelPort and MTU of cfg. encrypted is
// the kind of tunnel to expect, if the machine has none yet. A packet that the machine refuses to send counts as lost.
func SendTrial(cfg Config, encrypted bool, number uint32, peers []netip.Addr) (largest int, err error) {
	h := &Host{cfg: cfg}
	if h.links, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return 0, err
	}
	defer h.links.Close()
	if tunnel, err := h.links.LinkByName(tunnelDevice); err == nil {
		h.cfg.MTU = tunnel.Attrs().MTU
		_, encrypted = tunnel.(*netlink.Wireguard)
	}
	if err := h.findUnderlay(encrypted); err != nil {
		return 0, err
	}
	largest = max(h.cfg.MTU+Overhead(encrypted), trialSizes[0])
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	// As with the tunnel's packets, routers may split them but this machine may not.
	err = errors.Join(unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_INTERFACE),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, approved))
	if err == nil && h.cfg.Machine.Is4() {
		err = unix.Bind(fd, &unix.SockaddrInet4{Addr: h.cfg.Machine.As4()})
	}
	if err != nil {
		return 0, fmt.Errorf("open a socket to try the tunnel: %w", err)
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, trialBuffer) // the default is enough for a few peers
	packet := make([]byte, largest-udpOverhead)
	packet[0] = 0x08 // the identifier is valid
	binary.BigEndian.PutUint32(packet[4:], trialID<<8)
	binary.BigEndian.PutUint32(packet[8:], number)
	copy(packet[12:trialBytes], cfg.Machine.AsSlice())
	smaller, _ := slices.BinarySearch(trialSizes, largest)
	for _, size := range append(slices.Clone(trialSizes[:smaller]), largest) {
		for _, peer := range peers {
			_ = unix.Sendto(fd, packet[:size-udpOverhead], 0, &unix.SockaddrInet4{Port: int(cfg.TunnelPort), Addr: peer.As4()})
		}
	}
	return largest, nil
}

const trialBuffer = 2 << 20

// Trial collects the packets of one trial that have passed this machine's firewall. It is not safe for concurrent use.
type Trial struct {
	fd      int
	largest map[netip.Addr]int
}

// OpenTrial begins to collect the packets with a trial's number. It uses a raw socket, which gets copies of them
// whether or not a tunnel has the port, and does not keep a tunnel from taking it.
func OpenTrial(tunnelPort uint16, number uint32) (*Trial, error) {
	program, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadMemShift{Off: 0}, // the length of the IP header
		bpf.LoadIndirect{Off: 2, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(tunnelPort), SkipTrue: 5},
		bpf.LoadIndirect{Off: 8 + 4, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: trialID << 8, SkipTrue: 3},
		bpf.LoadIndirect{Off: 8 + 8, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: number, SkipTrue: 1},
		bpf.RetConstant{Val: 128},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return nil, err
	}
	filter := make([]unix.SockFilter, len(program))
	for i, p := range program {
		filter[i] = unix.SockFilter{Code: p.Op, Jt: p.Jt, Jf: p.Jf, K: p.K}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_UDP)
	if err != nil {
		return nil, fmt.Errorf("open a socket to try the tunnel: %w", err)
	}
	t := &Trial{fd: fd, largest: map[netip.Addr]int{}}
	err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, trialBuffer) // the default is enough for a few peers
	t.Arrived()
	clear(t.largest) // the socket got all UDP packets until it had its filter
	return t, nil
}

// Arrived returns the size of the largest packet so far from each sender, by its Config.Machine. The next call changes the result.
func (t *Trial) Arrived() map[netip.Addr]int {
	const maxPackets, maxSenders = 10_000, 256
	var packet [128]byte
	for range maxPackets {
		n, err := unix.Read(t.fd, packet[:])
		if err != nil {
			break
		}
		payload := int(packet[0]&0xf)*4 + 8
		if n >= payload+trialBytes && len(t.largest) < maxSenders {
			sender := netip.AddrFrom4([4]byte(packet[payload+12:]))
			t.largest[sender] = max(t.largest[sender], int(binary.BigEndian.Uint16(packet[2:])))
		}
	}
	return t.largest
}

// Close releases the socket.
func (t *Trial) Close() error { return unix.Close(t.fd) }

// PortTaken reports whether another program's tunnel or socket has the UDP port that our tunnel needs.
func PortTaken(port uint16) bool {
	links, _ := dump(netlink.LinkList) // the sockets below still tell
	ours := false
	for _, link := range links {
		if w, ok := link.(*netlink.Wireguard); ok && w.Name == tunnelDevice && w.Flags&net.FlagUp != 0 {
			ours = true
		}
		if v, ok := link.(*netlink.Vxlan); ok && v.Port == int(port) {
			if v.Name != tunnelDevice {
				return true
			}
			ours = true
		}
	}
	for _, file := range []string{"/proc/net/udp", "/proc/net/udp6"} {
		table, _ := os.ReadFile(file) // a machine may have no IPv6
		for line := range strings.Lines(string(table)) {
			if fields := strings.Fields(line); !ours && len(fields) > 1 && strings.HasSuffix(fields[1], fmt.Sprintf(":%04X", port)) {
				return true
			}
		}
	}
	return false
}

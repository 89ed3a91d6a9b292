package datapath

// In an encrypted cluster, the tunnel's device is the kernel's WireGuard. The whole range is routed to it, and each peer's
// subnet and blocks are tied to its key. The kernel thus sends a packet only to the agent that has its destination, accepts one
// only from the agent that has its source, and drops all others. See docs/design/network.md#encryption.

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"mezzo/api/errs"
	"mezzo/api/wire/routes"
	"mezzo/network/wiring"
)

// PrivateKey is an agent's secret for WireGuard.
type PrivateKey struct{ key wgtypes.Key }

// NewPrivateKey returns a random key.
func NewPrivateKey() *PrivateKey {
	key, _ := wgtypes.GeneratePrivateKey() // crypto/rand never fails
	return &PrivateKey{key}
}

// ParsePrivateKey is the inverse of Export.
func ParsePrivateKey(text []byte) (*PrivateKey, error) {
	key, err := wgtypes.ParseKey(string(text))
	if err != nil {
		return nil, err
	}
	return &PrivateKey{key}, nil
}

// Export returns the secret, for the agent's own file.
func (k *PrivateKey) Export() []byte { return []byte(k.key.String() + "\n") }

// Public returns the key that other agents get.
func (k *PrivateKey) Public() routes.Key { return routes.Key(k.key.PublicKey()) }

// HasWireGuard reports whether the kernel has WireGuard. The question makes the kernel load the module.
func HasWireGuard() bool {
	_, err := netlink.GenlFamilyGet(unix.WG_GENL_NAME)
	return err == nil
}

var errNoWireGuard = fmt.Errorf("%s: %s: %w", routes.NoWireGuard, routes.InstallWireGuard, errs.Unsupported)

// wireGuard configures the peers of the device.
type wireGuard struct {
	client wireGuardClient
	peers  map[netip.Prefix]wiring.Peer // those that the device has, once Load has succeeded; each has a key of its own
	added  []netip.Prefix               // the peers that TakeNewPeers has not returned yet
}

// wireGuardClient is a *wgctrl.Client, except in tests.
type wireGuardClient interface {
	Device(name string) (*wgtypes.Device, error)
	ConfigureDevice(name string, cfg wgtypes.Config) error
	Close() error
}

func openWireGuard() (*wireGuard, error) {
	if !HasWireGuard() {
		return nil, errNoWireGuard
	}
	client, err := wgctrl.New()
	if err != nil {
		return nil, fmt.Errorf("open WireGuard: %w", err)
	}
	return &wireGuard{client: client}, nil
}

// compareWireGuardKey compares the device's own key, its port and its firewall mark.
func (h *Host) compareWireGuardKey() ([]difference, error) {
	have, err := h.wireGuard.client.Device(tunnelDevice)
	if err != nil {
		return nil, fmt.Errorf("read the settings of WireGuard: %w", err)
	}
	port, mark := int(h.cfg.TunnelPort), 0
	if have.PublicKey == h.cfg.Key.key.PublicKey() && have.ListenPort == port && have.FirewallMark == mark {
		return nil, nil
	}
	return []difference{{what: "WireGuard has another key, port or firewall mark", fix: func() error {
		settings := wgtypes.Config{PrivateKey: &h.cfg.Key.key, ListenPort: &port, FirewallMark: &mark}
		err := h.wireGuard.client.ConfigureDevice(tunnelDevice, settings)
		if errors.Is(err, unix.EADDRINUSE) {
			return h.portInUse()
		}
		return explain(err, "give WireGuard its key", "wireguard")
	}}}, nil
}

// compareWireGuard compares the device's peers. The fix leaves those alone that are right, with their sessions.
//
// WireGuard sends to the address from which a peer has last sent, so another endpoint is wrong only if the peer is unreachable.
func (h *Host) compareWireGuard(isUnreachable func(netip.Addr) bool) ([]difference, error) {
	w, port := h.wireGuard, h.cfg.TunnelPort
	device, err := w.client.Device(tunnelDevice)
	if err != nil {
		return nil, fmt.Errorf("list the peers of WireGuard: %w", err)
	}
	w.peers = make(map[netip.Prefix]wiring.Peer, len(h.peers))
	var strangers []routes.Key
	for _, p := range device.Peers {
		var allowed []netip.Prefix
		for _, n := range p.AllowedIPs {
			allowed = append(allowed, prefix(&n))
		}
		slices.SortFunc(allowed, netip.Prefix.Compare)
		i := slices.IndexFunc(allowed, func(s netip.Prefix) bool {
			return h.peers[s].Key.IsValid() && h.peers[s].Key == routes.Key(p.PublicKey)
		})
		if i < 0 || p.PresharedKey != (wgtypes.Key{}) {
			strangers = append(strangers, routes.Key(p.PublicKey))
			continue
		}
		subnet := allowed[i]
		want := h.peers[subnet]
		want.Blocks = slices.Delete(allowed, i, i+1)
		isAtMachine := p.Endpoint != nil && p.Endpoint.Port == int(port) && address(p.Endpoint.IP) == want.Machine
		if !isAtMachine && isUnreachable(want.Machine) {
			want.Machine = netip.Addr{}
		}
		w.peers[subnet] = want
	}
	wrong := len(strangers)
	for subnet, p := range h.peers {
		if p.Key.IsValid() && !p.Equal(w.peers[subnet]) {
			wrong++
		}
	}
	if wrong == 0 {
		return nil, nil
	}
	return []difference{{what: "the peers of WireGuard have changed", fix: func() error { return w.write(strangers, h.peers, port) }}}, nil
}

// change applies changes to the peers. One without a key gets no traffic.
func (w *wireGuard) change(peers map[netip.Prefix]wiring.Peer, port uint16) error {
	var gone []routes.Key
	for subnet, p := range peers {
		if old, ok := w.peers[subnet]; ok && old.Key != p.Key {
			gone = append(gone, old.Key)
			delete(w.peers, subnet)
		}
	}
	return w.write(gone, peers, port)
}

const (
	// peersPerRequest is the most that wgctrl puts into one message. It sends a message for each peer of a longer list.
	peersPerRequest = 32
	// The kernel waits for all CPUs after each peer that it removes, but only once if it removes all. That ends the sessions
	// of those that stay, so write does it only for more than manyRemovals, and if fewer stay than go.
	manyRemovals = 64
)

// write removes keys from the device, and then writes those of the peers that differ from w.peers.
func (w *wireGuard) write(gone []routes.Key, peers map[netip.Prefix]wiring.Peer, port uint16) error {
	var steps []wgtypes.PeerConfig
	add := func(subnet netip.Prefix, old, p wiring.Peer) {
		// While the kernel replaces a peer's addresses, it refuses the packets for them. So further blocks are only added.
		loses := slices.ContainsFunc(old.Blocks, func(b netip.Prefix) bool { return !slices.Contains(p.Blocks, b) })
		step := wgtypes.PeerConfig{PublicKey: wgtypes.Key(p.Key), ReplaceAllowedIPs: loses || old.Key != p.Key}
		for _, block := range blocksOf(subnet, p) {
			step.AllowedIPs = append(step.AllowedIPs, *ipNet(block))
		}
		if old.Key != p.Key || old.Machine != p.Machine {
			w.added = append(w.added, subnet)
			step.Endpoint = net.UDPAddrFromAddrPort(netip.AddrPortFrom(p.Machine, port))
		}
		steps = append(steps, step)
	}
	if len(gone) > max(manyRemovals, len(w.peers)) {
		if err := w.client.ConfigureDevice(tunnelDevice, wgtypes.Config{ReplacePeers: true}); err != nil {
			return fmt.Errorf("remove the peers of WireGuard: %w", err)
		}
		gone = nil
		for subnet, p := range w.peers {
			if p.Machine.IsValid() { // otherwise it is among the changes
				add(subnet, wiring.Peer{}, p)
			}
		}
	}
	for _, key := range gone {
		steps = append(steps, wgtypes.PeerConfig{PublicKey: wgtypes.Key(key), Remove: true})
	}
	for subnet, p := range peers {
		if old := w.peers[subnet]; p.Key.IsValid() && !p.Equal(old) {
			w.peers[subnet] = p
			add(subnet, old, p)
		}
	}
	for part := range slices.Chunk(steps, peersPerRequest) {
		if err := w.client.ConfigureDevice(tunnelDevice, wgtypes.Config{Peers: part}); err != nil {
			return fmt.Errorf("change the peers of WireGuard: %w", err)
		}
	}
	return nil
}

// HasNewPeers reports whether TakeNewPeers may return any.
func (h *Host) HasNewPeers() bool { return h.wireGuard != nil && len(h.wireGuard.added) > 0 }

// TakeNewPeers returns up to n of the peers that were added to WireGuard, the latest first. It returns each only once.
func (h *Host) TakeNewPeers(n int) (subnets []netip.Prefix) {
	for w := h.wireGuard; h.HasNewPeers() && len(subnets) < n; w.added = w.added[:len(w.added)-1] {
		if subnet := w.added[len(w.added)-1]; w.peers[subnet].Key.IsValid() {
			subnets = append(subnets, subnet)
		}
	}
	return subnets
}

// CloseClearTunnel deletes the tunnel if it is VXLAN, for a machine that can't build the encrypted one. Packets for the
// cluster's range are dropped from then on.
func CloseClearTunnel() error {
	link, err := netlink.LinkByName(tunnelDevice)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	}
	if _, clear := link.(*netlink.Vxlan); clear {
		err = deleteTunnel(link)
	}
	return err
}

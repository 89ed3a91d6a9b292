package datapath

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"testing"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	"pgregory.net/rapid"

	"mezzo/api/wire/routes"
	"mezzo/network/wiring"
)

// fakeDevice treats peers as the kernel does: an allowed address belongs to the peer that was last given it.
//
// Source: linux, set_peer in drivers/net/wireguard/netlink.c.
type fakeDevice struct {
	wireGuardClient
	endpoints map[wgtypes.Key]*net.UDPAddr
	allowed   map[netip.Prefix]wgtypes.Key
	replaced  int // how often a peer has lost its addresses, if only for a moment
}

func (d *fakeDevice) ConfigureDevice(_ string, cfg wgtypes.Config) error {
	for _, p := range cfg.Peers {
		if _, exists := d.endpoints[p.PublicKey]; exists && (p.Remove || p.ReplaceAllowedIPs) {
			d.replaced++
			maps.DeleteFunc(d.allowed, func(_ netip.Prefix, key wgtypes.Key) bool { return key == p.PublicKey })
		}
		if p.Remove {
			delete(d.endpoints, p.PublicKey)
		} else if p.Endpoint != nil {
			d.endpoints[p.PublicKey] = p.Endpoint
		}
		for _, n := range p.AllowedIPs {
			d.allowed[prefix(&n)] = p.PublicKey
		}
	}
	return nil
}

func (d *fakeDevice) Device(string) (*wgtypes.Device, error) {
	device := &wgtypes.Device{}
	for key, endpoint := range d.endpoints {
		p := wgtypes.Peer{PublicKey: key, Endpoint: endpoint}
		for block, holder := range d.allowed {
			if holder == key {
				p.AllowedIPs = append(p.AllowedIPs, *ipNet(block))
			}
		}
		device.Peers = append(device.Peers, p)
	}
	return device, nil
}

// TestWireGuardFollowsBlocks moves blocks among peers. Each must be tied to the key of the peer that got it last, a repair must find
// nothing but foreign changes, and a peer that only gets a block must keep its addresses all the time.
func TestWireGuardFollowsBlocks(t *testing.T) {
	block := func(i int) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf("10.42.%d.0/24", i)) }
	rapid.Check(t, func(t *rapid.T) {
		d := &fakeDevice{endpoints: map[wgtypes.Key]*net.UDPAddr{}, allowed: map[netip.Prefix]wgtypes.Key{}}
		h := &Host{peers: map[netip.Prefix]wiring.Peer{}, wireGuard: &wireGuard{client: d, peers: map[netip.Prefix]wiring.Peer{}}}
		plan := wiring.New(wiring.Layout{Range: netip.MustParsePrefix("10.42.0.0/16"), Gateway: block(0).Addr().Next(), Subnet: block(1)})
		want := map[netip.Prefix]wgtypes.Key{}
		repair := func() outcome {
			return converge(func() ([]difference, error) { return h.compareWireGuard(func(netip.Addr) bool { return true }) })
		}
		for range 20 {
			i, further := rapid.IntRange(5, 7).Draw(t, "peer"), block(rapid.SampledFrom([]int{2, 3, 8, 9}).Draw(t, "block"))
			key, before := wgtypes.Key{byte(i)}, d.replaced
			isHarmless := want[further] == wgtypes.Key{} || want[further] == key
			if rapid.IntRange(0, 4).Draw(t, "removal") == 0 {
				plan.SetPeer(block(i), wiring.Peer{})
				maps.DeleteFunc(want, func(_ netip.Prefix, k wgtypes.Key) bool { return k == key })
				isHarmless = false
			} else {
				machine := netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})
				plan.SetPeer(block(i), wiring.Peer{Machine: machine, Key: routes.Key(key), Blocks: routes.Blocks{further}})
				want[block(i)], want[further] = key, key
			}
			if err := h.changePeers(plan.Changes().Peers); err != nil {
				t.Fatal(err)
			}
			if o := repair(); !maps.Equal(d.allowed, want) || len(o.fixed) > 0 || isHarmless && d.replaced != before {
				t.Fatalf("got %v after %v and %d replacements, want %v", d.allowed, o.fixed, d.replaced-before, want)
			}
		}
		if keys := slices.Collect(maps.Keys(d.endpoints)); len(keys) > 0 {
			d.allowed[block(99)] = keys[0]
			delete(d.allowed, block(8))
			if o := repair(); !maps.Equal(d.allowed, want) || o.err != nil {
				t.Fatalf("got %v after a repair (%v), want %v", d.allowed, o.err, want)
			}
		}
	})
}

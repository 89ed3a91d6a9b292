package datapath

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/internal/cards"
)

// underlay is what a Host has found out about the card below the tunnel. That card may come up after the agent.
type underlay struct {
	machine netip.Addr // Config.Machine as it was given
	mtu     int        // Config.MTU as it was given
	awaited netip.Addr // Config.Listen or Config.Machine, if the machine lacked it; behind NAT, it never arrives
	// otherCards matches the packets that arrive neither for Config.Listen nor at its card. It is nil if all cards are allowed.
	otherCards clause
}

// newUnderlay looks at the machine's cards.
//
// A rule about the address alone would be too strict: WireGuard answers to the address from which its peer has sent, and the
// kernel chooses that. If Config.Listen is on a device without a wire, all cards may lead to it.
func newUnderlay(cfg Config) underlay {
	u := underlay{machine: cfg.Machine, mtu: cfg.MTU}
	for _, a := range []netip.Addr{cfg.Machine, cfg.Listen} {
		if a.IsValid() && cards.Lacks(a) {
			u.awaited = a
		}
	}
	if !cfg.Listen.Is4() || !cfg.Listen.IsGlobalUnicast() {
		return u
	}
	u.otherCards = destination.isNot(cfg.Listen.AsSlice()...)
	if u.awaited == cfg.Listen {
		return u
	}
	card := cards.Read().Find(cfg.Listen).Card
	if link, err := netlink.LinkByName(card); err != nil || card == "lo" || link.Type() == "dummy" {
		u.otherCards = nil
	} else {
		u.otherCards = slices.Concat(u.otherCards, inDevice.isNot(append([]byte(card), make([]byte, unix.IFNAMSIZ-len(card))...)...))
	}
	return u
}

func (u underlay) hasArrived() bool { return u.awaited.IsValid() && !cards.Lacks(u.awaited) }

// followCard takes the tunnel's source and MTU from a card that has come up since Open.
func (h *Host) followCard() error {
	if !h.underlay.hasArrived() {
		return nil
	}
	h.cfg.Machine, h.cfg.MTU = h.underlay.machine, h.underlay.mtu
	return h.findUnderlay(h.wireGuard != nil)
}

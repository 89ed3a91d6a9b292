package network

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// narrow gives an agent a subnet with two addresses for tasks.
func narrow(h *host) { h.place.Subnet = netip.PrefixFrom(h.place.Subnet.Addr(), 30) }

// grow gives an agent a further block, and tells all agents.
func (h *host) grow(block string) netip.Prefix {
	h.t.Helper()
	h.blocks = append(h.blocks, netip.MustParsePrefix(block))
	h.must("Apply", view.Change{Config: h.place, Blocks: h.blocks, Grown: true})
	h.lab.tell(view.Change{Peers: []view.Peer{h.peer()}})
	return h.blocks[len(h.blocks)-1]
}

// TestFurtherBlocks checks that a task in a further block is like any other, also after both agents have restarted.
func TestFurtherBlocks(t *testing.T) {
	l := newLab(t, 2, narrow)
	h1, h2 := l.hosts[0], l.hosts[1]
	l.outsider.serve(80)
	far, stranger := h1.task("far", "ann", "a"), h1.task("stranger", "bob", "a")
	near := h2.task("near", "ann", "a")
	h2.task("filler", "ann", "a")
	open := must(far.dial("tcp", near))
	ask(open, testenv.Timeout)

	block := h2.grow("10.42.20.0/30") // beyond the blocks that the masters list as used
	young, foreign := h2.task("young", "ann", "a"), h2.task("foreign", "bob", "a")
	if !block.Contains(young.address) || !block.Contains(foreign.address) {
		t.Fatalf("got %s and %s, want addresses in %s", young, foreign, block)
	}
	l.service("10.43.0.9", young)
	l.publish(8080, young)
	expectAll := func() {
		t.Helper()
		for _, client := range []*node{far, near} {
			client.expect(young, "young sees %s", client)
			client.expect("10.43.0.9", "young sees %s", client)
			young.expect(client, "%s sees %s", client.name, young)
			foreign.cannotReach(client, client)
		}
		stranger.cannotReach(young, young)
		foreign.cannotReach(young, young)
		young.expect(l.outsider, "outsider sees %s", h2.node)
		h1.expect(young, "young sees %s", wiring.HostAddress(h1.place.Subnet))
		l.outsider.expect("192.0.2.1:8080", "young sees %s", wiring.EntryAddress(h1.place.Subnet))
		l.outsider.expect("192.0.2.2:8080", "young sees %s", l.outsider)
	}
	expectAll()
	for _, h := range l.hosts {
		h.kill()
		h.start()
	}
	expectAll()
	if !echoes(open) {
		t.Error("the new block has broken a connection")
	}
	if _, err := h2.connect(Endpoint{ID: "fifth"}); !strings.Contains(fmt.Sprint(err), "all 4 addresses") {
		t.Errorf("got %v, want a refusal", err)
	}

	h2.end(young)
	if got := far.get("tcp", young); got != "refused" {
		t.Errorf("an ended task: got %q, want a refusal", got)
	}
	l.tell(view.Change{RemovedPeers: []netip.Prefix{h2.place.Subnet}})
	stranger.cannotReach(foreign, foreign)
}

// TestLaunchWaitsForItsBlock lets a launch overtake the block that the master has sent with it.
func TestLaunchWaitsForItsBlock(t *testing.T) {
	l := newLab(t, 1, narrow, func(h *host) { h.cfg.Period = testenv.Timeout })
	h := l.hosts[0]
	h.task("first", "ann", "a")
	h.task("second", "ann", "a")
	var a Attachment
	call := h.client.Go("Agent.Connect", Endpoint{ID: "third", Namespace: l.node("third").Path()}, &a, nil)
	h.problems() // the agent has begun the earlier call
	block := h.grow("10.42.9.0/30")
	if err := (<-call.Done).Error; err != nil || !block.Contains(a.Address) {
		t.Errorf("got %s, %v; want an address in %s", a.Address, err, block)
	}
}

// TestReservationsInBlocks checks that a reservation stays with its address if the agent restarts with other blocks.
func TestReservationsInBlocks(t *testing.T) {
	dir, ann := t.TempDir(), wiring.TagOf("ann")
	first, second := netip.MustParsePrefix("10.42.8.0/24"), netip.MustParsePrefix("10.42.9.0/24")
	open := func(blocks ...netip.Prefix) *addresses {
		a := must(openAddresses(dir, wiring.Layout{Subnet: netip.MustParsePrefix("10.42.1.0/24"), Blocks: blocks}, nil))
		t.Cleanup(func() { _ = a.file.Close() })
		return a
	}
	a := open(first)
	a.add(second, nil)
	check(t, a.setReservation(ip("10.42.1.7"), ann))
	check(t, a.setReservation(ip("10.42.9.254"), ann))
	for _, blocks := range [][]netip.Prefix{{first, second}, {second}, {netip.MustParsePrefix("10.42.7.0/24"), second, first}} {
		a := open(blocks...)
		var reserved []netip.Addr
		for address := ip("10.42.1.0"); address != ip("10.42.10.0"); address = address.Next() {
			if a.pool.Has(address) && a.pool.ReservedFor(address) != 0 {
				reserved = append(reserved, address)
			}
		}
		if got := fmt.Sprint(reserved); got != "[10.42.1.7 10.42.9.254]" {
			t.Errorf("with the blocks %v, %s are reserved", blocks, got)
		}
	}
}

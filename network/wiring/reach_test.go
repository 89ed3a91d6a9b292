package wiring

import (
	"net/netip"
	"slices"
	"testing"
)

func TestReach(t *testing.T) {
	p, r := New(testLayout), Reach{}
	peer := p.subnetOf(EntryAddress(testLayout.Subnet).Next())
	p.SetPeer(peer, Peer{Machine: ip("192.0.2.2")})
	if due := r.Next(p, nil); len(due) > 0 {
		t.Errorf("an unused peer is pinged: %v", due)
	}
	// Each result of a ping, with the outage after it: none, Unreachable or Lost.
	const results, want = "+--+----------++-+++", "......UUUUUUULUUUUU."
	for i, result := range results {
		var inUse []netip.Prefix
		if i < 5 { // after that, only the missed pings keep it in the rounds
			inUse = append(inUse, peer)
		}
		if due := r.Next(p, inUse); !slices.Equal(due, []netip.Prefix{peer}) {
			t.Fatalf("round %d pings %v", i, due)
		}
		r.Record(peer, result == '+')
		if got := ".UL"[r.Outages()[peer]]; got != want[i] {
			t.Errorf("after %s: got %c, want %c", results[:i+1], got, want[i])
		}
	}
	if due := r.Next(p, nil); len(due) > 0 {
		t.Errorf("a peer that answers is still pinged: %v", due)
	}
}

// TestReachOfManyPeers checks that a round is bounded, that all peers get their turn, and that a fault shows in three rounds.
func TestReachOfManyPeers(t *testing.T) {
	p, r := New(testLayout), Reach{}
	var peers []netip.Prefix
	for subnet := testLayout.Subnet; len(peers) < 3*pingsPerRound-2; {
		subnet = p.subnetOf(EntryAddress(subnet).Next())
		peers = append(peers, subnet)
		p.SetPeer(subnet, Peer{Machine: ip("192.0.2.2")})
	}
	seen := map[netip.Prefix]bool{}
	for range pingsUntilChange {
		due := r.Next(p, peers)
		if len(due) != pingsPerRound {
			t.Fatalf("a round has %d pings", len(due))
		}
		for _, subnet := range due {
			seen[subnet] = true
			r.Record(subnet, subnet != peers[0])
		}
	}
	if outages := r.Outages(); len(seen) != len(peers) || len(outages) != 1 || outages[peers[0]] != Unreachable {
		t.Errorf("%d of %d peers were pinged; outages: %v", len(seen), len(peers), outages)
	}
}

// TestChecksComeToRest checks that a sound connection causes no work once an event has been looked into.
func TestChecksComeToRest(t *testing.T) {
	p := New(testLayout)
	client, server := HostAddress(testLayout.Subnet).Next(), EntryAddress(testLayout.Subnet).Next().Next()
	p.SetPeer(p.subnetOf(server), Peer{Machine: ip("192.0.2.2")})
	m := &Member{Tenant: "ann", Networks: []string{"a"}}
	p.SetLocal(client, m)
	p.SetRemote(server, m)
	p.SetRemote(server, nil)
	p.SetRemote(server, m) // another task, perhaps
	from, to := netip.AddrPortFrom(client, 40000), netip.AddrPortFrom(server, 80)
	for i := range checksPerDoubt + 1 {
		v := p.Judge([]Connection{{Client: from, Called: to, Caller: from, Server: to}})
		if checked := slices.Equal(v.Check, []Prompt{{From: to, To: from}}); checked != (i < checksPerDoubt) || len(v.Delete) > 0 {
			t.Errorf("call %d: %+v", i, v)
		}
	}
	if p.HasDoubts() {
		t.Error("doubts are left")
	}
}

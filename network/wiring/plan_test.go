package wiring

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"mezzo/api/errs"
)

var (
	ip         = netip.MustParseAddr
	testLayout = Layout{
		Range: netip.MustParsePrefix("10.42.0.0/15"), Services: netip.MustParsePrefix("10.43.0.0/16"),
		Gateway: ip("10.43.0.1"), Subnet: netip.MustParsePrefix("10.42.1.0/24"),
	}
)

// kernel applies changes as strictly as nftables does.
type kernel map[elementKey]string

func (k kernel) apply(t *rapid.T, c Changes) {
	for _, e := range c.Remove {
		if _, ok := k[elementKey{e.Set, e.Key}]; !ok {
			t.Fatalf("removed the missing element %q", e)
		}
		delete(k, elementKey{e.Set, e.Key})
	}
	for _, e := range c.Add {
		if _, ok := k[elementKey{e.Set, e.Key}]; ok {
			t.Fatalf("added the existing element %q", e)
		}
		k[elementKey{e.Set, e.Key}] = e.Value
	}
}

// admits does what the rules do with a new flow between a local task and another address.
func (k kernel) admits(local, other netip.Addr) bool {
	class, known := k[elementKey{Classes, addressField(other)}]
	_, admitted := k[elementKey{Admits, addressField(local) + class}]
	return known && admitted
}

// backends returns those in the slots from 0 to the first empty one.
func (k kernel) backends(f Frontend) (all []string) {
	for {
		value, ok := k[elementKey{f.Kind().Backends(), f.Element().Key + numberField(len(all))}]
		if !ok {
			return all
		}
		all = append(all, value)
	}
}

// TestPlanFollowsTheModel compares the kernel's elements, after any changes, with the definition: tasks may talk
// if they share a tenant and a network, and a frontend has exactly its backends. Nothing is left at the end.
func TestPlanFollowsTheModel(t *testing.T) {
	local := []netip.Addr{ip("10.42.1.1"), ip("10.42.1.2"), ip("10.42.1.3")}
	all := append([]netip.Addr{ip("10.42.2.1"), ip("10.42.2.2"), ip("10.42.3.1")}, local...)
	frontends := []Frontend{{Addr: ip("10.43.0.9")}, {Protocol: TCP, Port: 80}, {ip("192.0.2.1"), UDP, 80}}
	subnets := []netip.Prefix{netip.MustParsePrefix("10.42.2.0/24"), netip.MustParsePrefix("10.42.3.0/24")}
	machines := []netip.Addr{{}, ip("192.0.2.2"), ip("192.0.2.3")}
	rapid.Check(t, func(t *rapid.T) {
		p, k := New(testLayout), kernel{}
		members, backends, peers := map[netip.Addr]*Member{}, map[Frontend][]string{}, map[netip.Prefix]netip.Addr{}
		member := rapid.Ptr(rapid.Custom(func(t *rapid.T) Member {
			return Member{rapid.SampledFrom([]string{"* ann", "* bob", "* "}).Draw(t, "tenant"),
				rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c"}), 1, 3).Draw(t, "networks")}
		}), true)
		t.Repeat(map[string]func(*rapid.T){
			"local": func(t *rapid.T) {
				a := rapid.SampledFrom(local).Draw(t, "address")
				members[a] = member.Draw(t, "member")
				p.SetLocal(a, members[a])
			},
			"remote": func(t *rapid.T) {
				a, m := rapid.SampledFrom(all).Draw(t, "address"), member.Draw(t, "member")
				p.SetRemote(a, m)
				p.Expose(TCP, netip.AddrPortFrom(a, rapid.Uint16Range(80, 82).Draw(t, "port")))
				if !slices.Contains(local, a) {
					members[a] = m
				}
			},
			"peer": func(t *rapid.T) {
				subnet := rapid.SampledFrom(subnets).Draw(t, "subnet")
				peers[subnet] = rapid.SampledFrom(machines).Draw(t, "machine")
				p.SetPeer(subnet, Peer{Machine: peers[subnet]})
			},
			"frontend": func(t *rapid.T) {
				f := rapid.SampledFrom(frontends).Draw(t, "frontend")
				var list []netip.AddrPort
				backends[f] = nil
				for _, i := range rapid.SliceOfN(rapid.IntRange(1, 40), 0, 40).Draw(t, "backends") {
					b := netip.AddrPortFrom(nth(subnets[0], i), f.Port)
					list = append(list, b)
					backends[f] = append(backends[f], addressField(b.Addr())+portField(f.Port)[:min(f.Port, 4)])
				}
				p.SetFrontend(f, list)
			},
			"commit": func(t *rapid.T) {
				k.apply(t, p.Changes())
				for _, a := range local {
					for _, b := range all {
						x, y := members[a], members[b]
						want := x != nil && y != nil && x.Tenant == y.Tenant &&
							slices.ContainsFunc(x.Networks, func(n string) bool { return slices.Contains(y.Networks, n) })
						if k.admits(a, b) != want {
							t.Fatalf("%s (%v) and %s (%v): want %v", a, x, b, y, want)
						}
					}
				}
				for f, list := range backends {
					want := slices.Compact(slices.Sorted(slices.Values(list)))
					_, crowded := k[elementKey{f.Kind().Crowded(), f.Element().Key}]
					got := slices.Sorted(slices.Values(k.backends(f)))
					if !slices.Equal(got, want) || crowded != (len(want) > FewBackends) {
						t.Fatalf("%s: got %q, crowded %v; want %q", f, got, crowded, want)
					}
				}
				for _, m := range machines[1:] {
					if _, got := k[elementKey{Agents, addressField(m)}]; got != slices.Contains(slices.Collect(maps.Values(peers)), m) {
						t.Fatalf("machine %s with the peers %v: got %v", m, peers, got)
					}
				}
			},
		})
		for _, a := range all {
			p.SetRemote(a, nil)
		}
		for _, a := range local {
			p.SetLocal(a, nil)
		}
		for _, f := range frontends {
			p.RemoveFrontend(f)
		}
		for _, subnet := range subnets {
			p.SetPeer(subnet, Peer{})
		}
		p.SetUsed(nil)
		k.apply(t, p.Changes())
		const ownBlocks = 3 // the agent's subnet, as used and as its own, and the block of the gateway
		if len(k)+len(p.classes) > ownBlocks {
			t.Fatalf("left: %q, %v", k, p.classes)
		}
	})
}

func TestRemovingOneOfManyBackendsMovesOne(t *testing.T) {
	p, f := New(testLayout), Frontend{Addr: ip("10.43.0.9")}
	var backends []netip.AddrPort
	for i := range 1000 {
		backends = append(backends, netip.AddrPortFrom(nth(testLayout.Range, i), 0))
	}
	p.SetFrontend(f, backends)
	p.Changes()
	p.SetFrontend(f, backends[1:])
	if c := p.Changes(); len(c.Remove) != 2 || len(c.Add) != 1 {
		t.Errorf("got %d removals and %d additions, want that the last backend moves to the first slot", len(c.Remove), len(c.Add))
	}
}

func TestStaleFlows(t *testing.T) {
	at := netip.MustParseAddrPort
	p, service, port := New(testLayout), Frontend{Addr: ip("10.43.0.9")}, Frontend{Protocol: UDP, Port: 53}
	p.SetFrontend(service, []netip.AddrPort{at("10.42.2.1:0"), at("10.42.2.2:0")})
	if p.HasStale() {
		t.Error("a new service has no flows")
	}
	p.SetFrontend(service, []netip.AddrPort{at("10.42.2.2:0")})
	p.SetFrontend(port, []netip.AddrPort{at("10.42.2.2:5353")})
	stale := p.TakeStale()
	for _, row := range []struct {
		protocol       Protocol
		called, server string
		want           bool
	}{
		{UDP, "10.43.0.9:7", "10.42.2.1:7", true},
		{UDP, "10.43.0.9:7", "10.42.2.2:7", false},
		{TCP, "10.43.0.9:7", "10.42.2.1:7", false},  // it may still finish
		{UDP, "192.0.2.1:53", "192.0.2.1:53", true}, // from before the port was published
		{UDP, "192.0.2.1:53", "10.42.2.2:5353", false},
		{UDP, "192.0.2.9:53", "192.0.2.9:53", false}, // another machine's port
		{UDP, "10.43.0.1:53", "10.43.0.1:25053", false},
	} {
		f := Flow{Protocol: row.protocol, Called: at(row.called), Server: at(row.server)}
		if got := stale.Has(f, []netip.Addr{ip("192.0.2.1"), testLayout.Gateway}); got != row.want {
			t.Errorf("%v: got %v", row, got)
		}
	}
}

func TestPoolReusesLate(t *testing.T) {
	subnet := netip.MustParsePrefix("10.42.1.0/29")
	p := &Pool{}
	p.Add(subnet, nil)
	p.Swept()
	take := func(n int) (story string) {
		for range n {
			a, clean, err := p.Next(TagOf("ann"))
			if errors.Is(err, errs.Exhausted) {
				return story + "exhausted"
			}
			p.Take(a)
			story += fmt.Sprintf("%d:%v ", a.As4()[3], clean)
		}
		return story
	}
	got := take(4)
	p.Release(ip("10.42.1.3"))
	p.Release(ip("10.42.1.1"))
	if got += take(5); got != "1:true 2:true 3:true 4:true 5:true 6:true 3:false 1:false exhausted" {
		t.Errorf("got %s", got)
	}
	stamps := p.stamps
	p = &Pool{}
	p.Add(subnet, stamps)
	if got := take(6); got != "2:false 4:false 5:false 6:false 3:false 1:false " {
		t.Errorf("after a restart: got %s", got)
	}
}

func TestRestartsReserveFewAddresses(t *testing.T) {
	p, ann, used := &Pool{}, TagOf("ann"), map[netip.Addr]bool{}
	p.Add(testLayout.Subnet, nil)
	for range p.Size() {
		a, _, _ := p.Next(ann)
		p.Take(a)
		p.Reserve(a, ann)
		p.Release(a)
		used[a] = true
	}
	if len(used) != maxIdleReserved {
		t.Errorf("%d addresses are reserved, want %d", len(used), maxIdleReserved)
	}
}

// TestPaths has one faulty peer among many. It is reported after three rounds, and until it answers again.
func TestPaths(t *testing.T) {
	peers := map[netip.Prefix]netip.Addr{}
	for i := range 200 {
		peers[netip.PrefixFrom(nth(testLayout.Range, i<<8), 24)] = nth(netip.MustParsePrefix("192.0.2.0/24"), i)
	}
	var p Paths
	round := func(first Echo) []netip.Addr {
		for _, subnet := range p.Next(peers) {
			if peers[subnet] == ip("192.0.2.0") {
				p.Record(subnet, first)
			} else {
				p.Record(subnet, FullEcho)
			}
		}
		return p.Faulty(SmallEcho)
	}
	if got := fmt.Sprint(round(SmallEcho), round(SmallEcho), round(SmallEcho)); got != "[] [] [192.0.2.0]" {
		t.Errorf("got %s", got)
	}
	for range len(peers) / probesPerRound {
		round(FullEcho)
	}
	if got := round(FullEcho); len(got) > 0 {
		t.Errorf("still faulty: %v", got)
	}
}

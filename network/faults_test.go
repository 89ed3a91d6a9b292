package network

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

var starts = flag.Int("starts", 40, "the number of tasks that TestKilledAgentLeaksNothing starts")

// state describes what the host's kernel has, in a stable order.
func (h *host) state() string {
	return h.sh(`ip -o -4 addr; ip -br link | cut -c-16; ip route; ip route show table local proto 109
		ip neigh show nud permanent; bridge fdb | grep dst || true
		nft list ruleset | sed '/set \(called\|used\)/,/^\t}/d' | tr -s ',\t{}' '\n' | sed 's/^ *//; s/ *$//' | sort`)
}

func differences(a, b string) (lines []string) {
	counts := map[string]int{}
	for line := range strings.Lines(a) {
		counts[line]--
	}
	for line := range strings.Lines(b) {
		counts[line]++
	}
	for line, n := range counts {
		if n != 0 {
			lines = append(lines, fmt.Sprintf("%+d %s", n, line))
		}
	}
	return lines
}

// TestHostIsUntouched checks that the network exists only from its first use until an agent stops without needing it.
func TestHostIsUntouched(t *testing.T) {
	var bare string
	l := newLab(t, 2, func(h *host) {
		h.sh("sysctl -qw net.ipv4.ip_forward=0")
		if h.name == "h1" {
			bare = h.state()
		}
	})
	h := l.hosts[0]
	before := h.state()
	if rules := h.sh("nft list ruleset"); strings.Count(rules, "chain ") != 1 || !strings.Contains(rules, "chain fence") {
		t.Errorf("want only the fence, got:\n%s", rules)
	}
	far := l.hosts[1].task("far", "ann", "a")
	l.service("10.43.0.10", far)
	if d := differences(before, h.state()); d != nil || h.sh("sysctl -n net.ipv4.ip_forward; ss -Hlntu") != "0" {
		t.Errorf("the unused network changed the host: %v", d)
	}
	h.end(h.task("task", "ann", "a"))
	h.must("Close", 0)
	if d := differences(before, h.state()); d != nil {
		t.Errorf("the agent left %v", d)
	}

	// Under `mezzo local`, no other machine trusts this one.
	h.kill()
	h.sh("nft delete table inet mezzo")
	h.place.Host = ip("127.0.0.1")
	h.start()
	h.end(h.task("task", "ann", "a"))
	h.must("Close", 0)
	if d := differences(bare, h.state()); d != nil {
		t.Errorf("the agent on 127.0.0.1 left %v", d)
	}
}

// TestRestart checks that traffic goes on without the agent, and that the next one catches up.
func TestRestart(t *testing.T) {
	l := newLab(t, 3)
	h1, h2 := l.hosts[0], l.hosts[1]
	client, a, b := h1.task("client", "ann", "a", Port{Host: 81, Target: 80}), h2.task("a", "ann", "a"), h2.task("b", "ann", "a")
	l.service("10.43.0.10", a)
	l.publish(8080, a)
	open := must(client.dial("tcp", "10.43.0.10"))
	ask(open, testenv.Timeout)
	flow := must(client.dial("udp", "10.43.0.10"))
	ask(flow, testenv.Timeout)

	h1.kill()
	h2.must("Close", 0)
	h2.kill()
	client.expect("10.43.0.10", "a sees %s", client)
	l.outsider.expect("192.0.2.1:8080", "a sees 10.42.1.255")
	l.service("10.43.0.10", b)
	l.hosts[2].kill()
	l.hosts = l.hosts[:2]

	h1.start()
	h2.start()
	client.expect("10.43.0.10", "b sees %s", client)
	testenv.Until(t, "the UDP flow moves", func() bool { return strings.HasPrefix(ask(flow, testenv.Timeout), "b sees") })
	must(open.Write([]byte("still there")))
	if got := ask(open, testenv.Timeout); got != "still there" {
		t.Errorf("the open connection: %s", got)
	}
	if got := h1.get("tcp", "127.0.0.1:81"); got != "client sees 10.43.0.1" {
		t.Errorf("the port mapping: %s", got)
	}
	if state := h1.state(); strings.Contains(state, "10.42.3.") || strings.Contains(state, "192.0.2.3") {
		t.Error("the agent still has entries of the removed peer")
	}
	l.tell(view.Change{RemovedPeers: []netip.Prefix{h2.place.Subnet}})
	if state := h1.state(); strings.Contains(state, "10.42.2.0") || strings.Contains(state, "192.0.2.2") {
		t.Error("the agent still has entries of the second removed peer")
	}
}

// TestNewSubnet checks that tasks lose their network if their agent gets another subnet, which another agent may have now.
func TestNewSubnet(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	old := h.task("old", "ann", "a", Port{Host: 81, Target: 80})
	h.place.Subnet = netip.MustParsePrefix("10.42.7.0/24")
	l.tell(view.Change{All: true})
	if state := h.state(); strings.Contains(state, "10.42.1.") || strings.Contains(state, wiring.Device(old.address)) {
		t.Errorf("the old subnet is still there:\n%s", state)
	}
	next := h.task("next", "ann", "a")
	h.end(old)
	if !h.place.Subnet.Contains(next.address) {
		t.Errorf("the new task has the address %s", next)
	}
	h.expect(next, "next sees %s", gateway)
}

// TestBadPeer checks that an agent that names an impossible machine harms no other agent.
func TestBadPeer(t *testing.T) {
	l := newLab(t, 2)
	client, far := l.hosts[0].task("client", "ann", "a"), l.hosts[1].task("far", "ann", "a")
	for _, machine := range []string{"0.0.0.0", "224.0.0.1", "255.255.255.255", "127.0.0.1", "10.42.9.1", "2001:db8::1"} {
		l.tell(view.Change{Peers: []view.Peer{{Subnet: netip.MustParsePrefix("10.42.9.0/24"), Host: ip(machine)}}})
		if routes := l.hosts[0].sh("ip route"); strings.Contains(routes, "10.42.9.0") {
			t.Errorf("with the machine %s:\n%s", machine, routes)
		}
	}
	client.expect(far, "far sees %s", client)
}

// TestKilledAgentLeaksNothing is trap 5. It kills the agent at random moments of connecting and disconnecting. The
// namespaces stay, so that the kernel does not do the agent's work.
func TestKilledAgentLeaksNothing(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	keeper := h.task("keeper", "ann", "a")
	before := h.state()
	seen := map[netip.Addr]bool{}
	for i := range *starts {
		var killer *time.Timer
		if process := h.process.Process; i%4 == 0 {
			killer = time.AfterFunc(rand.N(5*time.Millisecond), func() { _ = process.Kill() })
		}
		id := fmt.Sprint("task", i)
		ports := []Port{{Host: uint16(2000 + i), Target: 80}}
		task, err := h.connect(Endpoint{ID: id, Tenant: "ann", Networks: []string{"a"}, Ports: ports})
		switch {
		case err != nil && killer == nil:
			t.Fatal(err)
		case err == nil && seen[task.address] && i < 200:
			t.Errorf("task %d got the address %s again, although others are unused", i, task)
		case err == nil:
			seen[task.address] = true
			task.expect(keeper, "keeper sees %s", task)
		}
		if i%3 != 0 && h.client.Call("Agent.Disconnect", id, new(int)) == nil {
			delete(h.records, id)
		}
		if killer != nil {
			killer.Stop()
			h.kill()
			h.start()
		}
	}
	for _, id := range slices.Collect(maps.Keys(h.records)) {
		if id != keeper.name {
			h.must("Disconnect", id)
		}
	}
	if d := differences(before, h.state()); d != nil {
		t.Errorf("leaked: %v", d)
	}
}

// TestLargeView checks that nothing is lost in a large transaction, as it is with the Conn of google/nftables.
func TestLargeView(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	web := h.task("web", "ann", "a")
	var c view.Change
	for a := ip("10.43.1.0"); len(c.Frontends) < 5000; a = a.Next() {
		c.Frontends = append(c.Frontends, view.Frontend{Address: a, Backends: []netip.Addr{web.address}})
	}
	l.tell(c)
	if got := strings.Count(h.sh("nft list map inet mezzo services_backends"), ": "+web.String()); got != len(c.Frontends) {
		t.Errorf("the kernel has %d backends, want %d", got, len(c.Frontends))
	}
}

// TestTunnelProblems is trap 1, and a firewall that blocks the tunnel.
func TestTunnelProblems(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	client := h1.task("client", "ann", "a")
	h2.task("far", "ann", "a")
	mtu := map[bool]string{false: "1450", true: "1440"}[*encryptAll]
	if got := client.sh("ip link show eth0"); !strings.Contains(got, "mtu "+mtu) {
		t.Errorf("got %s, want %s of the host's 1500", got, mtu)
	}
	h2.sh(`nft 'add table ip wall; add chain ip wall c { type filter hook input priority 0; }; add rule ip wall c udp dport 4789 drop'`)
	h1.awaitProblem("from 192.0.2.2: if `mezzo agents` shows it as ACTIVE, allow UDP port 4789")
	h2.sh("nft delete table ip wall")
	h1.awaitNoProblem()

	l.bridge.sh("ip link set p2 mtu 1400")
	h1.kill()
	h1.start()
	h1.awaitProblem("small packets reach 192.0.2.2 through the tunnel, but those of " + mtu + " bytes get lost")
	h1.awaitProblem("--network_mtu")
}

// TestRefusedStarts checks the errors on machines that can't have the network, and that these stay as they were.
func TestRefusedStarts(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	refuses := func(h *host, want string) {
		t.Helper()
		before := h.state()
		if _, err := h.connect(Endpoint{ID: "task"}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if d := differences(before, h.state()); d != nil {
			t.Errorf("the failed start left %v", d)
		}
	}
	h.sh("ip route add 10.42.9.0/24 via 192.0.2.99 table 52")
	refuses(h, "overlaps the route to 10.42.9.0/24 on this agent: change that, or end all tasks")
	h.sh("ip route flush table 52; ip route add 0.0.0.0/1 via 192.0.2.99; ip route add 10.42.200.0/24 via 192.0.2.99") // in no used block

	h.sh("ip link add theirs up type vxlan id 1 dstport 4789")
	testenv.Until(t, "the fence makes way for the other tunnel", func() bool { return h.sh("nft list ruleset") == "" })
	refuses(h, "--network_tunnel_port")
	h.sh("ip link delete theirs")
	testenv.Until(t, "the fence is back", func() bool { return h.sh("nft list ruleset") != "" })
	stop := h.serve(4789)
	refuses(h, "--network_tunnel_port")

	// A published port is tried again until it works.
	l.publish(8080)
	h.awaitProblem("--network_tunnel_port")
	stop()
	h.awaitNoProblem()
	h.task("first", "ann", "a")

	// A route that appears later is only a problem.
	h.sh("ip route add 10.42.9.0/24 via 192.0.2.99")
	h.awaitProblem("overlaps the route to 10.42.9.0/24")
	h.sh("ip route delete 10.42.9.0/24")
	h.awaitNoProblem()

	second := &host{node: h.node, lab: l, cfg: Config{Dir: t.TempDir()}, place: h.place, records: map[string]Attachment{}}
	t.Cleanup(second.kill)
	second.start()
	refuses(second, "has the cluster network of this machine")
	h.kill()
	refuses(second, "1 tasks of the stopped agent")
}

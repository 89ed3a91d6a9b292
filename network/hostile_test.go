package network

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// TestAgentWithoutNetworkSendsNoTunnelPackets has a task on the host's network of an agent that other agents admit to
// their tunnels, but that has not built its own.
func TestAgentWithoutNetworkSendsNoTunnelPackets(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	victim := h2.task("victim", "ann", "a")
	h2.serve(80)
	h1.get("udp", h2) // so that no forgery waits for ARP
	forge := func(word []byte) {
		headers := []byte{8, 0, 0, 0, 0, 0x6d, 0x7a, 0 /* Ethernet: */, 2, 0, 10, 42, 2, 0, 2, 0, 10, 42, 1, 0, 8, 0}
		h1.as(1000).sends("192.0.2.2:4789")(append(headers, datagram(ip("10.42.1.0"), victim.address, word)...))
	}
	refused := func(when string) {
		t.Helper()
		if victim.receives(forge) {
			t.Fatalf("the forgery arrived %s", when)
		}
	}
	refused("before the network was needed")

	h1.sh("nft flush ruleset")
	testenv.Until(t, "the agent repairs its table", func() bool { return !victim.receives(forge) })

	stop := h1.serve(4789)
	if _, err := h1.connect(Endpoint{ID: "task"}); err == nil {
		t.Fatal("the network started without its port")
	}
	refused("after a failed start")
	stop()

	h1.end(h1.task("task", "bob", "a"))
	h1.must("Close", 0)
	refused("after the agent has stopped")
	h1.sh("nft flush ruleset")
	testenv.Until(t, "the forgery arrives without the table", func() bool { return victim.receives(forge) })
}

// TestPortTakesNoForeignAddress has a machine that may bind any address, as keepalived and HAProxy advise.
func TestPortTakesNoForeignAddress(t *testing.T) {
	l := newLab(t, 1, func(h *host) { h.sh("sysctl -qw net.ipv4.ip_nonlocal_bind=1") })
	h := l.hosts[0]
	l.outsider.serve(80)
	client := h.task("client", "ann", "a")
	at := l.outsider.address
	h.task("thief", "bob", "a", Port{HostIP: at, Host: 80, Target: 80}, Port{HostIP: at, Host: 80, Target: 80, UDP: true})
	h.expect(l.outsider, "outsider sees %s", h)
	client.expect(l.outsider, "outsider sees %s", h)
}

// TestTunnelPortCannotBePublished has a tunnel on a port that the masters don't know.
func TestTunnelPortCannotBePublished(t *testing.T) {
	l := newLab(t, 1, func(h *host) { h.cfg.TunnelPort = 8472 })
	l.tell(view.Change{Ports: []view.Port{{PortID: view.PortID{Number: 8472, UDP: true}}}})
	l.hosts[0].task("task", "ann", "a")
	l.hosts[0].awaitProblem("port 8472/udp of this agent belongs to the tunnel")
}

// TestStalePortReachesNoOtherPort has an agent that still forwards a port to an address that is now another tenant's.
func TestStalePortReachesNoOtherPort(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	thief, victim := h1.task("thief", "bob", "a"), h2.task("victim", "ann", "a")
	victim.serve(443)
	port := func(number, target uint16) []view.Port {
		backend := netip.AddrPortFrom(victim.address, target)
		return []view.Port{{PortID: view.PortID{Number: number, UDP: true}, Backends: []netip.AddrPort{backend}}}
	}
	l.tell(view.Change{Ports: port(8443, 443)})
	h1.must("Apply", view.Change{Config: h1.place, Ports: port(8080, 80)})
	thief.cannotReach(victim, "192.0.2.1:8080")

	// The relay is slower than the kernel, so the test waits until the tunnel has a second packet from it.
	h2.sh(`nft 'add table ip t; add chain ip t c { type filter hook prerouting priority 0; }
		add rule ip t c ip daddr %s udp dport 80 counter'`, victim)
	if victim.receives(func(word []byte) {
		c := must(thief.dial("udp", "10.43.0.1:8080"))
		must(c.Write(word))
		must(c.Write(word))
		testenv.Until(t, "the relay sends", func() bool { return strings.Contains(h2.sh("nft list chain ip t c"), "packets 2 ") })
	}) {
		t.Error("the relay reaches a port that the victim has not published")
	}
	for _, to := range []string{"192.0.2.1:8443", "10.43.0.1:8443"} {
		if got := thief.get("udp", to); !strings.HasPrefix(got, "victim sees") {
			t.Errorf("the published port at %s: %s", to, got)
		}
	}
}

// sendFrame sends an Ethernet frame from a task to its host.
func (n *node) sendFrame(etherType uint16, body []byte) {
	check(n.t, n.Do(func() error {
		fd := must(unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0))
		defer unix.Close(fd)
		eth := must(net.InterfaceByName("eth0"))
		header := binary.BigEndian.AppendUint16(slices.Concat([]byte{2, 1}, n.address.AsSlice(), eth.HardwareAddr), etherType)
		return unix.Sendto(fd, append(header, body...), 0, &unix.SockaddrLinklayer{Ifindex: eth.Index})
	}))
}

// TestRawPackets has a task with NET_RAW, which needs no permission.
func TestRawPackets(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	friend, victim, attacker := h.task("friend", "ann", "a"), h.task("victim", "ann", "a"), h.task("attacker", "bob", "a")
	h.kill() // or it would switch the path filters on again
	h.sh(withoutPathFilters)
	h.serve(80)

	// The kernel joins fragments before most rules see them, and the result has the device of the last.
	splice := func(second *node) func([]byte) {
		return func(word []byte) {
			whole := datagram(friend.address, victim.address, word)
			fragment := func(flagsAndOffset uint16, body []byte) []byte {
				p := ipPacket(friend.address, victim.address, unix.IPPROTO_UDP, body)
				copy(p[4:], whole[20:22]) // a random ID
				binary.BigEndian.PutUint16(p[6:], flagsAndOffset)
				clear(p[10:12])
				copy(p[10:], checksum(p[:20]))
				return p
			}
			second.sendFrame(unix.ETH_P_IP, fragment(1, word))
			friend.sendFrame(unix.ETH_P_IP, fragment(0x2000, whole[20:28]))
		}
	}
	if victim.receives(splice(attacker)) {
		t.Error("the attacker wrote a part of the friend's datagram")
	}
	testenv.Until(t, "the friend's own fragments arrive", func() bool { return victim.receives(splice(friend)) })

	// An ICMP error belongs to the flow that it quotes. It can end that, or make its packets tiny.
	for _, client := range []*node{friend, h.node} {
		c := must(client.dial("udp", victim))
		ask(c, testenv.Timeout)
		from := c.LocalAddr().(*net.UDPAddr).AddrPort()
		quoted := datagram(from.Addr().Unmap(), victim.address, nil)
		binary.BigEndian.PutUint16(quoted[20:], from.Port())
		unreachable := append([]byte{3, 3, 0, 0, 0, 0, 0, 0}, quoted...)
		copy(unreachable[2:], checksum(unreachable))
		attacker.sendRaw(ipPacket(attacker.address, from.Addr().Unmap(), unix.IPPROTO_ICMP, unreachable))
		if got := ask(c, testenv.Timeout); !strings.HasPrefix(got, "victim sees") {
			t.Errorf("after the attacker's ICMP error, %s gets: %s", client.name, got)
		}
		client.expect(fmt.Sprint(victim, ":81"), "refused") // a real one
	}

	// The machine's table of neighbours has room for some thousand, and a full one cuts it off.
	h.sh("ip route add default via 192.0.2.99")
	mac := bytes.Repeat([]byte{2}, 6)
	attacker.sendFrame(unix.ETH_P_ARP, slices.Concat([]byte{0, 1, 8, 0, 6, 4, 0, 1}, mac, []byte{198, 18, 0, 1}, mac, gateway.AsSlice()))
	attacker.get("udp", gateway)
	if all := h.sh("ip neigh show dev %s", wiring.Device(attacker.address)); strings.Contains(all, "198.18.0.1") {
		t.Errorf("the attacker added a neighbour:\n%s", all)
	}

	h.sh("sysctl -qw net.ipv4.conf.all.route_localnet=1") // as kube-proxy does
	if h.receives(func(word []byte) {
		attacker.sendFrame(unix.ETH_P_IP, datagram(attacker.address, ip("127.0.0.1"), word))
	}) {
		t.Error("the attacker reaches the machine's loopback address")
	}
}

// TestNewAgentDiscardsTheOldNetwork restarts an agent with a new ID, and so without a subnet. It ends the old tasks, and
// offers their ports again.
func TestNewAgentDiscardsTheOldNetwork(t *testing.T) {
	l := newLab(t, 2)
	hosts := l.hosts
	for i, h := range hosts {
		l.hosts = hosts[i : i+1]
		old := h.task(fmt.Sprint("old", i), "ann", "a", Port{Host: 31000, Target: 80})
		h.kill()
		if i == 0 { // the task has ended meanwhile
			clear(h.records)
		}
		h.place = view.Config{}
		h.start()
		h.end(old)
		if state := h.state(); strings.Contains(state, "31000") || strings.Contains(state, "mzvx") || !strings.Contains(state, "fence") {
			t.Fatalf("%s still has the old network, or no fence", h.name)
		}
	}
}

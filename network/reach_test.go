package network

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// TestWhoReachesWhat walks through the table "Who reaches what" of docs/design/network.md. Strict reverse path filters,
// which some distributions set, must not matter. It covers the traps 4 (the client's address) and 10 (hairpin).
func TestWhoReachesWhat(t *testing.T) {
	l := newLab(t, 2, func(h *host) { h.sh("sysctl -qw net.ipv4.conf.all.rp_filter=1") })
	h1, h2 := l.hosts[0], l.hosts[1]
	client, near, far := h1.task("client", "ann", "a"), h1.task("near", "ann", "a"), h2.task("far", "ann", "a")
	other := h1.task("other", "bob", "a")
	l.outsider.serve(80)
	h1.serve(80)
	far.serve(5432)
	l.service("10.43.0.10", far)
	l.service("10.43.0.11")
	l.publish(8080, far)
	l.publish(8081)

	client.expect(near, "near sees %s", client)
	client.expect(far, "far sees %s", client)
	client.expect(l.outsider, "outsider sees %s", h1)
	client.expect(gateway, "h1 sees %s", client)
	h1.expect(near, "near sees %s", gateway)
	h1.expect(far, "far sees 10.42.1.0")

	client.expect("10.43.0.10", "far sees %s", client)
	client.expect("10.43.0.10:5432", "far sees %s", client)
	h1.expect("10.43.0.10", "far sees 10.42.1.0")
	far.expect("10.43.0.10", "far sees %s", gateway)
	client.expect("10.43.0.11", "refused")
	client.expect("10.43.0.12", "refused")
	h1.expect("10.43.0.11", "refused")

	l.outsider.expect("192.0.2.2:8080", "far sees %s", l.outsider)
	l.outsider.expect("192.0.2.1:8080", "far sees 10.42.1.255")
	l.outsider.expect("192.0.2.1:8081", "refused")
	other.expect("192.0.2.1:8080", "far sees 10.42.1.255")
	other.expect("10.43.0.1:8080", "far sees 10.42.1.255")
	far.expect("192.0.2.2:8080", "far sees %s", gateway)
	far.expect("192.0.2.1:8080", "far sees 10.42.1.255")
	h2.as(1000).expect("192.0.2.2:8080", "far sees %s", h2)
	h1.as(1000).expect("192.0.2.1:8080", "far sees 10.42.1.255")
	h1.as(1000).expect("127.0.0.1:8080", "far sees 10.42.1.255")
	if _, err := os.Stat("/proc/net/if_inet6"); err == nil { // the VM of test/e2e has no IPv6
		h2.as(1000).expect("[::1]:8080", "far sees %s", gateway)
	}

	other.cannotReach(near, near)
	other.cannotReach(far, far)
	other.cannotReach(far, "10.43.0.10")
	far.cannotReach(other, other)
	far.cannotReach(h1.node, "10.42.1.0")

	// Large transfers work on each path.
	for _, path := range []struct {
		from *node
		to   string
	}{{client, "10.43.0.10"}, {l.outsider, "192.0.2.1:8080"}, {client, "192.0.2.99"}, {h1.node, "127.0.0.1:8080"}} {
		c := must(path.from.dial("tcp", path.to))
		ask(c, testenv.Timeout)
		data := bytes.Repeat([]byte("0123456789"), 100_000)
		go func() {
			_, _ = c.Write(data)
			_ = c.(*net.TCPConn).CloseWrite()
		}()
		if echo, err := io.ReadAll(c); !bytes.Equal(echo, data) {
			t.Errorf("%s to %s: %d of %d bytes came back: %v", path.from.name, path.to, len(echo), len(data), err)
		}
	}
}

// TestNamedNetworks has a task in two networks, which does not join them.
func TestNamedNetworks(t *testing.T) {
	l := newLab(t, 2)
	proxy, app := l.hosts[0].task("proxy", "ann", "front"), l.hosts[1].task("app", "ann", "front back")
	for i, h := range l.hosts {
		db := h.task(fmt.Sprint("db", i), "ann", "back")
		app.expect(db, "%s sees %s", db.name, app)
		db.expect(app, "app sees %s", db)
		proxy.cannotReach(db, db)
		db.cannotReach(proxy, proxy)
	}
	proxy.expect(app, "app sees %s", proxy)
}

// TestManyBackends checks that each backend gets a fair share, below and above wiring.FewBackends. The backends are
// addresses of one server.
func TestManyBackends(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	h.task("any", "ann", "a")
	h.sh("ip route add local 198.18.0.0/16 dev lo")
	for _, n := range []int{3, wiring.FewBackends + 1, 70} {
		f := view.Frontend{Address: ip("10.43.0.10")}
		for a := ip("198.18.0.1"); len(f.Backends) < n; a = a.Next() {
			f.Backends = append(f.Backends, a)
		}
		l.tell(view.Change{Frontends: []view.Frontend{f}})
		each := max(25, 1000/n)
		counts := map[netip.Addr]int{}
		check(t, h.Do(func() error {
			listener := must(net.Listen("tcp4", ":0"))
			defer listener.Close()
			for range n * each {
				client := must(net.Dial("tcp4", fmt.Sprint("10.43.0.10:", listener.Addr().(*net.TCPAddr).Port)))
				server := must(listener.Accept())
				counts[server.LocalAddr().(*net.TCPAddr).AddrPort().Addr()]++
				_, _ = client.Close(), server.Close()
			}
			return nil
		}))
		for _, b := range f.Backends {
			if deviation := math.Sqrt(float64(each)); counts[b] == 0 || math.Abs(float64(counts[b]-each)) > 7*deviation {
				t.Errorf("backend %s of %d got %d connections, want about %d", b, n, counts[b], each)
			}
		}
	}
}

// TestChangesFailNoConnection changes a service's backends while a client connects.
func TestChangesFailNoConnection(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	client, a, b, c := h1.task("client", "ann", "a"), h1.task("a", "ann", "a"), h2.task("b", "ann", "a"), h2.task("c", "ann", "a")
	l.service("10.43.0.10", a)
	var connections atomic.Int64
	var stop atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !stop.Load() {
			if got := client.get("tcp", "10.43.0.10"); !strings.Contains(got, " sees ") {
				t.Errorf("a connection failed: %s", got)
			}
			connections.Add(1)
		}
	}()
	for range 30 {
		for _, backends := range [][]*node{{a, b, c}, {c}, {b, a}, {b}} {
			l.service("10.43.0.10", backends...)
		}
	}
	before := connections.Load()
	testenv.Until(t, "the client goes on", func() bool { return connections.Load() > before })
	stop.Store(true)
	<-done
}

// TestUDPLeavesARemovedBackend is trap 3.
func TestUDPLeavesARemovedBackend(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	client, a, b := h1.task("client", "ann", "a"), h2.task("a", "ann", "a"), h2.task("b", "ann", "a")
	flows := []net.Conn{
		must(client.dial("udp", "10.43.0.10")), must(l.outsider.dial("udp", "192.0.2.1:8080")), must(h1.dial("udp", "127.0.0.1:8080")),
	}
	for _, backends := range [][]*node{{a}, {b}, {}, {a}} {
		l.service("10.43.0.10", backends...)
		l.publish(8080, backends...)
		for _, flow := range flows {
			testenv.Until(t, fmt.Sprint("the flow to ", flow.RemoteAddr(), " leads to ", backends), func() bool {
				name, _, answered := strings.Cut(ask(flow, 100*time.Millisecond), " sees ")
				return len(backends) == 0 && !answered || len(backends) > 0 && name == backends[0].name
			})
		}
	}
}

// TestPortConflicts checks that a port has one holder, which the error names.
func TestPortConflicts(t *testing.T) {
	l := newLab(t, 2)
	h, second := l.hosts[0], l.hosts[1]
	stop := h.serve(22)
	web := h.task("web", "ann", "a", Port{Host: 8080, Target: 80}, Port{Host: 8080, Target: 80, UDP: true},
		Port{HostIP: ip("127.0.0.1"), Host: 9090, Target: 80}, Port{HostIP: h.address, Host: 9091, Target: 80})
	l.outsider.expect("192.0.2.1:8080", "web sees %s", l.outsider)
	for _, row := range []struct {
		from     *node
		to, want string
	}{
		{h.node, "127.0.0.1:9090", "web sees 10.43.0.1"}, {l.outsider, "192.0.2.1:9090", "refused"},
		{l.outsider, "192.0.2.1:9091", "web sees 192.0.2.99"}, {h.node, "127.0.0.1:9091", "refused"},
	} {
		if got := row.from.get("tcp", row.to); got != row.want {
			t.Errorf("%s to %s: got %q, want %q", row.from.name, row.to, got, row.want)
		}
	}
	for port, want := range map[uint16]string{8080: "belongs to task web", 9090: "belongs to task web", 22: "a process on this agent"} {
		_, err := h.connect(Endpoint{ID: "late", Ports: []Port{{Host: 7070, Target: 80}, {Host: port, Target: 80}}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("port %d: got %v, want %q", port, err, want)
		}
	}
	h.serve(7070) // the failed tasks have left nothing

	// A published port leaves a process its port until that is free. Other agents forward theirs meanwhile.
	l.publish(22, web)
	h.awaitProblem(`uses port 22/tcp, which service "web" asks for`)
	l.outsider.expect("192.0.2.1:22", "h1 sees %s", l.outsider)
	l.outsider.expect("192.0.2.2:22", "web sees %s", wiring.EntryAddress(second.place.Subnet))
	stop()
	h.awaitNoProblem()
	l.outsider.expect("192.0.2.1:22", "web sees %s", l.outsider)

	// A process that takes a port while the agent is down does not get its traffic.
	h.kill()
	h.serve(22)
	h.start()
	l.outsider.expect("192.0.2.1:22", "web sees %s", l.outsider)

	h.end(web)
	l.outsider.expect("192.0.2.1:8080", "refused")
}

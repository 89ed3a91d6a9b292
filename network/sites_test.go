package network

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"mezzo/api/wire/ingress"
	"mezzo/api/wire/reach"
	"mezzo/internal/testenv"
	"mezzo/network/proxy"
	"mezzo/network/proxy/proxytest"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

var shop = proxytest.Site("shop.test", "ann")

func (a *Agent) SyncSites(s ingress.Sync, out *ingress.Report) (err error) {
	*out, err = a.n.SyncSites(s.Table)
	return err
}

// CloseMachine keeps tasks from the services of their own machine.
func (a *Agent) CloseMachine(int, *int) error {
	a.n.Restrict(Limits{Rules: func(string, string) reach.Rules { return reach.Rules{} }})
	return nil
}

func (h *host) sync(table *ingress.Table) (r ingress.Report) {
	h.t.Helper()
	check(h.t, h.client.Call("Agent.SyncSites", ingress.Sync{Table: table}, &r))
	return r
}

// serveShop gives the agent a table, and removes the proxy at the end of the test.
func (h *host) serveShop() {
	h.t.Helper()
	h.sync(proxytest.Table(shop))
	h.t.Cleanup(func() {
		h.kill()
		must(proxy.Remove(ProxyDir(h.cfg.Dir)))
	})
}

func (h *host) awaitServing() (r ingress.Report) {
	h.t.Helper()
	testenv.Until(h.t, h.name+" serves", func() bool {
		r = h.sync(nil)
		return r.Serving
	})
	return r
}

// proxies returns the IDs of the proxy's processes on this host.
func (h *host) proxies() (pids []int) {
	for _, pid := range testenv.Processes("https-proxy") {
		if its, err := os.Stat(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil && os.SameFile(its, must(os.Stat(h.Path()))) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// reboot ends the agent and its proxy, and starts the agent again.
func (h *host) reboot() {
	h.kill()
	for _, pid := range h.proxies() {
		check(h.t, syscall.Kill(pid, syscall.SIGKILL))
	}
	testenv.Until(h.t, "the ports are free", func() bool { return h.listening() == "" })
	h.sh("nft delete table inet mezzo; ip link delete mzvx")
	h.start()
}

// upgrade starts the agent again, from another file.
func (h *host) upgrade() {
	h.kill()
	h.program = filepath.Join(h.t.TempDir(), "upgraded")
	h.sh("cp /proc/%d/exe %s", os.Getpid(), h.program)
	h.start()
}

func (n *node) listening() string { return n.sh("ss -Hlnt '( sport = :80 or sport = :443 )'") }

// web starts a task with a web server on port 8000, which also echoes what a WebSocket sends.
func (h *host) web(name string) *node { return h.webOf(name, "* ann") }

func (h *host) webOf(name, tenant string) *node {
	n := h.task(name, tenant, "a")
	var l net.Listener
	check(h.t, n.Do(func() (err error) {
		l, err = net.Listen("tcp4", ":8000")
		return err
	}))
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			fmt.Fprint(w, name, " sees ", r.Header.Get("X-Forwarded-For"))
			return
		}
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		fmt.Fprint(c, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(c, c)
	})}
	go func() { _ = s.Serve(l) }()
	h.t.Cleanup(func() { _ = s.Close() })
	return n
}

func (l *lab) site(backends ...*node) {
	p := view.Port{PortID: view.PortID{Number: 443, Host: shop.Name}, Principal: shop.Principal}
	for _, b := range backends {
		p.Backends = append(p.Backends, netip.AddrPortFrom(b.address, 8000))
	}
	l.ports[p.PortID] = p
	l.tell(view.Change{Ports: []view.Port{p}})
}

// open sends a request to the shop at an address, over a new connection.
func (n *node) open(at any, header string) (net.Conn, *http.Response, error) {
	plain, err := n.dial("tcp", net.JoinHostPort(fmt.Sprint(at), "443"))
	if err != nil {
		return nil, nil, err
	}
	c := tls.Client(plain, proxytest.Trusting(shop))
	fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: shop.test\r\n%s\r\n", header)
	r, err := http.ReadResponse(bufio.NewReader(c), nil)
	return c, r, err
}

func (n *node) visit(at any) string {
	c, r, err := n.open(at, "")
	if err != nil {
		return failure(err)
	}
	defer c.Close()
	body, _ := io.ReadAll(r.Body)
	return string(body)
}

func (n *node) expectPage(at any, want string) {
	n.t.Helper()
	if got := n.visit(at); got != want {
		n.t.Errorf("%s visits %v: got %q, want %q", n.name, at, got, want)
	}
}

func TestSites(t *testing.T) {
	l := newLab(t, 3, func(h *host) { h.cfg.NoHTTPS = h.name == "h3" })
	h1, h2, h3 := l.hosts[0], l.hosts[1], l.hosts[2]
	near, far, stranger := h1.web("near"), h3.web("far"), h1.task("stranger", "* bob", "b")
	l.site(near, far)
	if got := h1.listening(); got != "" {
		t.Errorf("the ports are in use without a table: %s", got)
	}
	for _, h := range l.hosts {
		h.serveShop()
	}
	h1.sh("ip addr add 2001:db8::1/64 dev eth0 nodad")
	l.outsider.sh("ip addr add 2001:db8::99/64 dev eth0 nodad")
	h2.sh("sysctl -qw net.ipv6.conf.all.disable_ipv6=1")
	for _, h := range []*host{h1, h2} { // h2 has no task
		h.awaitServing()
		a, b := l.outsider.visit(h.address), l.outsider.visit(h.address)
		if min(a, b) != "far sees 192.0.2.99" || max(a, b) != "near sees 192.0.2.99" {
			t.Errorf("through %s: %q and %q", h.name, a, b)
		}
	}
	if r := h2.sync(nil); r.Requests[shop.Name][200] != 2 || r.Problem != "" {
		t.Errorf("got %+v", r)
	}
	if _, err := os.Stat(ProxyDir(h3.cfg.Dir)); err == nil || !h3.sync(nil).Off || h3.listening() != "" {
		t.Error("the agent without HTTPS has keys or ports")
	}
	l.site(far) // Apply returns only when the proxy has the change
	l.outsider.expectPage("2001:db8::1", "far sees 2001:db8::99")
	l.outsider.expectPage("2001:db8::1", "far sees 2001:db8::99")
	h1.must("CloseMachine", 0)
	stranger.expectPage(h1.address, "far sees "+stranger.String())

	status := string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", h1.proxies()[0]))))
	if !strings.Contains(status, "Uid:\t65521\t65521\t65521") || !strings.Contains(status, "CapPrm:\t0000000000000000") {
		t.Errorf("the proxy has privileges: %s", status)
	}
	if got := h1.sh("stat -c %%a %[1]s %[1]s/table.json", ProxyDir(h1.cfg.Dir)); got != "700\n600" {
		t.Errorf("the keys have the modes %q", got)
	}
	// The proxy's user reaches only the current backends, and other users not even those.
	refused := func(uid int, to string) bool {
		_, err := h1.as(uid).dial("tcp", to)
		return failure(err) == "refused"
	}
	if refused(wiring.ProxyUser, far.String()+":8000") || !refused(wiring.ProxyUser, far.String()+":80") || !refused(65534, far.String()+":8000") {
		t.Error("the firewall does not admit exactly the proxy to exactly the backends")
	}
	testenv.Until(t, "the withdrawn backend is closed", func() bool { return refused(wiring.ProxyUser, near.String()+":8000") })

	h2.sh("nft add table inet host; nft add chain inet host in '{ type filter hook input priority 0; }'; " +
		"nft add rule inet host in tcp dport 443 drop")
	testenv.Until(t, "the firewall is explained", func() bool { return strings.Contains(h2.sync(nil).Problem, "closes port 443") })

	h1.sync(&ingress.Table{})
	testenv.Until(t, "the proxy, its ports and its keys are gone", func() bool {
		_, err := os.Stat(ProxyDir(h1.cfg.Dir))
		return err != nil && h1.listening() == "" && len(h1.proxies()) == 0
	})
}

// TestStaleTCPRoutes gives the address and the ports of a backend to another team, while a dead agent still routes to them.
func TestStaleTCPRoutes(t *testing.T) {
	l := newLab(t, 2, func(h *host) { h.place.Subnet = netip.PrefixFrom(h.place.Subnet.Addr(), 30) })
	h1, h2 := l.hosts[0], l.hosts[1]
	old, kept := h2.web("old"), h2.web("kept")
	l.site(old, kept)
	l.publish(8080, old)
	h1.serveShop()
	h1.awaitServing()
	h1.kill()
	l.outsider.expect("192.0.2.1:8080", "old sees 10.42.1.3")

	l.site(kept)
	l.publish(8080)
	h2.end(old)
	thief := h2.webOf("thief", "* bob")
	if thief.address != old.address {
		t.Fatalf("got %s, want %s", thief, old)
	}
	l.publish(9090, thief)
	l.tell(view.Change{Ports: []view.Port{{
		PortID: view.PortID{Number: 443, Host: "bob.test"}, Principal: "bob", Backends: []netip.AddrPort{netip.AddrPortFrom(thief.address, 8000)},
	}}})
	for range 2 {
		l.outsider.expectPage(h1.address, "kept sees 192.0.2.99")
	}
	if got := l.outsider.get("tcp", "192.0.2.1:8080"); got != "refused" {
		t.Errorf("the stale published port: got %q, want a refusal", got)
	}
	h1.start()
	if got := l.outsider.get("tcp", "192.0.2.1:9090"); got != "thief sees 10.42.1.3" { // its borrowed address gets no datagrams
		t.Errorf("the new published port: got %q", got)
	}
}

// TestUntaggedConnection checks that an agent that sends no tag can still forward a published port.
func TestUntaggedConnection(t *testing.T) {
	l := newLab(t, 2, unowned)
	l.publish(8080, l.hosts[1].web("web"))
	l.hosts[0].without("name the backend's owner")
	l.outsider.expect("192.0.2.1:8080", "web sees 10.42.1.255")
}

// TestStaleUDPRoutes lets a team start one task after another, to get the address to which a dead agent still forwards a UDP port.
func TestStaleUDPRoutes(t *testing.T) {
	l := newLab(t, 2, func(h *host) { h.place.Subnet = netip.PrefixFrom(h.place.Subnet.Addr(), 30) })
	h1, h2 := l.hosts[0], l.hosts[1]
	old := h2.task("old", "* ann", "a")
	l.publish(8080, old)
	h1.kill()
	l.publish(8080)
	h2.end(old)
	h2.kill()
	h2.start()
	for range 2 {
		thief := h2.task("thief", "* bob", "a")
		l.publish(9090, thief)
		l.outsider.cannotReach(thief, "192.0.2.1:8080")
		l.publish(9090)
		h2.end(thief)
	}
}

// TestStaleUDPRoutesInAFullSubnet gives another team the last free address, to which a dead agent still forwards a UDP port.
func TestStaleUDPRoutesInAFullSubnet(t *testing.T) {
	l := newLab(t, 2, func(h *host) { h.place.Subnet = netip.PrefixFrom(h.place.Subnet.Addr(), 30) })
	h1, h2 := l.hosts[0], l.hosts[1]
	old := h2.task("old", "* ann", "a")
	h2.task("filler", "* ann", "a")
	l.publish(8080, old)
	h1.kill()
	l.publish(8080)
	h2.end(old)
	for _, name := range []string{"first", "second"} { // the first task must not end the reservation
		thief := h2.task(name, "* bob", "a")
		if thief.address != old.address {
			t.Fatalf("got %s, want %s", thief, old)
		}
		l.publish(9090, thief)
		l.outsider.cannotReach(thief, "192.0.2.1:8080")
		h2.kill()
		h2.start()
		l.publish(9090, thief)
		l.outsider.cannotReach(thief, "192.0.2.1:8080")
		if err := h2.client.Call("Agent.ReserveForUDP", name, new(int)); !strings.Contains(fmt.Sprint(err), "can't publish a UDP port") {
			t.Errorf("got %v, want a refusal", err)
		}
		l.publish(9090)
		h2.end(thief)
	}
	next := h2.task("next", "* ann", "a")
	h2.must("ReserveForUDP", "next")
	l.publish(8080, next)
	l.outsider.expect("192.0.2.1:8080", "next sees 10.42.1.3")
	h2.end(next)

	// An admin ends the reservations. A reservation needs no route, and outlives the agent.
	l.publish(8080)
	h2.kill()
	check(t, os.Remove(filepath.Join(h2.cfg.Dir, "addresses")))
	h2.start()
	last := h2.task("last", "* bob", "a")
	h2.must("ReserveForUDP", "last")
	h2.end(last)
	h2.kill()
	h2.start()
	if h2.task("again", "* ann", "a"); !h2.records["again"].Borrowed {
		t.Error("the agent has lost bob's reservation")
	}
}

func TestSiteSurvivesADeadMachine(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	l.site(h1.web("near"), h2.web("far"))
	h1.serveShop()
	h1.awaitServing()
	h1.kill() // so the proxy must notice by itself
	for range 2 {
		l.outsider.visit(h1.address) // this leaves a connection to each backend
	}
	l.bridge.sh("ip link set p2 nomaster")
	for range 4 {
		l.outsider.expectPage(h1.address, "near sees 192.0.2.99")
	}
}

func TestProxyOutlivesItsAgent(t *testing.T) {
	l := newLab(t, 2)
	h := l.hosts[0]
	l.site(l.hosts[1].web("far"))
	h.serveShop()
	first := h.awaitServing()
	socket, _, err := l.outsider.open(h.address, "Connection: Upgrade\r\nUpgrade: websocket\r\n")
	check(t, err)
	expectSocket := func(when string) {
		t.Helper()
		fmt.Fprint(socket, when)
		if got := ask(socket, testenv.Timeout); got != when {
			t.Errorf("%s, the WebSocket says %q", when, got)
		}
	}
	const page = "far sees 192.0.2.99"
	stop := make(chan struct{})
	var visiting sync.WaitGroup
	stopVisits := sync.OnceFunc(func() {
		close(stop)
		visiting.Wait()
	})
	defer stopVisits()
	visiting.Go(func() {
		for !t.Failed() {
			select {
			case <-stop:
				return
			default:
				l.outsider.expectPage(h.address, page)
			}
		}
	})

	for _, end := range []func(){func() {}, func() { h.must("Close", 0) }} {
		end()
		h.kill()
		l.outsider.expectPage(h.address, page)
		h.start()
		if r := h.awaitServing(); r.Process != first.Process || r.Version != first.Version {
			t.Errorf("after a restart: %+v, but before: %+v", r, first)
		}
		expectSocket("after a restart")
	}

	h.upgrade()
	second := h.awaitServing()
	if second.Process == first.Process || len(h.proxies()) != 2 {
		t.Errorf("after an upgrade, the processes are %v", h.proxies())
	}
	expectSocket("after an upgrade")
	check(t, socket.Close())
	testenv.Until(t, "the old process has ended", func() bool { return len(h.proxies()) == 1 })
	stopVisits()

	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		before := h.awaitServing().Process
		check(t, syscall.Kill(h.proxies()[0], signal))
		testenv.Until(t, "the process is replaced", func() bool { return cmp.Or(h.sync(nil).Process, before) != before })
		l.outsider.expectPage(h.address, page)
	}

	h.reboot()
	h.awaitServing()
	l.outsider.expectPage(h.address, page)

	h.kill()
	if existed := must(proxy.Remove(ProxyDir(h.cfg.Dir))); !existed || h.listening() != "" {
		t.Error("the cleanup has left the proxy")
	}
}

func TestFrozenProxy(t *testing.T) {
	l := newLab(t, 1, func(h *host) { h.cfg.Period = time.Hour }) // so the agent replaces no frozen process
	h := l.hosts[0]
	a, b := h.web("a"), h.web("b")
	l.site(a)
	h.serveShop()
	h.awaitServing()
	socket, _, err := l.outsider.open(h.address, "Connection: Upgrade\r\nUpgrade: websocket\r\n")
	check(t, err)
	defer socket.Close()
	first := h.proxies()[0]
	freeze := func() {
		check(t, syscall.Kill(first, syscall.SIGSTOP))
		testenv.Until(t, "all threads have stopped", func() bool {
			return h.sh("awk '/^State/ {print $2}' /proc/%d/task/*/status | sort -u", first) == "T"
		})
	}

	freeze()
	if r := h.sync(nil); r.Serving {
		t.Errorf("a frozen proxy reports %+v", r)
	}
	h.awaitProblem("does not answer")
	l.site(b)
	check(t, syscall.Kill(first, syscall.SIGCONT))
	h.awaitNoProblem()
	l.outsider.expectPage(h.address, "b sees 192.0.2.99")

	// The WebSocket keeps the first process running after an upgrade. While that is frozen, its successor still gets each change.
	h.upgrade()
	h.awaitServing()
	freeze()
	for _, backend := range []*node{a, b, a} {
		l.site(backend)
		l.outsider.expectPage(h.address, backend.name+" sees 192.0.2.99")
	}
	h.awaitServing()
	check(t, syscall.Kill(first, syscall.SIGCONT))
	fmt.Fprint(socket, "thawed")
	if got := ask(socket, testenv.Timeout); got != "thawed" {
		t.Errorf("the WebSocket says %q", got)
	}
}

func TestSitesOnAFullDisk(t *testing.T) {
	l := newLab(t, 1, func(h *host) { h.cfg.Dir = testenv.SmallDisk(t, 16) })
	h := l.hosts[0]
	l.site(h.web("near"))
	h.serveShop()
	h.sync(proxytest.Table(proxytest.Site(shop.Name, shop.Principal))) // visitors don't trust this certificate
	h.awaitServing()

	free := testenv.FillDisk(t, h.cfg.Dir)
	renewed := proxytest.Table(shop)
	h.sync(renewed)
	h.awaitServing()
	l.outsider.expectPage(h.address, "near sees 192.0.2.99")
	h.awaitProblem("can't store the sites' certificates (no space left on device)")

	free()
	h.awaitNoProblem()
	h.reboot()
	if r := h.awaitServing(); r.Version != renewed.Version {
		t.Errorf("the table was not written again: %+v", r)
	}
}

func TestProxyTakesNobodysPort(t *testing.T) {
	l := newLab(t, 2)
	h, other := l.hosts[0], l.hosts[1]
	own := other.task("own", "* bob", "b")
	l.site(other.web("far"))
	awaitReport := func(part string) {
		t.Helper()
		testenv.Until(t, "the proxy reports "+part, func() bool {
			r := h.sync(nil)
			return !r.Serving && strings.Contains(r.Problem, part)
		})
	}
	unpublish := func() {
		ids := []view.PortID{{Number: 443}, {Number: 443, UDP: true}}
		delete(l.ports, ids[0])
		delete(l.ports, ids[1])
		l.tell(view.Change{RemovedPorts: ids})
	}

	// The host's web server keeps its port, also if it restarts, or starts later than the agent after a reboot.
	stopServer := h.serve(80)
	h.serveShop()
	awaitReport("ss -lntp sport = :80")
	h.awaitProblem("--https=false")
	l.outsider.expect(h.address, "h1 sees 192.0.2.99")
	l.outsider.expectPage(h.address, "refused")
	stopServer()
	h.cfg.Period *= 1000
	h.reboot()
	awaitReport("may be restarting")
	stopServer = h.serve(80)

	// So does a user's own proxy, although its port is not bound while the agent is down.
	l.publish(443, own)
	stopServer()
	h.kill()
	h.cfg.Period /= 1000
	h.start()
	awaitReport(`service "web" publishes`)
	l.outsider.expect("192.0.2.1:443", "own sees 10.42.1.255")

	// Once the proxy has the ports, a later published port gets none of its traffic.
	unpublish()
	h.awaitServing()
	h.awaitNoProblem()
	l.publish(443, own)
	for _, event := range []func(){func() {}, func() { h.kill(); h.start() }, func() { h.reboot() }} {
		event()
		h.awaitProblem("belongs to the HTTPS proxy")
		h.awaitServing()
		l.outsider.expectPage(h.address, "far sees 192.0.2.99")
	}
	h.sync(&ingress.Table{})
	h.awaitNoProblem()
	l.outsider.expect("192.0.2.1:443", "own sees 10.42.1.255")
}

package network

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// waiter is a connection whose client has its greeting, and then only waits. It sends no keep-alive probes.
type waiter struct {
	net.Conn
	t    *testing.T
	what string
}

// waitFor connects to an address until the connection leads to a server.
func (n *node) waitFor(server *node, at any) (w waiter) {
	n.t.Helper()
	testenv.Until(n.t, n.name+" reaches "+server.name, func() bool {
		w = waiter{must(n.dial("tcp", at)), n.t, fmt.Sprintf("the connection from %s to %v", n.name, at)}
		check(n.t, w.Conn.(*net.TCPConn).SetKeepAlive(false))
		return strings.HasPrefix(ask(w.Conn, testenv.Timeout), server.name+" sees")
	})
	return w
}

func (w waiter) isReset() {
	w.t.Helper()
	check(w.t, w.SetReadDeadline(time.Now().Add(testenv.Timeout)))
	if _, err := w.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		w.t.Fatalf("%s: got %v, want a reset", w.what, err)
	}
}

func (w waiter) works() {
	w.t.Helper()
	_, err := io.WriteString(w, "still there")
	if got := ask(w.Conn, testenv.Timeout); err != nil || got != "still there" {
		w.t.Errorf("%s: %v, %s", w.what, err, got)
	}
}

// cut drops the tunnel's packets from another host to this one, until heal.
func (h *host) cut(from *host) {
	h.sh(`nft 'add table ip wall; add chain ip wall c { type filter hook input priority 0; }
		add rule ip wall c ip saddr %s udp dport 4789 drop'`, from.address)
}

func (h *host) heal() { h.sh("nft delete table ip wall") }

// forget tells the agents that tasks have ended.
func (l *lab) forget(tasks ...*node) {
	for _, n := range tasks {
		delete(l.members, n.address)
		l.tell(view.Change{RemovedMembers: []netip.Addr{n.address}})
	}
}

// waiters returns a connection of each kind to a backend of the service 10.43.0.10 and the port 8080.
func (l *lab) waiters(client, server *node) []waiter {
	entry := l.hosts[0]
	return []waiter{
		client.waitFor(server, "10.43.0.10"), l.outsider.waitFor(server, "192.0.2.1:8080"),
		entry.waitFor(server, "10.43.0.10"), entry.waitFor(server, "192.0.2.1:8080"), entry.waitFor(server, "127.0.0.1:8080"),
	}
}

// TestEndedTaskResets ends a server without a FIN, on the client's agent and on another. Its neighbour is only withdrawn.
func TestEndedTaskResets(t *testing.T) {
	l := newLab(t, 2)
	client := l.hosts[0].task("client", "ann", "a")
	for i, h := range l.hosts {
		db, draining := h.task(fmt.Sprint("db", i), "ann", "a"), h.task(fmt.Sprint("draining", i), "ann", "a")
		l.service("10.43.0.10", db, draining)
		l.publish(8080, db, draining)
		dead, alive := append(l.waiters(client, db), client.waitFor(db, db)), l.waiters(client, draining)
		l.service("10.43.0.10")
		l.publish(8080)
		h.end(db)
		l.forget(db)
		for _, w := range dead {
			w.isReset()
		}
		for _, w := range alive {
			w.works()
		}
	}
}

// TestEndedClientResets checks the other direction: a database must not keep the locks of a client that is gone.
func TestEndedClientResets(t *testing.T) {
	l := newLab(t, 2)
	db := l.hosts[0].task("db", "ann", "a")
	var listener net.Listener
	check(t, db.Do(func() (err error) {
		listener, err = (&net.ListenConfig{KeepAlive: -1}).Listen(t.Context(), "tcp4", ":5432")
		return err
	}))
	defer listener.Close()
	for _, h := range l.hosts {
		client := h.task("client on "+h.name, "ann", "a")
		must(client.dial("tcp", fmt.Sprint(db, ":5432")))
		accepted := waiter{must(listener.Accept()), t, "the connection of the " + client.name}
		defer accepted.Close()
		h.end(client)
		l.forget(client)
		accepted.isReset()
	}
}

// TestRebootResets lets a machine return without its tasks and flows. The next task with the server's address is
// another tenant's, and the client's agent hears nothing from the masters.
func TestRebootResets(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	client, db, other := h1.task("client", "ann", "a"), h2.task("db", "ann", "a"), h2.task("other", "ann", "a")
	l.service("10.43.0.10", db)
	l.publish(8080, db)
	all := append(l.waiters(client, db), client.waitFor(db, db), client.waitFor(other, other))
	h2.cut(h1)
	h2.kill()
	h1.awaitAvoiding(h2)
	h2.sh("ip link delete %s; ip link delete %s; rm %s/addresses", wiring.Device(db.address), wiring.Device(other.address), h2.cfg.Dir)
	clear(h2.records)
	clear(l.ports)
	h2.start()
	if next := must(h2.connect(Endpoint{ID: "next", Tenant: "bob", Networks: []string{"a"}})); next.address != db.address {
		t.Fatalf("the next task has the address %s, want %s", next, db)
	}
	h2.heal()
	for _, w := range all {
		w.isReset()
	}
}

func (h *host) unreachable() (machines []netip.Addr) {
	check(h.t, h.client.Call("Agent.Unreachable", 0, &machines))
	return machines
}

// awaitAvoiding waits until the agent counts a peer as unreachable.
func (h *host) awaitAvoiding(peer *host) {
	h.t.Helper()
	testenv.Until(h.t, h.name+" avoids "+peer.name, func() bool { return slices.Contains(h.unreachable(), peer.address) })
}

// TestUnreachableBackendIsAvoided cuts one direction between two agents. The masters know nothing of it.
func TestUnreachableBackendIsAvoided(t *testing.T) {
	l := newLab(t, 3)
	h1, h2, h3 := l.hosts[0], l.hosts[1], l.hosts[2]
	client, cutOff, sound := h1.task("client", "ann", "a"), h2.task("cutOff", "ann", "a"), h3.task("sound", "ann", "a")
	db := h2.task("db", "ann", "a")
	l.service("10.43.0.10", cutOff, sound)
	l.service("10.43.0.11", db)
	l.publish(8080, cutOff, sound)
	replaceable := l.waiters(client, cutOff)
	irreplaceable := []waiter{client.waitFor(db, "10.43.0.11"), client.waitFor(db, db)}

	h2.cut(h1)
	// These begin before the agent knows of the fault. Half of them need another backend for their second SYN.
	answers := make(chan string, 12)
	for range cap(answers) {
		go func() { answers <- client.get("tcp", "10.43.0.10") }()
	}
	for range cap(answers) {
		if got := <-answers; !strings.HasPrefix(got, "sound sees") {
			t.Errorf("a connection at the beginning of the fault: %s", got)
		}
	}
	for _, w := range replaceable {
		w.isReset()
	}
	for range 10 {
		client.expect("10.43.0.10", "sound sees %s", client)
		l.outsider.expect("192.0.2.1:8080", "sound sees 10.42.1.255")
		h1.expect("127.0.0.1:8080", "sound sees 10.42.1.255")
	}
	h1.awaitProblem("nothing comes back through the tunnel from 192.0.2.2")

	h2.heal()
	l.waiters(client, cutOff)
	for _, w := range irreplaceable {
		w.works()
	}
	h1.awaitNoProblem()
}

// TestOldConnectionIsPinged checks that a pooled connection, which began long ago, puts its peer among those in use.
func TestOldConnectionIsPinged(t *testing.T) {
	l := newLab(t, 2, unowned)
	h := l.hosts[0]
	client, far := h.task("client", "ann", "a"), l.hosts[1].task("far", "ann", "a")
	pooled := client.waitFor(far, far)
	h.kill() // it would build the table again
	h.sh("nft flush set inet mezzo called")
	pooled.works()
	if called := h.sh("nft list set inet mezzo called"); !strings.Contains(called, "10.42.2.0") {
		t.Errorf("the set lacks the peer:\n%s", called)
	}
}

// TestPingsNeedNoFlow drops all that needs a new flow, as a full table of flows does.
func TestPingsNeedNoFlow(t *testing.T) {
	l := newLab(t, 2)
	h1, h2 := l.hosts[0], l.hosts[1]
	client, far := h1.task("client", "ann", "a"), h2.task("far", "ann", "a")
	client.waitFor(far, far)
	h2.cut(h1)
	h1.awaitAvoiding(h2)
	for _, h := range l.hosts {
		h.sh(`nft 'add table ip full; add chain ip full c { type filter hook prerouting priority 0; }
			add rule ip full c iifname mzvx ct state != untracked drop'`)
	}
	h2.heal()
	testenv.Until(t, "h1 reaches h2 again", func() bool { return len(h1.unreachable()) == 0 })
}

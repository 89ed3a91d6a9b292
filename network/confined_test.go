package network

import (
	"net/netip"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/network/view"
)

// TestConfinedTask has an unsecured cluster, whose other tasks reach everything.
func TestConfinedTask(t *testing.T) {
	l := newLab(t, 2, unowned)
	h := l.hosts[0]
	l.outsider.serve(80)
	h.serve(80)
	h.serve(int(leader.Port()))
	h.sh("ip addr add %s/32 dev lo || true", leader.Addr())
	near, far, stranger := h.task("near", "ann", "back front"), l.hosts[1].task("far", "ann", "back"), h.task("stranger", "bob", "a")
	l.service("10.43.0.10", far)
	l.publish(8080, stranger)
	db := must(h.connect(Endpoint{ID: "db", Tenant: "ann", Networks: []string{"back"}, Confined: true}))
	l.members[db.address] = view.Member{Address: db.address, Tenant: "ann", Networks: []string{"back"}}
	l.tell(view.Change{Members: []view.Member{l.members[db.address]}})
	db.serve(80)

	isConfined := func(when string) {
		t.Helper()
		db.expect(near.address, "near sees %s", db.address)
		db.expect("10.43.0.10:80", "far sees %s", db.address)
		far.expect(db.address, "db sees %s", far.address)
		for _, to := range []any{l.outsider, h.address, gateway, leader, netip.AddrPortFrom(h.address, 8080), netip.AddrPortFrom(gateway, 8080),
			netip.AddrPortFrom(l.hosts[1].address, 8080)} {
			if got, open := db.get("tcp", to), near.get("tcp", to); got != "refused" || open == "refused" && h.client != nil {
				t.Errorf("%s, %v answers %q to the confined task, and %q to its neighbour", when, to, got, open)
			}
		}
		db.cannotReach(l.outsider, l.outsider)
		if !db.resolvesAt("10.43.0.1:53", "udp", testenv.Timeout) {
			t.Errorf("%s, the confined task has no name server", when)
		}
	}
	isConfined("at first")
	h.kill()
	isConfined("without the agent")
	h.start()
	l.tell(view.Change{})
	isConfined("after a restart")
	h.flush()
	isConfined("after a repair")
}

func TestNFSNeedsARule(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	l.outsider.serve(2049)
	h.must("Restrict", map[string]string{"bob": "+192.0.2.99:2049", "eve": "+192.0.2.0/24"})
	ann, own := h.task("ann", "r ann", "a"), h.task("own", "r ann", "a")
	own.serve(2049)
	const server = "192.0.2.99:2049"
	ann.expect(server, "refused")
	h.task("eve", "r eve", "a").expect(server, "refused")
	ann.expect(netip.AddrPortFrom(own.address, 2049), "own sees %s", ann.address)
	for _, client := range []*node{h.node, h.task("bob", "r bob", "a")} { // the machine mounts the volumes
		client.expect(server, "%s sees %s", l.outsider.name, h.address)
	}
}

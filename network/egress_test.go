package network

import (
	"net/netip"
	"strings"
	"testing"

	"mezzo/api/wire/reach"
	"mezzo/internal/testenv"
)

// Restrict makes the agent's cluster a closed one. It takes the rules of each principal, such as "+host:80 -10.0.0.0/8".
func (a *Agent) Restrict(rules map[string]string, _ *int) error {
	a.n.Restrict(Limits{AgentPort: 5051, Rules: func(_, principal string) (r reach.Rules) {
		for word := range strings.FieldsSeq(rules[principal]) {
			r.List = append(r.List, reach.Rule{Target: must(reach.Parse(word[1:])), Allow: word[0] == '+'})
		}
		return r
	}})
	return nil
}

func TestEgress(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	h.sh("ip addr add 198.51.100.1/32 dev lo; ip route add 169.254.0.0/16 via %s", l.outsider)
	l.outsider.sh("ip addr add 169.254.169.254/32 dev lo")
	l.outsider.serve(80)
	for _, port := range []int{80, 81, 5050, 5051} {
		h.serve(port)
	}
	// Other software, such as Docker, forwards a port of the machine.
	h.sh("nft 'add table ip other; add chain ip other in { type nat hook prerouting priority -90; }; "+
		"add rule ip other in tcp dport 82 dnat to %s:80'", l.outsider)
	h.must("Restrict", map[string]string{})
	ann, bob := h.task("ann", "r ann", "mezzo"), h.task("bob", "r bob", "mezzo")
	l.publish(8080, bob)

	destinations := []string{
		"192.0.2.1:80", "192.0.2.1:81", "192.0.2.1:82", "198.51.100.1:80", "10.43.0.1:80", "10.42.1.0:80", "169.254.169.254:80",
		"192.0.2.99:80", "192.0.2.1:5050", "192.0.2.1:5051", "10.43.0.1:5051", "192.0.2.1:8080", "10.43.0.1:8080",
	}
	const always = "192.0.2.1:5051 10.43.0.1:5051 192.0.2.1:8080 10.43.0.1:8080"
	expect := func(task *node, want string) {
		t.Helper()
		var got []string
		for _, to := range destinations {
			if answer := task.get("tcp", to); answer != "refused" {
				got = append(got, to)
			}
		}
		if strings.Join(got, " ") != strings.TrimSpace(want+" "+always) {
			t.Errorf("%s reaches %q, want %q and %q", task.name, got, want, always)
		}
	}
	expect(ann, "192.0.2.99:80")
	ann.cannotReach(h.node, h.address)
	ann.cannotReach(h.node, gateway)
	ann.cannotReach(h.node, netip.MustParseAddr("224.0.0.1"))
	ann.cannotReach(l.outsider, "169.254.169.254")
	h.expect(ann, "ann sees %s", gateway) // a task still answers its machine

	open := must(ann.dial("tcp", l.outsider))
	ask(open, testenv.Timeout)
	h.must("Restrict", map[string]string{"ann": "+host:80 +169.254.169.254:80 -192.0.2.0/24"})
	expect(ann, "192.0.2.1:80 198.51.100.1:80 10.43.0.1:80 10.42.1.0:80 169.254.169.254:80")
	expect(bob, "192.0.2.99:80")
	must(open.Write([]byte("x")))
	if got := ask(open, testenv.Timeout); !strings.Contains(got, "reset") {
		t.Errorf("a connection to a range that was closed: got %q, want a reset", got)
	}
	l.outsider.expect("192.0.2.1:8080", "bob sees 192.0.2.99")

	h.end(ann)
	if table := h.sh("nft list table inet mezzo"); strings.Count(table, "chain machine_") != 1 {
		t.Errorf("the rules of an ended task are left:\n%s", table)
	}
	h.kill()
	bob.cannotReach(h.node, h.address)
}

// TestEgressDuringReload has the moment of a reload in which the old rules still run, but their maps are empty.
func TestEgressDuringReload(t *testing.T) {
	l := newLab(t, 1, unowned)
	h := l.hosts[0]
	l.outsider.serve(80)
	open := must(h.task("ann", "r ann", "mezzo").dial("tcp", l.outsider))
	defer open.Close()
	ask(open, testenv.Timeout)
	h.kill()
	h.sh(`nft -t list maps | sed -n 's/^\tmap \(.*\) {$/flush map inet mezzo \1/p' | nft -f -; ! nft list maps | grep elements`)
	must(open.Write([]byte("x")))
	h.start()
	if got := ask(open, testenv.Timeout); got != "x" {
		t.Errorf("after the reload the connection gives %q, want the echo", got)
	}
}

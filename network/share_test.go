package network

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// TestAddressesAreShared checks that an account, in however many roles, leaves addresses for another.
func TestAddressesAreShared(t *testing.T) {
	h := newLab(t, 1, func(h *host) { h.place.Subnet = netip.MustParsePrefix("10.42.1.0/28") }).hosts[0]
	got := -1
	var err error
	for ; err == nil; got++ {
		_, err = h.connect(Endpoint{ID: fmt.Sprint("t", got), Tenant: fmt.Sprint("role", got, " greedy"), Networks: []string{"a"}})
	}
	if got != 11 || !strings.Contains(err.Error(), "the account of greedy has 11") {
		t.Errorf("got %d of 14 addresses, want 11, and then %v", got, err)
	}
	h.task("modest", "* modest", "a")
}

// tryConnect returns a connection to a server that has greeted, or nil if the first SYN gets no answer.
func (n *node) tryConnect(to string) (c net.Conn) {
	_ = n.Do(func() (err error) {
		c, err = net.DialTimeout("tcp", to, 200*time.Millisecond)
		return err
	})
	if c != nil {
		n.t.Cleanup(func() { _ = c.Close() })
		ask(c, testenv.Timeout)
	}
	return c
}

func echoes(c net.Conn) bool {
	_ = c.SetDeadline(time.Now().Add(testenv.Timeout))
	_, _ = c.Write([]byte("x"))
	_, err := io.ReadFull(c, make([]byte, 1))
	return err == nil
}

// TestFlowsAreShared lets a tenant open all the connections it can, first from its own task, and then from outside to another
// tenant's published port. The table must not fill, and the other tenant must keep its connections and get new ones.
func TestFlowsAreShared(t *testing.T) {
	const size = 512
	for _, throughPort := range []bool{false, true} {
		t.Run(fmt.Sprint("through a published port: ", throughPort), func(t *testing.T) {
			l := newLab(t, 1, func(h *host) { h.cfg.MaxFlows = size })
			h := l.hosts[0]
			client, server := h.task("client", "* modest", "a"), h.task("server", "* modest", "a")
			l.publish(8080, server)
			port := h.address.String() + ":8080"
			attacker, target, set := l.outsider, port, "full_visited"
			if !throughPort {
				l.outsider.serve(80)
				attacker, target, set = h.task("greedy", "* greedy", "a"), l.outsider.address.String()+":80", "full"
			}
			own, visit := must(client.dial("tcp", server)), must(l.outsider.dial("tcp", port))
			ask(own, testenv.Timeout)
			ask(visit, testenv.Timeout)
			isFull := func() bool { return strings.Contains(h.sh("nft list set inet mezzo %s", set), "elements") }
			for opened := 0; opened < size/2 || opened%16 != 0 || !isFull(); {
				if attacker.tryConnect(target) != nil {
					opened++
				} else if isFull() {
					break
				}
				if opened == size*3/4 { // the agent may be slow on a busy machine
					testenv.Until(t, "the share is used up", isFull)
				}
			}
			if attacker.tryConnect(target) != nil {
				t.Error("the attacker still gets connections")
			}
			if !echoes(own) || !echoes(visit) {
				t.Error("the other tenant has lost a connection")
			}
			client.expect(server, "server sees %s", client)
			if !throughPort {
				l.outsider.expect(port, "server sees %s", l.outsider)
				h.end(attacker)
				testenv.Until(t, "the flows of the ended task are gone", func() bool {
					return len(strings.TrimSpace(h.sh("cat /proc/sys/net/netfilter/nf_conntrack_count"))) < 3
				})
			}
		})
	}
}

// TestRatesAreShared checks that the tasks of one account share one rate of new flows, and one of queries, and that another
// account is served meanwhile.
func TestRatesAreShared(t *testing.T) {
	l := newLab(t, 1, func(h *host) { h.cfg.MaxFlows = 16 * 50 })
	h := l.hosts[0]
	sink, client, server := h.task("sink", "* greedy", "a"), h.task("client", "* modest", "a"), h.task("server", "* modest", "a")
	l.outsider.serve(80)
	sink.expect(l.outsider, "outsider sees %s", h.node)
	testenv.Until(t, "a burst of new flows is cut", func() bool {
		for port := range 200 {
			sink.sends(fmt.Sprint(l.outsider, ":", 1000+port))(nil)
		}
		return !l.outsider.receives(sink.sends(l.outsider))
	})
	client.expect(server, "server sees %s", client)

	flood := must(h.task("asker", "* asker", "a").dial("udp", gateway.String()+":53"))
	h.sh("nft add table inet count; nft add chain inet count in '{ type filter hook input priority 9; }';" +
		"nft add rule inet count in udp length 9 counter")
	sent := 0
	testenv.Until(t, "a flood of queries is cut", func() bool {
		for range 5000 {
			_, _ = flood.Write([]byte("x"))
			sent++
		}
		return !strings.Contains(h.sh("nft list table inet count"), fmt.Sprintf("packets %d ", sent))
	})
}

package network

import (
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// Leave disconnects an endpoint, and reports whether the agent would then read all flows of the machine. It ends the background work,
// which would otherwise act on the doubts.
func (a *Agent) Leave(id string, readsFlows *bool) error {
	a.n.upkeep.stop()
	for a.n.plan.HasDoubts() {
		a.n.plan.Judge(nil)
	}
	err := a.n.Disconnect(id)
	*readsFlows = a.n.plan.HasDoubts()
	return err
}

// TestSilentTaskCostsNoListing checks after which tasks the agent looks for broken connections.
func TestSilentTaskCostsNoListing(t *testing.T) {
	h := newLab(t, 1).hosts[0]
	earlier := h.task("earlier", "ann", "a")
	h.kill()
	h.start()
	silent, client, server := h.task("silent", "ann", "a"), h.task("client", "ann", "a"), h.task("server", "ann", "a")
	repaired := h.task("repaired", "ann", "a")
	client.expect(server, "server sees %s", client)
	repaired.sh("ip link delete eth0")
	testenv.Until(t, "the device is back", func() bool { return strings.Contains(repaired.sh("ip route"), "default") })
	for _, task := range []*node{silent, client, server, earlier, repaired} {
		var readsFlows bool
		check(t, h.client.Call("Agent.Leave", task.name, &readsFlows))
		if readsFlows != (task != silent) {
			t.Errorf("after the task %q, the agent reads the flows: %t", task.name, readsFlows)
		}
	}
}

// TestTaskTakesNoNeighbours checks that a task has no entry that counts against the limits of the neighbour tables, which are 1,024
// entries for all namespaces together. IPv6 would make some as soon as the device has a link-local address.
func TestTaskTakesNoNeighbours(t *testing.T) {
	h := newLab(t, 1).hosts[0]
	client, server := h.task("client", "ann", "a"), h.task("server", "ann", "a")
	client.expect(server, "server sees %s", client)
	if got := client.sh("ip -6 address show dev eth0; ip neighbour show dev eth0 nud all | grep -v PERMANENT || true"); strings.TrimSpace(got) != "" {
		t.Errorf("the task has\n%s", got)
	}
}

package robustness

import (
	"strings"

	"mezzo/test/harness/netns"
)

// damageNetwork deletes or changes something of each device that mezzo has made, as a network manager might. Nobody undoes that: the
// fault ends when the agent has made each device that still exists as it was. Tasks come and go meanwhile.
func damageNetwork(w *world, h *netns.Host) (end func()) {
	const describe = `for d in $(ls /proc/sys/net/ipv4/conf | grep ^mz); do
		echo $d $(ip -o link show $d | grep -o ',UP\|mtu [0-9]*') $(ip route show dev $d | wc -l | tr 1-9 + | cut -c1) \
			$(ip neigh show nud permanent dev $d | grep -c 02:02:); done 2>/dev/null` // the tunnel's neighbours come and go
	list := func() map[string]string {
		devices := map[string]string{}
		for line := range strings.Lines(h.Sh(describe)) {
			name, state, _ := strings.Cut(line, " ")
			devices[name] = state
		}
		return devices
	}
	before := list()
	// A device can go with its task at any moment, so a command may fail.
	h.Sh(`set +e; i=0; for d in $(ls /proc/sys/net/ipv4/conf | grep ^mz | sort -r); do
		case $((i % 4)) in 0) ip route flush dev $d;; 1) ip link set $d down;; 2) ip neigh flush nud all dev $d;; 3) ip link set $d mtu 600;; esac
		i=$((i + 1)); done 2>/dev/null; true`)
	return func() {
		w.Until("the agent has repaired the network", func() bool {
			for name, state := range list() {
				if wasComplete := strings.Contains(before[name], "+"); wasComplete && state != before[name] {
					return false
				}
			}
			return true
		})
	}
}

package services

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"mezzo/test/harness/netns"
)

// silenceFile takes the image. Each service has a replica on each of three agents.
const silenceFile = `
name: shop
services:
  web:
    image: %s
    command: [sleep, "100001"]
    deploy: &deploy {replicas: 3, update_config: {monitor: 200ms}, resources: {reservations: {cpus: "0.1"}}}
  single:
    image: %[1]s
    command: [sleep, "100002"]
    deploy: *deploy
    x-mezzo: {at_most_once: true}
`

// TestSilentAgents stops one agent as an upgrade does, and then freezes another. The agent timeout is too long to matter.
// Only the replica of the frozen agent that may run twice gets a second task, although its team has used up its quota.
func TestSilentAgents(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{
			Masters: 1, MasterFlags: []string{"--agent_ping_timeout=10mins", "--agent_lost_timeout=6secs"},
		})
		stopped, frozen, healthy := c.Agents[0], c.Agents[1], c.Agents[2]
		shows := func(command string, patterns ...string) {
			t.Helper()
			c.Until(fmt.Sprintf("mezzo %s shows %q", command, patterns), func() bool {
				out := c.Mezzo(strings.Fields(command)...)
				for _, p := range patterns {
					if !regexp.MustCompile(p).MatchString(out) {
						return false
					}
				}
				return true
			})
		}
		count := func(h *netns.Host, seconds string) int { return strings.Count(h.Processes("^sleep "+seconds), "sleep") }
		up := []string{"up", "--verbose", "-f", c.Write("compose.yaml", fmt.Sprintf(silenceFile, c.Busybox()))}
		c.Expect("the plan", c.Mezzo(up...), `web may briefly run twice; x-mezzo.at_most_once forbids that`)
		c.Mezzo("services", "rebalance", "shop") // On a slow machine, replicas may not wait for the best offer.
		c.Until("each agent has two tasks", func() bool {
			return count(stopped, "10000") == 2 && count(frozen, "10000") == 2 && count(healthy, "10000") == 2
		})
		c.Mezzo("roles", "quota", "set", "default", "--limit=cpus:0.6", "--force")
		before := stopped.Processes("^sleep 10000")

		stopped.Daemon.Signal(syscall.SIGTERM)
		stopped.Daemon.Wait()
		shows("services", `shop/web +degraded +2/3 .* on a1 is unknown`)
		frozen.Freeze()
		shows("agents", `a2 .* SUSPECT`)
		c.Mezzo("agents", "deactivate", "a2") // An operator can still manage it.
		c.Mezzo("agents", "reactivate", "a2")
		shows("ps", `shop.single\S+ .*UNKNOWN .*a2`)
		// These commands name a suspect agent instead of waiting for it.
		c.Client.Shell().Fails("mezzo ps --all", "a2 (it does not answer)")
		c.Client.Shell().Fails("mezzo volumes --all", "agent a2: it does not answer the leader")
		unknown := regexp.MustCompile(`(shop.single\S+) .*a2`).FindStringSubmatch(c.Mezzo("ps"))[1]
		shows("describe task "+unknown, `Message: +its agent does not answer`)
		shows("network services", `shop/single +\S+ +1/3`)
		c.Until("the frozen agent's replica runs elsewhere", func() bool { return count(healthy, "100001") == 2 })
		shows("services", `shop/web +degraded +2/3`, `shop/single +degraded +1/3`)

		stopped.Start()
		frozen.Thaw()
		shows("services", `shop/web +healthy +3/3`, `shop/single +healthy +3/3`)
		c.Until("the old task has ended", func() bool { return count(frozen, "100001") == 0 })
		if after := stopped.Processes("^sleep 10000"); after != before || count(healthy, "10000") != 3 || count(frozen, "100002") != 1 {
			t.Errorf("more than one replica has moved; the restarted agent had\n%sand the cluster has\n%s", before, c.Mezzo("ps"))
		}
	})
}

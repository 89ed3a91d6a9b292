package services

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// rebalanceFile takes the image.
const rebalanceFile = `
name: shop
services:
  web:
    image: %s
    command: [sleep, "100003"]
    stop_grace_period: 1ms
    deploy: {replicas: 2, update_config: {monitor: 200ms}}
`

// TestRebalanceAfterReactivation runs the last two commands of a maintenance without a pause, as a script does.
func TestRebalanceAfterReactivation(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2})
		back := c.Agents[1]
		c.Mezzo("agents", "deactivate", back.Name)
		c.Mezzo("up", "-f", c.Write("compose.yaml", fmt.Sprintf(rebalanceFile, c.Busybox())))

		c.Mezzo("agents", "reactivate", back.Name)
		c.Expect("the rebalance", c.Mezzo("services", "rebalance", "shop"), "moves 1 replica")
		if got := back.Processes("^sleep 100003"); strings.Count(got, "sleep") != 1 {
			t.Errorf("the agent that is back runs %q, want one replica", got)
		}
	})
}

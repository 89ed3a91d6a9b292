package services

import (
	"fmt"
	"testing"

	"mezzo/test/harness/netns"
)

// TestOutagesInPlans swaps the ports of two services, and then updates and restarts the only replica of one on a full cluster.
func TestOutagesInPlans(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1, Resources: "cpus:4;mem:2048;disk:1000"})
		n.Busybox()
		sh := c.Client.Shell()
		write := func(webPort, apiPort, version int) {
			n.Write("compose.yaml", fmt.Sprintf(`name: shop
x-common: &common
  image: upload://busybox
  stop_grace_period: 1s
  deploy: {update_config: {monitor: 200ms}, resources: {reservations: {cpus: "1.5"}}}
services:
  web: {<<: *common, ports: ["%d:8000"], command: [sh, -c, "echo web %d >/index.html; exec httpd -f -h / -p 8000"]}
  api: {<<: *common, ports: ["%d:8000"], command: [httpd, -f, -p, "8000"]}
`, webPort, version, apiPort))
		}
		answers := func(want string) {
			t.Helper()
			sh.Succeeds(fmt.Sprintf("curl -sS --retry 30 --retry-all-errors --retry-delay 1 http://%s:8081/", c.Agents[0].IP), want)
		}
		write(8080, 8081, 1)
		sh.Succeeds("mezzo image push busybox.tar && mezzo up")
		write(8081, 8080, 1)
		sh.Succeeds("mezzo up", "all replicas stop first: web needs port 8081")
		answers("web 1")

		write(8081, 8080, 2)
		sh.Fails("mezzo up", "nothing has changed: web will be down")
		sh.Succeeds("mezzo up --yes")
		answers("web 2")
		sh.Fails("mezzo restart shop/web", "nothing has changed: web will be down")
		sh.Succeeds("mezzo restart shop/web --yes")
	})
}

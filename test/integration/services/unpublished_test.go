package services

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestServiceBehindProxy updates a server that publishes no port, in a project whose releases run a migration.
func TestServiceBehindProxy(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		n.Busybox()
		sh := c.Client.Shell()
		write := func(address, extension string) {
			n.Write("compose.yaml", fmt.Sprintf(`name: shop
x-mezzo: {rollback_after_migration: true}
services:
  proxy: {image: "upload://busybox", command: [sleep, "9999"], stop_grace_period: 1s, deploy: {update_config: {monitor: 200ms}}}
  migrate: {image: "upload://busybox", command: [echo, %[1]q]}
  web:
    image: upload://busybox
    command: [sh, -c, "echo at %[1]s | tee /index.html; exec httpd -f -h / -p %[1]s"]
    stop_grace_period: 1s
    depends_on: {migrate: {condition: service_completed_successfully}}
    restart: always
    deploy: {update_config: {monitor: 200ms}}
    x-mezzo: {%[2]s}
`, address, extension))
		}
		// With ready_ports, the command returns only when the agent has seen the port.
		write("0.0.0.0:8000", "ready_ports: [8000]")
		sh.Succeeds("mezzo image push busybox.tar && mezzo up")

		write("127.0.0.1:8000", "")
		sh.Succeeds("mezzo up -d")
		c.Until("the status names the mistake", func() bool {
			return strings.Contains(c.Mezzo("describe", "shop/web"), "port 8000 is open only at a loopback address")
		})
		sh.Succeeds("mezzo exec proxy wget -qO- http://web:8000", "at 0.0.0.0:8000")

		write("0.0.0.0:9000", "ready_ports: [9000]")
		sh.Succeeds("mezzo up && mezzo exec proxy wget -qO- http://web:9000", "at 0.0.0.0:9000")

		write("nowhere", "")
		sh.Fails("mezzo up", "release 4 of shop has failed because of web; release 3 runs again")
		sh.Succeeds("mezzo rollback shop --release 1 && mezzo releases", " undone ")
	})
}

package services

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// outageFile takes the image. The check of web asks db, and the test can make it fail in one replica too.
const outageFile = `
name: shop
x-common: &common
  image: %s
  stop_grace_period: 1ms
  entrypoint: [sh, -ec]
  command: ['echo page >/tmp/index.html; exec httpd -f -h /tmp']
services:
  db:
    <<: *common
    healthcheck: {disable: true}
    deploy: {update_config: {monitor: 200ms}}
  web:
    <<: *common
    depends_on: [db]
    ports: ["8080:80"]
    healthcheck: {test: 'test ! -e /tmp/hung && wget -qO- db', interval: 1s, timeout: 1m, retries: 2, start_period: 10m}
    deploy: {replicas: 2, update_config: {monitor: 200ms}}
`

// TestOutageOfADependency checks that a site outlives its database and still answers, and that a hung replica is replaced afterwards.
func TestOutageOfADependency(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		shows := func(text string, command ...string) {
			t.Helper()
			c.Until(fmt.Sprintf("mezzo %s shows %q", command[0], text), func() bool { return strings.Contains(c.Mezzo(command...), text) })
		}
		c.Mezzo("up", "-f", c.Write("compose.yaml", fmt.Sprintf(outageFile, c.Busybox())))
		before := c.Mezzo("ps", "-q", "shop/web")
		c.Mezzo("stop", "shop/db")
		shows("2 tasks fail their health checks, but keep running, because the dependency db is down", "describe", "shop/web")
		c.Until("the log has the output of the check", func() bool {
			logs := c.SpawnMezzo("logs", "shop/web")
			return logs.Wait() == 0 && strings.Contains(logs.Output(), "a check failed: its command exited with status 1: wget: ")
		})
		shows("its command exited with status 1: wget: ", "describe", "shop/web")
		if public := c.Mezzo("services", "-o", "json") + c.Mezzo("services", "events", "shop"); strings.Contains(public, "wget: ") {
			t.Errorf("the output of the health check is outside the log:\n%s", public)
		}
		c.Client.Shell().Succeeds("curl -sf http://a1:8080/", "page")
		if after := c.Mezzo("ps", "-q", "shop/web"); after != before {
			t.Fatalf("the tasks were\n%sand are\n%s", before, after)
		}

		hung := strings.Fields(before)[0]
		c.Mezzo("exec", hung, "touch", "/tmp/hung")
		c.Mezzo("start", "shop/db")
		c.Until("the hung replica is replaced", func() bool { return !strings.Contains(c.Mezzo("ps", "-q", "shop/web"), hung) })
		shows("its health check failed", "describe", "shop/web")
	})
}

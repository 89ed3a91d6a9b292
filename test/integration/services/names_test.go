package services

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// namesFile has two projects' services. Each serves its project's name. one and two are healthy only once they have met, and
// app asks for db before its own has a task.
const namesFile = `
x-common: &common
  image: ${IMAGE}
  stop_grace_period: 1ms
  entrypoint: [sh, -ec]
  command: ['echo $COMPOSE_PROJECT_NAME >/tmp/index.html; exec httpd -f -h /tmp']
  healthcheck: {disable: true}
  deploy: {update_config: {monitor: 200ms}}
services:
  one:
    <<: *common
    healthcheck: {test: wget -qO- one && wget -qO- two, interval: 1h, start_period: 10m, start_interval: 200ms}
  two:
    <<: *common
    healthcheck: {test: wget -qO- one && wget -qO- shop-one-1, interval: 1h, start_period: 10m, start_interval: 200ms}
    ports: ["5432:80"]
  app:
    <<: *common
    command: ['wget -qO- db >/tmp/early || true; touch /tmp/up; exec sleep 100000']
    healthcheck: {test: test -e /tmp/up, start_period: 10m, start_interval: 200ms}
    networks: [default, proxy]
  db:
    <<: *common
    networks: [$DB_NETWORK]
    depends_on: {app: {condition: service_healthy}}
networks:
  proxy: {external: true}
`

// TestNames runs a file that works under Docker Compose, beside another project that has a db too.
func TestNames(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		u := &terminal{Cluster: netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2}), t: t, dir: filepath.Join(n.Dir, "shop")}
		bin, _ := filepath.Abs(native.Binary(t))
		for _, err := range []error{
			os.Mkdir(u.dir, 0o755),
			os.Symlink(bin, filepath.Join(u.dir, "mezzo")),
			os.WriteFile(filepath.Join(u.dir, "compose.yaml"), []byte(namesFile), 0o644),
			os.WriteFile(filepath.Join(u.dir, ".env"), []byte("IMAGE="+busybox(t, n)+"\nDB_NETWORK=default\n"), 0o644),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		u.expect("DB_NETWORK=proxy mezzo up -p wiki db", 0)
		u.Agents[1].Sh("nft 'add table inet wall; add chain inet wall in { type filter hook input priority 0; }; " +
			"add rule inet wall in tcp dport 5432 drop'")
		u.expect("mezzo up", 0, `shop/one +healthy`, `shop/two +healthy`)
		u.expect("mezzo exec shop/app sh -c 'cat /tmp/early; wget -qO- db db.proxy shop_db'", 0, "^shop\nwiki\nshop\n$")
		u.expect("mezzo exec shop/app nslookup -type=a db. 127.0.0.11", 0, `Name:\s+db`)

		const warning = `port 5432/tcp of service "shop/two" passes the firewall of a2:`
		u.Until("the agent has read its firewall", func() bool {
			p := u.start("mezzo up --dry-run")
			return p.Wait() == 0 && strings.Contains(p.Output(), warning)
		})
		u.expect("mezzo doctor; true", 0, warning)
	})
}

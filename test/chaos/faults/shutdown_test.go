package faults

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/test/harness/netns"
)

// shutdownFile has a database that notes its requests and signals in its volume. app needs it for its own stop, through migrate.
// At its signal, a replica of web takes no further connection.
const shutdownFile = `name: shop
x-base: &base
  image: %s
  stop_grace_period: 5m
  deploy: {placement: {constraints: [node.hostname == a1]}, update_config: {monitor: 1s}}
services:
  db:
    <<: *base
    stop_signal: SIGINT
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, pidof, httpd], timeout: 1m}
    command:
      - sh
      - -c
      - |
        exec >>/data/notes 2>&1
        trap 'echo got TERM' TERM
        trap 'echo got INT; sleep 1; echo finished; exit' INT
        echo started; touch /tmp/goodbye; httpd -vv -f -h /tmp &
        while :; do wait; done
  migrate: {<<: *base, command: "true", depends_on: [db]}
  app:
    <<: *base
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, test, -e, /tmp/ready], timeout: 1m}
    command: [sh, -c, "trap 'sleep 2; wget -qO- http://db/goodbye; exit' TERM; touch /tmp/ready; sleep 1000 & wait"]
  web:
    <<: *base
    ports: ["8080:80"]
    deploy: {replicas: 2, update_config: {monitor: 1s}}
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1/"], timeout: 1m}
    command:
      - sh
      - -c
      - |
        echo hello >/tmp/index.html; httpd -f -h /tmp &
        trap "kill $$!; while pidof httpd; do sleep 0.1; done; exit" TERM
        wait
volumes: {data: {}}
`

// TestShutdown shuts a machine down twice: with its agent and a master, and then without both. Each time, the database must serve
// its dependent to the end, and then get its own signal and its time. The other machine's port must lose no request at the first.
func TestShutdown(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		// On a busy machine, a slow agent must not count as lost.
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2, MasterFlags: []string{"--agent_lost_timeout=10mins"}})
		master, leaving, other := c.Masters[0], c.Agents[0], c.Agents[1]
		c.Mezzo("up", "-f", c.Write("shop/compose.yaml", fmt.Sprintf(shutdownFile, c.Busybox())))
		var served atomic.Int64
		ctx, stopAsking := context.WithCancel(t.Context())
		asked := make(chan error, 1)
		go func() { asked <- askSteadily(ctx, "http://"+other.IP+":8080/", &served) }()
		awaitAnswers := func() {
			enough := served.Load() + 20
			c.Until("web answers", func() bool { return served.Load() >= enough || len(asked) > 0 })
		}
		awaitAnswers()
		if leaving.Processes("^httpd -f") == "" {
			t.Fatalf("%s has no replica of web", leaving)
		}

		leaving.ShutDown()
		awaitAnswers()
		stopAsking()
		if err := <-asked; err != nil {
			t.Errorf("a request to %s was lost: %v", other, err)
		}
		c.Expect("the master's log", master.Log(), "hostname=a1 .*the machine shuts down")
		c.Until("the other machine has both replicas", func() bool { return strings.Count(other.Processes("^sh -c echo hello"), "sh -c") >= 2 })

		const life = `started\n(?:.*\n)*?.*url:/goodbye\n(?:.*response.*\n)?got INT\n(?:.*response.*\n)?finished\n`
		notes := func() string { return leaving.Find(leaving.WorkDir(), "-name notes -exec cat {} +") + "\n" }
		leaving.Boot()
		c.Expect("the database's notes", notes(), "^"+life+`\s*$`)
		leaving.Start()
		c.Until("all is back", func() bool { return strings.Count(c.Mezzo("services"), "  healthy  ") == 3 })
		c.Mezzo("exec", "shop/app", "sh", "-c", "until wget -qO- http://db/ 2>&1 | grep -q 404; do sleep 0.2; done")

		master.Kill()
		leaving.Kill()
		leaving.ShutDown()
		leaving.Boot()
		c.Expect("the database's notes", notes(), "^"+life+life+`\s*$`)
	})
}

// askSteadily sends one request after the other, each on a new connection, and counts the answers. It returns the first failure
// after the first answer, or nil when ctx ends.
func askSteadily(ctx context.Context, url string, served *atomic.Int64) error {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	for ctx.Err() == nil {
		response, err := client.Get(url) //nolint:noctx // the client has a timeout
		if err == nil {
			response.Body.Close()
			served.Add(1)
		} else if served.Load() > 0 {
			return err
		}
		lasts(25 * time.Millisecond)
	}
	return nil
}

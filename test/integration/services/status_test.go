package services

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/test/harness/netns"
)

// mistakesFile has a service for each mistake that a status could hide, and a job whose scheduled run never ends.
const mistakesFile = `name: app
x-common: &common {image: "upload://busybox", stop_grace_period: 1ms}
services:
  web: {<<: *common, command: "httpd -f -p ${LISTEN}", ports: ["8080:80"], deploy: {update_config: {monitor: 200ms}}}
  crash: {<<: *common, command: "sh -c '${CRASH}'", restart: always, deploy: {update_config: {monitor: "${MONITOR:-1m}"}}}
  stuck: {<<: *common, command: "sleep 9999", x-mezzo: {schedule: "@yearly"}}
  nowhere: {<<: *common, deploy: {placement: {constraints: ["node.hostname == h9"]}}}
`

// TestStatusTellsTheTruth deploys mistakesFile, reads what commands, metrics and the overview say, and then mends it.
func TestStatusTellsTheTruth(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		c.Mezzo("admin", "repository", "key") // otherwise the key needs attention
		n.Busybox()
		n.Write("compose.yaml", mistakesFile)
		broken := c.Client.Shell().With("LISTEN=8000").With("CRASH=sleep 0.3; exit 3")
		get := func(path string) string {
			const curl = "curl -sf --cacert authority.crt -u %s:%s https://%s%s"
			return broken.Succeeds(fmt.Sprintf(curl, netns.Principal, c.Secret, c.MasterList, path))
		}
		until := func(read func() string, pattern string) {
			t.Helper()
			c.Until(pattern, func() bool { return regexp.MustCompile(pattern).MatchString(read()) })
		}
		list := func() string { return c.Mezzo("services") }

		// The slow image has the same layer. The agent must have that first, or the team's other pulls would wait for it too.
		broken.Succeeds("mezzo image push busybox.tar && mezzo run upload://busybox true")
		finishPull := startSlowPull(t, c)
		broken.Succeeds("mezzo up --dry-run", "nowhere fits no agent")
		broken.Succeeds("mezzo up -d && mezzo queue run -d stuck")
		until(list, `app/crash +failing +\d/1 +1 +\S+ +- +[3-9] `)
		until(list, `app/web +degraded .*nothing listens on port 80, only on 8000`)
		until(list, `app/stuck +running`)
		n.Expect("ps", c.Mezzo("ps"), `^app.nowhere.1 +WAITING .* fails the constraint`)
		n.Expect("metrics", get("/services/metrics"), `service_state\{.*"crash",state="failing".* 1`, `service_restarts\{.*"crash".* [1-9]`,
			`service_replicas_failing\{.*"crash".* 1`, `service_replicas_not_listening\{.*"web".* 1`)
		n.Expect("the overview", get("/views/attention?current=true"),
			`"crash_loop","critical":true,"title":"app/crash `, `app/web does not listen on a published port`)
		if events := c.Mezzo("services", "events", "crash"); strings.Contains(events, "is healthy") {
			t.Errorf("a short life counts as healthy:\n%s", events)
		}

		finishPull()

		// The next release would take over the rollout of nowhere, which takes ten minutes. It does not wait for the run of stuck.
		broken.Succeeds("mezzo down app/nowhere")
		mended := broken.With("LISTEN=80").With("CRASH=sleep 9999").With("MONITOR=3s")
		n.Expect("up", mended.Succeeds("mezzo up --timeout=2m web crash stuck"), `app/crash +healthy`, `app/web +healthy`, `app/stuck +running`)
		until(func() string { return get("/views/attention?current=true") }, `^\{"problems":\[(\{"kind":"(agent_slow|stalled)"[^\]]*)?\]`)
	})
}

// startSlowPull runs `mezzo up` with an image whose download stalls. finish waits until the command has shown that, and lets it end.
func startSlowPull(t *testing.T, c *netns.Cluster) (finish func()) {
	// The padding is a layer that the agent lacks. Without it, the pull could count as complete while the registry stalls.
	image, err := imagetest.Build(imagetest.Options{Cmd: []string{"sleep", "9999"}, Padding: 200_000})
	if err != nil {
		t.Fatal(err)
	}
	registry, stall := imagetest.NewRegistry(t), make(chan struct{})
	registry.Push(t, "slow:1", image)
	registry.Misbehave(imagetest.Fault{Stall: stall})
	listener := c.Agents[0].Listen("127.0.0.1:5000")
	go func() {
		_ = http.Serve(listener, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: registry.Host})) // until the test ends
	}()
	const file = `{name: slow, services: {big: {image: "127.0.0.1:5000/slow:1", deploy: {update_config: {monitor: 200ms}}}}}`
	up := c.SpawnMezzo("up", "-f", c.Write("slow.yaml", file))
	return func() {
		c.Until("mezzo up shows the pull", func() bool { return strings.Contains(up.Output(), "task on a1 is starting: Pulling the image") })
		close(stall)
		if code := up.Wait(); code != 0 {
			t.Errorf("mezzo up: exit code %d\n%s", code, up.Output())
		}
	}
}

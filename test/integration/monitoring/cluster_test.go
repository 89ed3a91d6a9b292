package monitoring

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// cluster has three masters, one agent, and the project shop of the admin.
type cluster struct {
	*netns.Cluster
	image   string
	secrets map[string]string // of the viewer prometheus, and of bob, a tenant without tasks
}

// shop has a service that listens only on localhost and keeps a CPU a little busy, and a job.
const shop = `
services:
  web:
    image: %[1]s
    entrypoint: [sh, -c, 'cat /proc/sys/kernel/random/uuid >/tmp/name; httpd -p 127.0.0.1:80 -h /tmp; while sleep 0.2; do :; done']
    stop_grace_period: 1s
    volumes: ["data:/data"]
    deploy: {resources: {limits: {memory: 32M}}, update_config: {monitor: 200ms}}
  report:
    image: %[1]s
    entrypoint: ["true"]
    x-mezzo: {schedule: "0 0 29 2 *"}
volumes:
  data: {x-mezzo: {snapshots: "off"}}
`

func TestCluster(t *testing.T) {
	testenv.NeedProgram(t, "prometheus", "promtool", "prometheus-alertmanager")
	netns.Run(t, func(n *netns.Network) {
		c := &cluster{Cluster: netns.StartCluster(n, netns.Options{Agents: 1}), secrets: map[string]string{}}
		c.image = n.Busybox()
		for name, level := range map[string]string{"prometheus": "viewer", "bob": "framework"} {
			var user struct{ Secret string }
			must(t, json.Unmarshal([]byte(c.Mezzo("user", "add", name, "--access="+level, "-o", "json")), &user))
			c.secrets[name] = user.Secret
		}
		p := startPrometheus(t, c)
		watch := c.SpawnMezzo("ps", "--watch")
		c.await("the watch has begun", watch, "TASK")
		c.Mezzo("up", "-d", "-p", "shop", "-f", c.Write("compose.yaml", fmt.Sprintf(shop, c.image)))
		c.await("the watch shows the service", watch, " RUNNING ")

		testLint(t, c)
		testTenants(t, c)
		testCopy(t, c)
		forward := testPortForward(t, c)
		p.await(c, "count(max_over_time(up[1h]) == 1) >= 7")
		// A loaded machine may cause the first two, and the file has turned the volume's snapshots off.
		p.await(c, `absent(ALERTS{alertname!~"MezzoLogSlow|MezzoLeaderChangesOften",severity!="info"})`)
		incident := testIncident(t, c, p)
		testDashboard(t, c, p)

		// The commands and the alerts follow the next leader.
		lost := c.Leader()
		lost.Kill()
		c.Leader()
		c.Until("the agent is back", func() bool { return c.Active(c.Agents...) })
		c.SpawnMezzo("run", "--name=brief", "--image="+c.image, "--", "false").Wait()
		// The master can learn the state before the update with the message, and the watch then prints a line for each.
		failed := regexp.MustCompile(`(?m) FAILED .* Command exited with status 1$`)
		c.Until("the watch shows a task that has ended", func() bool { return failed.MatchString(watch.Output()) })
		c.Until("the forwarded port works again", func() bool { return fetch(forward+"/name") != "" })
		testAlerts(c, p, lost)
		incident.testRecovery(t)
		if got := watch.Output(); len(failed.FindAllString(got, -1)) != 1 || watch.Ended() {
			t.Errorf("the watch:\n%s", got)
		}
		t.Log("\n" + watch.Output())
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await waits until a process has written text.
func (c *cluster) await(what string, p *netns.Process, text string) {
	c.Until(what, func() bool { return strings.Contains(p.Output(), text) })
}

// sh starts a script in c.Dir, in which mezzo is the program under test.
func (c *cluster) sh(script string) *netns.Process {
	return c.Client.Shell().With("MEZZO_MASTER=" + c.MasterList).Spawn("set -e; " + script)
}

// fetch returns the body of a successful GET, or "".
func fetch(url string) string {
	return bodyOf((&http.Client{Timeout: testenv.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}).Get(url))
}

func bodyOf(resp *http.Response, err error) string {
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return ""
	}
	return string(body)
}

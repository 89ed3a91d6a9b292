package network

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"mezzo/agent/traffic"
	operator "mezzo/api/mesos/v1/master"
	"mezzo/api/wire/routes"
	"mezzo/images/imagetest/apps"
	"mezzo/internal/pause"
	"mezzo/internal/testenv"
	"mezzo/master/routing/feed"
	"mezzo/test/harness/netns"
)

// threeAgents is a closed cluster in which the service web runs on a1 and a2, and its client on a3.
type threeAgents struct {
	*netns.Cluster
	t              *testing.T
	a1, a2, a3     *netns.Host
	nginx, busybox string      // references of images
	offered        *netns.Host // the only agent that is not deactivated; nil at first
}

// TestThreeAgents follows a service through the removal of its backends, and through failures of agents and masters.
func TestThreeAgents(t *testing.T) {
	nginx := apps.Image(t, apps.Nginx)
	netns.Run(t, func(n *netns.Network) {
		c := &threeAgents{t: t, nginx: nginx, busybox: n.Busybox()}
		c.Cluster = netns.StartCluster(n, netns.Options{MasterFlags: []string{"--allocation_interval=50ms"}})
		c.a1, c.a2, c.a3 = c.Agents[0], c.Agents[1], c.Agents[2]
		for _, step := range []func(){c.reachedByName, c.tenantsAreApart, c.conflictsAndRules, c.problemIsShown} {
			step()
			if t.Failed() {
				return
			}
		}
		load := c.removeBackends()
		c.agentsAndMastersDown(load)
		load.stop()
		c.powerLoss()
	})
}

// on makes later tasks run on one agent.
func (c *threeAgents) on(a *netns.Host) *threeAgents {
	if c.offered == a {
		return c
	}
	c.Mezzo("agents", "reactivate", a.Name)
	for _, other := range netns.Without(c.Agents, a) {
		if other.HasPower() { // a silent agent gets no task anyway
			c.Mezzo("agents", "deactivate", other.Name)
		}
	}
	c.offered = a
	return c
}

// backends starts an nginx of the service web for each name, and waits until they get traffic. Each fails its health
// check once its page is removed.
func (c *threeAgents) backends(names ...string) {
	for _, name := range names {
		c.Mezzo("run", "-d", "--name="+name, "--service=web", "-p", "8080:80", "--health-http=80"+healthPage,
			"--health-interval=500ms", "--health-timeout=0", "--health-grace=1h", "--health-failures=1", c.nginx,
			"sh", "-c", "touch /var/www/html"+healthPage+"; exec nginx -g 'daemon off;'")
	}
	for _, name := range names {
		c.Until(name+" is ready", func() bool { return c.task(name).State == routes.StateReady })
	}
}

// groupBackend is like backends, but the task has a framework of its own. All jobs of a team share one.
func (c *threeAgents) groupBackend(name string) {
	group := fmt.Sprintf(`{"tasks": [{"name": %q, "command": {"shell": false},
		"container": {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": %q}}}},
		"health_check": {"type": "TCP", "tcp": {"port": 80}, "delay_seconds": 0, "interval_seconds": 0.5, "grace_period_seconds": 3600}}]}`,
		name, c.nginx)
	file := filepath.Join(c.Dir, name+".json")
	if err := os.WriteFile(file, []byte(group), 0o600); err != nil {
		c.t.Fatal(err)
	}
	run := c.SpawnMezzo("run", "--network=mezzo", "--service=web", "-p", "8080:80", "--group", file)
	c.Until(name+" is ready", func() bool {
		if run.Ended() {
			c.t.Fatalf("%s has ended:\n%s", name, run.Output())
		}
		return c.task(name).State == routes.StateReady
	})
}

const healthPage = "/healthy"

// task returns what `mezzo network addresses` shows of the task with this name.
func (c *threeAgents) task(name string) routes.ListedAddress {
	var all []routes.ListedAddress
	c.decode(c.Mezzo("network", "addresses", "-o", "json"), &all)
	if i := slices.IndexFunc(all, func(a routes.ListedAddress) bool { return a.Name == name }); i >= 0 {
		return all[i]
	}
	return routes.ListedAddress{}
}

func (c *threeAgents) serviceAddress() string {
	var all []routes.ListedService
	c.decode(c.Mezzo("network", "services", "-o", "json"), &all)
	return all[0].Address.String()
}

func (c *threeAgents) decode(text string, into any) {
	if err := json.Unmarshal([]byte(text), into); err != nil {
		c.t.Fatalf("%v: %s", err, text)
	}
}

// output returns what the task with this name has written to stdout. It needs neither agent nor master.
func (c *threeAgents) output(a *netns.Host, name string) string {
	// The task of a group has a sandbox inside its executor's.
	return a.Sh("cd " + a.WorkDir() + "/slaves/*/frameworks/*/executors/" + name + "*/runs/latest; cat stdout 2>/dev/null || cat tasks/*/stdout")
}

func (c *threeAgents) sh(flags, script string) string {
	c.t.Helper()
	return c.Mezzo(append(strings.Fields("run -q "+flags), c.busybox, "sh", "-ec", script)...)
}

func (c *threeAgents) reachedByName() {
	c.on(c.a1).backends("one")
	c.Mezzo("run", "-d", "--name=two", "--network=mezzo", c.nginx)
	c.Until("two listens", func() bool { return c.a1.Spawn("curl", "-s", c.task("two").Address.String()).Wait() == 0 })
	// The first packet of a new task already arrives: without retransmission, the kernel counts no timeouts.
	got := c.on(c.a3).sh("--network=mezzo", "wget -qO- http://web; wget -qO- http://two; grep '^Tcp:' /proc/net/snmp | cut -d' ' -f13")
	c.Expect("the client's output", got, `(?s)Welcome to nginx.*</html>.*Welcome to nginx`, `^RetransSegs\n0$`)

	c.Expect("the services", c.Mezzo("network", "services"), `^web +10\.64\.\S+ +1/1 +default +mezzo \(web\)$`)
	c.Expect("the addresses", c.Mezzo("network", "addresses"),
		`^10\.65\.0\.\d+ +one\S* +ready +web +a1 `, `^10\.65\.0\.\d+ +two\S* +ready +- +a1 `)
	c.Expect("the ports", c.Mezzo("network", "ports"), `^8080/tcp +80 +all +1 +service "web" `)
	c.Expect("the subnets", c.Mezzo("network", "subnets"), `^10\.65\.0\.0/24 +a1 +`+c.a1.IP+` +active`, `^3 of 16128 subnets`)
}

// tenantsAreApart tries all addresses and names from both agents. The published port shows that the script can reach nginx.
func (c *threeAgents) tenantsAreApart() {
	c.Mezzo("team", "add", "other")
	script := fmt.Sprintf(`for to in web two %s %s %s; do
	(if timeout 2 wget -qO /dev/null http://$to 2>/dev/null; then echo reached $to; fi) &
done
wait; wget -qO /dev/null http://%s:8080; echo end`, c.task("one").Address, c.task("two").Address, c.serviceAddress(), c.a2.IP)
	for _, try := range []struct {
		on    *netns.Host
		flags string
	}{{c.a3, "--team=other --network=mezzo"}, {c.a3, "--network=mezzo/back"}, {c.a1, "--team=other --network=mezzo"}} {
		if got := c.on(try.on).sh(try.flags, script); got != "end\n" {
			c.t.Errorf("on %s with %s: %s", try.on, try.flags, got)
		}
	}
}

func (c *threeAgents) conflictsAndRules() {
	bob := c.AddTeam(c.Client, "bob")
	c.Mezzo("acl", "allow", "bob", "use_host", "archives")
	asBob := func(args ...string) string {
		p := bob.SpawnMezzo(args...)
		p.Wait()
		return p.Output()
	}
	publish := func(port string) string { return asBob("run", "-q", "-p", port+":80", c.busybox, "echo", "started") }
	c.Expect("a conflict", publish("8080"), `port 8080/tcp is published by another team`)
	c.Expect("a low port", publish("80"), `mezzo acl allow bob publish_ports 80`)
	c.Mezzo("acl", "allow", "bob", "publish_ports", "80", "22")
	c.Expect("an allowed low port", publish("80"), `^started$`)
	c.Expect("ssh's port", publish("22"), `reserved for ssh`)
	for _, list := range []string{"services", "addresses", "ports"} {
		if got := asBob("network", list, "-o", "json"); strings.Contains(got, "default") || !strings.HasPrefix(got, "[") {
			c.t.Errorf("bob sees another tenant's %s:\n%s", list, got)
		}
	}
}

// problemIsShown publishes a port that a process on another agent's machine has.
func (c *threeAgents) problemIsShown() {
	squatter := c.a2.Spawn("busybox", "httpd", "-f", "-p", "8090")
	c.Until("the process listens", func() bool { return c.a2.Run("ss", "-Hltn", "sport = :8090") != "" })
	c.on(c.a1).Mezzo("run", "-d", "--name=crowded", "-p", "8090:80", c.busybox, "httpd", "-f")
	c.Until("the problem is listed", func() bool { return strings.Contains(c.Mezzo("network", "problems"), "8090") })
	c.Expect("the problems", c.Mezzo("network", "problems"), `^a2 +a process on this agent's machine uses port .*choose another port`)
	ports := c.SpawnMezzo("network", "ports")
	ports.Wait()
	c.Expect("the ports", ports.Output(), `^mezzo: on a2: a process`)
	c.Mezzo("kill", "crowded")
	c.Until("the problem has ended", func() bool { return c.Mezzo("network", "problems", "-o", "json") == "[]\n" })
	squatter.Signal(syscall.SIGKILL)
}

// load opens new connections to the service all the time, without retries: from the task "client" to the service's
// address, and from outside to the published port of each agent.
type load struct {
	c        *threeAgents
	requests []atomic.Int64 // from outside, by agent
	done     atomic.Bool
	workers  sync.WaitGroup
}

func (c *threeAgents) startLoad() *load {
	c.on(c.a3).Mezzo("run", "-d", "--name=client", "--network=mezzo", c.busybox, "sh", "-c", fmt.Sprintf(`
(while sleep 0.3; do wget -qO /dev/null http://web && nslookup -type=a leader.mesos. >/dev/null && echo named; done) &
while sleep 0.05; do wget -qO /dev/null http://%s 2>&1 && echo ok || echo FAILED; done`, c.serviceAddress()))
	l := &load{c: c, requests: make([]atomic.Int64, len(c.Agents))}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testenv.Timeout}
	for i, a := range c.Agents {
		l.workers.Go(func() {
			for !l.done.Load() && pause.For(c.t.Context(), 20*time.Millisecond) == nil {
				if err := get(client, "http://"+a.IP+":8080/"); err != nil {
					c.t.Errorf("%s: a request through %s has failed: %v", time.Now().Format(time.StampMilli), a, err)
					return
				}
				l.requests[i].Add(1)
			}
		})
	}
	c.t.Cleanup(l.workers.Wait)
	return l
}

func get(client *http.Client, url string) error {
	resp, err := client.Get(url) //nolint:noctx // the client has a timeout
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && !strings.Contains(string(body), "nginx") {
		err = fmt.Errorf("got %s: %s", resp.Status, body)
	}
	return err
}

// awaitLines waits until the client has printed a line that many more times.
func (l *load) awaitLines(line string, more int) {
	l.c.t.Helper()
	count := func() int { return strings.Count(l.c.output(l.c.a3, "client"), line+"\n") }
	before := count()
	l.c.Until("the client prints "+line, func() bool { return count() >= before+more })
}

// check waits for more requests on each path, and fails the test if any request so far has failed.
func (l *load) check(when string) {
	l.c.t.Helper()
	for i := range l.requests {
		before := l.requests[i].Load()
		l.c.Until("more requests have succeeded "+when, func() bool { return l.c.t.Failed() || l.requests[i].Load() >= before+10 })
	}
	l.awaitLines("ok", 10)
	l.c.Logf("checked the load %s", when)
	if got := l.c.output(l.c.a3, "client"); l.c.t.Failed() || strings.Contains(got, "FAILED") {
		l.c.t.Fatalf("%s: requests have failed:\n%s", when, regexp.MustCompile(`(?m)^(ok|named)\n`).ReplaceAllString(got, ""))
	}
}

func (l *load) stop() {
	l.done.Store(true)
	l.workers.Wait()
	inside := strings.Count(l.c.output(l.c.a3, "client"), "ok\n")
	l.c.Logf("no failures in %d requests from a task, and %d through the published port of a1", inside, l.requests[0].Load())
}

// removeBackends starts the load, and ends a backend in each way.
func (c *threeAgents) removeBackends() *load {
	names := []string{"killed", "forced", "sick", "drained"}
	c.on(c.a2).backends(names...)
	c.groupBackend("torn")
	names = append(names, "torn")
	l := c.startLoad()
	for _, name := range names {
		c.Until(name+" has served requests", func() bool { return strings.Contains(c.output(c.a2, name), "GET / ") })
	}
	c.Mezzo("kill", "-d", "killed")
	c.Mezzo("kill", "-d", "--grace=0s", "forced")
	c.Mezzo("exec", "sick", "--", "rm", "/var/www/html"+healthPage)
	c.Mezzo("frameworks", "teardown", c.task("torn").FrameworkID)
	c.Until("only one backend is left on a2", func() bool { return strings.Count(c.a2.Processes("^nginx: master"), "\n") == 1 })
	l.check("after a kill, a failed health check and a teardown")
	c.Mezzo("drain", c.a2.Name, "--job-deadline=0")
	l.check("after a drain")
	// A signal often loses the race against the withdrawal even if it doesn't wait, so the load alone proves too little.
	for _, name := range names {
		c.expectSignalWaited(name, traffic.Drain)
	}
	return l
}

// expectSignalWaited checks that a task on a2 has run on for at least d after the decision to kill it.
func (c *threeAgents) expectSignalWaited(name string, d time.Duration) {
	c.t.Helper()
	timeOf := func(state string) time.Time {
		line := regexp.MustCompile(`time=(\S+) .* task_id=` + name + `\S* .*state=TASK_` + state).FindStringSubmatch(c.a2.Log())
		if line == nil {
			c.t.Fatalf("%s was never %s", name, state)
		}
		at, err := time.Parse(time.RFC3339, line[1])
		if err != nil {
			c.t.Fatal(err)
		}
		return at
	}
	if ran := timeOf("KILLED").Sub(timeOf("KILLING")); ran < d*9/10 { // the first line may be written a little late
		c.t.Fatalf("%s ended %v after the decision to kill it, want at least %v", name, ran, d)
	}
}

// killBesideFrozenAgent checks that a kill waits for an agent that does not answer, but not forever.
func (c *threeAgents) killBesideFrozenAgent() {
	c.a3.Freeze()
	c.Mezzo("kill", "patient")
	c.a3.Thaw()
	c.expectSignalWaited("patient", feed.Patience)
}

func (c *threeAgents) agentsAndMastersDown(l *load) {
	address := c.serviceAddress()
	c.a1.Kill()
	c.Until("the only backend is suspect", func() bool { return c.task("one").State == routes.StateSuspect })
	l.check("while the backend's agent is down")
	c.a3.Kill()
	l.check("while the client's agent is down too")
	for _, m := range c.Masters {
		m.Kill()
	}
	l.check("while all masters are down too")
	c.a1.Start()
	c.a3.Start()
	l.awaitLines("named", 3)
	l.check("after the agents have restarted without a master")
	for _, m := range c.Masters {
		m.Start()
	}
	c.Leader()
	c.Until("the backend's agent is back", func() bool { return c.task("one").State == routes.StateReady })
	l.awaitLines("named", 3)
	l.check("with a new leader")
	if now := c.serviceAddress(); now != address {
		c.t.Errorf("the service has moved from %s to %s", address, now)
	}
}

func (c *threeAgents) powerLoss() {
	c.Until("all agents are back", func() bool { return len(c.Get(operator.Call_GET_AGENTS).GetGetAgents().GetAgents()) == len(c.Agents) })
	c.on(c.a2).backends("survivor", "patient")
	c.killBesideFrozenAgent()
	c.a1.PowerOff()
	c.Until("the dead backend is suspect", func() bool { return c.task("one").State == routes.StateSuspect })
	c.Logf("the backend on a1 has left the service")
	c.on(c.a3).sh("--network=mezzo", "for i in $(seq 20); do wget -qO /dev/null http://web; done")
	c.Mezzo("admin", "authority", "revoke", c.a1.Name)
	c.Until("the revoked agent has left the network", func() bool { return c.task("one").State == "" })
}

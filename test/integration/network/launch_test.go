package network

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/images/imagetest/apps"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// oneAgent is a closed cluster of one master and one agent.
type oneAgent struct {
	*netns.Cluster
	t         *testing.T
	agent     *netns.Host
	busybox   string // the reference of an image
	framework *launcher
}

func startOneAgent(t *testing.T, n *netns.Network) *oneAgent {
	c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1, MasterFlags: []string{"--allocation_interval=50ms"}})
	return &oneAgent{Cluster: c, t: t, agent: c.Agents[0], busybox: n.Busybox(), framework: startLauncher(t, c)}
}

// sh runs a script in a new task with these flags, and returns its output.
func (c *oneAgent) sh(flags, script string) string {
	c.t.Helper()
	return c.Mezzo(append(strings.Fields("run -q "+flags), c.busybox, "sh", "-ec", script)...)
}

// awaitPage waits until a host gets a web page that contains a text.
func (c *oneAgent) awaitPage(from *netns.Host, url, text string) {
	c.t.Helper()
	c.Until(fmt.Sprintf("%s gets %q from %s", from, text, url), func() bool {
		p := from.Spawn("curl", "--silent", "--include", "--max-time", "5", url)
		return p.Wait() == 0 && strings.Contains(p.Output(), text)
	})
}

// addressOf returns the address that `mezzo ps -o wide` shows for the task with this name.
func (c *oneAgent) addressOf(name string) string {
	c.t.Helper()
	table := c.Mezzo("ps", "-o", "wide")
	m := regexp.MustCompile(`(?m)^` + name + `\S* +RUNNING.* (\d+\.\d+\.\d+\.\d+) +mezzo`).FindStringSubmatch(table)
	if m == nil {
		c.t.Fatalf("%s has no address:\n%s", name, table)
	}
	return m[1]
}

// TestLaunch follows tasks of all kinds from their description to a connected container, and through a restart of
// their agent.
func TestLaunch(t *testing.T) {
	nginx := apps.Image(t, apps.Nginx)
	netns.Run(t, func(n *netns.Network) {
		c := startOneAgent(t, n)
		c.hostNetworkIsUntouched()
		c.twoServersOnPort80(nginx)
		c.insideATask()
		c.groupSharesOneNetwork()
		c.dockerBridge()
		c.failureNamesTheFix()
		c.portOfAProcess()
		c.restartWithExecutor()
		c.localCluster()
	})
}

// changesScript prints the tables and devices that a host did not have at its boot.
const changesScript = `nft list tables; ip -o link | grep -v ': lo\|: eth0' || true`

func (c *oneAgent) hostNetworkIsUntouched() {
	c.Expect("a task in the host's network", c.sh("--network=host", "ip -o addr"), c.agent.IP+"/24")
	if changes := c.agent.Sh(changesScript); changes != "" {
		c.t.Errorf("no task has asked for a network, but the agent has made:\n%s", changes)
	}
}

func (c *oneAgent) twoServersOnPort80(nginx string) {
	c.Mezzo("run", "-d", "--name=one", "-p", "8080:80", "--health-http=80/", "--health-interval=1s", nginx)
	c.Mezzo("run", "-d", "--name=two", "-p", "127.0.0.1:8081:80", "--service=web", "--alias=www", nginx)
	c.awaitPage(c.Client, "http://"+c.agent.IP+":8080/", "nginx")
	c.awaitPage(c.agent, "http://127.0.0.1:8080/", "nginx")
	c.awaitPage(c.agent, "http://127.0.0.1:8081/", "nginx")
	if p := c.Client.Spawn("curl", "--silent", "--max-time", "5", "http://"+c.agent.IP+":8081/"); p.Wait() == 0 {
		c.t.Error("another machine reaches a port that is published on 127.0.0.1")
	}
	c.Until("the check has passed inside the task's network", func() bool { return strings.Contains(c.Mezzo("ps"), "(healthy)") })

	one := c.addressOf("one")
	if one == c.addressOf("two") {
		c.t.Errorf("both tasks have the address %s", one)
	}
	c.Expect("/state", c.Client.Run("curl", "-sk", "-u", netns.Principal+":"+c.Secret, "https://"+c.MasterList+"/state"), `"`+one+`"`)
	c.Expect("describe", c.Mezzo("describe", "one"), "^Address: +"+one+"$", "^Ports: +8080:80$")
	c.Expect("exec", c.Mezzo("exec", "one", "--", "cat", "/etc/hosts", "/proc/net/fib_trie"), "^"+one+`\s`, "-- "+one+"$")
	c.sh("--network=mezzo", "for name in one web www; do wget -qO- http://$name/ >/dev/null; done")
}

func (c *oneAgent) insideATask() {
	const script = `cat /etc/resolv.conf; ls /sys/class/net; echo "me $(hostname -i)"; ip -o addr; grep localhost /etc/hosts
		httpd -p 80; httpd -p 5050; echo listening; cat /proc/self/uid_map`
	out := c.sh("--network=mezzo/back --user=1000", script)
	c.Expect("a task with an image", out, `^nameserver \d`, "^search mezzo.internal", "^options ndots:1 timeout:1 attempts:5$",
		"^eth0\nlo$", `^127.0.0.1\s+localhost`, "^listening$", `^ +0 +\d{6,} +65536$`)
	if m := regexp.MustCompile(`me (\S+)`).FindStringSubmatch(out); m == nil || !strings.Contains(out, "inet "+m[1]+"/32") {
		c.t.Errorf("the host name does not resolve to the task's address:\n%s", out)
	}
	out = c.Mezzo("run", "-q", "--network=mezzo", "--host-files", "--", "sh", "-ec", "ls /sys/class/net; curl -sI http://web/")
	c.Expect("a task without an image", out, "^eth0\nlo$", "nginx")
}

// groupSharesOneNetwork runs a group whose client has no image, and so no user namespace either.
func (c *oneAgent) groupSharesOneNetwork() {
	image := fmt.Sprintf(`"container": {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": %q}}}}`, c.busybox)
	group := fmt.Sprintf(`{"tasks": [
		{"name": "server", "command": {"value": "ls /sys/class/net; hostname | nc -l -p 80"}, %s},
		{"name": "peer", "command": {"value": "hostname | nc -l -p 81"}, %[1]s},
		{"name": "client", "command": {"value":
			"for p in 80 81; do until name=$(busybox nc 127.0.0.1 $p); do sleep 0.1; done; test $name = $(hostname) || exit 1; done"}}]}`, image)
	file := filepath.Join(c.Dir, "group.json")
	if err := os.WriteFile(file, []byte(group), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.Expect("the group", c.Mezzo("run", "-q", "--network=mezzo", "--host-files", "--group", file), "eth0")
}

func (c *oneAgent) dockerBridge() {
	c.framework.launch(c.t, "bridge", fmt.Sprintf(`
		command { value: "ip addr add 192.0.2.9/32 dev lo && ping -c1 host && cat /proc/sys/net/core/somaxconn >index.html && httpd -f" }
		health_check { type: TCP tcp { port: 80 } delay_seconds: 0 interval_seconds: 1 grace_period_seconds: 600 }
		container { type: DOCKER docker { image: %q network: BRIDGE port_mappings { host_port: MAPPED container_port: 80 }
			parameters { key: "cap-add" value: "NET_ADMIN" } parameters { key: "cap-add" value: "NET_RAW" }
			parameters { key: "sysctl" value: "net.core.somaxconn=777" } parameters { key: "add-host" value: "host:host-gateway" }
			parameters { key: "publish" value: "8082:80" } parameters { key: "network-alias" value: "bridged" } } }`, c.busybox))
	s := c.framework.await(c.t, "bridge", v1.TaskState_TASK_RUNNING)
	if got, want := addressIn(s), c.addressOf("bridge"); got != want {
		c.t.Errorf("the status has the address %q, want %s", got, want)
	}
	c.awaitPage(c.Client, fmt.Sprintf("http://%s:%d/", c.agent.IP, mappedPort), "777")
	c.awaitPage(c.Client, "http://"+c.agent.IP+":8082/", "777")
	c.framework.until(c.t, "the TCP check has passed", func() bool { return c.framework.status("bridge").GetHealthy() })

	c.nestedSharesNetwork(s, "wget -qO- http://127.0.0.1/ && test -d /sys/class/net/eth0")

	c.framework.launch(c.t, "thief", fmt.Sprintf(`command { value: "true" }
		container { type: DOCKER docker { image: %q network: BRIDGE port_mappings { host_port: 31999 container_port: 80 } } }`, c.busybox))
	c.Expect("a mapping without resources", c.framework.await(c.t, "thief", v1.TaskState_TASK_ERROR).GetMessage(), "ports resources")
}

// nestedSharesNetwork launches a container with an image in that of a task. It must have the task's address, and
// its script must succeed.
func (c *oneAgent) nestedSharesNetwork(parent *v1.TaskStatus, script string) {
	call := func(kind, fields string) string {
		body := fmt.Sprintf(`{"type": %q, %q: {"container_id": {"value": "child", "parent": {"value": %q}}%s}}`,
			strings.ToUpper(kind), kind, parent.GetContainerStatus().GetContainerId().GetValue(), fields)
		return c.Client.Run("curl", "-sk", "--fail-with-body", "-u", netns.Principal+":"+c.Secret, "--json", body,
			"https://"+c.agent.IP+":5051/api/v1")
	}
	script = "ip -o addr | grep 'inet " + addressIn(parent) + "/' && " + script
	call("launch_container", fmt.Sprintf(`, "command": {"value": %q},
		"container": {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": %q}}}}`, script, c.busybox))
	c.Expect("the nested container", call("wait_container", ""), `"exit_status": ?0\b`)
}

func (c *oneAgent) failureNamesTheFix() {
	p := c.SpawnMezzo("run", "--network=lab", c.busybox, "true")
	if p.Wait() == 0 {
		c.t.Error("a task ran in an unknown network")
	}
	c.Expect("an unknown network", p.Output(), "--network_cni_config_dir")
}

// portOfAProcess asks for a port that a process of the agent's machine has.
func (c *oneAgent) portOfAProcess() {
	squatter := c.agent.Spawn("busybox", "httpd", "-f", "-p", "8090")
	c.awaitPage(c.Client, "http://"+c.agent.IP+":8090/", "404")
	for _, port := range []string{"8090:80", "127.0.0.1:8090:80"} {
		p := c.SpawnMezzo("run", "-p", port, c.busybox, "true")
		if p.Wait() == 0 {
			c.t.Errorf("a task ran without its port %s", port)
		}
		c.Expect("the refusal of "+port, p.Output(), "a process on this agent's machine uses port .*8090.*choose another port")
	}
	squatter.Signal(syscall.SIGKILL)
	squatter.Wait()
	c.sh("-p 8090:80", "true")
}

func (c *oneAgent) restartWithExecutor() {
	program, err := os.ReadFile("/proc/self/exe")
	path := filepath.Join(c.Dir, "executor")
	if err := errors.Join(err, os.WriteFile(path, program, 0o755)); err != nil {
		c.t.Fatal(err)
	}
	c.framework.launch(c.t, "custom", fmt.Sprintf(`executor { executor_id { value: "x" }
		command { value: "exec ./executor" environment { variables { name: %q value: "yes" } } }
		container { type: MESOS network_infos { name: "mezzo" } volumes { host_path: %q container_path: "executor" mode: RO } } }`,
		executorVariable, path))
	address := addressIn(c.framework.await(c.t, "custom", v1.TaskState_TASK_RUNNING))
	if address == forgedAddress || address == c.agent.IP || address == "" {
		c.t.Errorf("the executor's task has the address %q", address)
	}

	c.nestedSharesNetwork(c.framework.status("custom"), "wget -qO- http://bridged/") // it can't share the executor's users

	one := c.addressOf("one")
	c.agent.Kill()
	c.awaitPage(c.Client, "http://"+c.agent.IP+":8080/", "nginx")
	c.agent.Start()
	c.awaitPage(c.agent, "http://127.0.0.1:8080/", "nginx")
	c.Until("the agent is back", func() bool { return c.Active(c.agent) })
	c.sh("", "wget -qO- http://web/ http://"+one+"/") // bridged belongs to the framework, and not to the team
	if again := c.addressOf("one"); again != one {
		c.t.Errorf("the restart has changed an address from %s to %s", one, again)
	}
	c.Mezzo("kill", "custom") // only an executor that has reconnected reports TASK_KILLED
	if s := c.framework.await(c.t, "custom", v1.TaskState_TASK_KILLED); addressIn(s) != address {
		c.t.Errorf("the restart has changed the executor's address from %s to %s", address, addressIn(s))
	}
}

// localCluster publishes a port under `mezzo local`, on a host of its own, at the address 127.0.0.1.
func (c *oneAgent) localCluster() {
	laptop, bin := c.AddHost("laptop", 512), native.Binary(c.t)
	laptop.Run("ip", "route", "add", "10.100.0.0/24", "dev", "eth0") // a VPN in the default range
	local := laptop.Spawn(bin, "local", "--isolation=none", "--containerd=private", "--work_dir="+laptop.WorkDir())
	c.Until("mezzo local is up", func() bool { return local.Ended() || strings.Contains(local.Output(), "mezzo is up") })
	laptop.Run(bin, "run", "-d", "--wait=1h", "-p", "8080:80", c.busybox, "sh", "-c", "echo local >index.html; exec httpd -f")
	c.awaitPage(laptop, "http://127.0.0.1:8080/", "local")
	// The laptop has the name servers of the real machine, which may rule out a further range.
	c.Expect("the laptop's subnets", laptop.Run(bin, "network", "subnets"), `subnets in (10\.192|10\.128|100\.64)\.0\.0/10`)
	local.Signal(syscall.SIGTERM)
	if code := local.Wait(); code != 0 {
		c.t.Errorf("mezzo local ends with %d:\n%s", code, local.Output())
	}
	if left := laptop.Sh(changesScript); left != "" {
		c.t.Errorf("mezzo local has left behind:\n%s", left)
	}
}

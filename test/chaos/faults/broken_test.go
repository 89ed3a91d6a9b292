package faults

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// brokenCluster is a cluster in which one team works, and whose agents have a health check program.
type brokenCluster struct {
	*netns.Cluster
	t    *testing.T
	shop netns.Shell
}

// runBroken runs body with a new cluster. An agent's health check fails while it has the file /run/no-gpu, and hangs with /run/hang.
func runBroken(t *testing.T, agents int, body func(c brokenCluster)) {
	netns.Run(t, func(n *netns.Network) {
		check := n.Write("check", "#!/bin/sh\n[ -e /run/hang ] && sleep 600\n[ ! -e /run/no-gpu ] || { echo GPU 0 is missing; exit 1; }\n")
		n.Client.Sh("chmod +x " + check)
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: agents, Resources: "cpus:4;mem:4096;disk:1000", AgentFlags: []string{
			"--health_check_program=" + check, "--health_check_interval=500ms", "--health_check_timeout=10s",
		}})
		shop := c.AddTeam(n.Client, "shop")
		c.Mezzo("acl", "allow", "shop", "use_host", "archives")
		n.Busybox()
		body(brokenCluster{c, t, shop})
	})
}

// await waits until the output of a command line matches a regular expression.
func (c brokenCluster) await(line, pattern string) {
	c.t.Helper()
	c.Until(line+" prints "+pattern, func() bool {
		out, _ := c.shop.Run(line)
		return regexp.MustCompile("(?m)" + pattern).MatchString(out)
	})
}

// submit submits a job without retries, and returns its ID.
func (c brokenCluster) submit(flags string) string {
	out := c.shop.Succeeds(fmt.Sprintf("mezzo run -d --wait=1s --name=frames --retries=0 --cpus=1 --mem=32 %s %s true", flags, c.Busybox()))
	return regexp.MustCompile(`frames-\w+`).FindString(out)
}

// runArray runs an array while the last agent's runtime is broken.
func (c brokenCluster) runArray(elements int) {
	broken := c.Agents[len(c.Agents)-1]
	broken.BreakRuntime()
	c.shop.Succeeds("mezzo queue wait " + c.submit(fmt.Sprint("--array=", elements)))
	c.shop.Succeeds("mezzo agents", "LAUNCH_FAILING", broken.Name+" gets no new tasks: the agent can't start even its own test container")
}

// TestBrokenRuntimeLosesNoElement runs an array of 200 without retries, while one of three agents has a broken runtime.
func TestBrokenRuntimeLosesNoElement(t *testing.T) {
	testenv.Long(t)
	runBroken(t, 3, func(c brokenCluster) { c.runArray(200) })
}

// TestSickMachines checks that a broken runtime costs a workload nothing, that a tenant's mistakes make no agent sick, and what agents
// still do while their health check fails.
func TestSickMachines(t *testing.T) {
	t.Parallel()
	runBroken(t, 2, func(c brokenCluster) {
		chat := workloads.StartChat(c.Network)
		c.shop.Succeeds("mezzo team webhooks add " + chat.Address)
		c.shop.Fails("mezzo run file:///none.tar true", "no such archive")
		c.shop.Fails("mezzo run --user=nobody-knows " + c.Busybox() + " true")
		if !c.Active(c.Agents...) {
			t.Fatalf("a tenant has made an agent sick:\n%s", c.shop.Succeeds("mezzo agents"))
		}
		c.runArray(8)
		chat.Await("Agent a2 takes no new tasks, because it reports LAUNCH_FAILING")

		up := func(version int) *netns.Process {
			c.Write("compose.yaml", fmt.Sprintf(`{name: app, volumes: {data: {}}, services: {db: {image: %q, restart: always, volumes: ["data:/data"],
  command: [sh, -c, "echo v%d >>/data/starts; exec sleep 3601"]}}}`, c.Busybox(), version))
			return c.shop.SpawnMezzo("up")
		}
		if p := up(1); p.Wait() != 0 {
			t.Fatal(p.Output())
		}
		a1 := c.Agents[0]
		a1.Sh("touch /run/no-gpu")
		c.await("mezzo agents", "a1 gets no new tasks: .*GPU 0 is missing")
		chat.Await("GPU 0 is missing")
		job, update := c.submit(""), up(2)
		c.await("mezzo queue", "HEALTH_CHECK_FAILING")
		c.await("mezzo services", "reports HEALTH_CHECK_FAILING")
		if starts := c.shop.Succeeds("mezzo exec db cat /data/starts"); strings.TrimSpace(starts) != "v1" {
			t.Errorf("the update did not wait: %q", starts)
		}
		a1.Sh("pkill -KILL -fx 'sleep 3601'")
		c.await("mezzo exec db cat /data/starts", `v1\nv\d`)

		c.Agents[1].RepairRuntime()
		c.shop.Succeeds("mezzo queue wait " + job)
		if update.Wait() != 0 {
			t.Errorf("the release has failed:\n%s", update.Output())
		}
	})
}

// TestRestartWithBrokenRuntime restarts an agent whose runtime does not even report its version.
func TestRestartWithBrokenRuntime(t *testing.T) {
	t.Parallel()
	runBroken(t, 1, func(c brokenCluster) {
		const runtimes = "for p in $(command -v runc) $(command -v crun); do "
		a := c.Agents[0]
		a.Kill()
		a.Sh(runtimes + "mount --bind /bin/false $p; done")
		a.Start()
		job := c.submit("")
		c.await("mezzo agents", "LAUNCH_FAILING")
		a.Sh(runtimes + "umount -l $p; done")
		c.shop.Succeeds("mezzo queue wait " + job)
	})
}

// TestOtherLaunchFaults checks that an only agent notices each fault, and that the job that has met it succeeds after the repair.
func TestOtherLaunchFaults(t *testing.T) {
	testenv.Long(t)
	runBroken(t, 1, func(c brokenCluster) {
		a := c.Agents[0]
		hanging := c.Write("hanging", "#!/bin/sh\nexec sleep 3602\n")
		const runtimes = "for p in $(command -v runc) $(command -v crun); do "
		for _, f := range []struct{ inject, shows, repair string }{
			{"ip link add other type vxlan id 9 dstport 4789 && ip link set other up", "UDP port 4789", "ip link delete other"},
			{"cd " + a.WorkDir() + "; mount --bind -o ro slaves slaves", "read-only", "umount -l " + a.WorkDir() + "/slaves"},
			{"chmod +x " + hanging + ";" + runtimes + "mount --bind " + hanging + " $p; done", "not finished", runtimes + "umount -l $p; done"},
			{"pkill -STOP -x containerd", "CONTAINERD_DOWN", "pkill -CONT -x containerd"},
			{"touch /run/hang", "check has not finished within 10s", "rm /run/hang"},
		} {
			c.Logf("FAULT %s", f.inject)
			a.Sh(f.inject)
			job := c.submit("")
			c.await("mezzo agents", f.shows)
			a.Sh(f.repair)
			c.shop.Succeeds("mezzo queue wait " + job)
			c.Until("the agent recovers", func() bool { return c.Active(a) })
		}
	})
}

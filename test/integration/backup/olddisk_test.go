package backup

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// deploy runs a release of a project whose only service runs on one agent, and notes in its volume that it has opened it.
func (c *cluster) deploy(project, release string, on *netns.Host) {
	c.t.Helper()
	c.Mezzo("up", "-f", c.Write(project+"/compose.yaml", fmt.Sprintf(`name: %s
services:
  db:
    image: "file://%s"
    command: sh -c 'echo %s >>/data/opened; sync /data/opened; exec sleep 3600'
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname == %s]}, update_config: {monitor: 1s}}
volumes: {data: {}}`, project, c.busybox, release, on.Name)))
}

// awaitPause waits until the masters have paused the cluster by themselves.
func (c *cluster) awaitPause() {
	c.t.Helper()
	c.Until("the cluster is paused", func() bool {
		p := c.SpawnMezzo("services")
		return p.Wait() == 0 && strings.Contains(p.Output(), "the masters' state is older than what agent")
	})
}

func (c *cluster) expectNoPause(agents ...*netns.Host) {
	c.t.Helper()
	c.Until("the agents are back", func() bool { return c.Active(agents...) })
	c.expect(c.SpawnMezzo("admin", "backup", "status"), true, "is not paused")
}

// TestOldDisks puts the disk of the only master back, and then that of an agent.
func TestOldDisks(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		c := start(t, n, netns.Options{Masters: 1, Agents: 2})
		m, a1, a2 := c.Masters[0], c.Agents[0], c.Agents[1]
		chat := workloads.StartChat(n)
		c.Mezzo("team", "webhooks", "add", chat.Address)
		c.deploy("shop", "v1", a1)
		m.Kill()
		m.CopyMasterDisk()
		m.Start()
		c.expectNoPause(a1, a2)
		c.deploy("shop", "v2", a1)
		c.deploy("wiki", "v1", a1)
		before := c.running()

		c.Logf("the restored log has elections of its own, before the first agent returns from a restart")
		for _, h := range []*netns.Host{a1, a2, m} {
			h.Kill()
		}
		m.RevertMasterDisk()
		m.Start()
		for i := range 40 {
			if c.Leader(); i == 20 {
				m.Kill()
				m.Start()
				c.Leader()
			}
			c.Mezzo("roles", "weights", "set", fmt.Sprint("default=", i+2))
		}
		a1.Start()
		c.awaitPause()
		c.expectRunning(before)
		c.expect(c.SpawnMezzo("admin", "backup", "status"), true, "older than what agent a1 has acted on", "shop/db +it runs another version")
		c.Expect("the master's log", m.Log(), "ERROR.*the cluster is paused.*agent a1.*mezzo admin backup status")
		c.expect(c.SpawnMezzo("doctor"), false, `daemon\.paused`, "mezzo admin backup resume")
		chat.Await("The cluster is paused")
		c.expect(c.SpawnMezzo("admin", "backup", "resume", "--force"), true, "The pause is over")

		c.Logf("the second agent brings a mark of the same lost history")
		a2.Start()
		c.expectNoPause(a1, a2)
		c.expectRunning(before)
		c.awaitExec("shop/db", "cat /data/opened | xargs echo releases; echo end", "releases v1 v2\nend")

		c.Logf("an agent's disk goes back")
		c.deploy("blog", "v1", a2)
		a2.PowerOff()
		a2.Boot()
		a2.Sh(fmt.Sprintf("cp -a %[1]s %[1]s.copy; sync -f %[1]s", a2.WorkDir()))
		a2.Start()
		c.deploy("blog", "v2", a2)
		if list := c.Mezzo("agents"); strings.Contains(list, "OLD_DISK") {
			t.Fatalf("a power failure counts as an older disk:\n%s", list)
		}
		a2.PowerOff()
		a2.Boot()
		a2.Sh(fmt.Sprintf("find %[1]s -mindepth 1 -delete; cp -a %[1]s.copy/. %[1]s", a2.WorkDir()))
		a2.Start()
		chat.Await(`Volumes on a2 may lack their latest writes (blog_data)`)
		c.expect(c.SpawnMezzo("agents"), true, `a2 .*ACTIVE,OLD_DISK`, "the disk of a2 is older than it was")
		c.Expect("the status", c.service("blog", "db").Message, "volume blog_data may lack its latest writes")
		if message := c.service("shop", "db").Message; strings.Contains(message, "may lack") {
			t.Errorf("a service on another agent says: %s", message)
		}
		doctor := c.SpawnMezzo("doctor")
		doctor.Wait()
		c.Expect("the doctor's report", doctor.Output(), `volume\.reverted`)
		c.expectNoPause(a1, a2)
	})
}

// TestOldDisksOfThreeMasters puts the disks of all three masters back, and then those of two.
func TestOldDisksOfThreeMasters(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		c := start(t, n, netns.Options{Agents: 1})
		agent := c.Agents[0]
		each := func(hosts []*netns.Host, steps ...func(*netns.Host)) {
			for _, step := range steps {
				for _, h := range hosts {
					step(h)
				}
			}
		}
		startAgain := func(h *netns.Host) { h.Start() }
		c.deploy("shop", "v1", agent)
		for i, restored := range [][]*netns.Host{c.Masters, c.Masters[:2]} {
			each(c.Masters, (*netns.Host).Freeze, (*netns.Host).CopyMasterDisk, (*netns.Host).Thaw)
			each([]*netns.Host{c.Leader()}, (*netns.Host).Kill, startAgain)
			c.expectNoPause(agent)
			c.deploy("shop", fmt.Sprint("v", i+2), agent)
			before := c.running()
			each(c.Masters, (*netns.Host).Kill)
			each(restored, (*netns.Host).RevertMasterDisk, startAgain)
			c.awaitPause()
			c.expectRunning(before)
			c.expect(c.SpawnMezzo("admin", "backup", "resume"), true, "shop/db +it runs another version")
			c.expectNoPause(agent)
			c.deploy("shop", fmt.Sprint("v", i+2), agent)
			c.expectRunning(before)
		}
		c.awaitExec("shop/db", "cat /data/opened | xargs echo releases; echo end", "releases v1 v2 v3\nend")
	})
}

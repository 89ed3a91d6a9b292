// Package clocks tests a cluster whose machines' clocks step.
package clocks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

const year = 365 * 24 * time.Hour

// TestSteps follows one cluster that is created ten years in the past.
func TestSteps(t *testing.T) {
	netns.RunWithClocks(t, func(n *netns.Network) {
		n.Client.StepClock(-10 * year)
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2})
		master, agent := c.Masters[0], c.Agents[1]
		c.Agents[0].Kill() // it misses the correction
		for _, h := range append([]*netns.Host{n.Client, master}, c.Agents...) {
			h.StepClock(10 * year)
		}
		c.Agents[0].Start()
		for _, h := range c.Agents {
			n.Until("the agent has replaced its certificate", func() bool { return strings.Contains(h.Log(), "has a valid one again") })
		}
		n.Client.Sh(fmt.Sprintf("echo %s | '%s' login --master=%s %s", c.Secret, n.Binary, c.MasterList, netns.Principal)) // the token is old
		chat := workloads.StartChat(n)
		shop := c.AddTeam(n.Client, "shop")
		c.Mezzo("acl", "allow", "shop", "use_host", "archives")
		shop.Succeeds("mezzo team webhooks add " + chat.Address)
		shop.Succeeds("mezzo up -f " + n.Write("app/compose.yaml", fmt.Sprintf(`
services:
  report: {image: %q, command: ["true"], x-mezzo: {schedule: "@every 10s"}}
`, n.Busybox())))
		job := strings.Fields(shop.Succeeds("mezzo run -d " + n.Busybox() + " echo kept 2>/dev/null"))[0]
		shop.Succeeds("mezzo logs -f " + job)

		agent.StepClock(5 * year)
		chat.Await("The clock of " + agent.Name + " is")
		doctor := c.SpawnMezzo("doctor", "cluster")
		doctor.Wait()
		n.Expect("the doctor", doctor.Output(), agent.Name+`.*the clock is at least .* ahead of`)
		agent.StepClock(-5 * year)

		// The master starts with a clock that is far ahead, and renews its certificate with that date.
		master.Kill()
		master.StepClock(5 * year)
		leads := strings.Count(master.Log(), "master leads")
		master.Start()
		n.Until("the master leads", func() bool { return strings.Count(master.Log(), "master leads") > leads })
		doctor = c.SpawnMezzo("doctor", "cluster") // the master refuses its login
		doctor.Wait()
		n.Expect("the doctor", doctor.Output(), `the clock is at least .* behind that of`)
		master.StepClock(-5 * year)
		n.Until("the agents are back", func() bool { return c.Active(c.Agents...) })
		n.Expect("the output of the job", shop.Succeeds("mezzo logs "+job), "kept")
		runs := func() string {
			return shop.Succeeds("mezzo queue app/report | awk '/succeeded/ {print $1}' | sort -n | tail -1")
		}
		before := runs()
		n.Until("the job runs again", func() bool { return runs() != before })

		// Only the cluster judges a login.
		n.Client.StepClock(24 * time.Hour)
		shop.Succeeds("mezzo services")
	})
}

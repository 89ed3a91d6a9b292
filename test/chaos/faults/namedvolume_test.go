package faults

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/master"
	"mezzo/test/harness/netns"
)

// TestNamedVolume checks that `mezzo run -v NAME:/path` finds its data again, and doesn't start on an empty
// volume of the other agent while its agent has not returned from maintenance.
func TestNamedVolume(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2})
		run := func(script string, flags ...string) []string {
			return slices.Concat([]string{"run", "-v", "db:/db", "--image=" + n.Busybox()}, flags, []string{"--", "sh", "-ec", script})
		}
		wantFailure := func(want string, args ...string) {
			t.Helper()
			p := c.SpawnMezzo(args...)
			if p.Wait() == 0 || !strings.Contains(p.Output(), want) {
				t.Fatalf("mezzo %q: want a failure with %q, got:\n%s", args, want, p.Output())
			}
		}
		awaitOutput := func(task, want string) {
			c.Until(task+" prints "+want, func() bool {
				p := c.SpawnMezzo("logs", task)
				return p.Wait() == 0 && strings.Contains(p.Output(), want)
			})
		}

		c.Mezzo(run("echo precious >/db/row; sync /db/row /db; echo written; exec sleep 600", "-d", "--name=first")...)
		awaitOutput("first", "written")
		_, row, _ := strings.Cut(c.Mezzo("volumes"), "\n")
		i := slices.IndexFunc(c.Agents, func(a *netns.Host) bool { return strings.HasPrefix(row, a.Name) })
		if i < 0 || strings.Count(row, "\n") != 1 || !strings.Contains(row, "first-") {
			t.Fatalf("want one volume that the task uses, got:\n%s", row)
		}
		host := c.Agents[i]
		wantFailure("first-", "volumes", "rm", "db")
		c.Mezzo(run("grep precious /db/row")...) // beside the first one
		c.Mezzo("kill", "first")

		// The run waits, and says why. No client stays behind.
		wantWait := func(name string) {
			t.Helper()
			c.Mezzo(run("cat /db/row", "-d", "--wait=0s", "--name="+name)...)
			c.Until(name+" waits for the agent", func() bool {
				ps := c.SpawnMezzo("ps")
				ps.Wait() // it fails while a new leader has not heard from all agents
				return regexp.MustCompile(name + `-\w+ +WAITING .*volume db is on ` + host.Name + `, which is away`).MatchString(ps.Output())
			})
		}
		c.ScheduleMaintenance(host)
		c.StartMaintenance(host)
		c.Until("the agent has shut down", host.Daemon.Ended)
		wantWait("second")
		c.StopMaintenance(host)
		c.Masters[0].Kill()
		c.Masters[0].Start()
		c.Until("the other agent is back", func() bool { return c.Active(c.Agents[1-i]) })
		wantWait("third")
		host.Start()
		awaitOutput("second", "precious")
		awaitOutput("third", "precious")
		if away := c.Get(master.Call_GET_AGENTS).GetGetAgents().GetUnreachableAgents(); len(away) > 0 {
			t.Errorf("the agent's former ID is still listed: %v", away)
		}
		c.Mezzo(run("grep precious /db/row; ! touch /other/x", "-v", "other:/other:ro")...)

		c.Until("no run is left", func() bool { return !strings.Contains(c.Mezzo("ps"), host.Name) })
		c.Mezzo("volumes", "rm", "db", "--purge")
		c.Mezzo("volumes", "rm", host.Name, "other", "--purge")
		if left := c.Mezzo("volumes", "--all"); strings.Contains(left, host.Name) {
			t.Errorf("volumes are left:\n%s", left)
		}
	})
}

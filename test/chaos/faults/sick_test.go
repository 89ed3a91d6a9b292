package faults

import (
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestFullFileSystems fills an agent's /run, and then lets a task without a limit use up the inodes of
// its disk. The agent must freeze that task. Each time it must report the full disk, kill a task, and heal.
func TestFullFileSystems(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		c.Mezzo("agents", "deactivate", "a1")
		a := n.AddHost("small", 32)
		a.Start(c.AgentArgs...)
		await := func(want string, args ...string) {
			c.Until("mezzo "+args[0]+" prints "+want, func() bool { return strings.Contains(c.Mezzo(args...), want) })
		}
		c.Mezzo("run", "-d", "--wait=1h", "--name=victim", "--host-files", "--", "sleep", "600")
		await("RUNNING", "ps")
		a.Sh("mount -o remount,size=8M /run; cat /dev/zero >/run/fill || true")
		await("/run/mezzo", "agents", "-o", "json")
		c.Mezzo("kill", "victim")
		a.Sh("rm /run/fill")

		c.Mezzo("run", "-d", "--wait=1h", "--name=hog", "--host-files", "--", "sh", "-c", "seq 20000 | xargs touch 2>/dev/null; exec sleep 600")
		await("Frozen because", "describe", "hog")
		if !strings.Contains(c.Mezzo("describe", "hog"), "leave the rest of the disk to others") { // else the agent stopped it early
			await("DISK_FULL", "agents", "-o", "json")
			c.Until("the agent names the task", func() bool { return strings.Contains(a.Log(), "the largest user of the disk") })
		}
		c.Mezzo("kill", "hog")
		c.Mezzo("run", "--host-files", "--", "true")
	})
}

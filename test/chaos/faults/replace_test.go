package faults

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	v1 "mezzo/api/mesos/v1"
	operator "mezzo/api/mesos/v1/master"
	"mezzo/test/harness/netns"
)

// recipe returns the commands in the section "Replace a master" of docs/operation/replog.md, without their prompts.
func recipe(t *testing.T) (commands []string) {
	text, err := os.ReadFile("../../../docs/operation/replog.md")
	check(t, err)
	_, section, _ := strings.Cut(string(text), "## Replace a master")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile(`(?m)^ +\w*\$ (?:sudo )?(.*)$`).FindAllStringSubmatch(section, -1) {
		commands = append(commands, m[1])
	}
	if len(commands) != 4 {
		t.Fatalf("the recipe has the commands %q, want those of its four steps", commands)
	}
	return commands
}

// replaceMaster follows the recipe, and returns the new master.
func replaceMaster(t *testing.T, c *netns.Cluster, old *netns.Host, name string) *netns.Host {
	stay, fresh := netns.Without(c.Masters, old), c.AddHost(name, 1024)
	hosts := strings.NewReplacer("h1", stay[0].IP, "h2", stay[1].IP, "h3", old.IP, "h4", fresh.IP)
	steps, admin := recipe(t), c.Client.Shell()

	var printed string
	c.Until("the command that joins a master names the masters", func() bool {
		printed = stay[0].Shell().Succeeds(steps[0] + " --work_dir=" + stay[0].WorkDir())
		return !slices.ContainsFunc(c.Masters, func(m *netns.Host) bool { return !strings.Contains(printed, m.IP+":5050") })
	})
	start := strings.Replace(hosts.Replace(steps[1]), "--join=mezzo-master-…", regexp.MustCompile(`--join=\S+`).FindString(printed), 1)
	fresh.Start(strings.Fields(start)[1:]...)
	c.Until("the new master has copied the log", func() bool {
		return strings.Contains(admin.Succeeds(steps[3]), "without a vote: "+fresh.IP)
	})

	if old.HasPower() {
		old.Kill()
	}
	c.Masters = append(stay, fresh)
	c.Leader()
	admin.Succeeds(hosts.Replace(steps[2]))
	c.Until("the new master votes", func() bool {
		out := admin.Succeeds(steps[3])
		return netns.ThreeVoters(out) && !strings.Contains(out, old.IP+":")
	})
	if out := admin.Succeeds("mezzo admin authority"); !regexp.MustCompile(regexp.QuoteMeta(old.IP) + `:5050 +master +REVOKED`).MatchString(out) {
		t.Errorf("%s is not revoked:\n%s", old, out)
	}
	return fresh
}

// TestReplaceMasters replaces all masters of a closed cluster as docs/operation/replog.md says: a dead one, the leader, and the
// last. The others are never restarted. A task runs throughout, and its agent restarts with its original list.
func TestReplaceMasters(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 1})
		admin, agent, first := c.Client.Shell(), c.Agents[0], slices.Clone(c.Masters)
		admin.Succeeds("mezzo run -d --wait=1h --name=web --host-files -- sleep 1000")
		agent.Shell().Fails("mezzo admin replog status --master="+c.MasterList, "mezzo login")
		agent.Shell().Fails("mezzo admin state ls --master="+c.MasterList, "as root on a master's machine")

		// The replica on m1 is listed once, although it is asked under another address.
		asMaster := func(m *netns.Host) string { return "export MEZZO_IDENTITY=" + m.WorkDir() + "/identity; " }
		n.Until("the three masters are well", func() bool {
			return netns.ThreeVoters(admin.Succeeds("mezzo admin replog status"))
		})
		status := asMaster(first[0]) + "mezzo admin replog status --master=m1:5050"
		if out := first[0].Shell().Succeeds(status); strings.Count(out, ":5050  ") != 3 {
			t.Errorf("the status does not have three rows:\n%s", out)
		}
		n.Until("the leader knows all masters", func() bool {
			return len(regexp.MustCompile(`master +VALID +\S+ +\S{26}`).FindAllString(admin.Succeeds("mezzo admin authority"), -1)) == 3
		})

		leader := c.Leader()
		followers := netns.Without(first, leader)
		followers[0].PowerOff()
		admin.Fails("mezzo admin replog rm "+followers[1].IP+":5050", "there would be no quorum")
		for i, old := range []*netns.Host{followers[0], leader, followers[1]} {
			replaceMaster(t, c, old, fmt.Sprint("m", 4+i))
		}
		n.Until("a removed master is locked out", func() bool {
			_, ok := leader.Shell().Run(asMaster(leader) + "mezzo admin state ls --master=" + c.Masters[0].IP + ":5050")
			return !ok
		})

		// A new leader learns of the task from an agent that has restarted, and that knows it only from its disk.
		n.Until("the agent has saved the last new master", func() bool {
			return strings.Contains(agent.Run("cat", agent.WorkDir()+"/meta/masters.json"), c.Masters[2].IP+":")
		})
		agent.Kill()
		leader = c.Leader()
		leader.Kill()
		leader.Start()
		agent.Start()
		n.Until("the agent is back with its task", func() bool {
			tasks := c.Get(operator.Call_GET_TASKS).GetGetTasks().GetTasks()
			return c.Active(agent) && len(tasks) == 1 && tasks[0].GetState() == v1.TaskState_TASK_RUNNING
		})
		admin.Succeeds("mezzo logs web")

		// The agent's name is in use until it is revoked, which removes it at once.
		join := regexp.MustCompile(`--master=\S+ --join=\S+`).FindString(admin.Succeeds("mezzo token rotate agent"))
		other := n.AddHost("a2", 64).Shell()
		other.Fails("mezzo agent --isolation=none --hostname=a1 --work_dir="+other.Host.WorkDir()+" "+join, "the name a1 is in use")
		admin.Succeeds("mezzo admin authority revoke a1")
		n.Until("the agent is unreachable", func() bool { return len(c.Get(operator.Call_GET_AGENTS).GetGetAgents().GetAgents()) == 0 })
	})
}

package cost

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/api/mezzo/services"
	"mezzo/test/harness/netns"
)

// limits has the most work that one lone `sh -c 'echo hello'` may cause, with runc, an image, a user namespace and the
// cluster network. Each limit is a little above the measured count, which `go test -v` prints. Lower it when the count falls.
var limits = []struct {
	what string
	most int
}{
	{programs, 10}, // 8, unless the machine is so slow that each task needs a new shim
	{calls, 12},
	{containerdCommits, 4},
	{agentCommits, 8}, // 5, unless the machine is so slow that postponed changes need commits of their own
	{agentSyncs, 27},
	{diskSyncs, 0},
	{masterSyncs, 13},
}

const (
	programs          = "programs started on the agent's machine"
	calls             = "calls of containerd"
	containerdCommits = "commits of containerd's databases"
	agentCommits      = "commits of the agent's databases"
	agentSyncs        = "syncs of files on the agent's machine"
	diskSyncs         = "syncs of a whole disk on the agent's machine"
	masterSyncs       = "syncs of files on the master's machine"
)

// TestShortTask counts the work for several short tasks, one after the other. It judges the median of each count, because
// the daemons' timers add work to some of the tasks.
func TestShortTask(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		c.Mezzo("agents", "deactivate", c.Agents[0].Name)
		agent := addAgent(c)
		image := n.Busybox()
		runTask := func() {
			c.Mezzo("queue", "wait", strings.TrimSpace(c.Mezzo("run", "-d", "-q", "--network=mezzo", image, "sh", "-c", "echo hello")))
			c.Until("the container is removed", func() bool { return agent.Find("/run/mezzo/networks", "-mindepth 2") == "" })
		}
		runTask() // it unpacks the image

		const fsync, fdatasync = "syscalls/sys_enter_fsync", "syscalls/sys_enter_fdatasync"
		counters := map[string]func() int{
			programs:          countEvents(t, agent, "sched/sched_process_exec"),
			calls:             func() int { return total(containerdCalls(agent)) },
			containerdCommits: func() int { return commits(t, agent, agent.Disk+"/containerd") },
			agentCommits:      func() int { return commits(t, agent, agent.WorkDir()+"/meta") },
			agentSyncs:        countEvents(t, agent, fsync, fdatasync),
			diskSyncs:         countEvents(t, agent, "ext4/ext4_sync_fs"), // an unmount can cause one too
			masterSyncs:       countEvents(t, c.Masters[0], fsync, fdatasync),
		}
		const tasks = 5
		counts, last := map[string][]int{}, map[string]int{}
		for what, read := range counters {
			last[what] = read()
		}
		callsBefore := containerdCalls(agent)
		for range tasks {
			runTask()
			for what, read := range counters {
				now := read()
				counts[what] = append(counts[what], now-last[what])
				last[what] = now
			}
		}
		for _, l := range limits {
			median := slices.Sorted(slices.Values(counts[l.what]))[tasks/2]
			t.Logf("%s: %d of %v", l.what, median, counts[l.what])
			if median == 0 && l.most > 0 {
				t.Errorf("%s: none were counted, so the counter is broken", l.what)
			}
			if median > l.most {
				t.Errorf("%s: %d for one task, want at most %d; remove the new work, or raise the limit", l.what, median, l.most)
			}
		}
		var byMethod []string
		for method, n := range containerdCalls(agent) {
			if n > callsBefore[method] {
				byMethod = append(byMethod, fmt.Sprint(method, " ", n-callsBefore[method]))
			}
		}
		slices.Sort(byMethod)
		t.Logf("the calls for all %d tasks: %s", tasks, strings.Join(byMethod, ", "))
		checkShortElements(t, c, image)
	})
}

// checkShortElements checks that the agent's times show an array's elements to be too short, and runs the guide's remedy.
func checkShortElements(t *testing.T, c *netns.Cluster, image string) {
	array := fmt.Sprint("--array=", services.MinShortElements)
	id := strings.TrimSpace(c.Mezzo("run", "-d", "-q", array, "--cpus=0.1", "--mem=32", image, "true"))
	c.Mezzo("queue", "wait", id)
	var history services.JobHistory
	if err := json.Unmarshal([]byte(c.Mezzo("queue", "history", "-o", "json")), &history); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(history.Jobs, func(job services.OneOff) bool { return job.ID == id && job.ElementsTooShort() }) {
		t.Errorf("the elements of %s do not count as too short: %+v", id, history.Jobs)
	}

	guide, err := os.ReadFile("../../../docs/guides/queue.md")
	example := regexp.MustCompile(`--name squares .* sh -ec '([^']*)'`).FindSubmatch(guide)
	if example == nil {
		t.Fatalf("the guide lacks its example: %v", err)
	}
	id = strings.TrimSpace(c.Mezzo("run", "-d", "-q", "--array=98-99", image, "sh", "-ec", string(example[1])))
	c.Mezzo("queue", "wait", id)
	lines := strings.Split(strings.TrimSpace(c.Mezzo("logs", id+".99")), "\n")
	if len(lines) != 1000 || lines[0] != "99000 9801000000" || lines[999] != "99999 9999800001" {
		t.Errorf("the last element has printed %d lines, from %q to %q", len(lines), lines[0], lines[len(lines)-1])
	}
}

// addAgent starts an agent whose containerd serves its metrics, unlike a private one.
func addAgent(c *netns.Cluster) *netns.Host {
	h := c.AddHost("counted", 4096)
	const socket = "/run/containerd/containerd.sock"
	h.Spawn("containerd", "--config", c.Write("containerd.toml", fmt.Sprintf(`version = 2
root = "%s/containerd"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.internal.v1.restart"]
[metrics]
address = %q
`, h.Disk, metricsAddress)))
	c.Until("containerd listens", func() bool { return h.Spawn("test", "-S", socket).Wait() == 0 })
	args := slices.DeleteFunc(slices.Clone(c.AgentArgs), func(arg string) bool { return strings.HasPrefix(arg, "--containerd=") })
	h.Start(append(args, "--containerd="+socket, "--oci_runtime=runc")...)
	c.Until("the agent is active", func() bool { return c.Active(h) })
	return h
}

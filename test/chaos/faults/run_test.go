package faults

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"mezzo/test/harness/netns"
)

// TestOneWayToRun checks that `mezzo run` and `mezzo up` agree on volumes and networks, that the cluster keeps a run that waits,
// and that input, output, signals and exit codes stay exact while the master is replaced.
func TestOneWayToRun(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2})
		image := n.Busybox()
		c.Mezzo("up", "-f", n.Write("compose.yaml", fmt.Sprintf(`{name: shop, volumes: {data: {}}, services: {db: {image: %q,
command: [sh, -c, "echo precious >/data/index.html; exec httpd -f -h /data"], volumes: ["data:/data"], stop_grace_period: 1s}}}`, image)))
		runsShareWithServices(t, c, image)
		runsOutliveTheMaster(t, c, image)
		runOutlivesItsAgent(c, image)
	})
}

// runFails checks that `mezzo run args…` exits with 125 and a message.
func runFails(c *netns.Cluster, want string, args ...string) {
	p := c.SpawnMezzo(append([]string{"run"}, args...)...)
	c.Expect("a run that is refused", fmt.Sprintln("exit", p.Wait(), p.Output()), "exit 125", want)
}

func runsShareWithServices(t *testing.T, c *netns.Cluster, image string) {
	out := c.Mezzo("run", "-q", "-v", "shop_data:/data:ro", "--network=shop_default", "--shm-size=8m", "--ulimit=nofile=100", image,
		"sh", "-c", "cat /data/index.html; wget -qO- http://db; ulimit -n; grep /dev/shm /proc/mounts")
	c.Expect("a run with the volume and the network of a project", out, `^precious\nprecious\n100\n.*size=8192k`)
	runFails(c, `did you mean shop_default\?`, "--network=shop_defaulr", image, "true")

	for _, name := range []string{"one", "two"} { // Both listen on the same port.
		c.Mezzo("run", "-d", "--wait=1h", "--name="+name, "-v", "pages:/pages", image, "sh", "-c", "echo hi >/pages/x; exec httpd -f -h /pages")
	}
	c.Until("both runs answer", func() bool {
		p := c.SpawnMezzo("run", "-q", image, "wget", "-qO-", "http://one/x", "http://two/x")
		return p.Wait() == 0 && p.Stdout.String() == "hi\nhi\n"
	})
	if list := c.Mezzo("volumes"); strings.Count(list, "shop_data") != 1 || strings.Count(list, "pages") != 1 {
		t.Errorf("want one volume of each name:\n%s", list)
	}
	if list := c.Mezzo("services"); strings.Contains(list, "one") || strings.Contains(list, "two") {
		t.Errorf("runs are listed as services:\n%s", list)
	}
	c.Mezzo("kill", "--grace=0s", "one", "two")
	c.Until("the volume of the runs is removed", func() bool { return c.SpawnMezzo("volumes", "rm", "pages").Wait() == 0 })
}

func runsOutliveTheMaster(t *testing.T, c *netns.Cluster, image string) {
	big := strings.TrimSpace(c.Mezzo("run", "-d", "--wait=0s", "--name=big", "--cpus=10000", image, "true"))
	shell := c.Client.Shell()
	shell.Succeeds("mkfifo " + c.Dir + "/in")
	// The task of filter gets half of its input, and then ends, while no master leads.
	feeder := shell.Spawn(fmt.Sprintf("(echo one; until [ -e %[1]s/go ]; do sleep 0.1; done; echo two) >%[1]s/in", c.Dir))
	filter := shell.With("MEZZO_MASTER=" + c.MasterList).Spawn(
		"mezzo run -q -i --name=filter " + image + " sh -c 'cat; echo oops >&2; exit 7' <" + c.Dir + "/in")
	patient := c.SpawnMezzo("run", "--kill-grace=10m", image, "sh", "-c", "trap 'echo bye; exit' TERM; echo up; while :; do sleep 0.1; done")
	c.Until("both runs print", func() bool { return filter.Stdout.String() == "one\n" && patient.Stdout.String() == "up\n" })

	m := c.Masters[0]
	m.Kill()
	shell.Succeeds("touch " + c.Dir + "/go")
	patient.Signal(syscall.SIGINT)
	feeder.Wait()
	c.Until("the task has ended without a master", func() bool { return strings.Contains(filter.Stderr.String(), "oops") })
	m.Start()
	c.Expect("the run with input", fmt.Sprintln(filter.Wait(), filter.Stdout.String()), `\A7 one\ntwo\n\n\z`)
	c.Expect("the interrupted run", fmt.Sprintln(patient.Wait(), patient.Stdout.String()), `\A130 up\nbye\n\n\z`)

	// No process of the user's machine waits for big.
	c.Expect("the processes of the client", c.Client.Processes("mezzo run"), `\A\z`)
	c.Until("all agents are back", func() bool { return c.Active(c.Agents...) })
	c.Expect("the tasks", c.Mezzo("ps"), big+` +WAITING .*no agent fits cpus:10000: the largest is a\d`)
	c.Expect("the tasks as JSON", c.Mezzo("ps", "-o", "json"), big)
	c.Expect("the kill", c.Mezzo("kill", "big"), big+"\tKILLED")
	if tasks := c.Mezzo("ps"); strings.Contains(tasks, big) {
		t.Errorf("the run still waits:\n%s", tasks)
	}
}

// runOutlivesItsAgent kills the agents while input and output are under way, and the reader of the output pauses.
func runOutlivesItsAgent(c *netns.Cluster, image string) {
	const lines = "2000000" // 15 MB, which is more than all buffers on the way
	shell := c.Client.Shell().With("MEZZO_MASTER=" + c.MasterList)
	pipeline := shell.Spawn(fmt.Sprintf(`seq %[1]s | (mezzo run -q -i %[2]s cat; echo "exit $?" >&2) |
(read -r first; echo paused >&2; until [ -e %[3]s/resume ]; do sleep 0.1; done; echo "$first"; cat) | cksum; seq %[1]s | cksum`,
		lines, image, c.Dir))
	c.Until("the reader pauses", func() bool { return strings.Contains(pipeline.Stderr.String(), "paused") })
	for _, a := range c.Agents {
		a.Kill()
	}
	shell.Succeeds("touch " + c.Dir + "/resume")
	for _, a := range c.Agents {
		a.Start()
	}
	pipeline.Wait()
	c.Expect("the run", pipeline.Stderr.String(), `exit 0\n`)
	sum, want, _ := strings.Cut(pipeline.Stdout.String(), "\n")
	c.Expect("the checksum of the output", sum+"\n", `\A`+want+`\z`)
}

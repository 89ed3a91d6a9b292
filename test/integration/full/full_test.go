package full

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

var (
	elements = flag.Int("elements", 5000, "the size of the array in TestWideArray")
	parallel = flag.Int("width", 1000, "how many of its elements run at a time")
)

// lab is a secured cluster with one agent, and a member of a team. The tasks of its arrays run until the test releases them.
type lab struct {
	*netns.Cluster
	netns.Shell
	t    *testing.T
	gate *os.File // a named pipe, from which each element reads a line
}

func startLab(t *testing.T, n *netns.Network, agentFlags ...string) *lab {
	c := netns.StartCluster(n, netns.Options{
		Masters: 1, Agents: 1, Resources: "cpus:256;mem:262144;disk:1000", DiskMiB: 8192,
		AgentFlags: append(agentFlags, "--oci_runtime=runc", "--shared_paths=/mnt"),
	})
	c.Agents[0].Sh(fmt.Sprintf("mkdir -m777 %s/shared; mount --bind %[1]s/shared /mnt; mkfifo -m666 /mnt/gate", n.Dir))
	gate, err := os.OpenFile(n.Dir+"/shared/gate", os.O_RDWR|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { gate.Close() })
	l := &lab{c, c.AddTeam(c.Client, "lab"), t, gate}
	c.Mezzo("acl", "allow", "lab", "use_host", "shared:/mnt")
	l.Succeeds("mezzo image push " + strings.TrimPrefix(n.Busybox(), "file://") + " box")
	return l
}

// submit submits the array "wide".
func (l *lab) submit(flags string) {
	l.Succeeds("mezzo run -d --name=wide --cpus=0.1 --mem=32 -v /mnt:/shared " + flags +
		" upload://box sh -c 'echo $MEZZO_ARRAY_INDEX >>/shared/began; read line </shared/gate'")
}

// began returns the index of an element for each start of its program.
func (l *lab) began() []string {
	text, _ := os.ReadFile(l.Dir + "/shared/began") // missing before the first
	return strings.Fields(string(text))
}

// await waits until a number of elements have begun.
func (l *lab) await(goal int) {
	for done := len(l.began()); done < goal; done = len(l.began()) {
		l.Until("another element has begun", func() bool { return len(l.began()) > done })
	}
}

// release lets a number of elements end.
func (l *lab) release(count int) {
	if _, err := l.gate.WriteString(strings.Repeat("\n", count)); err != nil {
		l.t.Fatal(err)
	}
}

// deploy starts a service, and then an ordinary job that calls it.
func (l *lab) deploy() {
	const file = `{name: shop, services: {web: {image: "upload://box", command: [sh, -c, "while :; do busybox nc -l -p 80 -e echo hello; done"],
  deploy: {resources: {reservations: {cpus: "0.1", memory: 32M}}, update_config: {monitor: 1s}}}}}`
	if err := os.WriteFile(l.Dir+"/compose.yaml", []byte(file), 0o644); err != nil {
		l.t.Fatal(err)
	}
	l.Succeeds("mezzo up")
	l.Succeeds("mezzo run -q --cpus=0.1 --mem=32 --network=shop_default upload://box sh -c 'sleep 1 | busybox nc web 80'", "hello")
}

// finish waits for the end of the array, and checks that each of its elements has run once, and that no launch had to be repeated.
func (l *lab) finish(count int) {
	l.await(count)
	l.Succeeds("mezzo queue wait wide")
	began := l.began()
	if distinct := slices.Compact(slices.Sorted(slices.Values(began))); len(began) != count || len(distinct) != count {
		l.t.Errorf("%d programs of %d elements have begun, want %d", len(began), len(distinct), count)
	}
	if launches := strings.Count(l.Masters[0].Log(), `task launched`); launches != count+2 {
		l.t.Errorf("the master has launched %d tasks, want the %d elements, the service and the job", launches, count)
	}
	if strings.Contains(l.Masters[0].Log(), "task refused") {
		l.t.Error("the master has refused a launch")
	}
}

// TestMaxTasks fills an agent with borrowers up to its --max_tasks.
func TestMaxTasks(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		l := startLab(t, n, "--max_tasks=4")
		l.submit("--preemptible --array=5")
		l.await(3) // One team gets three quarters.
		l.deploy()
		l.Succeeds("mezzo queue", "as many tasks as its --max_tasks allows")
		if began := l.began(); len(began) != 3 {
			t.Errorf("the elements %v have begun, want 3", began)
		}
		l.release(5)
		l.finish(5)
	})
}

// TestWideArray keeps a thousand tasks of one team running on an agent with default limits, and deploys a service beside them.
func TestWideArray(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		l, count, width := startLab(t, n), *elements, *parallel
		l.submit(fmt.Sprintf("--preemptible --array=%d --parallel=%d", count, width))
		l.await(width)
		n.Logf("%d elements run", width)
		l.deploy()
		n.Logf("the service runs")
		released := 0
		for released+width < count {
			step := min(max(width/10, 1), count-width-released)
			l.release(step)
			released += step
			l.await(released + width)
			n.Logf("%d elements have begun", released+width)
		}
		l.release(count - released)
		l.finish(count)
	})
}

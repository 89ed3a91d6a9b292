// Command network measures an agent's side of the cluster network: connecting a task, beside Debian's CNI plugins;
// changing one of many services; throughput, beside the host's; and WireGuard beside VXLAN. It runs in network namespaces
// of its own.
//
// CPU times are those of this process and its children. Kernel threads, which free deleted devices, are not counted.
package main

import (
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"text/tabwriter"
	"time"

	"mezzo/network"
	"mezzo/network/nettest"
	"mezzo/network/view"
)

var (
	tasks       = flag.Int("tasks", 30, "the number of tasks that each kind of network connects; at most 200")
	services    = flag.Int("services", 5000, "the larger number of services")
	stream      = flag.Duration("stream", time.Second, "how long each of the five streams on a path lasts")
	peers       = flag.Int("peers", 10_000, "the number of other agents, in the comparison of the tunnels; at most 40,000")
	onlyTunnels = flag.Bool("tunnels", false, "only compare WireGuard with VXLAN")
	plugins     = flag.String("plugins", "/usr/lib/cni", "the directory of the CNI plugins")
)

const insideVariable = "MEZZO_BENCH_INSIDE"

var place = view.Config{
	Range: netip.MustParsePrefix("10.42.0.0/15"), Services: netip.MustParsePrefix("10.43.0.0/16"),
	Gateway: netip.MustParseAddr("10.43.0.1"),
	Subnet:  netip.MustParsePrefix("10.42.1.0/24"), Host: netip.MustParseAddr("192.0.2.1"),
}

func main() {
	flag.Parse()
	if os.Getenv(insideVariable) == "" {
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Env = append(os.Environ(), insideVariable+"=1")
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		check(cmd.Run())
		return
	}
	dir := must(os.MkdirTemp("", "networkbench"))
	defer os.RemoveAll(dir)
	peer := must(nettest.New())
	defer peer.Close()
	check(exec.Command("sh", "-ec", "ip link set lo up; ip link add eth0 up type veth peer eth0 netns "+peer.Path()+
		"; ip addr add 192.0.2.1/24 dev eth0").Run())
	must(peer.Shell("ip link set lo up; ip link set eth0 up; ip addr add 192.0.2.2/24 dev eth0"))

	bare := measureStream(nil, peer, "192.0.2.2") // before the host has any rules
	tunnels(dir, peer)
	if *onlyTunnels {
		return
	}
	n := must(network.New(network.Config{Dir: dir}, network.Deps{Log: slog.New(slog.DiscardHandler)}))
	apply(n, view.Change{All: true})
	check(n.Recover(nil))
	throughput(n, peer, bare)
	changes(n)
	connecting(n, dir)
	check(n.Close())
}

func apply(n *network.Network, c view.Change) {
	c.Config = place
	c.Snapshot = &view.Snapshot{Config: place}
	check(n.Apply(c))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// cpu returns the CPU time that f takes.
func cpu(f func()) time.Duration {
	used := func() (total time.Duration) {
		for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
			var r syscall.Rusage
			check(syscall.Getrusage(who, &r))
			total += time.Duration(r.Utime.Nano() + r.Stime.Nano())
		}
		return total
	}
	before := used()
	f()
	return used() - before
}

// each returns the CPU time of one of n calls, in ms.
func each(n int, f func(i int)) float64 {
	return cpu(func() {
		for i := range n {
			f(i)
		}
	}).Seconds() * 1000 / float64(n)
}

func table(header string) *tabwriter.Writer {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
	fmt.Fprintf(w, "\n%s\n", header)
	return w
}

package network

import (
	"flag"
	"fmt"
	"net"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/network/shaper"
)

var measureCost = flag.Bool("cost", false, "run TestCostOfSharing")

// TestCostOfSharing prints the CPU time that a task's upload takes per GB, with the kernel's usual queue and with ours. The link is a
// veth pair without a limit, so one thread does all work of sender, machine and receiver. Short rounds take turns, and the medians count.
func TestCostOfSharing(t *testing.T) {
	if !*measureCost {
		t.Skip("needs -cost")
	}
	l := newLab(t, 2)
	plain, shared := l.hosts[0], l.hosts[1]
	senders := []*node{plain.task("a", "ann", "a"), shared.task("b", "ann", "a")}
	plain.sh("tc qdisc add dev eth0 root fq_codel 2>/dev/null || tc qdisc add dev eth0 root pfifo_fast")
	s := shared.shape("eth0:400Gbit", "", map[string]*shaper.Task{"b": reserving(1000, senders[1])})
	s.await(shaper.Status{Card: "eth0", Rate: 400 * shaper.Gbit})
	for _, segments := range []int{64, 1} {
		var usual, ratios []float64
		for _, n := range senders {
			n.sh("ip link set eth0 gso_max_segs %d", segments)
		}
		for range 201 {
			megabytes := min(segments, 8) * 3
			without, with := senders[0].costOfUpload(l.outsider, megabytes), senders[1].costOfUpload(l.outsider, megabytes)
			usual, ratios = append(usual, without.Seconds()), append(ratios, with.Seconds()/without.Seconds())
		}
		slices.Sort(usual)
		slices.Sort(ratios)
		t.Logf("up to %d segments at once: %.2f s per GB, or %.1f Gbit/s; sharing adds %.1f %% (quartiles %.1f and %.1f)", segments,
			usual[100], 8/usual[100], 100*(ratios[100]-1), 100*(ratios[50]-1), 100*(ratios[150]-1))
	}
}

// costOfUpload sends some MB, and returns this thread's CPU time for each GB.
func (n *node) costOfUpload(to *node, megabytes int) time.Duration {
	var listener net.Listener
	check(n.t, to.Do(func() (err error) {
		listener, err = net.Listen("tcp4", ":0")
		return err
	}))
	defer listener.Close()
	out := must(n.dial("tcp", fmt.Sprint(to, ":", listener.Addr().(*net.TCPAddr).Port)))
	defer out.Close()
	in := must(listener.Accept())
	defer in.Close()
	var sender, receiver int
	check(n.t, must(out.(*net.TCPConn).SyscallConn()).Control(func(fd uintptr) { sender = int(fd) }))
	check(n.t, must(in.(*net.TCPConn).SyscallConn()).Control(func(fd uintptr) { receiver = int(fd) }))
	_ = unix.SetsockoptString(sender, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") // BBR would send from timers
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	now := func() time.Duration {
		var spec unix.Timespec
		check(n.t, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &spec))
		return time.Duration(spec.Nano())
	}
	start, buffer := now(), make([]byte, 256<<10)
	for arrived := 0; arrived < megabytes*1e6; { // neither call blocks
		_, _ = unix.Write(sender, buffer)
		size, _ := unix.Read(receiver, buffer)
		arrived += max(0, size)
	}
	return (now() - start) * 1000 / time.Duration(megabytes)
}

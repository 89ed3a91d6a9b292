package network

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/moby/sys/mountinfo"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/network/shaper"
	"mezzo/network/wiring"
)

// These tests have package shaper divide a machine's eth0, below the real rules and the real tunnel. They count bytes.

// The classes, as the comment of package shaper lists them.
const controlClass, hostClass, passingClass, lastClass, firstTaskClass = 2, 3, 4, 5, 0x10

// shaped is the shaper of a host.
type shaped struct {
	*shaper.Shaper
	h   *host
	cfg shaper.Config
}

// shape starts a shaper with these tasks, by name. The test's end closes it.
func (h *host) shape(setting, pool string, tasks map[string]*shaper.Task) *shaped {
	testenv.NeedProgram(h.t, "tc")
	s := &shaped{h: h, cfg: shaper.Config{
		Setting: must(shaper.ParseSetting(setting)), WorkDir: h.cfg.Dir, Pool: pool, Log: slog.New(slog.NewTextHandler(h.t.Output(), nil)),
	}}
	check(h.t, h.Do(func() (err error) {
		s.Shaper, err = shaper.Open(s.cfg)
		return err
	}))
	h.t.Cleanup(s.stop)
	for name, t := range tasks {
		s.Set(name, t)
	}
	s.Start()
	return s
}

func (s *shaped) stop() {
	if s.Shaper != nil {
		check(s.h.t, s.Close())
		s.Shaper = nil
	}
}

// await waits until the doctor would say this about a card.
func (s *shaped) await(want shaper.Status) {
	s.h.t.Helper()
	testenv.Until(s.h.t, fmt.Sprint("the status ", want), func() bool {
		var all []shaper.Status
		check(s.h.t, s.h.Do(func() (err error) {
			all, err = shaper.Inspect(s.cfg.Setting, s.cfg.WorkDir)
			return err
		}))
		return slices.Contains(all, want)
	})
}

func reserving(weight int64, n *node) *shaper.Task {
	return &shaper.Task{Weight: weight, Devices: []string{wiring.Device(n.address)}}
}

// sentBy returns the bytes that a class has sent on eth0.
func (h *host) sentBy(class uint32) (bytes uint64) {
	check(h.t, h.Do(func() error {
		all, err := netlink.ClassList(must(netlink.LinkByName("eth0")), 0)
		for _, c := range all {
			if c.Attrs().Handle == 0x6d7b<<16|class {
				bytes = c.Attrs().Statistics.Basic.Bytes
			}
		}
		return err
	}))
	return bytes
}

// payload is more than any class sends by the way.
const payload = 100_000

// charges waits until a class is charged for the payload that send makes the host send.
func (h *host) charges(what string, class uint32, send func()) {
	h.t.Helper()
	testenv.Until(h.t, fmt.Sprintf("class %x is charged for %s", class, what), func() bool {
		before := h.sentBy(class)
		send()
		sent := h.sentBy(class) - before
		h.t.Logf("class %x has sent %d bytes for %s", class, sent, what)
		return sent >= payload
	})
}

// echoes returns a function that sends the payload to a server, and reads it back. priority is its SO_PRIORITY.
func (n *node) echoes(to any, priority int) func() {
	return func() {
		c := must(n.dial("tcp", to))
		defer c.Close()
		check(n.t, must(c.(*net.TCPConn).SyscallConn()).Control(func(fd uintptr) {
			check(n.t, unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, priority))
		}))
		go func() { _, _ = c.Write(make([]byte, payload+100)) }()
		must(io.CopyN(io.Discard, c, payload+100))
	}
}

// TestFailedClassIsReported makes the kernel refuse the queue of a task's class, by giving that class a child.
func TestFailedClassIsReported(t *testing.T) {
	h := newLab(t, 1).hosts[0]
	s, shared := h.shape("eth0:1Gbit", "", nil), shaper.Status{Card: "eth0", Rate: shaper.Gbit}
	s.await(shared)
	h.sh("tc class add dev eth0 parent 6d7b:1 classid 6d7b:10 htb rate 1mbit; " +
		"tc class add dev eth0 parent 6d7b:10 classid 6d7b:ff htb rate 1mbit")
	s.Set("task", &shaper.Task{Weight: 1000})
	s.await(shaper.Status{Card: "eth0", Why: "the agent could not write its classes", Failed: true})
	s.stop()
	h.shape("eth0:1Gbit", "", nil).await(shared)
}

func TestWhoIsCharged(t *testing.T) { testWhoIsCharged(t) }
func TestEncryptedWhoIsCharged(t *testing.T) {
	needWireGuard(t)
	testWhoIsCharged(t, encrypting)
}

func testWhoIsCharged(t *testing.T, adjust ...func(*host)) {
	l := newLab(t, 2, adjust...)
	h := l.hosts[0]
	s := h.shape("eth0:1Gbit", "", nil) // before the tunnel exists
	s.await(shaper.Status{Card: "eth0", Rate: shaper.Gbit})
	near, far := h.task("near", "ann", "a"), l.hosts[1].task("far", "ann", "a")
	s.Set("near", reserving(1000, near))
	l.outsider.serve(80)
	l.publish(8080, near)
	l.publish(8081, far)
	const claimsControl = 0x6d7b<<16 | controlClass
	h.charges("a task's upload", firstTaskClass, near.echoes(l.outsider, claimsControl))
	h.charges("a task in the tunnel", firstTaskClass, near.echoes(far, claimsControl))
	h.charges("a published port", firstTaskClass, l.outsider.echoes(h.String()+":8080", 0))
	h.charges("the host", hostClass, h.echoes(l.outsider, 0))
	h.charges("root in the tunnel", hostClass, h.echoes(far, 0))
	h.charges("the backend of another agent", passingClass, l.outsider.echoes(h.String()+":8081", 0))
	if !h.place.Encrypted { // the VM that has WireGuard lacks IPv6
		h.sh("ip addr add fd00::1/64 dev eth0 nodad")
		l.outsider.sh("ip addr add fd00::99/64 dev eth0 nodad")
		h.charges("the relay", passingClass, l.outsider.echoes("[fd00::1]:8080", 0))
	}

	s.stop()
	h.kill()
	h.charges("a task without an agent", firstTaskClass, near.echoes(far, 0))
	tasks := map[string]*shaper.Task{"near": reserving(1000, near)}
	for i := range 20 { // they would take its class
		tasks[fmt.Sprint(i)] = &shaper.Task{Weight: 10}
	}
	filter := h.sh("tc filter show dev eth0")
	h.shape("eth0:1Gbit", "", tasks)
	testenv.Until(t, "the card has a new filter", func() bool { return h.sh("tc filter show dev eth0") != filter })
	h.charges("a task after a restart", firstTaskClass, near.echoes(l.outsider, 0))
	if sent := h.sentBy(controlClass); sent > 0 {
		t.Errorf("the class of daemons has sent %d bytes", sent)
	}
}

func TestWhoIsChargedOnTheHostsNetwork(t *testing.T) {
	testenv.NeedProgram(t, "bash")
	l := newLab(t, 1)
	mounts := must(mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup2")))
	if len(mounts) == 0 {
		testenv.Skip(t, "needs a mounted cgroup2")
	}
	slice := must(os.MkdirTemp(mounts[0].Mountpoint, "mezzo-test"))
	for _, dir := range []string{"", "agent", "tasks", "tasks/other", "tasks/pool", "tasks/pool/worker", "tasks/pool/db", "tasks/pool/db/ctr"} {
		check(t, os.MkdirAll(filepath.Join(slice, dir), 0o755))
		t.Cleanup(func() { _ = os.Remove(filepath.Join(slice, dir)) })
	}
	h := l.hosts[0]
	// The machine's address is on a bridge, so the card is not the device that the routes name.
	h.sh("ip addr flush dev eth0; ip link add br0 up type bridge; ip link set eth0 master br0; ip addr add %s/24 dev br0", h)
	l.outsider.serve(80)
	h.shape("eth0:1Gbit", slice+"/tasks/pool", map[string]*shaper.Task{"db": {Weight: 1000, Cgroup: slice + "/tasks/pool/db"}})
	for cgroup, class := range map[string]uint32{
		"agent": controlClass, "tasks/pool/db/ctr": firstTaskClass, "tasks/pool/worker": lastClass, "tasks/other": lastClass,
	} {
		dir := must(os.Open(filepath.Join(slice, cgroup)))
		h.charges(cgroup, class, func() {
			cmd := exec.Command("bash", "-c", fmt.Sprintf("exec 3<>/dev/tcp/%s/80; printf %%0%dd 0 >&3 & head -c %[2]d <&3; wait", l.outsider, payload))
			cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd())}
			check(t, h.Do(cmd.Run))
		})
		check(t, dir.Close())
	}
	h.charges("the host", hostClass, h.echoes(l.outsider, 0))
}

// uploads opens some connections, which send without end once start is closed. It returns the counter of the bytes that have arrived.
func (n *node) uploads(to *node, streams int, start <-chan struct{}) *atomic.Int64 {
	var listener net.Listener
	check(n.t, to.Do(func() (err error) {
		listener, err = net.Listen("tcp4", ":0")
		return err
	}))
	defer listener.Close()
	arrived := new(atomic.Int64)
	for range streams {
		out := must(n.dial("tcp", fmt.Sprint(to, ":", listener.Addr().(*net.TCPAddr).Port)))
		in := must(listener.Accept())
		n.t.Cleanup(func() { _ = in.Close() })
		go func() {
			<-start
			for b, err := make([]byte, 1<<16), error(nil); err == nil; {
				_, err = out.Write(b)
			}
		}()
		go func() {
			for b, err := make([]byte, 1<<16), error(nil); err == nil; {
				var size int
				size, err = in.Read(b)
				arrived.Add(int64(size))
			}
		}()
	}
	return arrived
}

func TestSharesOfALink(t *testing.T) { testShares(t, 16*shaper.Mbit) }
func TestEncryptedSharesOfALink(t *testing.T) {
	needWireGuard(t)
	testShares(t, shaper.Mbit, encrypting) // the link must be the bottleneck, also if the CPU is emulated
}

// testShares has one connection compete with 16, which would leave it 6 % of the link.
func testShares(t *testing.T, rate shaper.Rate, adjust ...func(*host)) {
	l := newLab(t, 2, adjust...)
	h := l.hosts[0]
	db, hog, far := h.task("db", "ann", "a"), h.task("hog", "ann", "a"), l.hosts[1].task("far", "ann", "a")
	testenv.Until(t, "the tunnel works", func() bool { return strings.HasPrefix(db.get("tcp", far), "far sees") })
	s := h.shape("eth0:"+rate.String(), "", map[string]*shaper.Task{"db": reserving(300, db), "hog": reserving(100, hog)})
	s.await(shaper.Status{Card: "eth0", Rate: rate})
	start := make(chan struct{})
	ofDB, ofHog := db.uploads(far, 1, start), hog.uploads(far, 16, start)
	close(start)
	awaitShare := func(percent int64) {
		t.Helper()
		const window = 1 << 20
		db0, hog0 := ofDB.Load(), ofHog.Load()
		testenv.Until(t, fmt.Sprintf("db gets %d %% of the link", percent), func() bool {
			db, hog := ofDB.Load()-db0, ofHog.Load()-hog0
			if db+hog < window {
				return false
			}
			db0, hog0 = db0+db, hog0+hog
			got := 100 * db / (db + hog)
			t.Logf("db has got %d %%", got)
			return got >= percent-10 && got <= percent+10
		})
	}
	awaitShare(75)
	s.Set("db", reserving(100, db))
	awaitShare(50)
	s.stop()
	h.shape("eth0:"+rate.String(), "", map[string]*shaper.Task{"db": reserving(100, db), "hog": reserving(300, hog)})
	awaitShare(25)
}

// TestQueuesOfTheOperator follows a machine through its operator's changes. two has several queues, as most real cards do.
func TestQueuesOfTheOperator(t *testing.T) {
	h := newLab(t, 1).hosts[0]
	h.sh("ip link add two numtxqueues 4 type ifb; tc qdisc add dev eth0 root tbf rate 1gbit burst 1m limit 1m; tc qdisc add dev two clsact")
	const setting = "eth0:1Gbit,two:1Gbit,three:1Gbit"
	expect := func(device, kind string) {
		t.Helper()
		testenv.Until(t, device+" has "+kind, func() bool { return strings.HasPrefix(h.sh("tc qdisc show dev %s root", device), "qdisc "+kind) })
	}
	shared := func(card string) shaper.Status { return shaper.Status{Card: card, Rate: shaper.Gbit} }
	s := h.shape(setting, "", nil)
	s.await(shaper.Status{Card: "eth0", Why: "it has your own queue, tbf"})
	s.await(shaper.Status{Card: "three", Why: "the machine has no such device", Failed: true})
	h.sh("ip link set two up") // after the agent's start
	s.await(shared("two"))
	expect("eth0", "tbf")

	s.stop()
	h.sh("tc qdisc del dev eth0 root; tc qdisc del dev two root")
	s = h.shape(setting, "", nil)
	s.await(shared("eth0"))
	s.stop()
	s.await(shaper.Status{Card: "two", Why: "its queue was removed since the last boot"})

	s = h.shape("off", "", nil)
	expect("eth0", "noqueue")
	s.stop()
	s = h.shape(setting, "", nil)
	s.await(shared("eth0"))
	s.await(shared("two"))
	s.stop()

	check(t, h.Do(func() error {
		names, err := shaper.Remove(h.cfg.Dir)
		if !slices.Equal(slices.Sorted(slices.Values(names)), []string{"eth0", "two"}) {
			t.Errorf("Remove has changed %v", names)
		}
		return err
	}))
	expect("eth0", "noqueue")
	expect("two", "mq")
}

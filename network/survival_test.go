package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/network/view"
)

// A direct TCP connection survives each event of this file, so one through the cluster network must too.

// link is a connection with both its ends, which send no keep-alive probes.
type link struct {
	what  string
	nodes [2]*node // the client and the server
	ends  [2]*net.TCPConn
}

// links returns a connection on each path of a lab with two agents.
func (l *lab) links() (all []link) {
	h1, h2 := l.hosts[0], l.hosts[1]
	client, near, far := h1.task("client", "ann", "a"), h1.task("near", "ann", "a"), h2.task("far", "ann", "a")
	listeners := map[*node]net.Listener{}
	for _, server := range []*node{near, far, l.outsider} {
		check(l, server.Do(func() (err error) {
			listeners[server], err = net.Listen("tcp4", ":7")
			return err
		}))
		l.Cleanup(func() { _ = listeners[server].Close() })
	}
	connect := func(from, server *node, address string) {
		k := link{what: fmt.Sprintf("from %s to %s at %s", from.name, server.name, address), nodes: [2]*node{from, server}}
		k.ends[0] = must(from.dial("tcp", address)).(*net.TCPConn)
		k.ends[1] = must(listeners[server].Accept()).(*net.TCPConn)
		l.Cleanup(func() { _ = k.ends[1].Close() })
		check(l, errors.Join(k.ends[0].SetKeepAlive(false), k.ends[1].SetKeepAlive(false)))
		all = append(all, k)
	}
	for i, server := range []*node{near, far} {
		service, port := fmt.Sprint("10.43.0.", 10+i), view.PortID{Number: uint16(7000 + i)}
		l.service(service, server)
		l.ports[port] = view.Port{PortID: port, Backends: []netip.AddrPort{netip.AddrPortFrom(server.address, 7)}}
		l.tell(view.Change{Ports: []view.Port{l.ports[port]}})
		connect(client, server, fmt.Sprint(server, ":7"))
		for _, from := range []*node{client, near, h1.node} {
			connect(from, server, service+":7")
		}
		for _, from := range []*node{l.outsider, client, h1.node} {
			connect(from, server, fmt.Sprint("192.0.2.1:", port.Number))
		}
		connect(h1.node, server, fmt.Sprint("127.0.0.1:", port.Number))
	}
	connect(client, l.outsider, "192.0.2.99:7")
	return all
}

// carries checks that a byte gets from one end to the other.
func (k link) carries(t *testing.T, from int, when string) {
	t.Helper()
	_, err := k.ends[from].Write([]byte{1})
	if err == nil {
		check(t, k.ends[1-from].SetReadDeadline(time.Now().Add(testenv.Timeout)))
		_, err = io.ReadFull(k.ends[1-from], make([]byte, 1))
	}
	if err != nil {
		t.Fatalf("%s, the connection %s failed: %v", when, k.what, err)
	}
}

// allWork lets the servers speak first, because a client's packet could set up a lost flow again.
func allWork(t *testing.T, all []link, when string) {
	t.Helper()
	for _, k := range all {
		k.carries(t, 1, when)
		k.carries(t, 0, when)
	}
}

// sendStray sends a segment from one end that is 100 MB ahead of its connection.
func (k link) sendStray(from int, flags byte) error {
	const sendQueue, receiveQueue = 2, 1 // of TCP_REPAIR_QUEUE
	var numbers [2]int
	var errs []error
	c := k.ends[from]
	errs = append(errs, must(c.SyscallConn()).Control(func(fd uintptr) {
		set := func(option, value int) { errs = append(errs, unix.SetsockoptInt(int(fd), unix.SOL_TCP, option, value)) }
		set(unix.TCP_REPAIR, unix.TCP_REPAIR_ON)
		for i, queue := range []int{sendQueue, receiveQueue} {
			set(unix.TCP_REPAIR_QUEUE, queue)
			numbers[i] = must(unix.GetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_QUEUE_SEQ))
		}
		set(unix.TCP_REPAIR, unix.TCP_REPAIR_OFF_NO_WP)
	}))
	local, remote := c.LocalAddr().(*net.TCPAddr), c.RemoteAddr().(*net.TCPAddr)
	segment := binary.BigEndian.AppendUint32(nil, uint32(local.Port<<16|remote.Port))
	segment = binary.BigEndian.AppendUint32(segment, uint32(numbers[0])+100<<20)
	segment = binary.BigEndian.AppendUint32(segment, uint32(numbers[1]))
	segment = append(segment, 5<<4, flags, 1, 0, 0, 0, 0, 0, 'z', 'z')
	sum := uint32(unix.IPPROTO_TCP + len(segment))
	for word := range slices.Chunk(slices.Concat(local.IP.To4(), remote.IP.To4(), segment), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	binary.BigEndian.PutUint16(segment[16:], ^uint16((sum-1)%0xffff+1))
	return errors.Join(errors.Join(errs...), k.nodes[from].Do(func() error {
		raw, err := net.DialIP("ip4:tcp", &net.IPAddr{IP: local.IP}, &net.IPAddr{IP: remote.IP})
		if err != nil {
			return err
		}
		defer raw.Close()
		_, _ = raw.Write(segment) // the sender's own table may drop it
		return nil
	}))
}

func TestStraySegments(t *testing.T) {
	all := newLab(t, 2).links()
	const fin, syn, rst, ack = 1, 2, 4, 16
	for _, flags := range []byte{ack, fin | ack, syn, syn | ack, syn | fin | ack, rst, rst | ack} {
		for from := range 2 {
			allWork(t, all, "before a stray segment")
			for _, k := range all {
				check(t, k.sendStray(from, flags))
			}
			allWork(t, all, fmt.Sprintf("after a stray segment with the flags %#x from end %d", flags, from))
		}
	}
}

// TestQuietConnections shortens the kernel's timeouts. The clock is a flow of the machine itself, which no agent renews.
func TestQuietConnections(t *testing.T) {
	l := newLab(t, 2)
	all := l.links()
	for _, h := range l.hosts {
		h.sh("cd /proc/sys/net/netfilter; for state in established close_wait fin_wait; do echo 9 >nf_conntrack_tcp_timeout_$state; done")
	}
	l.outsider.serve(80)
	outlastTimeout := func() {
		clock := l.hosts[0].waitFor(l.outsider, l.outsider)
		clock.works()
		entry := fmt.Sprintf("dport=80 src=192.0.2.99 dst=192.0.2.1 sport=80 dport=%d ", clock.LocalAddr().(*net.TCPAddr).Port)
		testenv.Until(t, "the kernel has forgotten a quiet flow", func() bool {
			return !strings.Contains(l.hosts[0].sh("cat /proc/net/nf_conntrack"), entry)
		})
	}
	allWork(t, all, "at first")
	outlastTimeout()
	allWork(t, all, "after a quiet time")
	for _, k := range all {
		check(t, k.ends[0].CloseWrite())
	}
	outlastTimeout()
	for _, k := range all {
		k.carries(t, 1, "after a quiet time in which it was half closed")
	}
}

// TestConnectionsOutliveChanges withdraws the servers, restarts the agents, and makes them build their tables again.
func TestConnectionsOutliveChanges(t *testing.T) {
	testenv.NeedProgram(t, "pgrep")
	l := newLab(t, 2, unowned)
	all := l.links()
	l.service("10.43.0.10")
	l.service("10.43.0.11")
	for id := range l.ports {
		l.ports[id] = view.Port{PortID: id}
		l.tell(view.Change{Ports: []view.Port{l.ports[id]}})
	}
	allWork(t, all, "while its server is not ready")
	for _, h := range l.hosts {
		h.sh("nft add chain inet mezzo foreign")
		testenv.Until(t, "the table is new", func() bool { return !strings.Contains(h.sh("nft list chains"), "foreign") })
	}
	allWork(t, all, "with new tables")
	l.hosts[0].must("Close", 0)
	for _, h := range l.hosts {
		h.kill()
	}
	allWork(t, all, "without agents")
	for _, h := range l.hosts {
		h.start()
	}
	allWork(t, all, "after a restart of the agents")
	for _, k := range all {
		check(t, errors.Join(k.ends[0].Close(), k.ends[1].Close()))
	}
	testenv.Until(t, "the relay's process has ended", func() bool {
		return l.hosts[0].sh("pgrep --ns $$ --nslist net -f '^/proc/self/exe port-relay' || true") == ""
	})
}

// TestPeersReachUnreadyTasks has a service without a ready task.
func TestPeersReachUnreadyTasks(t *testing.T) {
	l := newLab(t, 2)
	h := l.hosts[0]
	peer, client, starting := h.task("peer", "ann", "a"), h.task("client", "ann", "a"), l.hosts[1].task("starting", "ann", "a")
	f := view.Frontend{Address: ip("10.43.0.10"), Unready: []netip.Addr{starting.address}, Peers: []netip.Addr{peer.address}}
	h.must("Apply", view.Change{Config: h.place, Frontends: []view.Frontend{f}})
	peer.expect(f.Address, "starting sees %s", peer)
	client.expect(f.Address, "refused")
	h.expect(f.Address, "refused")
	l.service("10.43.0.10", starting)
	client.expect(f.Address, "starting sees %s", client)
}

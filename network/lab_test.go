package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"mezzo/api/mesos/network/request"
	"mezzo/api/wire/routes"
	"mezzo/internal/testenv"
	"mezzo/network/nettest"
	"mezzo/network/view"
)

// The tests build real networks in namespaces. Each agent is a process of this test program, so
// that it can be killed. The test plays the masters and the containerizer.
//
//	agent 1, 192.0.2.1   agent 2, 192.0.2.2   …   outsider, 192.0.2.99
//	10.42.1.0/24         10.42.2.0/24
//	└────────────────────┴────────────────────────┘ switch

const agentVariable = "TEST_NETWORK_AGENT"

var (
	ip      = netip.MustParseAddr
	gateway = ip("10.43.0.1")
	leader  = netip.MustParseAddrPort("192.0.2.50:5050")
)

func TestMain(m *testing.M) {
	if os.Getenv(agentVariable) == "" {
		os.Exit(m.Run())
	}
	if err := rpc.Register(&Agent{}); err != nil {
		panic(err)
	}
	jsonrpc.ServeConn(pipes{os.Stdin, os.Stdout})
}

type pipes struct {
	io.Reader
	io.WriteCloser
}

// Agent serves a Network to the test.
type Agent struct{ n *Network }

func (a *Agent) New(cfg Config, _ *int) (err error) {
	a.n, err = New(cfg, Deps{Log: slog.New(slog.NewTextHandler(os.Stderr, nil))})
	a.n.SetMasters(leader, nil)
	return errors.Join(err, a.n.SaveView(nil))
}

func (a *Agent) Apply(c view.Change, _ *int) error {
	c.Snapshot = &view.Snapshot{Config: c.Config, Blocks: c.Blocks}
	return a.n.Apply(c)
}

func (a *Agent) Connect(e Endpoint, out *Attachment) (err error) {
	*out, err = a.n.Connect(context.Background(), e)
	return err
}

func (a *Agent) Problems(_ int, out *string) error {
	var texts []string
	for _, p := range a.n.Problems() {
		texts = append(texts, p.Text)
	}
	*out = strings.Join(texts, "\n")
	return nil
}

func (a *Agent) Unreachable(_ int, out *[]netip.Addr) error {
	*out = append([]netip.Addr{}, a.n.unreachableMachines()...)
	return nil
}

func (a *Agent) PublicKey(renew bool, out *routes.Key) error {
	*out = a.n.PublicKey(renew)
	return nil
}

func (a *Agent) Repairs(_ int, out *int64) error {
	*out = a.n.Repairs()
	return nil
}

func (a *Agent) Recover(live []Attachment, _ *int) error { return a.n.Recover(live) }
func (a *Agent) ReserveForUDP(id string, _ *int) error   { return a.n.ReserveForUDP(id) }
func (a *Agent) Disconnect(id string, _ *int) error      { return a.n.Disconnect(id) }
func (a *Agent) Close(int, *int) error                   { return a.n.Close() }

type lab struct {
	*testing.T
	bridge   *node
	outsider *node
	hosts    []*host
	nodes    []*node
	// What the masters know.
	used     routes.Blocks
	members  map[netip.Addr]view.Member
	services map[netip.Addr]view.Frontend
	ports    map[view.PortID]view.Port
}

// node is a machine or a task.
type node struct {
	*nettest.Space
	t       *testing.T
	name    string
	address netip.Addr
	uid     int // of its clients

	mu        sync.Mutex
	datagrams []string // what its server has received
}

type host struct {
	*node
	lab     *lab
	cfg     Config
	place   view.Config
	blocks  routes.Blocks
	key     routes.Key
	records map[string]Attachment
	program string // empty for this test program
	process *exec.Cmd
	client  *rpc.Client // nil while the agent is down
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newLab starts agents. adjust may change each before it starts.
func newLab(t *testing.T, agents int, adjust ...func(*host)) *lab {
	testenv.NeedRoot(t, "creates network namespaces")
	testenv.NeedProgram(t, "ip", "nft", "nsenter")
	t.Parallel()
	l := &lab{T: t, members: map[netip.Addr]view.Member{}, services: map[netip.Addr]view.Frontend{}, ports: map[view.PortID]view.Port{}}
	l.used = routes.Blocks{netip.MustParsePrefix("10.42.0.0/20"), netip.MustParsePrefix("10.43.0.0/22")}
	t.Cleanup(func() { // after the agents have ended, or they would repair another test's namespace that has got the same path
		for _, n := range l.nodes {
			_ = n.Close()
		}
	})
	l.bridge = l.node("switch")
	l.bridge.sh("ip link add br0 up type bridge; sysctl -qew net.bridge.bridge-nf-call-iptables=0")
	l.outsider = l.machine("outsider", 99)
	for i := 1; i <= agents; i++ {
		h := &host{node: l.machine(fmt.Sprint("h", i), i), lab: l, records: map[string]Attachment{}}
		h.cfg = Config{Dir: t.TempDir(), Period: 200 * time.Millisecond}
		h.place = view.Config{Range: netip.MustParsePrefix("10.42.0.0/15"), Services: netip.MustParsePrefix("10.43.0.0/16"),
			Gateway: gateway, Subnet: netip.MustParsePrefix(fmt.Sprintf("10.42.%d.0/24", i)), Host: h.address, Encrypted: *encryptAll}
		h.giveKey()
		for _, f := range adjust {
			f(h)
		}
		l.hosts = append(l.hosts, h)
		t.Cleanup(h.kill)
	}
	for _, h := range l.hosts {
		h.start()
	}
	return l
}

func unowned(h *host) { h.cfg.UnownedTable = true }

func (l *lab) node(name string) *node {
	n := &node{Space: must(nettest.New()), t: l.T, name: name}
	l.nodes = append(l.nodes, n)
	return n
}

func (l *lab) machine(name string, i int) *node {
	n := l.node(name)
	n.address = ip(fmt.Sprint("192.0.2.", i))
	l.bridge.sh("ip link add p%d up master br0 type veth peer eth0 netns %s", i, n.Path())
	n.sh("ip link set lo up; ip addr add %s/24 dev eth0; ip link set eth0 up", n.address)
	return n
}

func (n *node) sh(format string, args ...any) string {
	n.t.Helper()
	out, err := n.Shell(fmt.Sprintf(format, args...))
	check(n.t, err)
	return out
}

// as returns the node with clients that run as another user.
func (n *node) as(uid int) *node {
	return &node{Space: n.Space, t: n.t, name: fmt.Sprintf("user %d on %s", uid, n.name), address: n.address, uid: uid}
}

// start starts the agent, as after a restart if it has records.
func (h *host) start() {
	h.t.Helper()
	h.launch()
	h.must("Recover", slices.Collect(maps.Values(h.records)))
}

func (h *host) launch() {
	h.t.Helper()
	h.process = exec.Command(cmp.Or(h.program, "/proc/self/exe"))
	h.process.Env = append(os.Environ(), agentVariable+"=1")
	h.process.Stderr = h.t.Output()
	conn := pipes{must(h.process.StdoutPipe()), must(h.process.StdinPipe())}
	check(h.t, h.Do(h.process.Start))
	h.client = jsonrpc.NewClient(conn)
	h.must("New", h.cfg)
	h.must("Apply", h.wholeView())
}

func (h *host) wholeView() view.Change {
	l := h.lab
	all := view.Change{All: true, Config: h.place, Blocks: h.blocks, Used: l.used, Members: slices.Collect(maps.Values(l.members)),
		Frontends: slices.Collect(maps.Values(l.services)), Ports: slices.Collect(maps.Values(l.ports))}
	for _, peer := range l.hosts {
		all.Peers = append(all.Peers, peer.peer())
	}
	return all
}

func (h *host) peer() view.Peer {
	return view.Peer{Subnet: h.place.Subnet, Host: h.address, Key: h.key, Blocks: h.blocks}
}

func (h *host) kill() {
	if h.client != nil {
		_ = h.process.Process.Kill()
		_ = h.process.Wait()
		_ = h.client.Close()
		h.client = nil
	}
}

func (h *host) must(method string, argument any) {
	h.t.Helper()
	check(h.t, h.client.Call("Agent."+method, argument, new(int)))
}

func (h *host) problems() (text string) {
	check(h.t, h.client.Call("Agent.Problems", 0, &text))
	return text
}

func (h *host) awaitProblem(part string) {
	h.t.Helper()
	testenv.Until(h.t, h.name+" reports "+part, func() bool { return strings.Contains(h.problems(), part) })
}

func (h *host) awaitNoProblem() {
	h.t.Helper()
	testenv.Until(h.t, h.name+" has no problem", func() bool { return h.problems() == "" })
}

// tell passes a change to the agents that are up.
func (l *lab) tell(c view.Change) {
	l.Helper()
	for _, h := range l.hosts {
		if h.client != nil {
			c.Config, c.Blocks = h.place, h.blocks
			h.must("Apply", c)
		}
	}
}

// connect connects a new namespace, of which the masters learn nothing.
func (h *host) connect(e Endpoint) (*node, error) {
	n := h.lab.node(e.ID)
	e.Namespace = n.Path()
	var a Attachment
	if err := h.client.Call("Agent.Connect", e, &a); err != nil {
		return nil, err
	}
	h.records[e.ID] = a
	n.address = a.Address
	return n, nil
}

// task starts a task with a server on port 80. networks are separated by spaces.
func (h *host) task(name, tenant, networks string, ports ...Port) *node {
	h.t.Helper()
	n, err := h.connect(Endpoint{ID: name, Tenant: tenant, Networks: strings.Fields(networks), Ports: ports, Holder: "task " + name})
	check(h.t, err)
	m := view.Member{Address: n.address, Tenant: tenant, Networks: strings.Fields(networks)}
	h.lab.members[n.address] = m
	h.lab.tell(view.Change{Members: []view.Member{m}})
	n.serve(80)
	return n
}

// end disconnects a task, of which the masters learn nothing.
func (h *host) end(n *node) {
	h.t.Helper()
	h.must("Disconnect", n.name)
	delete(h.records, n.name)
}

func (l *lab) service(address string, backends ...*node) {
	l.Helper()
	f := view.Frontend{Address: ip(address)}
	for _, b := range backends {
		f.Backends = append(f.Backends, b.address)
	}
	l.services[f.Address] = f
	l.tell(view.Change{Frontends: []view.Frontend{f}})
}

// publish leads a TCP and a UDP port of all agents to port 80 of the backends.
func (l *lab) publish(number uint16, backends ...*node) {
	l.Helper()
	for _, udp := range []bool{false, true} {
		p := view.Port{PortID: view.PortID{Number: number, UDP: udp}, Holder: `service "web"`}
		for _, b := range backends {
			p.Backends = append(p.Backends, netip.AddrPortFrom(b.address, 80))
			_, p.Principal = request.SplitTenant(l.members[b.address].Tenant)
		}
		l.ports[p.PortID] = p
		l.tell(view.Change{Ports: []view.Port{p}})
	}
}

// serve answers connections and datagrams with "NAME sees CLIENT", and then echoes what a connection sends.
func (n *node) serve(port int) (stop func()) {
	var tcp net.Listener
	var udp net.PacketConn
	check(n.t, n.Do(func() (err error) {
		tcp = must(net.Listen("tcp4", fmt.Sprint(":", port)))
		udp, err = net.ListenPacket("udp4", fmt.Sprint(":", port))
		return err
	}))
	greeting := func(client net.Addr) []byte {
		return fmt.Appendf(nil, "%s sees %s\n", n.name, netip.MustParseAddrPort(client.String()).Addr())
	}
	go func() {
		for c, err := tcp.Accept(); err == nil; c, err = tcp.Accept() {
			go func() {
				defer c.Close()
				_, _ = c.Write(greeting(c.RemoteAddr()))
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	go func() {
		b := make([]byte, 2000)
		for size, client, err := udp.ReadFrom(b); err == nil; size, client, err = udp.ReadFrom(b) {
			n.mu.Lock()
			n.datagrams = append(n.datagrams, string(b[:size]))
			n.mu.Unlock()
			_, _ = udp.WriteTo(greeting(client), client)
		}
	}()
	stop = func() { _ = errors.Join(tcp.Close(), udp.Close()) }
	n.t.Cleanup(stop)
	return stop
}

// dial connects to an address. Port 80 is the default.
func (n *node) dial(network string, to any) (c net.Conn, err error) {
	address := fmt.Sprint(to)
	if !strings.Contains(address, ":") {
		address += ":80"
	}
	err = n.DoAs(n.uid, func() (err error) {
		c, err = net.DialTimeout(network, address, testenv.Timeout)
		return err
	})
	if err == nil {
		n.t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

func (n *node) String() string { return n.address.String() }

// ask returns a server's greeting, or "refused".
func ask(c net.Conn, patience time.Duration) string {
	var err error
	if _, udp := c.(*net.UDPConn); udp {
		_, err = c.Write([]byte("hello"))
	}
	b := make([]byte, 100)
	size := 0
	if err == nil {
		_ = c.SetReadDeadline(time.Now().Add(patience))
		size, err = c.Read(b)
	}
	return cmp.Or(strings.TrimSpace(string(b[:size])), failure(err))
}

func failure(err error) string {
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.EPERM) {
		return "refused"
	}
	return fmt.Sprint(err)
}

func (n *node) get(network string, to any) string {
	c, err := n.dial(network, to)
	if err != nil {
		return failure(err)
	}
	defer c.Close()
	return ask(c, testenv.Timeout)
}

// expect checks the answer over TCP and UDP.
func (n *node) expect(to any, format string, args ...any) {
	n.t.Helper()
	for _, network := range []string{"tcp", "udp"} {
		if got, want := n.get(network, to), fmt.Sprintf(format, args...); got != want {
			n.t.Errorf("%s to %v by %s: got %q, want %q", n.name, to, network, got, want)
		}
	}
}

// receives reports whether the server gets a word that send sends. The kernel delivers a packet between
// namespaces during the send, so the word has arrived before a later datagram, or never.
func (n *node) receives(send func(word []byte)) bool {
	word := fmt.Sprint("word ", time.Now().UnixNano())
	send([]byte(word))
	n.get("udp", "127.0.0.1")
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.datagrams, word)
}

// sends returns a function that sends a datagram.
func (n *node) sends(to any) func([]byte) {
	return func(word []byte) {
		if c, err := n.dial("udp", to); err == nil {
			_, _ = c.Write(word)
		}
	}
}

func (n *node) cannotReach(server *node, at any) {
	n.t.Helper()
	if server.receives(n.sends(at)) {
		n.t.Errorf("%s reaches %s at %v", n.name, server.name, at)
	}
}

// without kills the agent and deletes the rules with this comment, to show what they are for. The table must be unowned.
func (h *host) without(comment string) {
	h.t.Helper()
	h.kill()
	chain, found := "", false
	for line := range strings.Lines(h.sh("nft -a list table inet mezzo")) {
		words := strings.Fields(line)
		if len(words) > 1 && words[0] == "chain" {
			chain = words[1]
		}
		if strings.Contains(line, `comment "`+comment+`"`) {
			h.sh("nft delete rule inet mezzo %s handle %s", chain, words[len(words)-1])
			found = true
		}
	}
	if !found {
		h.t.Fatalf("no rule has the comment %q", comment)
	}
}

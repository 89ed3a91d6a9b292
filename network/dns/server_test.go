package dns

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	wire "github.com/miekg/dns"
	"google.golang.org/protobuf/proto"

	"mezzo/api/wire/routes"
	"mezzo/internal/testenv"
	"mezzo/network/dns/zone"
	"mezzo/network/view"
)

// The clients of the tests. All other addresses are unknown.
const (
	task      = "127.0.0.1"
	otherTask = "127.0.0.2"
	stranger  = "127.0.0.3" // a task of another tenant
	confined  = "127.0.0.4" // a task in an internal network
)

// manyTasks is the number of tasks behind the service "web". Their addresses exceed any UDP message.
const manyTasks = 200

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// names returns a view with the services db and web of the tenant "a".
func names() view.Change {
	address := func(text string) uint32 { return routes.Number(netip.MustParseAddr(text)) }
	part := &routes.Part{
		Version:  &routes.Version{Topic: &routes.Topic{Tenant: []byte("a"), Network: "mezzo"}},
		Services: []*routes.Service{{Name: "db", Address: address("10.127.0.2")}, {Name: "web", Address: address("10.127.0.3")}},
	}
	for i := range uint32(manyTasks) {
		e := &routes.Endpoint{
			Id: uint64(i), Owner: &routes.Owner{Id: fmt.Append(nil, i)}, Address: address("10.64.1.1") + i, Service: "web", Ready: true,
		}
		if i < 8 {
			e.Name, e.FrameworkName, e.Ports = "web", "marathon", []*routes.NamedPort{{Number: 80}}
		}
		part.Endpoints = append(part.Endpoints, e)
	}
	v := view.New()
	plan := &routes.Plan{Range: routes.NewPrefix(netip.MustParsePrefix("10.64.0.0/10"))}
	must(0, v.Apply(&routes.Update{Plan: plan, Used: []*routes.Prefix{plan.Range}, Parts: [][]byte{must(proto.Marshal(part))}}))
	return v.Take()
}

// listen opens the same free port for UDP and TCP on each of the addresses.
func listen(t testing.TB, ips ...string) (udp []net.PacketConn, tcp []net.Listener) {
	for port := "0"; len(tcp) < len(ips); {
		u, err := net.ListenPacket("udp", ips[len(tcp)]+":"+port)
		if err != nil {
			udp, tcp, port = nil, nil, "0"
			continue
		}
		t.Cleanup(func() { u.Close() })
		l, err := net.Listen("tcp", u.LocalAddr().String())
		if err != nil {
			udp, tcp, port = nil, nil, "0"
			continue
		}
		t.Cleanup(func() { l.Close() })
		udp, tcp = append(udp, u), append(tcp, l)
		_, port, _ = net.SplitHostPort(u.LocalAddr().String())
	}
	return udp, tcp
}

// site is a Server with two resolvers of a site, 127.0.0.53 and 127.0.0.54, and a silent one, 127.0.0.55.
// They answer every name in example.com with their own address.
type site struct {
	*Server
	t          testing.TB
	resolvConf string
	hanging    atomic.Int32 // queries for hang.example.com that have arrived
}

// newSite starts a site. If udp is nil, the Server gets a free port.
func newSite(t testing.TB, udp net.PacketConn, tcp net.Listener) *site {
	s := &site{t: t, resolvConf: filepath.Join(t.TempDir(), "resolv.conf")}
	us, ls := listen(t, "127.0.0.53", "127.0.0.54", "127.0.0.55")
	for i := range 2 {
		go func() { _ = (&wire.Server{PacketConn: us[i], Handler: wire.HandlerFunc(s.resolve)}).ActivateAndServe() }()
		go func() { _ = (&wire.Server{Listener: ls[i], Handler: wire.HandlerFunc(s.resolve)}).ActivateAndServe() }()
	}
	if udp == nil {
		u, l := listen(t, "127.0.0.1")
		udp, tcp = u[0], l[0]
	}
	client := func(addr netip.Addr) (zone.Client, bool) {
		tenant := map[string]string{task: "a", otherTask: "a", stranger: "b", confined: "a"}[addr.String()]
		return zone.Client{Tenant: tenant, Networks: []string{"mezzo"}, Address: addr, Confined: addr.String() == confined}, tenant != ""
	}
	s.Server = New(udp, tcp, Deps{Log: slog.New(slog.DiscardHandler), Client: client, ResolvConf: s.resolvConf})
	s.forwarder.port = us[0].LocalAddr().(*net.UDPAddr).AddrPort().Port()
	s.useResolvers("# a stub\nnameserver 127.0.0.53\noptions edns0\n")
	s.Apply(names())
	s.Serve()
	t.Cleanup(func() { s.Close() })
	return s
}

func (s *site) useResolvers(text string) { must(0, os.WriteFile(s.resolvConf, []byte(text), 0o644)) }

func (s *site) resolve(w wire.ResponseWriter, q *wire.Msg) {
	m, name, opt := new(wire.Msg).SetReply(q), q.Question[0].Name, q.IsEdns0()
	self := netip.MustParseAddrPort(w.LocalAddr().String()).Addr()
	switch {
	case name == "hang.example.com.":
		s.hanging.Add(1)
		return
	case opt != nil && len(opt.Option) > 0, name == "refused.example.com." && self.String() == "127.0.0.53":
		m.Rcode = wire.RcodeRefused
	case name == "old.example.com." && opt != nil:
		m.Rcode = wire.RcodeFormatError
	case name == "onhost.marathon.mesos.": // the site runs Mesos-DNS
		m.Answer = append(m.Answer, addressRecord(name, self))
	case name == "broken.marathon.mesos.":
		m.Rcode = wire.RcodeServerFailure
	case !strings.HasSuffix(name, ".example.com.") || strings.HasPrefix(name, "missing."):
		m.Rcode = wire.RcodeNameError
	case name == "big.example.com.":
		for i := range manyTasks {
			m.Answer = append(m.Answer, addressRecord(name, netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})))
		}
	case name == "forged.example.com.": // a response with another ID comes first
		forged := m.Copy()
		forged.Id++
		_ = w.WriteMsg(forged)
		fallthrough
	case q.Question[0].Qtype == wire.TypeA:
		m.Answer = append(m.Answer, addressRecord(name, self))
	}
	if opt != nil {
		m.SetEdns0(4096, false)
	}
	if w.LocalAddr().Network() == "udp" {
		m.Truncate(udpSize(q))
	}
	_ = w.WriteMsg(m)
}

// dial connects to the Server from an address.
func (s *site) dial(network, from string) *wire.Conn {
	d := net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(from)}}
	if network == "tcp" {
		d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(from)}
	}
	conn := must(d.Dial(network, s.udp.LocalAddr().String()))
	s.t.Cleanup(func() { conn.Close() })
	must(0, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
	return &wire.Conn{Conn: conn, UDPSize: wire.MaxMsgSize}
}

// ask returns the response to q and its size.
func (s *site) ask(network, from string, q *wire.Msg) (*wire.Msg, int) {
	conn := s.dial(network, from)
	defer conn.Close()
	must(0, conn.WriteMsg(q))
	packet, m := must(conn.ReadMsgHeader(nil)), new(wire.Msg)
	must(0, m.Unpack(packet))
	return m, len(packet)
}

func query(name string, kind uint16) *wire.Msg { return new(wire.Msg).SetQuestion(name, kind) }

// summary returns the code of a response, the data of its answers, and "+SOA" if it has an authority.
func summary(m *wire.Msg) string {
	text := wire.RcodeToString[m.Rcode]
	for _, rr := range m.Answer {
		text += " " + strings.TrimPrefix(rr.String(), rr.Header().String())
	}
	if len(m.Ns) > 0 {
		text += " +SOA"
	}
	return text
}

func TestResponses(t *testing.T) {
	s := newSite(t, nil, nil)
	s.SetMasters(netip.MustParseAddrPort("[2001:db8::1]:5050"), nil)
	with := func(q *wire.Msg, change func(*wire.Msg)) *wire.Msg { change(q); return q }
	for _, tt := range []struct {
		from string
		q    *wire.Msg
		want string
	}{
		{task, query("db.", wire.TypeA), "NOERROR 10.127.0.2"},
		{task, query("DB.Mezzo.Internal.", wire.TypeA), "NOERROR 10.127.0.2"},
		{task, query("db.", wire.TypeAAAA), "NOERROR"},
		{task, query("db.mezzo.internal.", wire.TypeAAAA), "NOERROR +SOA"},
		{task, query("db.mezzo.internal.", wire.TypeMX), "NOERROR +SOA"},
		{task, query("mesos.", wire.TypeA), "NOERROR +SOA"},
		{task, query("onhost.marathon.mesos.", wire.TypeA), "NOERROR 127.0.0.53"},
		{task, query("missing.marathon.mesos.", wire.TypeA), "NXDOMAIN +SOA"},
		{task, query("broken.marathon.mesos.", wire.TypeA), "NXDOMAIN +SOA"},
		{task, query("2.0.127.10.in-addr.arpa.", wire.TypePTR), "NOERROR db.mezzo.internal."},
		{task, query("leader.mesos.", wire.TypeAAAA), "NOERROR 2001:db8::1"},
		{task, query("_leader._tcp.mesos.", wire.TypeSRV), "NOERROR 0 1 5050 leader.mesos."},
		{stranger, query("db.mezzo.internal.", wire.TypeA), "NXDOMAIN +SOA"},
		{stranger, query("db.", wire.TypeA), "NXDOMAIN"},
		{confined, query("db.", wire.TypeA), "NOERROR 10.127.0.2"},
		{confined, query("db.example.com.", wire.TypeA), "SERVFAIL"},
		{confined, query("onhost.marathon.mesos.", wire.TypeA), "SERVFAIL"},

		{task, query("db.example.com.", wire.TypeA), "NOERROR 127.0.0.53"},
		{task, query("missing.example.com.", wire.TypeA), "NXDOMAIN"},
		{task, query("refused.example.com.", wire.TypeA), "SERVFAIL"},
		{task, query("old.example.com.", wire.TypeA), "NOERROR 127.0.0.53"},
		{task, query("forged.example.com.", wire.TypeA), "NOERROR 127.0.0.53"},
		{task, with(query("www.example.com.", wire.TypeA).SetEdns0(4096, false), func(q *wire.Msg) { // the resolver refuses options
			q.IsEdns0().Option = []wire.EDNS0{&wire.EDNS0_LOCAL{Code: wire.EDNS0LOCALSTART}}
		}), "NOERROR 127.0.0.53"},

		{task, query("example.com.", wire.TypeAXFR), "REFUSED"},
		{task, with(query("db.", wire.TypeA), func(q *wire.Msg) { q.Opcode = wire.OpcodeUpdate }), "NOTIMP"},
		{task, with(query("db.", wire.TypeA), func(q *wire.Msg) { q.Question = nil }), "FORMERR"},
		{task, with(query("db.", wire.TypeA).SetEdns0(4096, false), func(q *wire.Msg) {
			q.IsEdns0().Option = []wire.EDNS0{&wire.EDNS0_PADDING{Padding: make([]byte, maxUDPSize)}}
		}), "FORMERR"},
		{task, with(query("db.", wire.TypeA).SetEdns0(4096, false), func(q *wire.Msg) { q.IsEdns0().SetVersion(1) }), "BADSIG"}, // BADVERS
	} {
		for _, network := range []string{"udp", "tcp"} {
			m, _ := s.ask(network, tt.from, tt.q)
			if got := summary(m); got != tt.want || m.Id != tt.q.Id || !m.RecursionAvailable {
				t.Errorf("%s asks %v over %s: got %q, want %q\n%v", tt.from, tt.q.Question, network, got, tt.want, m)
			}
		}
	}

	if m, _ := s.ask("udp", "127.0.0.9", query("www.example.com.", wire.TypeA)); summary(m) != "REFUSED" {
		t.Errorf("a client that is no task got %s", summary(m))
	}
	first := make(map[string]bool)
	for range 3 {
		m, _ := s.ask("tcp", task, query("tasks.web.", wire.TypeA))
		first[m.Answer[0].String()] = true
	}
	if len(first) != 3 {
		t.Errorf("three responses began with only %v", first)
	}
}

// TestSizes checks truncation and EDNS, for a name of the cluster and for a forwarded one. The sizes come
// from RFC 1035 and RFC 6891.
func TestSizes(t *testing.T) {
	s := newSite(t, nil, nil)
	for _, name := range []string{"tasks.web.", "big.example.com."} {
		for offered, limit := range map[uint16]int{0: 512, 100: 512, 800: 800, 4096: maxUDPSize} {
			q := query(name, wire.TypeA)
			if offered > 0 {
				q.SetEdns0(offered, true)
			}
			m, size := s.ask("udp", task, q)
			if !m.Truncated || size > limit || size < limit-32 || len(m.Extra) != len(q.Extra) || offered > 0 && !m.IsEdns0().Do() {
				t.Errorf("%s with EDNS size %d: got %d bytes, truncated %v, additional %v", name, offered, size, m.Truncated, m.Extra)
			}
			if m, _ = s.ask("tcp", task, q); m.Truncated || len(m.Answer) != manyTasks || len(m.Extra) != len(q.Extra) {
				t.Errorf("%s over TCP: got %d records, truncated %v, additional %v", name, len(m.Answer), m.Truncated, m.Extra)
			}
		}
	}
	m, _ := s.ask("udp", task, query("_web._tcp.marathon.mesos.", wire.TypeSRV))
	if m.Truncated || len(m.Answer) != 8 || len(m.Extra) == 0 || len(m.Extra) == 8 {
		t.Errorf("want all SRV records, some of their addresses, and no truncation; got\n%v", m)
	}
}

// TestFollowsResolvConf checks that each query goes to the resolvers that the host has at that moment.
func TestFollowsResolvConf(t *testing.T) {
	s := newSite(t, nil, nil)
	for _, tt := range []struct{ file, name, want string }{
		{"nameserver 127.0.0.54", "www", "127.0.0.54"},
		{"", "www", "127.0.0.54"}, // it is being rewritten
		{"nameserver 127.0.0.55\nnameserver 127.0.0.53", "www", "127.0.0.53"},
		{"nameserver 127.0.0.53\nnameserver 127.0.0.54", "refused", "127.0.0.54"},
	} {
		s.useResolvers(tt.file)
		if m, _ := s.ask("udp", task, query(tt.name+".example.com.", wire.TypeA)); summary(m) != "NOERROR "+tt.want {
			t.Errorf("with %q: got %s, want %s", tt.file, summary(m), tt.want)
		}
	}
}

// TestGreedyTask checks that a task which uses up its forwards and connections leaves room for others.
func TestGreedyTask(t *testing.T) {
	s := newSite(t, nil, nil)
	busy := func(k kind) int64 {
		s.limits.mu.Lock()
		defer s.limits.mu.Unlock()
		return s.limits.ofAccounts[k].All()
	}
	conn := s.dial("udp", task)
	for i := range 2 * ceilings[forwards].task {
		must(0, conn.WriteMsg(query("hang.example.com.", wire.TypeA)))
		if i%32 == 31 { // wait until the server has read them
			s.ask("udp", task, query("db.", wire.TypeA))
		}
	}
	if n := busy(forwards); n > ceilings[forwards].task {
		t.Errorf("%d queries of one task are being forwarded", n)
	}
	testenv.Until(t, "queries reach the resolver", func() bool { return s.hanging.Load() > 0 })

	for range ceilings[connections].task {
		s.dial("tcp", task)
	}
	extra := s.dial("tcp", task)
	_ = extra.WriteMsg(query("db.", wire.TypeA)) // it may be closed already
	if m, err := extra.ReadMsg(); err == nil {
		t.Errorf("a connection beyond the limit got %v", m)
	}
	for _, network := range []string{"udp", "tcp"} {
		if m, _ := s.ask(network, otherTask, query("www.example.com.", wire.TypeA)); summary(m) != "NOERROR 127.0.0.53" {
			t.Errorf("another task got %s over %s", summary(m), network)
		}
	}
	s.Close()
	if n := busy(forwards) + busy(connections); n > 0 {
		t.Errorf("after Close, still counted: %d", n)
	}
}

// TestAccountsShare checks that many tasks in many roles get an account no more forwards, and that several greedy accounts
// leave some for the next.
func TestAccountsShare(t *testing.T) {
	var l limits
	task := uint32(0)
	for _, account := range []string{"a", "b", "c", "d", "e", "f"} {
		admitted := int64(0)
		for range ceilings[forwards].all {
			task++
			if _, ok := l.enter(forwards, client{zone.Client{Tenant: fmt.Sprint("role", task, " ", account)}, routes.Addr(task)}); ok {
				admitted++
			}
		}
		if admitted == 0 || admitted > ceilings[forwards].account {
			t.Errorf("account %s got %d", account, admitted)
		}
	}
}

// FuzzRespond checks that any packet gets no response, or a valid one that fits.
func FuzzRespond(f *testing.F) {
	for _, q := range []*wire.Msg{query("tasks.web.", wire.TypeANY).SetEdns0(900, true), query("_web._tcp.marathon.mesos.", wire.TypeSRV)} {
		packet := must(q.Pack())
		f.Add(packet)
		f.Add(packet[:headerSize+3])
	}
	s := New(nil, nil, Deps{})
	s.Apply(names())
	f.Fuzz(func(t *testing.T, packet []byte) {
		q, response := s.respond(client{Client: zone.Client{Tenant: "a", Networks: []string{"mezzo"}}}, true, packet, udpSize)
		if response == nil {
			return
		}
		var m wire.Msg
		encoded := encode(q, response, udpSize(q))
		if err := m.Unpack(encoded); err != nil || len(encoded) > udpSize(q) || !m.Response {
			t.Errorf("got %d bytes, error %v:\n%v", len(encoded), err, &m)
		}
	})
}

// newCostlySite returns a site that does not serve yet. The name "all" of its account greedy has 8,000 records.
func newCostlySite(t *testing.T) *site {
	part := &routes.Part{Version: &routes.Version{Topic: &routes.Topic{Tenant: []byte("role greedy"), Network: "mezzo"}}}
	for i := range uint32(8000) {
		part.Services = append(part.Services, &routes.Service{
			Name: fmt.Sprint("s", i), Address: routes.Number(netip.MustParseAddr("10.127.0.2")) + i,
			Networks: []*routes.Membership{{Network: "mezzo", Aliases: []string{"all"}}},
		})
	}
	v := view.New()
	plan := &routes.Plan{Range: routes.NewPrefix(netip.MustParsePrefix("10.64.0.0/10"))}
	must(0, v.Apply(&routes.Update{Plan: plan, Used: []*routes.Prefix{plan.Range}, Parts: [][]byte{must(proto.Marshal(part))}}))
	udp, tcp := listen(t, "127.0.0.1")
	s := &site{t: t, Server: New(udp[0], tcp[0], Deps{Client: func(addr netip.Addr) (zone.Client, bool) {
		tenant := map[string]string{task: "role greedy", stranger: "role modest"}[addr.String()]
		return zone.Client{Tenant: tenant, Networks: []string{"mezzo"}}, true
	}})}
	s.Apply(v.Take())
	return s
}

// TestCostOfOneAnswer checks that a repeated query costs little, however many records its name has.
func TestCostOfOneAnswer(t *testing.T) {
	s := newCostlySite(t)
	c, packet := client{Client: zone.Client{Tenant: "role greedy", Networks: []string{"mezzo"}}}, must(query("all.", wire.TypeA).Pack())
	var m *wire.Msg
	var before, after runtime.MemStats
	for range 2 {
		runtime.ReadMemStats(&before)
		_, m = s.respond(c, true, packet, udpSize)
		runtime.ReadMemStats(&after)
	}
	if n := after.TotalAlloc - before.TotalAlloc; n > 200<<10 || len(m.Answer) == 0 {
		t.Errorf("%d records have cost %d bytes", len(m.Answer), n)
	}
}

// TestSlowAccount checks that an account gets answers while another account, whose lookup hangs, keeps sending queries.
func TestSlowAccount(t *testing.T) {
	s := newCostlySite(t)
	s.Serve()
	defer s.Close()
	defer must(s.lookups.Enter(t.Context(), "greedy"))()
	conn := s.dial("udp", task)
	for i := range 1500 {
		must(0, conn.WriteMsg(query("all.", wire.TypeA)))
		if i%50 != 49 {
			continue
		}
		if m, _ := s.ask("udp", stranger, query("db.mezzo.internal.", wire.TypeA)); m.Rcode != wire.RcodeNameError {
			t.Fatalf("another account got %s", summary(m))
		}
	}
	s.backlog.mu.Lock()
	defer s.backlog.mu.Unlock()
	if n := len(s.backlog.byLane["greedy"].waiting); n == 0 || n > 1024 {
		t.Errorf("%d queries wait", n)
	}
}

// TestCostlyNames checks that an account whose names have thousands of records gets no more queries once it has used up
// its time, and that another account still does.
func TestCostlyNames(t *testing.T) {
	s := newCostlySite(t)
	s.limits.clock = func() time.Time { return time.Unix(1, 0) } // no account gets further time
	s.Serve()
	defer s.Close()

	conn, answers := s.dial("tcp", task), 0
	for ; answers < 1900 && conn.WriteMsg(query("all.", wire.TypeA)) == nil; answers++ {
		if _, err := conn.ReadMsgHeader(nil); err != nil {
			break
		}
	}
	if answers == 0 || answers == 1900 {
		t.Errorf("the greedy account got %d answers", answers)
	}
	if m, _ := s.ask("udp", stranger, query("db.mezzo.internal.", wire.TypeA)); m.Rcode != wire.RcodeNameError {
		t.Errorf("another account got %s", summary(m))
	}
}

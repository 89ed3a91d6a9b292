package proxy

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
	"mezzo/network/proxy/proxytest"
)

func (r *rig) logOf(s ingress.Site, q sites.LogQuery) []sites.LogEntry {
	q.Name = s.Name
	return r.apply(order{Log: &ingress.LogQuery{LogQuery: q, Principal: s.Principal}}).Log.Entries
}

func TestLog(t *testing.T) {
	for name, c := range map[string]struct {
		request, response, want string
		isError                 bool
	}{
		"secrets": {
			"GET https://u:secret@shop.test/a;id=secret?b=secret HTTP/1.1\nCookie: secret\nAuthorization: secret", "HTTP/1.1 204 OK\r\n\r\n",
			"GET /a 204 web.1 $", false,
		},
		"a forged line":  {"GET /%0a%1b[2J\xff HTTP/1.1", "HTTP/1.1 500 Oh\r\n\r\n", `GET /%0A%1B%5B2J%FF 500 web.1 $`, false},
		"a long path":    {"GET /" + strings.Repeat("a", 60_000) + " HTTP/1.1", "HTTP/1.1 204 OK\r\n\r\n", `GET /a{196}\.\.\. 204`, false},
		"no response":    {"POST / HTTP/1.1", "", "POST / 502 web.1 the backend has closed the connection without a response", true},
		"a bad response": {"GET / HTTP/1.1", "HTTP/1.1 200 OK\r\nSet-Cookie secret\r\n\r\n", "GET / 502 web.1 .*malformed MIME header", true},
		"half a response": {
			"GET / HTTP/1.1", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\na", "GET / 200 web.1 the backend has broken off its response", true,
		},
		"a fragment":    {"GET /a#token=secret HTTP/1.1", "HTTP/1.1 204 OK\r\n\r\n", "GET /a 204", false},
		"a bad upgrade": {"GET / HTTP/1.1\nConnection: upgrade\nUpgrade: \xff", "", "GET / 400  .*invalid protocol", false},
		"a bad request": {"CONNECT shop.test:22 HTTP/1.1", "", "CONNECT  400  the request's method", false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, trusting("headers:127.0.0.1"))
			b := r.backend(func(w http.ResponseWriter, _ *http.Request) {
				conn, _, _ := http.NewResponseController(w).Hijack()
				defer conn.Close()
				_, _ = io.WriteString(conn, c.response)
			})
			r.apply(order{Routes: map[string]Route{
				shop.Name: {Principal: shop.Principal, Backends: []netip.AddrPort{b}, Tasks: map[netip.AddrPort]string{b: "web.1"}},
			}})
			r.ask("", shop.Name, "GET "+healthPath+" HTTP/1.1\nHost: shop.test\n\n")
			r.ask("", shop.Name, c.request+"\nHost: shop.test\nX-Forwarded-For: 192.0.2.1\n\n")
			testenv.Until(t, "the request is logged", func() bool { return len(r.logOf(shop, sites.LogQuery{})) > 0 })
			all := r.logOf(shop, sites.LogQuery{})
			e := all[0]
			got := fmt.Sprintf("%s %s %s %d %s %s", e.Visitor, e.Method, e.Path, e.Status, e.Replica, e.Error)
			if !regexp.MustCompile("^192.0.2.1 "+c.want).MatchString(got) || strings.Contains(fmt.Sprint(all), "secret") {
				t.Errorf("got %q, want %q", got, c.want)
			}
			r.want(fmt.Sprint(len(all), len(r.logOf(shop, sites.LogQuery{Errors: true})) == 1), fmt.Sprint(1, c.isError))
		})
	}
}

// TestVisitorsFaultsAreNoErrors guards the errors of a site, which a visitor could otherwise push out of its log.
func TestVisitorsFaultsAreNoErrors(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		c := http.NewResponseController(w)
		_, _ = c.EnableFullDuplex(), c.Flush()
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	upload := r.dial(shop)
	r.want(must(send(upload, "POST / HTTP/1.1\nHost: shop.test\nTransfer-Encoding: chunked\n\n1\na\n")).Status, "200 OK")
	must(io.WriteString(upload, "no chunk\r\n"))

	v := dialHTTP2(r.secure)
	defer v.conn.Close()
	v.method = "G T"
	v.get(1)
	testenv.Until(t, "both requests are logged", func() bool { return len(r.logOf(shop, sites.LogQuery{})) == 2 })
	r.want(fmt.Sprint(r.logOf(shop, sites.LogQuery{Errors: true})), "[]")
}

func TestLogStaysWithItsTeam(t *testing.T) {
	r := newRig(t)
	// A browser may send one team's request over another team's connection.
	r.want(r.ask("", blog.Name, "GET /private HTTP/1.1\nHost: shop.test\n\n"), "421 421 Misdirected Request")
	testenv.Until(t, "the request is logged", func() bool { return len(r.logOf(shop, sites.LogQuery{})) == 1 })
	r.want(fmt.Sprint(r.logOf(blog, sites.LogQuery{})), "[]")

	taken := proxytest.Site(shop.Name, blog.Principal)
	r.want(fmt.Sprint(r.logOf(taken, sites.LogQuery{})), "[]") // the leader knows of the new owner before the proxy does
	r.apply(order{Table: proxytest.Table(taken)})
	r.want(fmt.Sprint(r.logOf(taken, sites.LogQuery{})), "[]")
	r.ask("", shop.Name, "GET / HTTP/1.1\nHost: shop.test\n\n")
	testenv.Until(t, "the new owner's request is logged", func() bool { return len(r.logOf(taken, sites.LogQuery{})) == 1 })
	r.want(fmt.Sprint(r.logOf(shop, sites.LogQuery{})), "[]")
}

func TestKeeperReadsLog(t *testing.T) {
	k := newKept(t)
	q := ingress.LogQuery{LogQuery: sites.LogQuery{Name: shop.Name}, Principal: shop.Principal}
	if _, err := k.ReadLog(t.Context(), q); !errors.Is(err, errs.Unavailable) {
		t.Errorf("without a process, got %v", err)
	}
	f := k.addFake(true)
	must(0, k.Store(proxytest.Table(shop)))
	k.round(t.Context())
	k.want(f.visitor.get("/"), "200 ok")
	done := make(chan time.Time)
	defer close(done)
	go func() {
		for t.Context().Err() == nil {
			k.awaitRound(t.Context(), done)
		}
	}()
	testenv.Until(t, "the request is logged", func() bool { return len(must(k.ReadLog(t.Context(), q)).Entries) == 1 })
}

// BenchmarkRequestLog reports the CPU time that the request log adds to a request. It runs two proxies, each in a copy of this program,
// and sends them requests in turn, so that a noisy machine disturbs both alike. Use -benchtime=20000x.
func BenchmarkRequestLog(b *testing.B) {
	const variable = "MEZZO_BENCH_PROXY"
	if text := os.Getenv(variable); text != "" {
		var o order
		must(0, json.Unmarshal([]byte(text), &o))
		s := newServer(newBudget(1<<30, 1<<20))
		s.apply(o)
		b.Fatal(s.serve(must(net.Listen("tcp", "127.0.0.1:0")), must(net.FileListener(os.NewFile(3, "listener")))))
	}
	r := newSerialRig(b)
	r.route(shop, r.backend(says("ok")))
	var visitors [2]visitor
	var clocks [2]int32
	for i, isOff := range []bool{true, false} {
		site, l := shop, must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
		site.Options.NoRequestLog = isOff
		child := exec.CommandContext(b.Context(), os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkRequestLog$")
		child.Env = append(os.Environ(), variable+"="+string(must(json.Marshal(order{Table: proxytest.Table(site), Routes: r.routes}))))
		child.ExtraFiles = []*os.File{must(l.File())}
		must(0, child.Start())
		b.Cleanup(func() { _, _, _ = child.Wait(), l.Close(), child.ExtraFiles[0].Close() })
		visitors[i] = (&rig{TB: b, secure: l.Addr().String()}).visitor(shop, false)
		clocks[i] = ^int32(child.Process.Pid)<<3 | 2 // as clock_getcpuclockid returns it
	}
	visitBoth := func() {
		for _, v := range visitors {
			r.want(v.get("/products/1234/reviews?page=2"), "200 ok")
		}
	}
	cpu := func(i int) float64 {
		var used unix.Timespec
		must(0, unix.ClockGettime(clocks[i], &used))
		return float64(used.Nano())
	}
	for range sites.MaxLogEntries { // a full log costs the garbage collector most
		visitBoth()
	}
	off, on := cpu(0), cpu(1)
	for b.Loop() {
		visitBoth()
	}
	off, on = cpu(0)-off, cpu(1)-on
	b.ReportMetric(off/float64(b.N), "cpu-ns/request")
	b.ReportMetric(100*(on-off)/off, "%-more-with-log")
}

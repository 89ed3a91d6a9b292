package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
	"mezzo/network/proxy/proxytest"
)

var shop, blog = proxytest.Site("shop.test", "team:shop"), proxytest.Site("blog.test", "team:blog")

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// rig is a server in this process, on ports of the loopback device.
type rig struct {
	testing.TB
	*server
	plain, secure string
	routes        map[string]Route
}

func newRig(t *testing.T, adjust ...func(*server)) *rig {
	t.Parallel()
	return newSerialRig(t, adjust...)
}

func newSerialRig(t testing.TB, adjust ...func(*server)) *rig {
	plain, secure := must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))
	r := &rig{t, newServer(newBudget(1<<40, 1<<20)), plain.Addr().String(), secure.Addr().String(), map[string]Route{}}
	for _, f := range adjust {
		f(r.server)
	}
	r.apply(order{Table: proxytest.Table(shop, blog)})
	go func() { _ = r.serve(plain, secure) }()
	t.Cleanup(func() { _, _ = plain.Close(), secure.Close() })
	return r
}

func (r *rig) backend(h http.HandlerFunc) netip.AddrPort {
	s := httptest.NewServer(h)
	r.Cleanup(func() {
		for _, c := range r.budget.all() {
			c.abort()
		}
		s.Close()
	})
	return netip.MustParseAddrPort(s.Listener.Addr().String())
}

func says(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, text, string(body))
	}
}

// echo switches to the protocol that the request asks for, and repeats what it gets.
func echo(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		fmt.Fprint(w, "no upgrade")
		return
	}
	c, _, _ := http.NewResponseController(w).Hijack()
	defer c.Close()
	fmt.Fprintf(c, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
	_, _ = io.Copy(c, c)
}

// unlistening returns a bound port that refuses connections, and its socket.
func (r *rig) unlistening() (netip.AddrPort, int) {
	fd := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	r.Cleanup(func() { _ = unix.Close(fd) })
	must(0, unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(portOf(fd))), fd
}

func (r *rig) route(s ingress.Site, backends ...netip.AddrPort) {
	r.routes[s.Name] = Route{Principal: s.Principal, Backends: backends}
	r.apply(order{Routes: maps.Clone(r.routes)})
}

type visitor struct {
	*http.Client
	site string
}

func (r *rig) visitor(s ingress.Site, http2 bool) visitor {
	t := &http.Transport{TLSClientConfig: proxytest.Trusting(s), ForceAttemptHTTP2: http2, DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", r.secure) }}
	r.Cleanup(t.CloseIdleConnections)
	return visitor{&http.Client{Transport: t, Timeout: testenv.Timeout}, "https://" + s.Name}
}

func (v visitor) get(path string) string     { return summary(v.Get(v.site + path)) }
func (v visitor) post(body io.Reader) string { return summary(v.Post(v.site, "text/plain", body)) }

func summary(r *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(fmt.Sprint(r.StatusCode, " ", r.Header.Get("Location"), string(body)))
}

func (r *rig) want(got, want string) {
	r.Helper()
	if got != want {
		r.Errorf("got %q, want %q", got, want)
	}
}

// dial opens a connection to port 443 for a site, or to port 80 for the zero Site.
func (r *rig) dial(s ingress.Site) (c net.Conn) {
	if s.Name == "" {
		c = must(net.Dial("tcp", r.plain))
	} else {
		c = must(tls.Dial("tcp", r.secure, proxytest.Trusting(s)))
	}
	r.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(testenv.Timeout))
	return c
}

// send sends a request whose lines end in \n.
func send(c net.Conn, request string) (*http.Response, error) {
	_, _ = io.WriteString(c, strings.ReplaceAll(request, "\n", "\r\n"))
	return http.ReadResponse(bufio.NewReader(c), nil)
}

func (r *rig) webSocket(s ingress.Site) net.Conn {
	r.Helper()
	c := r.dial(s)
	r.want(must(send(c, "GET / HTTP/1.1\nHost: "+s.Name+"\nConnection: Upgrade\nUpgrade: websocket\n\n")).Status, "101 OK")
	return c
}

func echoes(c net.Conn) bool {
	_, _ = c.Write([]byte("x"))
	_, err := c.Read(make([]byte, 1))
	return err == nil
}

func TestNamesAndRedirects(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host, r.RequestURI) }))
	var none ingress.Site
	for _, c := range []struct {
		via                ingress.Site
		target, host, want string
	}{
		{shop, "GET /a%2Fb//c?x=1;y=%zz", "shop.test", "200 shop.test/a%2Fb//c?x=1;y=%zz"},
		{shop, "GET /", "Shop.TEST.:8443", "200 Shop.TEST.:8443/"},
		{shop, "GET /", "shop.test:evil.test", "421 421 Misdirected Request"},
		{shop, "GET /", "blog.test", "421 421 Misdirected Request"},
		{shop, "GET https://blog.test/", "shop.test", "421 421 Misdirected Request"},
		{shop, "GET http://shop.test/a", "blog.test", "200 shop.test/a"},
		{shop, "CONNECT shop.test:22", "shop.test", "400 400 Bad Request"},
		{shop, "GET " + challengePath + "a", "shop.test", "200 a.thumb"},
		{blog, "GET /", "blog.test", "503 503 Service Unavailable"},
		{none, "POST //evil.test/?a=b", "shop.test:80", "308 https://shop.test//evil.test/?a=b308 Permanent Redirect"},
		{none, "GET x:.evil.test", "shop.test", "400 400 Bad Request"},
		{none, "GET /", "evil.test", "404 404 Not Found"},
		{none, "GET " + challengePath + "aZ0_-", "blog.test", "200 aZ0_-.thumb"},
		{none, "GET " + challengePath + "aZ0_-", "evil.test", "404 404 Not Found"},
		{none, "GET " + challengePath + "%3Cb%3E", "blog.test", "308 https://blog.test" + challengePath + "%3Cb%3E308 Permanent Redirect"},
	} {
		r.want(summary(send(r.dial(c.via), c.target+" HTTP/1.1\nHost: "+c.host+"\n\n")), c.want)
	}
	r.apply(order{Table: proxytest.Table(ingress.Site{Name: "new.test"}, ingress.Site{Name: "bad.test", Chain: "x", Key: "y"}, shop)})
	for _, name := range []string{"evil.test", "new.test", "bad.test"} {
		_, err := tls.Dial("tcp", r.secure, &tls.Config{ServerName: name, InsecureSkipVerify: true})
		r.want(fmt.Sprint(err), "remote error: tls: unrecognized name")
	}
	resuming := proxytest.Trusting(shop)
	resuming.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	for _, resumed := range []string{"false", "true"} {
		c := must(tls.Dial("tcp", r.secure, resuming))
		r.want(summary(send(c, "GET / HTTP/1.1\nHost: shop.test\n\n"))+fmt.Sprint(c.ConnectionState().DidResume), "200 shop.test/"+resumed)
		_ = c.Close()
	}
}

func TestVisitorCannotForgeItsAddress(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, r.Header, r.Trailer)
	}))
	request := "POST / HTTP/1.1\nHost: shop.test\nX_Api_Key: kept\nTransfer-Encoding: chunked\nTrailer: X-Real-IP\n" +
		"Connection: X-Forwarded-For, X-Real-IP, Upgrade, HTTP2-Settings\nUpgrade: h2c\nHTTP2-Settings: a\n"
	for name := range strings.FieldsSeq("X-Forwarded-For x_forwarded_for X.Forwarded.For X-Forwarded-Proto X_Forwarded_Host X-Forwarded-Port " +
		"X-Forwarded-Prefix-And-So-On Forwarded X-Real-IP X_REAL_IP Client-IP True-Client-IP X-Cluster-Client-IP Proxy") {
		request += name + ": forged\n"
	}
	r.want(summary(send(r.dial(shop), request+"\n1\na\n0\nX-Real-IP: forged\n\n")), "200 map[X-Forwarded-For:[127.0.0.1] "+
		"X-Forwarded-Host:[shop.test] X-Forwarded-Proto:[https] X-Real-Ip:[127.0.0.1] X_api_key:[kept]] map[]")
}

// TestStreams has a backend that answers each line of an upload at once, so it fails if either direction is buffered.
func TestStreams(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		w.Header().Set("Content-Type", "text/event-stream")
		_ = control.Flush()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); _ = control.Flush() {
			fmt.Fprintln(w, "data:", lines.Text())
		}
	}))
	for proto, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2.0": true} {
		body, upload := io.Pipe()
		go fmt.Fprintln(upload, 0)
		response := must(r.visitor(shop, http2).Post("https://shop.test", "text/plain", body))
		r.want(response.Proto, proto)
		events := bufio.NewReader(response.Body)
		for i := range 3 {
			r.want(must(events.ReadString('\n')), fmt.Sprintln("data:", i))
			fmt.Fprintln(upload, i+1)
		}
		_ = upload.Close()
		r.want(string(must(io.ReadAll(events))), "data: 3\n")
	}
}

func TestUploadEndsOnlyWithoutProgress(t *testing.T) {
	const stall = 100 * time.Millisecond
	r := newRig(t, func(s *server) { s.stall = stall })
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			<-time.After(3 * stall) // waiting for the backend is no stall
		}
	}))
	for _, http2 := range []bool{false, true} {
		v := r.visitor(shop, http2)
		// A loaded machine can cause a real stall.
		testenv.Until(t, "a slow upload succeeds", func() bool {
			body, upload := io.Pipe()
			go func() {
				defer upload.Close()
				for range 30 {
					<-time.After(stall / 10)
					_, _ = upload.Write(make([]byte, 100<<10))
				}
			}()
			return v.post(body) == "200"
		})
	}
	_, err := send(r.dial(shop), "POST / HTTP/1.1\nHost: shop.test\nContent-Length: 9\n\nhalf")
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a stalled upload has not been ended: %v", err)
	}
	body, upload := io.Pipe()
	defer upload.Close()
	r.want(r.visitor(shop, true).post(body), "400 400 Bad Request")
}

func TestWithdrawnBackend(t *testing.T) {
	r := newRig(t)
	arrived, finish := make(chan bool), make(chan bool)
	old, next := r.backend(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			arrived <- true
			<-finish
		}
		fmt.Fprint(w, "old")
	}), r.backend(says("new"))
	r.route(shop, old, next)
	v := r.visitor(shop, true)
	r.want(fmt.Sprint(slices.Sorted(slices.Values([]string{v.get("/"), v.get("/")}))), "[200 new 200 old]")

	r.route(shop, old)
	running := make(chan string)
	go func() { running <- v.get("/slow") }()
	<-arrived
	r.want(v.get("/"), "200 old") // this leaves an idle connection
	r.route(shop, next)
	r.want(v.get("/")+v.get("/"), "200 new200 new")
	close(finish)
	r.want(<-running, "200 old")
}

func TestRetries(t *testing.T) {
	r := newRig(t)
	refusing, _ := r.unlistening()
	silent, fd := r.unlistening() // once its backlog is full, it drops packets as a dead machine does
	must(0, unix.Listen(fd, 0))
	defer must(net.Dial("tcp", silent.String())).Close()
	var crashes atomic.Int32
	crashing, good := r.backend(func(http.ResponseWriter, *http.Request) {
		crashes.Add(1)
		panic(http.ErrAbortHandler)
	}), r.backend(says("got "))
	v := r.visitor(shop, false)

	r.route(shop, good, refusing, silent)
	for range 3 {
		r.want(v.post(strings.NewReader("all")), "200 got all")
	}
	r.route(shop, good, crashing)
	r.want(v.get("/")+v.get("/"), "200 got200 got")
	r.want(fmt.Sprint(r.avoided(shop)), fmt.Sprint([]netip.AddrPort{crashing}))
	r.route(shop, good) // the proxy forgets the crashes
	r.route(shop, good, crashing)
	crashes.Store(0)
	answers := []string{v.post(nil), v.post(nil)}
	slices.Sort(answers)
	r.want(fmt.Sprint(answers, crashes.Load()), "[200 got 502 502 Bad Gateway] 1") // a POST must not run twice
	r.route(shop, refusing)
	r.want(v.get("/"), "502 502 Bad Gateway")
}

// avoided returns the backends of a site that the proxy has ever avoided. Unlike isAvoided, that does not depend on the time.
func (r *rig) avoided(s ingress.Site) (all []netip.AddrPort) {
	for _, b := range r.table.Load().sites[s.Name].backends {
		if b.avoidUntil.Load() != 0 {
			all = append(all, netip.MustParseAddrPort(b.address))
		}
	}
	return all
}

// TestVisitorCannotSteerTraffic sends requests on which every replica drops the connection.
func TestVisitorCannotSteerTraffic(t *testing.T) {
	r := newRig(t)
	drop := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	r.route(shop, r.backend(drop), r.backend(drop))
	v := r.visitor(shop, false)
	r.want(v.post(nil), "502 502 Bad Gateway")
	r.want(v.get("/"), "502 502 Bad Gateway")
	r.want(fmt.Sprint(r.avoided(shop)), "[]")
}

func TestBrokenUploadIsNotTheBackendsFault(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(says("got ")))
	request := "POST / HTTP/1.1\nHost: shop.test\nTransfer-Encoding: chunked\n\n1\na\nno chunk\n"
	r.want(summary(send(r.dial(shop), request)), "400 400 Bad Request")
	r.want(fmt.Sprint(r.avoided(shop)), "[]")
}

func TestHostileBackend(t *testing.T) {
	r := newRig(t)
	responses := map[string]string{
		"/odd": "HTTP/1.1 567 X\r\nContent-Length: 6\r\n\r\n<html>", "/zero": "HTTP/1.1 000 X\r\n\r\n", "/high": "HTTP/1.1 999 X\r\n\r\n",
		"/upgrade": "HTTP/1.1 101 X\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", "/cut": "HTTP/1.1 200 X\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n",
		"/huge": "HTTP/1.1 200 X\r\n" + strings.Repeat("A: b\r\n", maxHeaderBytes/4) + "\r\n",
	}
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		_, _ = io.WriteString(c, responses[r.URL.Path])
	}))
	v := r.visitor(shop, false)
	odd := must(v.Get(v.site + "/odd"))
	r.want(odd.Header.Get("Content-Type")+summary(odd, nil), "567 <html>")
	for _, path := range []string{"/zero", "/high", "/upgrade", "/huge"} {
		r.want(v.get(path), "502 502 Bad Gateway")
	}
	r.want(v.get("/cut"), "unexpected EOF")
	r.want(fmt.Sprint(r.apply(order{}).Requests), fmt.Sprint(map[string]sites.Requests{shop.Name: {200: 1, 500: 1, 502: 4}}))
}

func TestChangesAffectOnlyTheirSite(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(echo))
	r.route(blog, r.backend(echo))
	ofShop, ofBlog := r.webSocket(shop), r.webSocket(blog)

	renewed := proxytest.Site(blog.Name, blog.Principal)
	r.apply(order{Table: proxytest.Table(shop, renewed)})
	r.route(blog, r.backend(echo))
	r.want(r.visitor(renewed, true).get("/"), "200 no upgrade")
	r.want(fmt.Sprint(echoes(ofShop), echoes(ofBlog)), "true true")

	taken := proxytest.Site(blog.Name, "team:next")
	r.apply(order{Table: proxytest.Table(shop, taken)})
	r.want(r.visitor(taken, true).get("/"), "503 503 Service Unavailable") // the route is still that of the old owner
	r.want(fmt.Sprint(echoes(ofShop), echoes(ofBlog)), "true false")

	r.apply(order{Table: proxytest.Table(taken)})
	r.want(fmt.Sprint(echoes(ofShop)), "false")
}

func TestDrainEndsConnectionsAfterTheirResponse(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(says("ok")))
	r.draining.Store(true)
	for _, http2 := range []bool{false, true} {
		r.want(r.visitor(shop, http2).get("/"), "200 ok")
		testenv.Until(t, "the connection has ended", func() bool { return r.budget.charged() == 0 })
	}
}

// TestOneSiteCannotStarveAnother floods a small budget in each way, while another team has a WebSocket and gets new visitors.
func TestOneSiteCannotStarveAnother(t *testing.T) {
	const limit, flood = 4 << 20, 100
	const head = "GET /slow HTTP/1.1\r\nHost: shop.test\r\n"
	// Package http refuses more than 500 fields at once, and a refused connection takes nothing from the budget.
	fields, endless := strings.Repeat("a: "+strings.Repeat("x", 25)+"\r\n", 400), make([]byte, 8<<20)
	for name, attack := range map[string]func(*rig, visitor){
		"before the handshake": func(r *rig, _ visitor) {
			c := must(net.Dial("tcp", r.secure))
			r.Cleanup(func() { _ = c.Close() })
		},
		"port 80":           func(r *rig, _ visitor) { fmt.Fprint(r.dial(ingress.Site{}), head) },
		"unfinished header": func(r *rig, _ visitor) { fmt.Fprint(r.dial(shop), head, fields) },
		"slow backend":      func(r *rig, _ visitor) { fmt.Fprint(r.dial(shop), head, "\r\n") },
		"slow reader":       func(r *rig, _ visitor) { fmt.Fprint(r.dial(shop), "GET /endless HTTP/1.1\r\nHost: shop.test\r\n\r\n") },
		"HTTP/2 streams":    func(_ *rig, v visitor) { go v.get("/slow") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, limitCharges(limit))
			r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/endless" {
					_, _ = w.Write(endless)
				}
				if r.URL.Path != "/" {
					<-r.Context().Done()
				}
			}))
			r.route(blog, r.backend(echo))
			socket, attacker := r.webSocket(blog), r.visitor(shop, true)
			r.want(attacker.get("/"), "200")
			for i := range flood {
				func() {
					defer func() { _ = recover() }() // the proxy may reset the attacker's handshake
					attack(r, attacker)
				}()
				if i%20 == 19 {
					r.want(summary(send(r.dial(blog), "GET / HTTP/1.1\nHost: blog.test\nConnection: close\n\n")), "200 no upgrade")
				}
			}
			testenv.Until(t, "the flood is within the budget", func() bool { return r.budget.evicted.Load() > 0 && r.budget.charged() <= limit })
			r.want(fmt.Sprint(echoes(socket)), "true")
		})
	}
}

// TestHeadersAreCharged checks the headers that take far more memory than bytes, while they are still incomplete.
func TestHeadersAreCharged(t *testing.T) {
	r := newRig(t)
	fields := strings.Repeat("a:\r\n", 10_000)
	r.route(shop, r.backend(func(w http.ResponseWriter, _ *http.Request) {
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		fmt.Fprint(c, "HTTP/1.1 200 OK\r\n", fields)
		_, _ = io.Copy(io.Discard, c)
	}))
	for whose, rest := range map[string]string{"visitor": "a: " + strings.Repeat("a", 40_000), "backend": "\r\n"} {
		c := r.dial(shop)
		fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: shop.test\r\n", rest)
		testenv.Until(t, "the header of the "+whose+" is charged", func() bool { return r.budget.charged() > 600_000 })
		_ = c.Close()
		testenv.Until(t, "all is refunded", func() bool { return r.budget.charged() == 0 })
	}
	r.want(summary(send(r.dial(shop), "GET / HTTP/1.1\nHost: shop.test\nA: "+strings.Repeat("a", 2*maxHeaderBytes)+"\n\n")),
		"431 431 Request Header Fields Too Large")
}

func TestTableIsBounded(t *testing.T) {
	k := NewKeeper(Config{Dir: t.TempDir()})
	for _, table := range []*ingress.Table{
		{Sites: []ingress.Site{shop}}, {Version: "1", Thumbprint: "<b>"}, proxytest.Table(ingress.Site{}),
		proxytest.Table(slices.Repeat([]ingress.Site{shop}, sites.MaxPerCluster+1)...),
		proxytest.Table(ingress.Site{Name: "a", Key: strings.Repeat("k", ingress.MaxChainBytes+1)}),
	} {
		if err := k.Store(table); !errors.Is(err, errs.Invalid) || k.HasSites() {
			t.Errorf("got %v", err)
		}
	}
}

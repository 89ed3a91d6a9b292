package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
	"mezzo/network/proxy/proxytest"
)

// TestOnlyWebSocketsUpgrade uses a backend that accepts any upgrade. After one to HTTP/2, a visitor could forge the proxy's headers.
func TestOnlyWebSocketsUpgrade(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(echo))
	for protocol, want := range map[string]int{"WebSocket": 101, "h2c": 200, "websocket, h2c": 200, "h2c, websocket": 200, "TLS/1.0": 200} {
		c := r.dial(shop)
		response := must(send(c, "GET / HTTP/1.1\nHost: shop.test\nConnection: Upgrade\nUpgrade: "+protocol+"\n\n"))
		r.want(fmt.Sprint(protocol, ": ", response.StatusCode), fmt.Sprint(protocol, ": ", want))
	}
}

func TestBackendGetsOnlyTheVisitorsFields(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		for _, name := range []string{"Idempotency-Key", "Expect", "Connection", "Accept-Encoding", "Prox-", "X-Client-Ips"} {
			fmt.Fprint(w, r.Header[name])
		}
	}))
	const head = "GET / HTTP/1.1\nHost: shop.test\n"
	r.want(summary(send(r.dial(shop), head+"Connection: Upgrade\nUpgrade: h2c\nExpect: 100-continue\n\n")), "200 [][][][][][]")
	r.want(summary(send(r.dial(shop), head+"Idempotency-Key: a\nX-Client-IPs: b\n\n")), "200 [a][][][][][b]")
}

func TestBackendCannotUpgradeUnasked(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		fmt.Fprintf(c, "HTTP/1.1 %s X\r\nContent-Length: 0\r\n\r\n", r.URL.Path[1:])
	}))
	const upgrade = "Connection: Upgrade\nUpgrade: websocket\n"
	for request, want := range map[string]int{"/101": 502, "/599": 599, "/600": 502, "/600" + upgrade: 502} {
		response := must(send(r.dial(shop), "GET "+request[:4]+" HTTP/1.1\nHost: shop.test\n"+request[4:]+"\n"))
		r.want(fmt.Sprint(request, ": ", response.StatusCode), fmt.Sprint(request, ": ", want))
	}
}

// TestFailedUpgradeEndsItsConnection has a backend that switches to another protocol than the visitor has asked for.
func TestFailedUpgradeEndsItsConnection(t *testing.T) {
	r := newRig(t)
	var ended atomic.Bool
	r.route(shop, r.backend(func(w http.ResponseWriter, _ *http.Request) {
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		fmt.Fprint(c, "HTTP/1.1 101 X\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
		_, _ = io.Copy(io.Discard, c)
		ended.Store(true)
	}))
	request := "GET / HTTP/1.1\nHost: shop.test\nConnection: Upgrade\nUpgrade: websocket\n\n"
	r.want(must(send(r.dial(shop), request)).Status, "502 Bad Gateway")
	testenv.Until(t, "the backend's connection has ended", ended.Load)
}

// TestKeepAlive checks that an HTTP/1 connection ends only if the rest of a body would block it.
func TestKeepAlive(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(says("got ")))
	c := r.dial(shop)
	for _, request := range []string{"POST / HTTP/1.1\nHost: shop.test\nContent-Length: 3\n\nall", "GET / HTTP/1.1\nHost: shop.test\n\n"} {
		response := must(send(c, request))
		r.want(fmt.Sprint(response.Close, " ", summary(response, nil)[:7]), "false 200 got")
	}
	response := must(send(r.dial(blog), "POST / HTTP/1.1\nHost: blog.test\nContent-Length: 9\n\nhalf"))
	r.want(fmt.Sprint(response.Close, " ", response.Status), "true 503 Service Unavailable")
	r.want(response.Header.Get("Content-Type")+", "+response.Header.Get("X-Content-Type-Options"), "text/plain; charset=utf-8, nosniff")
}

// TestVisitorLeaves checks that a visitor who gives up neither counts as a failure, nor sends the request to another replica.
func TestVisitorLeaves(t *testing.T) {
	r := newRig(t)
	var arrived atomic.Int32
	ctx, leave := context.WithCancel(t.Context())
	hang := func(_ http.ResponseWriter, r *http.Request) {
		arrived.Add(1)
		leave()
		<-r.Context().Done()
	}
	r.route(shop, r.backend(hang), r.backend(hang))
	r.want(summary(r.visitor(shop, true).Do(must(http.NewRequestWithContext(ctx, http.MethodGet, "https://shop.test", nil)))),
		`Get "https://shop.test": context canceled`)
	testenv.Until(t, "the request is counted", func() bool { return len(r.apply(order{}).Requests) > 0 })
	r.want(fmt.Sprint(r.apply(order{}).Requests[shop.Name], arrived.Load(), r.avoided(shop)), fmt.Sprint(sites.Requests{499: 1}, " 1 []"))
}

func TestAttemptsAreBounded(t *testing.T) {
	r := newRig(t)
	var attempts atomic.Int32
	var backends []netip.AddrPort
	for range maxAttempts + 1 {
		backends = append(backends, r.backend(func(http.ResponseWriter, *http.Request) {
			attempts.Add(1)
			panic(http.ErrAbortHandler)
		}))
	}
	for _, n := range []int{2, maxAttempts + 1} {
		attempts.Store(0)
		r.route(shop, backends[:n]...)
		r.want(fmt.Sprint(r.visitor(shop, false).get("/"), attempts.Load()), fmt.Sprint("502 502 Bad Gateway", min(n, maxAttempts)))
	}
	attempts.Store(0)
	withBody := "GET / HTTP/1.1\nHost: shop.test\nContent-Length: 1\n\na" // The first attempt has used the body up.
	r.want(fmt.Sprint(summary(send(r.dial(shop), withBody)), attempts.Load()), "502 502 Bad Gateway1")
}

func TestRefusingBackendIsAvoided(t *testing.T) {
	r := newRig(t)
	refusing, _ := r.unlistening()
	r.route(shop, refusing)
	r.want(r.visitor(shop, false).get("/"), "502 502 Bad Gateway")
	r.route(shop, refusing, r.backend(says("ok"))) // A change of the route does not forget it.
	r.want(fmt.Sprint(r.avoided(shop)), fmt.Sprint([]netip.AddrPort{refusing}))
}

func TestPickOrder(t *testing.T) {
	a, b, c := &backend{address: "a"}, &backend{address: "b"}, &backend{address: "c"}
	b.avoidUntil.Store(1 << 62)
	s := &site{backends: []*backend{a, b, c}}
	var got []string
	for _, tried := range [][]*backend{nil, nil, nil, {a}, {a, c}, {a, b}, {a, b, c}} {
		if picked, isLast := s.pick(tried, nil); picked != nil {
			got = append(got, fmt.Sprint(picked.address, " ", isLast))
		}
	}
	if want := []string{"c false", "a false", "c false", "c false", "b true", "c true"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestPatientTransport checks which requests get connections that survive a backend that does not read for a while.
func TestPatientTransport(t *testing.T) {
	var isPatient atomic.Bool
	r := newRig(t, func(s *server) {
		dial := s.patient.DialContext
		s.patient.DisableKeepAlives = true
		s.patient.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			isPatient.Store(true)
			return dial(ctx, network, address)
		}
	})
	r.route(shop, r.backend(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	sized := func(n int) string { return fmt.Sprintf("Content-Length: %d\n\n%s", n, strings.Repeat("a", n)) }
	for rest, want := range map[string]bool{
		"\n": false, sized(smallBodyBytes): false, sized(smallBodyBytes + 1): true,
		"Transfer-Encoding: chunked\n\n0\n\n": true, "Connection: Upgrade\nUpgrade: websocket\n\n": true,
	} {
		r.want(summary(send(r.dial(shop), "POST / HTTP/1.1\nHost: shop.test\n"+rest)), "200")
		r.want(fmt.Sprintf("%.30q: %t", rest, isPatient.Swap(false)), fmt.Sprintf("%.30q: %t", rest, want))
	}
}

// TestTargets checks the targets that HTTP/1.1 can't carry. Only HTTP/2 can bring one with a space.
func TestTargets(t *testing.T) {
	for line, want := range map[string]bool{"GET /a": true, "OPTIONS *": true, "GET *": false, "OPTIONS x:y": false, "CONNECT /a": false} {
		if r := must(http.ReadRequest(bufio.NewReader(strings.NewReader(line + " HTTP/1.1\r\n\r\n")))); hasValidTarget(r) != want {
			t.Errorf("%s: got %t", line, !want)
		}
	}
	r := must(http.NewRequest(http.MethodGet, "/a", nil))
	r.RequestURI = "/a?b HTTP/1.1"
	if hasValidTarget(r) {
		t.Error("a target with a space is valid")
	}
}

func TestCertificateChanges(t *testing.T) {
	r := newRig(t)
	handshake := func(listed ingress.Site) string {
		r.apply(order{Table: proxytest.Table(listed)})
		c, err := tls.Dial("tcp", r.secure, proxytest.Trusting(shop))
		if err == nil {
			_ = c.Close()
		}
		return fmt.Sprint(err)
	}
	damaged, without := shop, ingress.Site{Name: shop.Name, Principal: shop.Principal}
	damaged.Key = blog.Key
	r.want(handshake(damaged), "<nil>")
	r.want(handshake(without), "remote error: tls: unrecognized name")
	r.want(handshake(shop), "<nil>")
}

func TestChallengeNeedsAnAccount(t *testing.T) {
	r := newRig(t)
	r.apply(order{Table: &ingress.Table{Version: "1", Sites: []ingress.Site{shop}}})
	r.route(shop, r.backend(says("its own answer")))
	r.want(r.visitor(shop, false).get(challengePath+"a"), "200 its own answer")
}

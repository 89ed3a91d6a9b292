package proxy

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
	"mezzo/network/proxy/proxytest"
)

// rawVisitor speaks HTTP/2 to the shop, frame by frame. Its flow-control windows start at 0, so it gets no response's body.
type rawVisitor struct {
	*http2.Framer
	conn    net.Conn
	method  string
	block   bytes.Buffer
	encoder *hpack.Encoder // writes to block
}

func dialHTTP2(address string) *rawVisitor {
	config := proxytest.Trusting(shop)
	config.NextProtos = []string{"h2"}
	c := must(tls.Dial("tcp", address, config))
	_ = c.SetDeadline(time.Now().Add(testenv.Timeout))
	v := &rawVisitor{Framer: http2.NewFramer(c, c), conn: c, method: http.MethodGet}
	v.encoder = hpack.NewEncoder(&v.block)
	must(io.WriteString(c, http2.ClientPreface))
	must(0, v.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}))
	return v
}

// get sends a request with further header fields, given as pairs of name and value.
func (v *rawVisitor) get(stream uint32, fields ...string) {
	fields = append([]string{":method", v.method, ":scheme", "https", ":authority", shop.Name, ":path", "/"}, fields...)
	for i := 0; i < len(fields); i += 2 {
		must(0, v.encoder.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1]}))
	}
	const size = 16 << 10
	first := v.block.Next(size)
	must(0, v.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: first, EndStream: true, EndHeaders: v.block.Len() == 0}))
	for v.block.Len() > 0 {
		more := v.block.Next(size)
		must(0, v.WriteContinuation(stream, v.block.Len() == 0, more))
	}
}

// awaitHeaders returns when the header of one more response has arrived.
func (v *rawVisitor) awaitHeaders() {
	for must(v.ReadFrame()).Header().Type != http2.FrameHeaders {
	}
}

// TestUnfinishedResponsesStayCharged has visitors that make package http hold a request for which no handler of the proxy runs.
func TestUnfinishedResponsesStayCharged(t *testing.T) {
	const streams = 20
	for name, c := range map[string]struct {
		fields []string
		each   int64 // the least charge for a request
	}{
		"the proxy has answered":        {nil, requestCost},
		"package http answers with 400": {[]string{"te", "x"}, requestCost},
		"package http answers with 431": {[]string{"a", strings.Repeat("X", 40<<10), "b", strings.Repeat("X", 40<<10)}, headerCost},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			v := dialHTTP2(r.secure)
			defer v.conn.Close()
			for i := range uint32(streams) {
				v.get(4*i+1, c.fields...)
				v.awaitHeaders()
				v.get(4*i + 3) // an ordinary request must not cancel the charge of another
				v.awaitHeaders()
			}
			if held := r.budget.charged(); held < streams*(c.each+requestCost) {
				t.Errorf("only %d bytes are charged", held)
			}
		})
	}
	t.Run("pings that the visitor sends without reading", func(t *testing.T) {
		r := newRig(t)
		v := dialHTTP2(r.secure)
		defer v.conn.Close()
		v.get(1) // while a request runs, the bytes don't count as an unfinished header
		v.awaitHeaders()
		for range 5000 {
			must(0, v.WritePing(false, [8]byte{}))
		}
		testenv.Until(t, "the pings are charged", func() bool { return r.budget.charged() > 500_000 })
	})
	t.Run("an HTTP/1 body never arrives", func(t *testing.T) {
		const fields = http.DefaultMaxHeaderValueCount - 2
		r := newRig(t)
		request := "POST / HTTP/1.1\nHost: shop.test\nContent-Length: 1\n" + strings.Repeat("a:\n", fields) + "\n"
		r.want(must(send(r.dial(ingress.Site{}), request)).Status, "308 Permanent Redirect")
		if held := r.budget.charged(); held < fields*fieldCost {
			t.Errorf("only %d bytes are charged", held)
		}
	})
}

// TestHTTP2NeedsItsHandshake checks that no visitor gets HTTP/2 past frames, which charges its requests.
func TestHTTP2NeedsItsHandshake(t *testing.T) {
	r := newRig(t)
	for _, via := range []ingress.Site{{}, shop} {
		c := r.dial(via)
		fmt.Fprint(c, http2.ClientPreface)
		if answer, err := io.ReadAll(c); len(answer) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %q, %v", answer, err)
		}
	}
}

func TestFinishedResponsesAreRefunded(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(says("ok")))
	for _, http2 := range []bool{false, true} {
		v := r.visitor(shop, http2)
		for range 5 {
			r.want(v.get("/")+v.post(strings.NewReader("!")), "200 ok200 ok!")
		}
	}
	testenv.Until(t, "only the connections are charged", func() bool {
		return r.budget.charged() < int64(len(r.budget.all()))*connectionCost+requestCost/2
	})
}

// TestInterimResponsesAreDropped guards against a crash of the whole process: see attempt.send.
func TestInterimResponsesAreDropped(t *testing.T) {
	r := newRig(t)
	const hint = "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n"
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		hints := map[string]int{"/one": 1, "/flood": 2 * maxHeaderBytes / len(hint)}[r.URL.Path]
		fmt.Fprint(c, strings.Repeat(hint, hints), "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nok")
	}))
	r.want(summary(send(r.dial(shop), "GET /one HTTP/1.1\nHost: shop.test\n\n")), "200 ok")
	r.want(summary(send(r.dial(shop), "GET /flood HTTP/1.1\nHost: shop.test\n\n")), "502 502 Bad Gateway")
}

func TestAnnouncedTrailersAreBounded(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(func(w http.ResponseWriter, r *http.Request) {
		for i := range map[string]int{"/few": 3, "/many": 1000}[r.URL.Path] {
			w.Header().Add("Trailer", fmt.Sprint("T", i))
		}
		fmt.Fprint(w, "ok")
		w.Header().Set("T1", "sum")
	}))
	v := r.visitor(shop, true)
	few := must(v.Get(v.site + "/few"))
	r.want(summary(few, nil), "200 ok")
	r.want(few.Trailer.Get("T1"), "sum")
	r.want(v.get("/many"), "502 502 Bad Gateway")
}

func TestIdempotencyKeyRepeatsNothing(t *testing.T) {
	r := newRig(t)
	var posts atomic.Int32
	r.route(shop, r.backend(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Idempotency-Key")+r.Header.Get("X-Idempotency-Key") == "a" {
			posts.Add(1)
			panic(http.ErrAbortHandler)
		}
	}))
	for _, name := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		c := r.dial(shop)
		r.want(summary(send(c, "GET / HTTP/1.1\nHost: shop.test\n\n")), "200") // a transport repeats only on a connection that it reuses
		r.want(summary(send(c, "POST / HTTP/1.1\nHost: shop.test\n"+name+": a\n\n")), "502 502 Bad Gateway")
		r.want(fmt.Sprint(posts.Swap(0)), "1")
	}
}

func TestRequestWithBodyDoesNotUpgrade(t *testing.T) {
	r := newRig(t)
	r.route(shop, r.backend(echo))
	request := "GET / HTTP/1.1\nHost: shop.test\nConnection: Upgrade\nUpgrade: websocket\nContent-Length: 1\n\na"
	r.want(must(send(r.dial(shop), request)).Status, "200 OK")
}

package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/internal/liveness"
)

const (
	maxAttempts = 4 // each with another backend
	// An attempt to connect gets shortDial if another backend is left, and otherwise longDial.
	shortDial, longDial = 500 * time.Millisecond, 10 * time.Second
	// backendIdleTimeout is shorter than the keep-alive time of common servers, of which gunicorn's 2 s is the shortest. Otherwise a
	// backend could close a connection just as a POST arrives, which can't be repeated. It also frees a withdrawn backend of its idle
	// connections by the time that it gets its stop signal.
	backendIdleTimeout = time.Second
	maxIdleBackends    = 512 // connections, for each of the two transports
	// smallBodyBytes is the size of a body that the backend's kernel takes even if the application does not read it.
	smallBodyBytes = 16 << 10
	// maxTrailers bounds the trailer fields that a response announces. No budget counts them, and HTTP/2 compares each with all others.
	maxTrailers = 64
	// statusVisitorGone counts a request whose visitor has left before the response, as in nginx.
	statusVisitorGone = 499
)

var (
	errNoBackend = errors.New("no backend is ready")
	errDial      = errors.New("can't connect to the backend")
)

// exchange is one request with its response.
type exchange struct {
	server *server             // never nil
	site   *site               // nil unless the request may reach a site
	conn   *conn               // the visitor's
	cost   *charge             // of the request
	w      http.ResponseWriter // to the visitor
	in     *http.Request       // as the visitor has sent it
	// visitor is the address that the application, the limits and the log see. It has no zone, and IPv4 is not mapped to IPv6.
	visitor netip.Addr

	backend  *backend  // the last one that was tried; nil until then
	cause    error     // why the proxy has answered instead of a backend, for the site's team; nil otherwise
	status   int       // of the response; 0 until then
	download download  // wraps the body of the backend's response, unless that is a WebSocket
	upload   *upload   // nil unless a body is being forwarded
	response io.Closer // the body of the backend's response; nil until then
}

// forward passes the request to a backend, and its response to the visitor.
func (x *exchange) forward() {
	defer func() {
		if x.response != nil { // the reverse proxy leaves it open if an upgrade fails
			_ = x.response.Close()
		}
	}()
	p := httputil.ReverseProxy{
		Rewrite: x.rewrite, Transport: x, ModifyResponse: x.accept, ErrorHandler: x.fail, BufferPool: buffers{}, ErrorLog: silent,
	}
	in := x.in
	if in.ContentLength != 0 { // The reverse proxy would close the body, which waits for its rest, and so holds back the response.
		in = in.WithContext(in.Context())
		in.Body = io.NopCloser(in.Body)
	}
	p.ServeHTTP(x.w, in)
}

// rewrite prepares the backend's request. The reverse proxy has already removed the fields that the visitor names in Connection, so
// a visitor can't have those removed that are set here.
func (x *exchange) rewrite(r *httputil.ProxyRequest) {
	out, header := r.Out, r.Out.Header
	out.URL.Scheme = "http"
	out.URL.RawQuery = r.In.URL.RawQuery // the reverse proxy drops parameters with a semicolon
	out.Trailer = nil
	for name := range header {
		if isProxyField(name) {
			delete(header, name)
		}
	}
	header["X-Forwarded-For"] = []string{x.visitor.String()}
	header["X-Real-Ip"] = header["X-Forwarded-For"]
	header["X-Forwarded-Host"] = []string{r.In.Host}
	header["X-Forwarded-Proto"] = []string{"https"}
	delete(header, "Expect") // package http answers it when the body is first read
	// The transport sends even a POST twice if it finds one of these fields. It looks only for this spelling.
	for _, name := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		if values, found := header[name]; found {
			delete(header, name)
			header[strings.ToLower(name)] = values
		}
	}
	// After an upgrade to HTTP/2 (h2c), the visitor could send the backend requests with any header. After an upgrade with a body,
	// the transport and the WebSocket would both read from the visitor's connection.
	if !strings.EqualFold(header.Get("Upgrade"), "websocket") || out.Body != nil {
		delete(header, "Upgrade")
		delete(header, "Connection")
	}
	if out.Body != nil {
		x.upload = &upload{body: out.Body, limit: x.server.stall, stall: time.AfterFunc(x.server.stall, x.abortUpload)}
		x.upload.stall.Stop()
		out.Body = x.upload
	}
}

// proxyFields lists the header fields that applications trust because only a proxy should set them, besides X-Forwarded-*. CGI
// programs take the field Proxy for the variable HTTP_PROXY.
var proxyFields = []string{
	"forwarded", "forwarded-for", "x-real-ip", "client-ip", "x-client-ip", "true-client-ip", "x-cluster-client-ip", "proxy",
}

// isProxyField reports whether an application could take a visitor's header field for one of the proxy. CGI, WSGI and Rack map
// X_Real_IP and X-Real-IP to the same variable, and PHP also X.Real.IP.
func isProxyField(name string) bool {
	var buffer [len("x-cluster-client-ip") + 1]byte // a name that fills it is longer than all of proxyFields
	plain := buffer[:copy(buffer[:], name)]
	for i, b := range plain {
		switch {
		case 'A' <= b && b <= 'Z':
			plain[i] += 'a' - 'A'
		case b < 'a' || b > 'z':
			plain[i] = '-'
		}
	}
	return bytes.HasPrefix(plain, []byte("x-forwarded")) || slices.Contains(proxyFields, string(plain))
}

// RoundTrip implements http.RoundTripper. It tries another backend if the request has not reached one, or can do no harm twice.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	transport := x.server.strict
	if out.ContentLength < 0 || out.ContentLength > smallBodyBytes || out.Header["Upgrade"] != nil {
		transport = x.server.patient
	}
	repeatable := out.Body == nil && slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodOptions}, out.Method)
	var sticky *affinity
	if x.site.options.Load().Affinity {
		sticky = affinityOf(x.in, x.visitor)
	}
	tried, err := make([]*backend, 0, maxAttempts), errNoBackend
	for len(tried) < maxAttempts {
		b, isLast := x.site.pick(tried, sticky)
		if b == nil {
			break
		}
		tried, x.backend = append(tried, b), b
		a := &attempt{ctx: out.Context(), cost: x.cost, dialTimeout: shortDial}
		if isLast || len(tried) == maxAttempts {
			a.dialTimeout = longDial
		}
		var response *http.Response
		b.await()
		response, err = a.send(transport, out, b)
		switch {
		case err == nil:
			b.isAwaited.Store(false)
			sticky.remember(b, response)
			// Only now is it clear that the earlier backends are to blame, and not the request. Otherwise a visitor could steer
			// the site's traffic with a URL on which the application drops the connection.
			for _, failed := range tried[:len(tried)-1] {
				failed.avoid()
			}
			return response, nil
		case out.Context().Err() != nil || x.upload.isBroken(): // the backend is not to blame for its visitor
			return nil, err
		case errors.Is(err, errDial):
			b.avoid()
		case !repeatable:
			return nil, err
		}
	}
	return nil, err
}

// accept checks a backend's response before the visitor gets it.
func (x *exchange) accept(r *http.Response) error {
	x.response = r.Body
	isUpgrade := r.StatusCode == http.StatusSwitchingProtocols && r.Request.Header["Upgrade"] != nil
	if !isUpgrade && (r.StatusCode < http.StatusOK || r.StatusCode > 599) {
		return fmt.Errorf("the backend's status is %d", r.StatusCode)
	}
	if len(r.Trailer) > maxTrailers {
		return fmt.Errorf("the backend announces %d trailer fields", len(r.Trailer))
	}
	if r.Header["Content-Type"] == nil {
		x.w.Header()["Content-Type"] = nil // or package http would guess one, and could turn a user's upload into a web page
	}
	if !isUpgrade {
		x.download.ReadCloser, r.Body = r.Body, &x.download
	}
	x.beginResponse(r.StatusCode)
	return nil
}

// beginResponse counts the response, and ends the connection after it if needed. In HTTP/2, "Connection: close" becomes a GOAWAY.
func (x *exchange) beginResponse(status int) {
	x.status = status
	if x.site != nil {
		x.site.count(status, x.latency())
	}
	// To keep an HTTP/1 connection, package http would first discard the rest of the body, which the backend may still want.
	isLeaving := x.server.draining.Load() || x.server.isAside.Load()
	if status != http.StatusSwitchingProtocols && (x.hasUnreadBody() || isLeaving) {
		x.w.Header().Set("Connection", "close")
	}
}

// hasUnreadBody reports whether the rest of the request's body blocks an HTTP/1 connection.
func (x *exchange) hasUnreadBody() bool {
	return x.in.ProtoMajor == 1 && x.in.ContentLength != 0 && !errors.Is(x.upload.result(), io.EOF)
}

func (x *exchange) fail(_ http.ResponseWriter, _ *http.Request, err error) {
	switch {
	case x.in.Context().Err() != nil:
		x.status = statusVisitorGone
		x.site.count(statusVisitorGone, x.latency())
		panic(http.ErrAbortHandler) // a visitor that has only closed its sending side must not get an empty 200
	case errors.Is(err, errNoBackend):
		x.refuse(http.StatusServiceUnavailable, err)
	case x.backend == nil || x.upload.isBroken(): // the reverse proxy refuses a malformed request before it tries a backend
		x.refuse(http.StatusBadRequest, err)
	default:
		x.refuse(http.StatusBadGateway, err)
	}
}

// abortUpload interrupts a read of the visitor's body.
func (x *exchange) abortUpload() {
	if x.in.ProtoMajor == 1 {
		x.conn.abort()
	} else {
		_ = x.in.Body.Close() // the connection's other streams go on
	}
}

// upload is the body of a request to a backend. It may take any time, as long as the visitor keeps sending.
type upload struct {
	body  io.Reader
	stall *time.Timer // runs during each Read
	limit time.Duration
	err   atomic.Pointer[error] // of the last Read that has failed
	// arrived is when the last Read returned, in nanoseconds since processStart.
	arrived atomic.Int64
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	u.stall.Reset(u.limit)
	n, err := u.body.Read(p)
	u.stall.Stop()
	u.arrived.Store(int64(time.Since(processStart)))
	if err != nil {
		u.err.Store(new(err))
	}
	return n, err
}

// Close does nothing, so that the next attempt can send the body.
func (*upload) Close() error { return nil }

// result returns io.EOF once the whole body was read, another error if it is broken, and otherwise nil. u may be nil.
func (u *upload) result() error {
	if u == nil || u.err.Load() == nil {
		return nil
	}
	return *u.err.Load()
}

// isBroken reports whether the visitor has stalled, or has sent a malformed or incomplete body. u may be nil.
func (u *upload) isBroken() bool {
	err := u.result()
	return err != nil && !errors.Is(err, io.EOF)
}

// attempt sends a request to one backend. The transport's dialer finds it in its context.
type attempt struct {
	ctx         context.Context // the request's
	cost        *charge         // of the request
	dialTimeout time.Duration
	conn        *backendConn // nil until the transport has chosen one
}

type attemptKey struct{}

func (a *attempt) send(transport *http.Transport, out *http.Request, to *backend) (*http.Response, error) {
	out = out.WithContext(context.WithValue(a.ctx, attemptKey{}, a))
	out.URL = new(*out.URL)
	out.URL.Host = to.address
	// The reverse proxy has made this trace for the request. Adding a second one would cost a call through reflection.
	trace := httptrace.ContextClientTrace(a.ctx)
	// Interim responses (1xx) are dropped. If a visitor resets its HTTP/2 stream during one, the reverse proxy changes the header's map
	// while package http still reads it, which ends the whole process. The transport now also counts them against maxHeaderBytes.
	trace.Got1xxResponse = nil
	trace.GotConn = func(info httptrace.GotConnInfo) {
		a.conn = info.Conn.(*backendConn)
		a.conn.payer.Store(a.cost)
	}
	response, err := transport.RoundTrip(out)
	if a.conn != nil {
		a.conn.payer.CompareAndSwap(a.cost, nil) // the connection may already serve another request
	}
	return response, err
}

// backendConn charges the header of a response to its request, because a team's backend is as untrusted as a visitor.
type backendConn struct {
	tcp
	payer atomic.Pointer[charge] // nil unless a request waits for its header
}

// Read implements net.Conn.
func (c *backendConn) Read(p []byte) (int, error) {
	n, err := c.tcp.Read(p)
	if payer := c.payer.Load(); payer != nil {
		payer.grow(int64(n + fieldCost*bytes.Count(p[:n], []byte("\n"))))
	}
	return n, err
}

// newTransport returns a transport whose connections fail when the backend's machine has accepted nothing for that long.
func newTransport(silence time.Duration) *http.Transport {
	t, dial := liveness.Transport(nil), liveness.DialStrict(silence)
	t.DisableCompression = true
	t.MaxResponseHeaderBytes = maxHeaderBytes
	t.IdleConnTimeout = backendIdleTimeout
	t.MaxIdleConns, t.MaxIdleConnsPerHost = maxIdleBackends, maxIdleBackends
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		// The transport lets a dial outlive its request. A visitor could then pile up dials that no budget counts.
		a := ctx.Value(attemptKey{}).(*attempt)
		ctx, cancel := context.WithTimeout(a.ctx, a.dialTimeout)
		defer cancel()
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errDial, err)
		}
		return &backendConn{tcp: c.(*net.TCPConn)}, nil
	}
	return t
}

// buffers implements httputil.BufferPool.
type buffers struct{}

type buffer = [32 << 10]byte

var bufferPool = sync.Pool{New: func() any { return new(buffer) }}

func (buffers) Get() []byte  { return bufferPool.Get().(*buffer)[:] }
func (buffers) Put(b []byte) { bufferPool.Put((*buffer)(b)) }

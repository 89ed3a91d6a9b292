package proxy

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"

	"mezzo/api/lazy"
	"mezzo/api/mezzo/sites"
	"mezzo/internal/liveness"
	"mezzo/network/proxy/trust"
)

const (
	maxHeaderBytes = 64 << 10
	maxStreams     = 128 // of one HTTP/2 connection
	// The flow-control windows of HTTP/2 bound how much of its uploads the proxy buffers for one stream, and for one connection.
	streamWindow, connectionWindow = 512 << 10, 1 << 20
	// headerTimeout bounds a TLS handshake, and the header of a request.
	headerTimeout = 20 * time.Second
	// stallTimeout ends a connection without requests, and a transfer that makes no progress.
	stallTimeout = 2 * time.Minute
)

// server answers visitors. apply must not be called concurrently with itself; all else is safe for concurrent use.
type server struct {
	presence
	id       string // as ingress.Report.Process
	budget   *budget
	table    atomic.Pointer[table]      // never nil
	trusted  atomic.Pointer[trust.List] // never nil
	routes   map[string]Route           // the latest; only apply uses it
	draining atomic.Bool                // responses ask visitors to open a new connection, which the next process accepts

	// Connections of strict fail within seconds if the backend's machine dies. They also fail if the backend does not read for that
	// long, so large uploads and WebSockets use patient.
	strict, patient *http.Transport
	stall           time.Duration // stallTimeout, except in tests
}

// table never changes.
type table struct {
	thumbprint string
	sites      map[string]*site // by name
}

var silent = log.New(io.Discard, "", 0) // any visitor can cause errors

func newServer(b *budget) *server {
	s := &server{
		id: rand.Text(), budget: b,
		strict: newTransport(2 * liveness.Suspect), patient: newTransport(stallTimeout), stall: stallTimeout,
	}
	s.table.Store(&table{})
	s.trusted.Store(&trust.List{})
	return s
}

// apply makes an order's table and routes take effect. Afterwards, no new request goes to a backend that the routes lack.
func (s *server) apply(o order) status {
	if o.Routes != nil {
		s.routes = o.Routes
	}
	if o.Trusted != nil {
		s.trusted.Store(o.Trusted)
	}
	if o.Peers != nil {
		s.peers.Store(&o.Peers)
	}
	if o.Period > 0 {
		s.expectOrder(periodsAway*o.Period + syncTimeout)
	}
	old := s.table.Load()
	next := old
	if o.Table != nil {
		next = &table{thumbprint: o.Table.Thumbprint, sites: map[string]*site{}}
		for _, listed := range o.Table.Sites {
			kept := old.sites[listed.Name]
			if kept == nil || kept.principal != listed.Principal {
				kept = &site{name: listed.Name, principal: listed.Principal, requests: sites.Requests{}}
			}
			kept.setService(listed.Service)
			kept.setCertificate(listed)
			kept.options.Store(&listed.Options)
			next.sites[listed.Name] = kept
		}
		s.configureLogs(next, o.Table.Sites)
	}
	result := status{Process: s.id, Requests: map[string]sites.Requests{}, Traffic: map[string]*traffic{}}
	result.Evictions, result.Notices = s.budget.evicted.Load(), s.budget.notices.take()
	for name, current := range next.sites {
		current.setRoute(s.routes[name])
		if counts := current.counts(); len(counts) > 0 {
			result.Requests[name] = counts
		}
		if t := current.measure(); t != nil {
			result.Traffic[name] = t
		}
	}
	s.table.Store(next)
	if next != old {
		for _, h := range s.budget.holders() {
			if h.site != nil && next.sites[h.site.name] != h.site {
				h.close()
			}
		}
	}
	if o.Log != nil {
		result.Log = s.readLog(o.Log)
		result.Requests, result.Traffic = nil, nil
	}
	return result
}

type connKey struct{}

// serve answers the connections of two TCP listeners until one of them fails or is closed. Open connections outlive it.
func (s *server) serve(plain, secure net.Listener) error {
	h, http2 := s.newHTTPServer(), s.newHTTPServer()
	h.ConnState = refundAnswered
	h.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){
		"h2": func(_ *http.Server, c *tls.Conn, _ http.Handler) { serveHTTP2(http2, c) },
	}
	http2.Protocols = new(http.Protocols)
	http2.Protocols.SetUnencryptedHTTP2(true)
	encryption := &tls.Config{
		NextProtos: []string{"h2", "http/1.1"}, MinVersion: tls.VersionTLS12, GetConfigForClient: s.findSite,
		CipherSuites: []uint16{ // for TLS 1.2; Go's default also has CBC with SHA-1
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
		GetCertificate: certificateFor,
	}
	ended := make(chan error, 2)
	go func() { ended <- h.Serve(listener{Listener: plain, server: s}) }()
	go func() {
		ended <- h.Serve(tls.NewListener(listener{Listener: secure, server: s, isEncrypted: true}, encryption))
	}()
	return <-ended
}

func (s *server) newHTTPServer() *http.Server {
	return &http.Server{
		Handler: s, ErrorLog: silent, DisableGeneralOptionsHandler: true,
		MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: headerTimeout, IdleTimeout: stallTimeout,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 16 << 10,
			MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: connectionWindow,
		},
		ConnContext: func(ctx context.Context, accepted net.Conn) context.Context {
			c := connOf(accepted)
			// The reverse proxy aborts a broken response only if it finds the server in the context.
			return context.WithValue(context.WithValue(c.closed, http.ServerContextKey, ctx.Value(http.ServerContextKey)), connKey{}, c)
		},
	}
}

// findSite ties a connection to the site that its TLS handshake names. Unlike GetCertificate, it is also called for a resumed session.
func (s *server) findSite(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c, found := hello.Conn.(*conn), s.table.Load().sites[strings.ToLower(hello.ServerName)]
	if found == nil && hello.ServerName != "" && c.form == "" {
		return &tls.Config{SessionTicketsDisabled: true}, nil // it has no certificate, so the alert is "unrecognized name"
	}
	c.site.Store(found)
	return nil, nil
}

const challengePath = "/.well-known/acme-challenge/"

// base64URL matches an ACME token or thumbprint. The proxy repeats the token, so it must not contain markup.
var base64URL = lazy.Regexp(`^[A-Za-z0-9_-]{1,256}$`)

var (
	errMisdirected = errors.New("the connection's TLS handshake has not named this site")
	errTarget      = errors.New("the request's method or target can't be passed on")
)

// ServeHTTP implements http.Handler for both ports.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(connKey{}).(*conn)
	// On an HTTP/1 connection, package http passes on the preface of HTTP/2 as a request of version 2.0.
	if r.Method == "PRI" && r.RequestURI == "*" {
		c.abort()
		return
	}
	current := s.table.Load()
	named := current.sites[hostName(r.Host)]
	x := &exchange{server: s, conn: c, w: w, in: r}
	isShared, isMisdirected := x.admit(named)
	x.cost = c.begin(x, isShared)
	defer x.cost.endAfterResponse(w, r)
	var target string
	if named != nil && r.URL.Path != healthPath {
		target = current.redirectTarget(named)
		defer x.record(named)
	}
	defer func() {
		if x.hasUnreadBody() { // after the handler, package http reads some more of it without any deadline
			_ = c.SetReadDeadline(time.Now().Add(headerTimeout))
		}
	}()
	token, isChallenge := strings.CutPrefix(r.URL.Path, challengePath)
	switch {
	case r.URL.Path == healthPath:
		x.answerHealth()
	case isMisdirected: // a browser then opens another connection
		x.refuse(http.StatusMisdirectedRequest, errMisdirected)
	case named == nil:
		x.answer(http.StatusNotFound)
	case !hasValidTarget(r):
		x.refuse(http.StatusBadRequest, errTarget)
	case isChallenge && current.thumbprint != "" && base64URL().MatchString(token): // also on port 443, to which a CDN may redirect it
		x.write(http.StatusOK, token+"."+current.thumbprint)
	case target != "":
		// Without a limit, a browser keeps the redirect for ever: it misses a rollback, and loops once the two names swap their roles.
		w.Header().Set("Cache-Control", "max-age=60")
		x.redirect(target)
	case x.site == nil:
		x.redirect(named.name)
	default:
		x.forward()
	}
}

// hostName returns the name in a Host header as the table spells it. It keeps a port that is not a number, so that no site matches.
func hostName(host string) string {
	if name, port, found := strings.Cut(host, ":"); found && strings.Trim(port, "0123456789") == "" {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// hasValidTarget reports whether a request can be passed on in HTTP/1.1, whose first line ends the target at a space.
// Its method must be a token, like the name of a field, which package http does not check in HTTP/2.
func hasValidTarget(r *http.Request) bool {
	if r.Method == http.MethodConnect || !httpguts.ValidHeaderFieldName(r.Method) || strings.Contains(r.RequestURI, " ") {
		return false
	}
	return strings.HasPrefix(r.URL.Path, "/") || r.Method == http.MethodOptions && r.RequestURI == "*"
}

// redirect sends the visitor to the same path and query of a site, over HTTPS.
func (x *exchange) redirect(name string) {
	x.w.Header().Set("Location", "https://"+name+strings.TrimPrefix(x.in.URL.RequestURI(), "*"))
	x.answer(http.StatusPermanentRedirect)
}

// answer responds with a plain page, which tells a stranger nothing about the cluster.
func (x *exchange) answer(status int) {
	x.write(status, fmt.Sprintf("%d %s\n", status, http.StatusText(status)))
}

// refuse answers with an error of the proxy. Only the site's log gets the cause.
func (x *exchange) refuse(status int, cause error) {
	x.cause = cause
	x.answer(status)
}

func (x *exchange) write(status int, text string) {
	x.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	x.w.Header().Set("X-Content-Type-Options", "nosniff")
	x.beginResponse(status)
	x.w.WriteHeader(status)
	_, _ = io.WriteString(x.w, text) // the visitor may be gone
}

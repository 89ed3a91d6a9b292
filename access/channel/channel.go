// Package channel serves TLS and plain connections on one port, and knows which machine is at
// the other end.
//
// Frameworks, browsers, agents and masters share the port of a master. Some old frameworks
// can't speak TLS. So the first byte of a connection decides: a TLS handshake begins with 22,
// which no HTTP request does. Plain connections are accepted only from networks that the
// operator lists, and from the server's own machine.
package channel

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/access/authority"
	"mezzo/access/site"
	"mezzo/api/errs"
	"mezzo/internal/lanes"
)

// handshakeTimeout is how long a client may take to send its first byte and to complete the
// TLS handshake, both together.
const handshakeTimeout = 10 * time.Second

// recordTypeHandshake is the first byte of a TLS connection.
//
// Source: RFC 8446, section 5.1.
const recordTypeHandshake = 22

// Config decides which connections Accept accepts.
type Config struct {
	// TLS is the server's TLS configuration. If it is nil, all connections are plain.
	TLS *tls.Config
	// Site returns the TLS configuration for clients that don't request the cluster's certificate
	// through ALPN; see package site. If Site is nil, Config.TLS is used for all clients.
	Site func() *tls.Config
	// OnlyHTTP1 offers HTTP/2 to no client. Otherwise a client gets it if it asks for the cluster's certificate, or knows no other.
	OnlyHTTP1 bool
	// Handshakes limits how many TLS handshakes use the CPU at once. If it is nil, there is no
	// limit.
	Handshakes *lanes.Lanes
	// Revoked reports whether a machine has been revoked. Reads and writes on that machine's open
	// connections then fail. Revoked may be nil.
	Revoked func(authority.Machine) bool
	// Standbys holds the standby connections of agents. If it is nil, the server does not agree to any.
	Standbys *Standbys
	// Plain lists the networks whose clients may connect without TLS. Clients on this machine
	// always may. Plain is ignored if TLS is nil.
	Plain Networks
	// User returns the name of the local user at the other end of a connection if the server trusts
	// that user as an administrator, and "" otherwise. It is called lazily, at most once per
	// connection. If it is nil, no local user is trusted. See socket.Clients.
	User func(net.Conn) string
}

// Secure returns the Config for a server that has a certificate of the cluster. siteCerts holds the
// certificates from the site's authority, and may be nil. Agents and other clients queue separately
// for handshakes, and each queue runs one handshake at a time for every two CPUs.
func Secure(identity func() *authority.Identity, siteCerts *site.Certificates, plain Networks) Config {
	cfg := Config{
		TLS: authority.Server(identity), Plain: plain, Handshakes: lanes.New(max(1, runtime.GOMAXPROCS(0)/2)),
		Revoked: func(m authority.Machine) bool { return identity().Revoked(m) },
	}
	if siteCerts != nil {
		cfg.Site = func() *tls.Config { return siteCerts.Server(authority.Server(identity).Certificates) }
	}
	return cfg
}

// Networks are ranges of addresses.
type Networks []netip.Prefix

// Loopback contains the addresses of the machine itself.
var Loopback = Networks{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

// Everywhere contains all addresses.
var Everywhere = Networks{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}

// ParseNetworks parses a list such as "127.0.0.1,10.0.0.0/8".
//
// Errors: errs.Invalid; the text names the malformed part.
func ParseNetworks(text string) (Networks, error) {
	var list Networks
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		if a, err := netip.ParseAddr(part); err == nil {
			list = append(list, netip.PrefixFrom(a, a.BitLen()))
			continue
		}
		p, err := netip.ParsePrefix(part)
		if err != nil {
			return nil, fmt.Errorf("%q is neither an address nor a network such as 10.0.0.0/8: %w", part, errs.Invalid)
		}
		list = append(list, p.Masked())
	}
	return list, nil
}

// Has reports whether an address is in one of the networks.
func (n Networks) Has(a netip.Addr) bool {
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return p.Contains(a.Unmap()) })
}

// Conn is a connection that a server accepted. Read returns decrypted data, and Write encrypts,
// if the connection uses TLS.
type Conn struct {
	net.Conn
	addr    Addr
	standby *verdict // nil unless this is a standby connection
}

// Addr is the address of a client, with facts about its connection. They are part of the
// address because some servers, such as gRPC's, pass nothing else of a connection to handlers.
type Addr struct {
	net.Addr
	Encrypted bool // the connection uses TLS
	// Machine is the machine that the client's certificate names. It is the zero Machine if the
	// client presented no certificate of this cluster.
	Machine authority.Machine
	// Certificate is the certificate of Machine; nil if there is none.
	Certificate *x509.Certificate
	// SiteCertificate is the client's certificate if the site's own authority signed it; otherwise nil.
	SiteCertificate *x509.Certificate
	// user returns the local user that the client runs as, and is nil if that can't be determined.
	// It is a pointer because Addr must be comparable, and func values are not.
	user *func() string
}

// LocalAddr returns the address of a client on this machine. user returns the name of the user that
// the client runs as, or "" if the server does not trust it.
func LocalAddr(a net.Addr, user func() string) Addr { return Addr{Addr: a, user: &user} }

// User returns the name of the user that the client runs as, if the client is on this machine and
// the server trusts that user like an administrator. Otherwise it returns "".
func (a Addr) User() string {
	if a.user == nil {
		return ""
	}
	return (*a.user)()
}

// RemoteAddr implements net.Conn. It returns an Addr.
func (c *Conn) RemoteAddr() net.Addr { return c.addr }

// CloseWrite closes only the sending direction, so that the client can still read the whole
// answer.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Accept detects whether a client uses TLS, and if so does the handshake. It closes the
// connection if it returns an error, such as for a plain connection that cfg does not allow.
func Accept(ctx context.Context, c net.Conn, cfg Config) (*Conn, error) {
	if cfg.TLS == nil {
		return &Conn{Conn: c, addr: cfg.address(c)}, nil
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) }) // a past deadline interrupts blocked reads
	defer stop()
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	accepted, err := negotiate(ctx, c, cfg)
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	_ = c.SetDeadline(time.Time{})
	return accepted, nil
}

// negotiate reads the first byte of c to distinguish TLS from plaintext, and proceeds accordingly.
func negotiate(ctx context.Context, c net.Conn, cfg Config) (*Conn, error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, fmt.Errorf("read the beginning of a connection: %w", err)
	}
	peeked := &peekedConn{Conn: c, first: first}
	if first[0] == recordTypeHandshake {
		return handshake(ctx, peeked, cfg)
	}
	from, err := netip.ParseAddrPort(c.RemoteAddr().String())
	if err != nil || !cfg.Plain.Has(from.Addr()) && !sameMachine(c) {
		refusePlain(c, peeked)
		return nil, errPlain
	}
	return &Conn{Conn: peeked, addr: cfg.address(c)}, nil
}

// address returns the Addr of c's client. Its user is looked up on first use and cached.
func (cfg *Config) address(c net.Conn) Addr {
	if cfg.User == nil {
		return Addr{Addr: c.RemoteAddr()}
	}
	return LocalAddr(c.RemoteAddr(), sync.OnceValue(func() string { return cfg.User(c) }))
}

// sameMachine reports whether both ends of a connection have the same address. Executors call
// their agent this way. Such a connection needs no encryption, because it never leaves the machine.
func sameMachine(c net.Conn) bool {
	local, err1 := netip.ParseAddrPort(c.LocalAddr().String())
	remote, err2 := netip.ParseAddrPort(c.RemoteAddr().String())
	return err1 == nil && err2 == nil && local.Addr().Unmap() == remote.Addr().Unmap()
}

// peekedConn is a connection whose first byte has already been read. Its Read returns that byte
// first.
type peekedConn struct {
	net.Conn
	first   []byte // the byte that Read has yet to return; nil after that
	release func() // frees its slot in Config.Handshakes; nil if none is held
}

// Read implements net.Conn.
func (c *peekedConn) Read(p []byte) (int, error) {
	if len(c.first) == 0 || len(p) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = nil
	return n, nil
}

// CloseWrite closes only the sending direction, if the wrapped connection supports that.
func (c *peekedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

type addrKey struct{}

// ConnContext stores the client's Addr in the context of its requests, where handlers get it with
// From. Set it as http.Server.ConnContext.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if a, ok := c.RemoteAddr().(Addr); ok {
		ctx = context.WithValue(ctx, addrKey{}, a)
	}
	return ctx
}

// From returns the address of the client that sent the request with this context. It is the zero
// Addr if the server does not use ConnContext.
func From(ctx context.Context) Addr {
	a, _ := ctx.Value(addrKey{}).(Addr)
	return a
}

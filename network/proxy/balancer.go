package proxy

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"sync"
	"time"

	"github.com/pires/go-proxyproto"

	"mezzo/internal/clientnet"
	"mezzo/network/proxy/trust"
)

// readProxyHeader reads the header of the PROXY protocol, within the deadline that package http has set for the TLS handshake or the
// request. Without a valid header, it closes the connection.
func (c *conn) readProxyHeader() error {
	buffered := bufio.NewReaderSize(c.tcp, 256)
	if _, err := buffered.Peek(1); err != nil { // a health check may only connect
		return err
	}
	header, err := proxyproto.Read(buffered)
	if err != nil {
		c.budget.notices.add(notice{
			Why: "trusted_proxies requires the PROXY protocol from this address, which has sent no valid header", Client: clientnet.Of(c.peer),
		})
		_ = c.Close()
		return net.ErrClosed
	}
	c.early, _ = buffered.Peek(buffered.Buffered()) // it can't fail
	c.awaitsHeader = false
	fields, _ := header.TLVs() // damaged ones say nothing
	for _, f := range fields {
		const clientUsedTLS = 1 // PP2_CLIENT_SSL
		c.endedTLS = c.endedTLS || f.Type == proxyproto.PP2_TYPE_SSL && len(f.Value) > 0 && f.Value[0]&clientUsedTLS != 0
	}
	if source, ok := header.SourceAddr.(*net.TCPAddr); ok && header.Command.IsProxy() { // otherwise the load balancer itself asks
		c.mu.Lock()
		defer c.mu.Unlock()
		c.peer = source.AddrPort().Addr().Unmap()
	}
	return nil
}

// admit finds out who has sent the request, and which site it may reach. It sets x.visitor and x.site, which stays nil unless the
// visitor has used HTTPS. isShared is true if the connection may carry the requests of other visitors too.
func (x *exchange) admit(named *site) (isShared, isMisdirected bool) {
	c, trusted := x.conn, x.server.trusted.Load()
	var scheme string
	x.visitor, isShared = c.peer, trusted.FormOf(c.peer) == trust.Headers
	if isShared {
		x.visitor, scheme = trusted.Visitor(c.peer, x.in.Header["X-Forwarded-For"], x.in.Header["X-Forwarded-Proto"])
	}
	// A visitor reaches only the site that its handshake has named. A load balancer may name none, or reuse its connections.
	connected := c.site.Load()
	isFree := !c.isEncrypted || isShared || connected == nil && c.form != ""
	if !isFree && named != connected {
		return isShared, true
	}
	if scheme == "https" || scheme == "" && (c.isEncrypted || c.endedTLS) {
		x.site = named
	}
	return isShared, false
}

// certificateFor implements tls.Config.GetCertificate. With nil, the visitor gets the alert "unrecognized name".
//
// A load balancer gets the placeholder if there is no better certificate. Its health check names no site, and a CDN may forward
// the challenge for a site's first certificate over HTTPS.
func certificateFor(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c := hello.Conn.(*conn)
	if named := c.site.Load(); named != nil && named.certificate.Load() != nil {
		return named.certificate.Load(), nil
	}
	if hello.ServerName == "" || c.form != "" {
		return placeholder()
	}
	return nil, nil
}

// placeholder returns a self-signed certificate that is valid for no name.
var placeholder = sync.OnceValues(func() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "no site"}, NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
})

package liveness

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
)

// Transport returns a new HTTP transport for masters and agents. It uses no proxy. tlsConfig may be
// nil. The transport bounds connecting, but not the wait for a response, because some calls wait for
// a task: give each request a deadline.
//
// It speaks HTTP/1, where a request that times out closes its connection, so that the next request
// doesn't use the same dead one.
func Transport(tlsConfig *tls.Config) *http.Transport {
	return &http.Transport{
		DialContext:         Dial,
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: CallTimeout,
		IdleConnTimeout:     IdleTimeout,
		MaxIdleConnsPerHost: 4,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: probeInterval, PingTimeout: probeInterval},
	}
}

// KeepProtocols makes t offer the ALPN protocols of its TLSClientConfig on every connection. net/http leaves them out for a WebSocket,
// but a master or an agent with two certificates chooses one by those protocols. t must use no proxy, and must not offer HTTP/2.
// A clone of t needs a call of its own.
func KeepProtocols(t *http.Transport) {
	t.DialTLSContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
		return DialTLS(ctx, addr, t.TLSClientConfig)
	}
}

// DialTLS connects to addr, "host:port", and completes a TLS handshake with that host as the server's name, within CallTimeout.
//
// Errors: ErrSilent; those of Dial and of the handshake.
func DialTLS(ctx context.Context, addr string, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, CallTimeout, fmt.Errorf("%w within %v", ErrSilent, CallTimeout))
	defer cancel()
	plain, err := Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(addr) // Dial has checked it
	conn := tls.Client(plain, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, err
	}
	return conn, nil
}

// ExternalTransport returns a new HTTP transport for servers outside the cluster, such as registries.
// It honors the proxy environment variables, speaks HTTP/2 with pings if the server can, and waits
// for the header of a response for StallTimeout. The body needs a deadline, or package transfer.
func ExternalTransport(tlsConfig *tls.Config) *http.Transport {
	t := Transport(tlsConfig)
	t.Proxy = http.ProxyFromEnvironment
	t.DialContext = DialStrict(StallTimeout)
	t.ForceAttemptHTTP2 = true
	t.ResponseHeaderTimeout = StallTimeout
	t.MaxIdleConns = 100
	return t
}

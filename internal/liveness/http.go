package liveness

import (
	"crypto/tls"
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

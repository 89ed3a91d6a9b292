// Package agentcall is the one client with which a master and its components call agents.
//
// Each call names the machine that must answer, because another machine of the cluster can take an agent's address. The client checks
// the machine's ID during the TLS handshake, before it sends anything. In a cluster without certificates, it has no ID to check.
package agentcall

import (
	"context"
	"net/http"

	"mezzo/api/mezzo/volumes"
	"mezzo/internal/httpcall"
	"mezzo/internal/pinned"
)

// maxKeptMachines lets a poller keep its connections to all agents of a large cluster.
const maxKeptMachines = 1 << 14

// Client calls agents. It follows no redirects, and sets no deadlines. It is safe for concurrent use.
type Client struct {
	used, kept *pinned.Transports // used is the same as kept in a result of KeepAlive
	hasTLS     bool
}

// New returns a Client that closes each connection after its call. base is a liveness.Transport, whose TLSClientConfig is nil in a
// cluster without certificates.
func New(base *http.Transport) *Client {
	hasTLS := base.TLSClientConfig != nil
	once := base.Clone()
	once.DisableKeepAlives = true
	if !hasTLS {
		once.TLSClientConfig, base.TLSClientConfig = nil, nil // Clone may add an empty one to both
	}
	return &Client{used: pinned.New(once, 1), kept: pinned.New(base, maxKeptMachines), hasTLS: hasTLS}
}

// KeepAlive returns a Client that keeps idle connections open, for callers that ask the same agents every few seconds.
func (c *Client) KeepAlive() *Client { return &Client{used: c.kept, kept: c.kept, hasTLS: c.hasTLS} }

// HasTLS reports whether the agents have certificates.
func (c *Client) HasTLS() bool { return c.hasTLS }

// Transport returns a transport that sends each request to one agent, whatever scheme and host its URL has. If another machine answers
// at the agent's address, the request fails with an error that names both machines.
func (c *Client) Transport(to volumes.Endpoint) http.RoundTripper {
	return httpcall.Transport(func(r *http.Request) (*http.Response, error) {
		r = r.Clone(r.Context())
		r.URL.Scheme, r.URL.Host = c.scheme(), to.Addr
		return c.used.To(to.Machine).RoundTrip(r)
	})
}

func (c *Client) scheme() string {
	if c.hasTLS {
		return "https"
	}
	return "http"
}

// Decode sends a request to an agent, and decodes the JSON of its answer, unless answer is nil.
//
// Errors: those of httpcall.Decode.
func (c *Client) Decode(ctx context.Context, to volumes.Endpoint, r httpcall.Request, answer any) error {
	return httpcall.Decode(ctx, httpcall.Direct(c.Transport(to)), c.scheme()+"://"+to.Addr, r, answer)
}

// CloseIdleConnections closes the connections that KeepAlive has kept open.
func (c *Client) CloseIdleConnections() { c.kept.CloseIdleConnections() }

package openid

import (
	"errors"
	"net"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/time/rate"
)

// Limits on requests to the provider. They are needed because anybody can trigger a request: a token with an
// unknown key makes the master fetch the provider's keys.
const (
	requestsPerSecond = 1
	requestBurst      = 10
	requestTimeout    = 10 * time.Second
	maxResponseBytes  = 1 << 20
)

// limitedTransport is the HTTP transport for the OpenID provider. It refuses insecure URLs, and
// limits the rate of requests and the size of responses.
type limitedTransport struct {
	requests *rate.Limiter
	base     http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !isSecureURL(r.URL) {
		return nil, errors.New("the provider must use https")
	}
	if err := t.requests.Wait(r.Context()); err != nil {
		return nil, err
	}
	resp, err := t.base.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	}
	return resp, err
}

// isSecureURL reports whether requests to u are safe from tampering on the network: u uses HTTPS, or points to this machine.
func isSecureURL(u *url.URL) bool {
	return u.Scheme == "https" || u.Scheme == "http" && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

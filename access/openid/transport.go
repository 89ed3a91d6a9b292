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
	maxAnswerBytes    = 1 << 20
)

// bounded is an HTTP transport that limits the rate of requests to the provider and the size of its answers.
type bounded struct{ requests *rate.Limiter }

// RoundTrip implements http.RoundTripper.
func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	if !private(r.URL) {
		return nil, errors.New("the provider must use https")
	}
	if err := b.requests.Wait(r.Context()); err != nil {
		return nil, err
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxAnswerBytes)
	}
	return resp, err
}

// private reports whether requests to u are safe from tampering on the network: u uses HTTPS, or points to this machine.
func private(u *url.URL) bool {
	return u.Scheme == "https" || u.Scheme == "http" && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

package client

import (
	"crypto/tls"
	"net/http"
	"time"

	v1 "mezzo/api/mesos/v1"
)

// NewHTTP returns an HTTP client for the v1 API. It uses no proxy, and has no timeout for whole
// exchanges, because a subscription never ends. If secure is not nil, all requests use TLS. If login is
// not nil, all requests have its principal and secret.
func NewHTTP(secure *tls.Config, login *v1.Credential) *http.Client {
	base := &http.Transport{TLSClientConfig: secure, MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute}
	if secure == nil && login == nil {
		return &http.Client{Transport: base}
	}
	return &http.Client{Transport: &transport{Transport: base, secure: secure != nil, login: login}}
}

// transport changes each request, also those that follow a redirect. So the leader gets the login, which
// http.Client would remove, and no redirect can switch TLS off.
type transport struct {
	*http.Transport
	secure bool           // requests use TLS
	login  *v1.Credential // nil: requests have none
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if t.secure {
		r.URL.Scheme = "https"
	}
	if t.login != nil {
		r.SetBasicAuth(t.login.GetPrincipal(), t.login.GetSecret())
	}
	return t.Transport.RoundTrip(r)
}

package mesoshttp

import (
	"crypto/tls"
	"net/http"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/liveness"
)

// NewHTTP returns an HTTP client for the v1 API. It uses no proxy and has no overall request
// timeout, because a subscription stays open indefinitely. If tlsConfig is not nil, all requests use
// TLS. If login is not nil, all requests carry it as basic authentication.
func NewHTTP(tlsConfig *tls.Config, login *v1.Credential) *http.Client {
	base := liveness.Transport(tlsConfig)
	if tlsConfig == nil && login == nil {
		return &http.Client{Transport: base}
	}
	return &http.Client{Transport: &transport{Transport: base, useTLS: tlsConfig != nil, login: login}}
}

// transport applies TLS and the login to every request, including those that follow a redirect.
// http.Client would otherwise strip the Authorization header when a follower redirects to the
// leader, and a redirect could downgrade the connection to plain HTTP.
type transport struct {
	*http.Transport
	useTLS bool           // force the https scheme
	login  *v1.Credential // nil means no authentication
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if t.useTLS {
		r.URL.Scheme = "https"
	}
	if t.login != nil {
		r.SetBasicAuth(t.login.GetPrincipal(), t.login.GetSecret())
	}
	return t.Transport.RoundTrip(r)
}

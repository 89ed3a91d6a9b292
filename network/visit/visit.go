// Package visit requests "/" from a replica of a site, as the HTTPS proxy would for a visitor. mezzo judges replicas only by these
// requests of its own, because anybody can send a request that fails or hangs. See docs/design/https.md#what-visitors-get.
package visit

import (
	"context"
	"net/http"
	"net/netip"

	"mezzo/internal/liveness"
)

// UserAgent identifies the requests in an application's log.
const UserAgent = "mezzo-site-check"

var transport = func() *http.Transport {
	t := liveness.Transport(nil)
	t.DisableKeepAlives, t.DisableCompression = true, true
	t.MaxResponseHeaderBytes = 64 << 10
	return t
}()

// Get returns the status with which a replica answers GET / for a host name. It follows no redirect, and reads no body.
//
// Errors: those of the connection, which may quote the replica; ctx.Err().
func Get(ctx context.Context, replica netip.AddrPort, name string) (status int, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+replica.String()+"/", nil)
	if err != nil {
		return 0, err
	}
	request.Host = name
	request.Header = http.Header{
		"User-Agent": {UserAgent}, "Accept": {"*/*"},
		"X-Forwarded-Host": {name}, "X-Forwarded-Proto": {"https"}, "X-Forwarded-For": {"127.0.0.1"}, "X-Real-Ip": {"127.0.0.1"},
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, err
	}
	_ = response.Body.Close() // the status is all that counts
	return response.StatusCode, nil
}

package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/transfer"
)

const maxRedirects = 10

// isWebVariable reports whether an environment variable configures proxies or trusted certificates.
func isWebVariable(name string) bool {
	return slices.Contains([]string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"}, strings.ToUpper(name))
}

// transportFor returns a transport for one request. It honors the proxy environment variables.
// Transparent decompression is disabled, so that a .gz file stays compressed.
func (w *worker) transportFor(req *http.Request) (http.RoundTripper, error) {
	t := liveness.ExternalTransport(nil)
	t.ResponseHeaderTimeout = 0 // Config.StallTimeout applies instead
	t.DisableCompression = true
	proxy, err := t.Proxy(req)
	switch {
	case err != nil:
		return nil, err
	case proxy != nil: // the operator chose it, so it may be on this machine
		return t, w.checkRemote(req.Context(), req.URL)
	case w.isRestricted():
		t.DialContext = w.dialRemote(t.DialContext)
	}
	return t, nil
}

// openHTTP starts a download over HTTP or HTTPS. It follows redirects itself instead of using
// http.Client, because the client's errors quote URLs, which may contain secrets, and because the
// redirect policy depends on whether the URI has a checksum.
func (w *worker) openHTTP(ctx context.Context) (stream, error) {
	target := w.uri.url
	for range maxRedirects + 1 {
		resp, err := w.request(ctx, target)
		if closed, ok := errors.AsType[closedError](err); ok {
			return stream{}, closed
		}
		if err != nil && transfer.OfError(err) == nil { // such as a mistyped host name
			return stream{}, fmt.Errorf("%w: %w", err, errs.Invalid)
		}
		if err != nil {
			return stream{}, fmt.Errorf("%w: %w", err, errs.Unavailable)
		}
		switch resp.StatusCode {
		case http.StatusOK:
			return stream{ReadCloser: webBody{resp.Body}, size: resp.ContentLength}, nil
		case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther,
			http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
			resp.Body.Close()
			if target, err = redirectTarget(target, resp.Header.Get("Location"), w.uri.sum.newHash != nil); err != nil {
				return stream{}, err
			}
		default:
			resp.Body.Close()
			return stream{}, statusError(resp)
		}
	}
	return stream{}, invalid("it is redirected more than %d times", maxRedirects)
}

// request sends a single GET request. Credentials in target are sent with basic authentication.
func (w *worker) request(ctx context.Context, target *url.URL) (*http.Response, error) {
	// `mezzo local` trusts connections that the machine's root user opens, and a worker may run as
	// root. A task could therefore read the API by fetching its URL. The Via header prevents this:
	// the server treats a request that has one as coming from no local user (see guard.User).
	header := http.Header{"User-Agent": {"mezzo"}, "Via": {"1.1 mezzo"}}
	// Avoid http.NewRequest, which parses the URL again and would quote it in an error.
	req := (&http.Request{Method: http.MethodGet, URL: target, Host: target.Host, Header: header}).WithContext(ctx)
	if target.User != nil {
		password, _ := target.User.Password()
		req.SetBasicAuth(target.User.Username(), password)
	}
	transport, err := w.transportFor(req)
	if err != nil {
		return nil, err
	}
	return transport.RoundTrip(req)
}

// redirectTarget resolves and validates the Location of a redirect. Credentials are not passed on to
// another host. A downgrade from HTTPS to HTTP is rejected unless a checksum protects the content.
func redirectTarget(from *url.URL, location string, hasChecksum bool) (*url.URL, error) {
	to, err := from.Parse(location)
	if err != nil || location == "" {
		return nil, invalid("the server redirects to an invalid URL")
	}
	switch {
	case to.Scheme != "http" && to.Scheme != "https" || to.Hostname() == "":
		return nil, invalid("the server redirects to a URL with scheme %q; only http and https are allowed", to.Scheme)
	case from.Scheme == "https" && to.Scheme == "http" && !hasChecksum:
		return nil, invalid("it is redirected from https to http, and has no checksum")
	}
	if to.User == nil && to.Scheme == from.Scheme && to.Host == from.Host {
		to.User = from.User
	}
	to.Fragment, to.RawFragment = "", ""
	return to, nil
}

// statusError converts an unexpected HTTP status code to an error with a class from package errs.
func statusError(resp *http.Response) error {
	if failure := transfer.OfResponse(resp); failure != nil {
		return failure
	}
	code, class := resp.StatusCode, errs.Invalid
	if code == http.StatusNotFound || code == http.StatusGone {
		class = errs.NotFound
	}
	return fmt.Errorf("the server answers %d %s: %w", code, http.StatusText(code), class)
}

// webBody is a response body whose read errors wrap errs.Unavailable.
type webBody struct{ io.ReadCloser }

func (b webBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the response was truncated: %w", errs.Unavailable)
	} else if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", err, errs.Unavailable)
	}
	return n, err
}

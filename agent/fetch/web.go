package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"mezzo/internal/errs"
)

const maxRedirects = 10

// newTransport returns http.DefaultTransport's settings, with the proxies of the environment, but without
// decompression: a .gz file stays compressed.
func newTransport() http.RoundTripper {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DisableCompression = true
	return t
}

// get downloads u by http or https. It follows redirects itself, because http.Client's errors have URLs in
// them, and http.Client knows no checksums.
func (f *Fetcher) get(ctx context.Context, u uri) (stream, error) {
	at := u.url
	for range maxRedirects + 1 {
		resp, err := f.request(ctx, at)
		if err != nil {
			return stream{}, fmt.Errorf("%w: %w", err, errs.Unavailable)
		}
		switch code := resp.StatusCode; code {
		case http.StatusOK:
			return stream{webBody{resp.Body}, resp.ContentLength}, nil
		case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther,
			http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
			resp.Body.Close()
			if at, err = redirected(at, resp.Header.Get("Location"), u.sum.hash != nil); err != nil {
				return stream{}, err
			}
		default:
			resp.Body.Close()
			return stream{}, refusal(code)
		}
	}
	return stream{}, invalid("it is redirected more than %d times", maxRedirects)
}

func (f *Fetcher) request(ctx context.Context, at *url.URL) (*http.Response, error) {
	// The URL is not parsed again, because the error would have the URL in it.
	// Via says that the agent asks for somebody else. `mezzo local` would otherwise serve it as root of the machine.
	header := http.Header{"User-Agent": {"mezzo"}, "Via": {"1.1 mezzo"}}
	req := (&http.Request{Method: http.MethodGet, URL: at, Host: at.Host, Header: header}).WithContext(ctx)
	if at.User != nil {
		password, _ := at.User.Password()
		req.SetBasicAuth(at.User.Username(), password)
	}
	return f.web.RoundTrip(req)
}

// redirected returns where a redirect leads. Credentials are not sent to another host. A download by https
// is not continued by http, unless a checksum protects it.
func redirected(from *url.URL, location string, verified bool) (*url.URL, error) {
	to, err := from.Parse(location)
	if err != nil || location == "" {
		return nil, invalid("the server redirects to an invalid URL")
	}
	switch {
	case to.Scheme != "http" && to.Scheme != "https" || to.Hostname() == "":
		return nil, invalid("the server redirects to a URL with scheme %q; only http and https are allowed", to.Scheme)
	case from.Scheme == "https" && to.Scheme == "http" && !verified:
		return nil, invalid("it is redirected from https to http, and has no checksum")
	}
	if to.User == nil && to.Scheme == from.Scheme && to.Host == from.Host {
		to.User = from.User
	}
	to.Fragment, to.RawFragment = "", ""
	return to, nil
}

func refusal(code int) error {
	class := errs.Invalid
	switch {
	case code == http.StatusNotFound || code == http.StatusGone:
		class = errs.NotFound
	case code == http.StatusTooManyRequests || code == http.StatusRequestTimeout || code >= 500:
		class = errs.Unavailable
	}
	return fmt.Errorf("the server answers %d %s: %w", code, http.StatusText(code), class)
}

// webBody adds a class of package errs to errors during the download.
type webBody struct{ io.ReadCloser }

func (b webBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("it broke off: %w", errs.Unavailable)
	} else if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", err, errs.Unavailable)
	}
	return n, err
}

package relay

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httputil"
	"time"

	"mezzo/api/mezzo/backup"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/internal/supervise"
)

// maxHeaderBytes bounds the header of a response.
const maxHeaderBytes = 16 << 10

// newTransport returns a transport that verifies servers as cfg does, but shows no certificate. cfg may be nil.
func newTransport(cfg *tls.Config) *http.Transport {
	if cfg != nil {
		cfg = cfg.Clone()
		cfg.GetClientCertificate = nil
	}
	t := liveness.Transport(cfg)
	t.DisableCompression = true
	t.MaxResponseHeaderBytes = maxHeaderBytes
	t.MaxIdleConns = 100
	return t
}

// hop describes how one request goes to the next machine.
type hop struct {
	name      string // the machine, for errors
	transport http.RoundTripper
	rewrite   func(out *http.Request)    // addresses the request
	check     func(*http.Response) error // may change the response; an error replaces it
	status    int                        // the status for a request that fails
	patient   bool                       // the response may take any time to begin
}

// serve passes r on, and copies the response as it arrives. It ends with the context of r.
func (h hop) serve(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength == 0 { // net/http clears the deadline after a body, but would end a long response without one
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	late := supervise.AfterFunc(ctx, liveness.CallTimeout, func() {
		cancel(fmt.Errorf("%w within %v", liveness.ErrSilent, liveness.CallTimeout))
	})
	defer late.Stop()
	if h.patient {
		late.Stop()
	}
	proxy := httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.Host = ""
			h.rewrite(p.Out)
			p.Out.Header.Set("User-Agent", "mezzo")
			p.Out.Header.Set("Via", "1.1 mezzo") // or a server on this machine would trust the master's own user
		},
		Transport: roundTripFunc(func(out *http.Request) (*http.Response, error) {
			defer late.Stop()
			// ctx lacks the hook with which the proxy would copy informational responses past h.check.
			resp, err := h.transport.RoundTrip(out.WithContext(ctx))
			if err != nil {
				return nil, err
			}
			return withErrorTrailer(resp), nil
		}),
		ModifyResponse: h.check,
		FlushInterval:  -1,
		ErrorLog:       log.New(io.Discard, "", 0), // the client sees that a response broke
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			w.Header().Set("Retry-After", "1")
			httpserve.Refuse(w, h.status, "this master can't reach %s: %.300s", h.name, err)
		},
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
}

// withErrorTrailer returns a copy of resp without any trailer but backup.ErrorTrailer, which says why a download has failed midway.
func withErrorTrailer(resp *http.Response) *http.Response {
	passed := *resp
	passed.Trailer = nil
	if _, announced := resp.Trailer[backup.ErrorTrailer]; announced && resp.StatusCode == http.StatusOK {
		passed.Trailer = http.Header{backup.ErrorTrailer: nil}
		passed.Body = trailedBody{resp.Body, resp, passed.Trailer}
	}
	return &passed
}

// trailedBody copies backup.ErrorTrailer at the end of a response's body.
type trailedBody struct {
	io.ReadCloser
	from *http.Response
	to   http.Header
}

func (b trailedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		maps.Copy(b.to, only(b.from.Trailer, backup.ErrorTrailer))
	}
	return n, err
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// only returns the fields of h with the given names.
func only(h http.Header, names ...string) http.Header {
	kept := http.Header{}
	for _, name := range names {
		if value := h.Get(name); value != "" {
			kept.Set(name, value)
		}
	}
	return kept
}

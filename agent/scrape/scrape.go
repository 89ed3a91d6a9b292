// Package scrape requests the metrics of a task for a scraper such as Prometheus, from inside the task's network.
//
// The scraper chooses neither the port nor the path, and the task learns nothing about the scraper. The task may be hostile, so its answer
// is bounded, and only the body of a success passes. See docs/design/observability.md#scraping-replicas.
package scrape

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"slices"
	"syscall"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/web"
	"mezzo/internal/liveness"
)

// The bounds of one scrape.
const (
	MaxBytes = 16 << 20
	// Timeout is shorter than the relay's, so that a caller learns that the task has hung, and not the agent.
	Timeout        = liveness.CallTimeout - 5*time.Second
	maxHeaderBytes = 16 << 10
)

// Dial connects to a TCP port of one task.
type Dial func(ctx context.Context, port string) (net.Conn, error)

// Answer is what a task has answered. The caller must close Body, whose Read fails after MaxBytes or Timeout.
type Answer struct {
	ContentType string // one that no browser renders as a page
	Body        io.ReadCloser
}

// Get requests target from the task that dial reaches. Of scraper, the header of the scraper's request, it passes on only the formats
// that the scraper accepts, and its timeout.
//
// Errors: errs.Unavailable. The text quotes nothing of the task's answer but its status.
func Get(ctx context.Context, dial Dial, target *url.URL, scraper http.Header) (_ *Answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer func() {
		if err != nil {
			cancel()
			err = fmt.Errorf("scrape port %s: %s: %w", target.Port(), errs.Text(err), errs.Unavailable)
		}
	}()
	conn, err := dial(ctx, target.Port())
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	// The task's certificate won't name localhost. A transport follows no redirects.
	transport := liveness.Transport(&tls.Config{InsecureSkipVerify: true})
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	transport.DisableKeepAlives = true
	transport.DisableCompression = true
	transport.MaxResponseHeaderBytes = maxHeaderBytes
	r := &http.Request{Method: http.MethodGet, URL: target, Header: http.Header{"User-Agent": {"mezzo"}, "Via": {"1.1 mezzo"}}}
	for _, name := range []string{"Accept", web.ScrapeTimeoutHeader} {
		if value := scraper.Get(name); value != "" {
			r.Header.Set(name, value)
		}
	}
	resp, err := transport.RoundTrip(r.WithContext(ctx))
	if err != nil {
		return nil, describe(ctx, err)
	}
	if err := check(resp); err != nil {
		resp.Body.Close()
		return nil, err
	}
	body := http.MaxBytesReader(nil, resp.Body, MaxBytes)
	return &Answer{ContentType: contentType(resp), Body: cancelingBody{body, cancel}}, nil
}

// describe returns the kind of an error that has ended a request. Its own text may quote what the task has sent.
func describe(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return errors.New("the task has not answered in time")
	}
	if errno, isErrno := errors.AsType[syscall.Errno](err); isErrno {
		return errno
	}
	return errors.New("the task's answer is not valid; check the label prometheus.io/scheme")
}

func check(resp *http.Response) error {
	switch {
	case resp.StatusCode/100 == 3:
		return errors.New("the task answers with a redirect; put the final path into the label prometheus.io/path")
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("the task answers with the status %d", resp.StatusCode)
	case resp.ContentLength > MaxBytes:
		return fmt.Errorf("the task's answer has more than %d MiB", MaxBytes>>20)
	}
	return nil
}

// contentType returns the type of an answer if that is a format of metrics, and otherwise the type of Prometheus's text format.
func contentType(resp *http.Response) string {
	kind, parameters, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")) // kind is empty after most errors
	if formatted := mime.FormatMediaType(kind, parameters); formatted != "" && slices.Contains(web.MetricsTypes, kind) {
		return formatted
	}
	return "text/plain; version=0.0.4; charset=utf-8"
}

// cancelingBody ends the scrape when it is closed.
type cancelingBody struct {
	io.ReadCloser
	cancel func()
}

func (b cancelingBody) Close() error {
	b.cancel()
	return b.ReadCloser.Close()
}

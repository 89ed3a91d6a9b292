package cli

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"mezzo/api/backup"
	"mezzo/api/readable"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/transfer"
)

// download sends a request without a body, and passes the body of a successful answer to use. It may take any time as
// long as data keeps coming.
func (o *operator) download(ctx context.Context, hc *http.Client, method, target string, use func(io.Reader) error) error {
	ctx, guard := transfer.NewGuard(ctx, liveness.StallTimeout)
	defer guard.Stop()
	req, err := http.NewRequestWithContext(ctx, method, target, nil)
	if err != nil {
		return err
	}
	req.Header.Set("TE", "trailers")
	resp, err := hc.Do(req)
	if err != nil {
		return guard.Explain(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // a truncated message is good enough
		return &client.Error{Status: resp.StatusCode, Message: strings.TrimSpace(string(text)), Header: resp.Header}
	}
	err = use(o.counting(guard.Reader(resp.Body), "received"))
	if reason, _ := url.QueryUnescape(resp.Trailer.Get(backup.ErrorTrailer)); reason != "" {
		return errors.New(reason)
	}
	return guard.Explain(err)
}

// counting returns a reader that prints every few seconds how much it has read, as in "received 1.2 GiB".
func (o *operator) counting(r io.Reader, verb string) io.Reader {
	return &countingReader{source: r, shown: time.Now(), show: func(n int64) { o.progress("%s %s", verb, readable.Bytes(float64(n))) }}
}

type countingReader struct {
	source io.Reader
	bytes  int64
	shown  time.Time // of the last call of show
	show   func(bytes int64)
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	r.bytes += int64(n)
	if time.Since(r.shown) >= 5*time.Second {
		r.shown = time.Now()
		r.show(r.bytes)
	}
	return n, err
}

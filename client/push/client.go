// Package push uploads images and bundles to the masters, and lists and removes them. It speaks the OCI
// distribution protocol to the leader. An upload succeeds once a majority of the masters has it on disk.
package push

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/bundle"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// Client talks to the masters of one cluster. It is safe for concurrent use.
//
// Errors of all methods: errs.Forbidden, errs.Invalid, errs.NotFound, errs.Exhausted (quota or disk),
// errs.Unavailable, and those of Leader.
type Client struct {
	HTTP *http.Client // adds the login and TLS; it must have no overall timeout
	// Leader returns the address of the leading master, "host:port". It may wait for an election.
	Leader func(ctx context.Context) (string, error)
	// Owner is the principal that the uploads belong to; nil: the request's team.
	Owner *string
	// Report gets the progress of uploads, from one goroutine at a time. It may be nil.
	Report func(Progress)
	// KeyTest returns the test that keeps the cluster's key out of uploads. It may be nil.
	KeyTest func(context.Context) bundle.KeyTest
}

// Progress describes the upload of one image or bundle. SentBytes starts over after a failover.
type Progress struct {
	Name         string // the image, or where the bundle's files are
	TotalBytes   int64
	PresentBytes int64 // the masters had these already
	SentBytes    int64
	Done         bool
}

// attempts limits how often an operation starts over after a master failed.
const attempts = 8

// atLeader runs an operation, and repeats it if the leader fails. Each operation is safe to repeat.
func (c *Client) atLeader(ctx context.Context, do func(l leader) error) error {
	retry := liveness.NewRetry(backoff.Policy{Min: 250 * time.Millisecond, Max: 2 * time.Second})
	for attempt := 1; ; attempt++ {
		addr, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		err = do(leader{c, addr})
		if !errors.Is(err, errs.Unavailable) || attempt == attempts {
			return err
		}
		c.HTTP.CloseIdleConnections()
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

// leader sends the requests of one attempt.
type leader struct {
	*Client
	addr string
}

// answer is a response with a status below 300.
type answer struct {
	status   int
	location string
	layers   string // the value of uploads.LayersHeader
	body     []byte
}

// maxAnswerBytes limits a response.
const maxAnswerBytes = 64 << 20

// send sends a request. It may take any time, as long as the leader reads the body or reports with
// 102 Processing that it copies the upload to the other masters.
func (l leader) send(ctx context.Context, r httpcall.Request) (answer, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(liveness.CallTimeout, func() { cancel(liveness.ErrSilent) })
	defer silence.Stop()
	alive := func() { silence.Reset(liveness.CallTimeout) }
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		Got1xxResponse: func(int, textproto.MIMEHeader) error { alive(); return nil },
	})
	if r.Stream != nil {
		r.Stream = &watchedReader{Reader: r.Stream, read: func(int) { alive() }}
	}
	header := http.Header{"Prefer": {uploads.PreferProcessing}}
	if l.Owner != nil {
		header.Set(uploads.OwnerHeader, uploads.OwnerValue(*l.Owner))
	}
	maps.Copy(header, r.Header)
	r.Header = header
	resp, err := httpcall.Send(ctx, l.HTTP, "http://"+l.addr, r)
	if err != nil {
		return answer{}, l.explain(ctx, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return answer{}, l.explain(ctx, err)
	}
	return answer{
		status: resp.StatusCode, location: resp.Header.Get("Location"), layers: resp.Header.Get(uploads.LayersHeader), body: body,
	}, nil
}

// explain adds the class errs.Unavailable to an error of the network or of the master itself, so that the operation is repeated.
func (l leader) explain(ctx context.Context, err error) error {
	if e, refused := errors.AsType[*httpcall.Error](err); refused {
		if e.Status == http.StatusInternalServerError {
			e.Class = errs.Unavailable
		}
		return failure.Of(e).Errorf("%s: %w", e.Message, e.Unwrap())
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	_, isNetwork := errors.AsType[*net.OpError](err)
	if isNetwork || errors.Is(err, liveness.ErrSilent) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("master %s: %w: %w", l.addr, err, errs.Unavailable)
	}
	return err
}

// watchedReader reports the result of each Read.
type watchedReader struct {
	io.Reader
	read func(n int)
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	w.read(n)
	return n, err
}

// decode sends a request, and decodes the JSON of its answer.
func (l leader) decode(ctx context.Context, r httpcall.Request, result any) error {
	a, err := l.send(ctx, r)
	if err != nil {
		return err
	}
	return json.Unmarshal(a.body, result)
}

// List returns the uploads that the caller may see.
func (c *Client) List(ctx context.Context) (list uploads.List, err error) {
	err = c.atLeader(ctx, func(l leader) error { return l.decode(ctx, httpcall.Request{Path: uploads.ListPath}, &list) })
	return list, err
}

// Remove removes a tag, or all tags of a digest. The content goes with it, unless something else refers to it.
// Without force, it fails if a service needs one of the tags.
func (c *Client) Remove(ctx context.Context, img uploads.Image, force bool) (removed uploads.Removed, err error) {
	err = c.atLeader(ctx, func(l leader) error {
		r := httpcall.Request{Method: http.MethodDelete, Path: manifestPath(img.Name, img.Reference())}
		if force {
			r.Query = url.Values{"force": {"true"}}
		}
		return l.decode(ctx, r, &removed)
	})
	return removed, err
}

// Resolve returns the digest that the tag of an uploaded image stands for.
func (c *Client) Resolve(ctx context.Context, img uploads.Image) (d digest.Digest, err error) {
	err = c.atLeader(ctx, func(l leader) error {
		a, err := l.send(ctx, httpcall.Request{Method: http.MethodGet, Path: manifestPath(img.Name, img.Reference())})
		d = digest.FromBytes(a.body)
		return err
	})
	return d, err
}

func manifestPath(name, reference string) string {
	return uploads.UserPath + "/" + name + "/manifests/" + reference
}

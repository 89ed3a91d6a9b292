// Package httpcall sends HTTP requests to masters and agents. It has the one function that builds such a request, Send,
// and the one error for a refused request, Error. Programs use package client, which adds the search for the leader.
//
// It is a shell: it does I/O.
package httpcall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"

	"mezzo/internal/liveness"
)

// Request describes a request, except for the server that gets it. At most one of JSON, Body and Stream is set.
type Request struct {
	Method string      // the default is POST with a body, and GET without
	Path   string      // such as "/views/tasks"; it may have a query if Query is empty
	Query  url.Values  // may be nil
	Header http.Header // may be nil

	JSON   any       // the body, encoded as JSON
	Body   []byte    // the body
	Stream io.Reader // the body, which can be sent only once
	Size   int64     // of Stream, in bytes; 0 if it is not known

	// Repeatable means that the request may be performed twice, which a GET always may. A client may then send it
	// again after a failure that leaves its outcome open.
	Repeatable bool
	// MaxBytes limits the body of the answer in Read and Decode; 0 means DefaultMaxBytes.
	MaxBytes int64
}

// DefaultMaxBytes allows for GET_STATE of a very large cluster.
const DefaultMaxBytes = 512 << 20

func (r Request) method() string {
	if r.JSON != nil || r.Body != nil || r.Stream != nil {
		return cmp.Or(r.Method, http.MethodPost)
	}
	return cmp.Or(r.Method, http.MethodGet)
}

// MayRepeat reports whether r may be performed twice.
func (r Request) MayRepeat() bool { return r.Repeatable || r.method() == http.MethodGet }

func (r Request) build(ctx context.Context, server string) (*http.Request, error) {
	header, body := http.Header{}, r.Stream
	if r.JSON != nil {
		var err error
		if r.Body, err = json.Marshal(r.JSON); err != nil {
			return nil, err
		}
		header.Set("Content-Type", "application/json")
	}
	if r.Body != nil {
		body = bytes.NewReader(r.Body)
	}
	target := server + r.Path
	if len(r.Query) > 0 {
		target += "?" + r.Query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, r.method(), target, body)
	if err != nil {
		return nil, err
	}
	maps.Copy(header, r.Header.Clone())
	if r.Repeatable {
		// With this key, net/http repeats a request whose idle connection the server has just closed. It does not
		// send the header.
		header["Idempotency-Key"] = nil
	}
	req.Header = header
	req.ContentLength = cmp.Or(r.Size, req.ContentLength)
	return req, nil
}

// Send sends r once to a server, such as "http://m1:5050", and returns an answer with a status of 2xx. The caller must
// close its body. Only ctx limits the time.
//
// Errors: *Error for any other status; the cause of ctx; those of hc's transport.
func Send(ctx context.Context, hc *http.Client, server string, r Request) (*http.Response, error) {
	req, err := r.build(ctx, server)
	if err != nil {
		return nil, err
	}
	resp, err := hc.Do(req)
	if err != nil {
		if !errors.Is(context.Cause(ctx), context.Canceled) { // if the caller has only lost interest, the network is not to blame
			hc.CloseIdleConnections() // they may be as dead as this one
		}
		// Prefer the cause, such as "no answer within 30s", to a generic context error.
		return nil, cmp.Or(context.Cause(ctx), withoutURL(err, req.URL.Host))
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		return nil, Refused(resp)
	}
	return resp, nil
}

// withoutURL removes the method and the URL that http.Client adds to an error.
func withoutURL(err error, host string) error {
	wrapper, ok := errors.AsType[*url.Error](err)
	if !ok {
		return err
	}
	if to, parseErr := url.Parse(wrapper.URL); parseErr == nil && to.Host != host {
		return fmt.Errorf("redirected to %s: %w", to.Host, wrapper.Err)
	}
	return wrapper.Err
}

// Read is like Send, but returns the whole body of the answer, and its header.
func Read(ctx context.Context, hc *http.Client, server string, r Request) ([]byte, http.Header, error) {
	resp, err := Send(ctx, hc, server, r)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	limit := cmp.Or(r.MaxBytes, DefaultMaxBytes)
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	switch {
	case err != nil:
		return nil, nil, cmp.Or(context.Cause(ctx), err)
	case int64(len(body)) > limit:
		return nil, nil, fmt.Errorf("the answer has more than %d bytes", limit)
	}
	return body, resp.Header, nil
}

// Decode is like Send, but decodes the JSON of the answer into answer, unless that is nil.
func Decode(ctx context.Context, hc *http.Client, server string, r Request, answer any) error {
	body, _, err := Read(ctx, hc, server, r)
	if err != nil || answer == nil {
		return err
	}
	if err := json.Unmarshal(body, answer); err != nil {
		return fmt.Errorf("read the answer of %s: %w", server, err)
	}
	return nil
}

// Direct returns an HTTP client that sends each request through t once. A redirect becomes an *Error.
func Direct(t http.RoundTripper) *http.Client {
	return &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// Transport turns a function into an http.RoundTripper.
type Transport func(*http.Request) (*http.Response, error)

// RoundTrip calls t.
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

// WithTimeout returns the context for one request with a short answer. Its cause wraps liveness.ErrSilent.
func WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, liveness.CallTimeout, fmt.Errorf("%w within %v", liveness.ErrSilent, liveness.CallTimeout))
}

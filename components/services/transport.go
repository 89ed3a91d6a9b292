package services

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/codec"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
)

// ownMaster is the address in the URLs of requests to this process's master. Nothing connects to it.
const ownMaster = "localhost:5050"

// transport passes requests to the HTTP API of this process's master, as those of a caller that has logged in. So
// there is no token to store, renew or steal, and every check of the API applies.
type transport struct {
	master http.Handler
	actor  func(context.Context) (access.Caller, error) // asked for each request
}

// RoundTrip implements http.RoundTripper. It returns when the handler has begun its response.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	c, err := t.actor(r.Context())
	if err != nil {
		return nil, err
	}
	served := r.Clone(guard.ActingAs(r.Context(), c))
	served.RemoteAddr = "services"
	if served.Body == nil {
		served.Body = http.NoBody
	}
	if r.Header.Get(streamHeader) != "" {
		return t.call(served)
	}
	ctx, cancel := context.WithCancel(served.Context())
	served = served.WithContext(ctx)
	body, pipe := io.Pipe()
	w := &pipeWriter{header: http.Header{}, pipe: pipe, response: make(chan *http.Response, 1)}
	stop := context.AfterFunc(ctx, func() { pipe.CloseWithError(context.Cause(ctx)) })
	go func() {
		defer cancel()
		defer func() {
			p := recover() // as net/http does
			stop()
			if p != nil {
				w.WriteHeader(http.StatusInternalServerError)
				pipe.CloseWithError(fmt.Errorf("the master's handler failed: %v", p))
			}
			w.WriteHeader(http.StatusOK)
			pipe.Close()
		}()
		t.master.ServeHTTP(w, served)
	}()
	select {
	case resp := <-w.response:
		resp.Request, resp.Body = r, pipeBody{body, cancel}
		return resp, nil
	case <-r.Context().Done():
		return nil, context.Cause(r.Context())
	}
}

// streamHeader marks a call of a subscribed framework.
const streamHeader = "Mesos-Stream-Id"

// call serves a call of a framework on the caller's goroutine, since there is one for every status update. The answer
// is short, and the master gives it or ends its term within --registry_store_timeout.
func (t transport) call(r *http.Request) (resp *http.Response, err error) {
	defer func() {
		if p := recover(); p != nil { // as net/http does
			err = fmt.Errorf("the master's handler failed: %v", p)
		}
	}()
	w := &bufferWriter{header: http.Header{}}
	t.master.ServeHTTP(w, r)
	w.WriteHeader(http.StatusOK)
	return &http.Response{
		StatusCode: w.status, Status: http.StatusText(w.status), Header: w.header, Request: r,
		ContentLength: int64(w.Len()), Body: io.NopCloser(&w.Buffer),
	}, nil
}

// bufferWriter is an http.ResponseWriter that keeps the answer.
type bufferWriter struct {
	bytes.Buffer
	header http.Header
	status int // 0 until WriteHeader
}

func (w *bufferWriter) Header() http.Header { return w.header }

func (w *bufferWriter) WriteHeader(status int) { w.status = cmp.Or(w.status, status) }

// pipeWriter is an http.ResponseWriter whose body goes into a pipe.
type pipeWriter struct {
	header   http.Header
	pipe     *io.PipeWriter
	response chan *http.Response // gets the status and the header, once
	started  bool
}

func (w *pipeWriter) Header() http.Header { return w.header }

func (w *pipeWriter) WriteHeader(status int) {
	if !w.started {
		w.started = true
		w.response <- &http.Response{StatusCode: status, Status: http.StatusText(status), Header: w.header.Clone(), ContentLength: -1}
	}
}

func (w *pipeWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.pipe.Write(b)
}

// Flush implements http.Flusher. The pipe has no buffer.
func (w *pipeWriter) Flush() { w.WriteHeader(http.StatusOK) }

// pipeBody ends the handler's context when it is closed, as a closed connection does.
type pipeBody struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (b pipeBody) Close() error {
	b.cancel()
	return b.PipeReader.Close()
}

// clientFor returns a client of this process's master. It follows no redirects, which would lead back here.
func (s *Scheduler) clientFor(actor func(context.Context) (access.Caller, error)) *http.Client {
	return &http.Client{
		Transport:     transport{s.master, actor},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// ask sends a request to this process's master as c, and returns the body of the answer. It posts body, unless that is nil.
//
// Errors: those of send.
func (s *Scheduler) ask(ctx context.Context, c access.Caller, path string, body []byte) ([]byte, error) {
	client := s.clientFor(func(context.Context) (access.Caller, error) { return c, nil })
	return send(ctx, client, "http://"+ownMaster+path, nil, body)
}

// call makes a call of the operator API as c.
//
// Errors: those of send.
func (s *Scheduler) call(ctx context.Context, c access.Caller, call *master.Call) (*master.Response, error) {
	body, err := codec.Protobuf.Marshal(call)
	if err != nil {
		return nil, err
	}
	answer, err := s.ask(ctx, c, "/api/v1", body)
	resp := &master.Response{}
	if err != nil || len(answer) == 0 {
		return resp, err
	}
	return resp, codec.Protobuf.Unmarshal(answer, resp)
}

// statuses relates the classes of errors to HTTP statuses, in the answers of this package and in those that it reads.
var statuses = httpserve.Statuses{
	{Class: errs.Unavailable, Status: http.StatusServiceUnavailable}, {Class: errs.Forbidden, Status: http.StatusForbidden},
	{Class: errs.NotFound, Status: http.StatusNotFound}, {Class: errs.Conflict, Status: http.StatusConflict},
	{Class: errs.Exists, Status: http.StatusConflict}, {Class: errs.Exhausted, Status: http.StatusRequestEntityTooLarge},
	{Class: errs.Invalid, Status: http.StatusBadRequest}, {Class: errs.Unsupported, Status: http.StatusBadRequest},
}

// Limits of the answers of masters and agents.
const (
	maxAnswerBytes      = 1 << 30
	maxRefusalBytes     = 2 << 10
	maxAgentAnswerBytes = 1 << 20 // the longest is the list of its 1,000 volumes
)

// send posts a protobuf message, or sends a GET if body is nil, and returns the body of the answer.
//
// Errors: the server's text, with the class of its status; errs.Unavailable if there is no such class, or no answer.
func send(ctx context.Context, client *http.Client, url string, header http.Header, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, liveness.CallTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if header != nil {
		r.Header = header
	}
	if body != nil {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", codec.Protobuf.ContentType())
		r.Header.Set("Accept", codec.Protobuf.ContentType())
	}
	resp, err := client.Do(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Unavailable)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 == 2 {
		limit := int64(maxAnswerBytes)
		if r.URL.Host != ownMaster && body != nil { // an agent
			limit = maxAgentAnswerBytes
		}
		answer, err := io.ReadAll(io.LimitReader(resp.Body, limit))
		if err != nil {
			return nil, fmt.Errorf("%w: %w", err, errs.Unavailable)
		}
		return answer, nil
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusalBytes)) // even a part explains the status
	class := errs.Unavailable
	for _, s := range statuses {
		if s.Status == resp.StatusCode {
			class = s.Class
			break
		}
	}
	return nil, fmt.Errorf("%s: %w", strings.TrimSpace(string(text)), class)
}

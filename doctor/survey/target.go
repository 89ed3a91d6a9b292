package survey

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"mezzo/api/web"
	"mezzo/doctor"
	"mezzo/internal/liveness"
)

// Target is a master or an agent, and the way to ask it.
type Target struct {
	doctor.Daemon
	HTTP *http.Client // adds the caller's login
	via  string       // the address to call, if it is not Addr
	id   string       // an agent's ID
}

// StatusError is the error for a response whose status is not 200.
type StatusError struct {
	Status  int
	Message string
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%d %s: %s", e.Status, http.StatusText(e.Status), e.Message)
}

// Limits on answers, which a hostile agent may send.
const (
	maxJSONBytes     = 256 << 10
	maxDocumentBytes = 32 << 20
)

// healthTimeout is how long a daemon may take for /health, including the choice between the direct way and the relay.
const healthTimeout = 15 * time.Second

var errNoAnswer = errors.New("no answer")

// Get returns the document at a path. The daemon may take the time work longer than for a short request.
//
// Errors: *StatusError; others if the daemon does not answer.
func (t *Target) Get(ctx context.Context, path string, work time.Duration) ([]byte, error) {
	body, _, err := t.send(ctx, path, nil, maxDocumentBytes, liveness.CallTimeout+work)
	return body, err
}

// call sends request as JSON, or a GET if it is nil, and decodes the answer.
func (t *Target) call(ctx context.Context, path string, request, answer any) (err error) {
	var body []byte
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	if body, _, err = t.send(ctx, path, body, maxJSONBytes, liveness.StallTimeout); err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}

func (t *Target) send(ctx context.Context, path string, body []byte, maxBytes int, timeout time.Duration) ([]byte, http.Header, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w within %v", errNoAnswer, timeout))
	defer cancel()
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://"+cmp.Or(t.via, t.Addr)+path, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	client := *t.HTTP
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // the question is about this daemon
	resp, err := client.Do(r)
	if u, ok := errors.AsType[*url.Error](err); ok {
		return nil, nil, cmp.Or(context.Cause(ctx), u.Err)
	}
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, int64(maxBytes)+1))
	switch {
	case err != nil:
		return nil, nil, cmp.Or(context.Cause(ctx), err)
	case resp.StatusCode != http.StatusOK:
		return nil, resp.Header, &StatusError{resp.StatusCode, fmt.Sprintf("%.300s", strings.TrimSpace(string(body)))}
	case len(body) > maxBytes:
		return nil, nil, fmt.Errorf("the answer has more than %d bytes", maxBytes)
	}
	return body, resp.Header, nil
}

// examine fills in what the daemon says about itself. Without the permission for /debug, or if the daemon is too old
// for it, that is still its release and its clock.
func (t *Target) examine(ctx context.Context) {
	asked := time.Now()
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:     func(httptrace.GotConnInfo) { connected.Store(true) },
		ConnectDone: func(_, _ string, err error) { connected.CompareAndSwap(false, err == nil) }, // before any TLS handshake
	})
	_, header, err := t.send(traced, "/health", nil, maxJSONBytes, healthTimeout)
	if status, answered := errors.AsType[*StatusError](err); err != nil && (!answered || status.Status == http.StatusBadGateway) {
		t.Error, t.Accepted = err.Error(), connected.Load() && errors.Is(err, errNoAnswer)
		return
	}
	if date, err := http.ParseTime(header.Get("Date")); err == nil && header.Get(web.RelayedHeader) == "" {
		t.Offset = doctor.OffsetOf(asked, date.Add(time.Second), date, time.Now())
	}
	var m doctor.Machine
	asked = time.Now()
	if err = t.call(ctx, "/debug/facts", nil, &m); err == nil {
		t.Offset = doctor.OffsetOf(asked, m.Began, m.Ended, time.Now())
		t.Machine, t.Release = &m, m.Release
		return
	}
	t.Unchecked = err.Error()
	// An older follower redirects the paths that it doesn't know.
	if status, ok := errors.AsType[*StatusError](err); ok && (status.Status == http.StatusNotFound || status.Status/100 == 3) {
		t.Unchecked = "its release is too old to examine its machine"
	}
	var version struct {
		Tag string `json:"git_tag"`
	}
	if t.call(ctx, "/version", nil, &version) == nil {
		t.Release = strings.TrimPrefix(version.Tag, "mezzo ")
	}
}

package survey

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/doctor"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// Target is a master or an agent, and the way to ask it.
type Target struct {
	doctor.Daemon
	HTTP   *http.Client // adds the caller's login
	via    string       // the address to call, if it is not Addr
	id     string       // an agent's ID
	silent bool         // it is a master that the leader can't reach

	lastAddr string // where an agent without Addr has listened; may be empty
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
// Errors: *client.Error; others if the daemon does not answer.
func (t *Target) Get(ctx context.Context, path string, work time.Duration) ([]byte, error) {
	body, _, err := t.send(ctx, path, nil, maxDocumentBytes, liveness.CallTimeout+work)
	return body, err
}

// AddEdits asks the daemon whether it has loaded its configuration files, and adds the answer to the facts about its machine.
func (t *Target) AddEdits(ctx context.Context, m *doctor.Machine) {
	if err := t.call(ctx, "/debug/edits", nil, &m.Edits); err != nil {
		m.Unchecked = append(m.Unchecked, fmt.Sprintf("whether the %s has loaded its settings: %s", m.Role, err))
	}
}

// call sends request as JSON, or a GET if it is nil, and decodes the answer.
func (t *Target) call(ctx context.Context, path string, request, answer any) error {
	body, _, err := t.send(ctx, path, request, maxJSONBytes, liveness.StallTimeout)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}

// send returns the header of a refusal too.
func (t *Target) send(ctx context.Context, path string, request any, maxBytes int64, timeout time.Duration) ([]byte, http.Header, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w within %v", errNoAnswer, timeout))
	defer cancel()
	daemon := client.Daemon{Addr: cmp.Or(t.via, t.Addr), HTTP: httpcall.Direct(t.HTTP.Transport)} // the question is about this daemon
	body, header, err := daemon.Read(ctx, client.Request{Path: path, JSON: request, MaxBytes: maxBytes})
	if e, ok := errors.AsType[*client.Error](err); ok {
		return nil, e.Header, &client.Error{Status: e.Status, Reason: e.Reason, Message: fmt.Sprintf("%.300s", e.Message)}
	}
	return body, header, err
}

// examine fills in what the daemon says about itself. Without the permission for /debug,
// that is still its release and its clock.
func (t *Target) examine(ctx context.Context) {
	asked := time.Now()
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:     func(httptrace.GotConnInfo) { connected.Store(true) },
		ConnectDone: func(_, _ string, err error) { connected.CompareAndSwap(false, err == nil) }, // before any TLS handshake
	})
	traced, giveUp := context.WithCancelCause(traced)
	defer giveUp(nil)
	if t.silent { // its machine is probably off
		defer time.AfterFunc(liveness.Suspect, func() {
			if !connected.Load() {
				giveUp(fmt.Errorf("%w within %v", errNoAnswer, liveness.Suspect))
			}
		}).Stop()
	}
	_, header, err := t.send(traced, "/health", nil, maxJSONBytes, healthTimeout)
	status, answered := errors.AsType[*client.Error](err)
	if err != nil && (!answered || status.Status == http.StatusBadGateway || status.Reason == reasons.AgentLost) {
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
	var version struct {
		Tag string `json:"git_tag"`
	}
	if t.call(ctx, "/version", nil, &version) == nil {
		t.Release = strings.TrimPrefix(version.Tag, "mezzo ")
	}
}

package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"mezzo/api/errs"
	"mezzo/api/services"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

const (
	// maxSilence is how long a stream may lack heartbeats before the client opens another one.
	maxSilence = 5 * services.HeartbeatInterval
	// maxEventBytes limits one line of a stream.
	maxEventBytes = 64 << 10
)

// Events calls handle for each event of the selected services, including heartbeats, until ctx ends or handle
// fails. after is the ID of the last event that the caller has seen, or Status.LastEvent; if it is empty,
// the stream begins with the events that the leader still has. Events resumes a broken stream, and waits
// for a leader without limit. Missed events are reported as services.Gap.
//
// Errors: that of handle; the cause of ctx; *Error if the leader refuses the stream.
func (c *Client) Events(ctx context.Context, s services.Scope, after string, handle func(services.Event) error) error {
	retry := liveness.NewRetry(backoff.Cluster)
	for {
		var stop error
		err := c.stream(ctx, s, after, func(e services.Event) bool {
			retry.Reset()
			after = e.ID
			stop = handle(e)
			return stop == nil
		})
		if stop != nil {
			return stop
		}
		if _, refused := errors.AsType[*Error](err); refused && !errors.Is(err, errs.Unavailable) {
			return err
		}
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

// stream opens one stream, and reads it until it ends or handle returns false.
func (c *Client) stream(ctx context.Context, s services.Scope, after string, handle func(services.Event) bool) error {
	q := query(s)
	q.Set("after", after)
	var resp *http.Response
	cancel := context.CancelFunc(func() {})
	defer func() { cancel() }()
	err := c.Leader(ctx, true, func(opening context.Context, addr string) (err error) {
		// The stream keeps the values of the context of this attempt, and outlives its deadline.
		var streaming context.Context
		cancel()
		streaming, cancel = context.WithCancel(context.WithoutCancel(opening))
		defer context.AfterFunc(opening, cancel)()
		resp, err = c.send(streaming, http.MethodGet, "http://"+addr+services.EventsPath+"?"+q.Encode(), nil)
		if err != nil && opening.Err() != nil {
			return context.Cause(opening)
		}
		return err
	})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	defer context.AfterFunc(ctx, cancel)()
	silence := time.AfterFunc(maxSilence, cancel)
	defer silence.Stop()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxEventBytes)
	for lines.Scan() {
		var e services.Event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return fmt.Errorf("read an event: %w", err)
		}
		silence.Stop() // the time that handle takes is not the master's silence
		if !handle(e) {
			return nil
		}
		silence.Reset(maxSilence)
	}
	return lines.Err()
}

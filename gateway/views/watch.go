package views

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/views"
	"mezzo/internal/supervise"
)

// change is a new answer to a watched request.
type change struct {
	request string  // as the client has spelled it
	answer  *answer // nil if the client has the first answer already
	first   bool    // it is the first for this request
	release func()  // ends the answer's hold; the receiver calls it
}

// serveWatch streams answers until the client leaves, its login ends, or the term ends.
//
// Errors, only before it has written anything: errs.Invalid; errs.Exhausted; those of refresh.
func (t *term) serveWatch(w http.ResponseWriter, r *http.Request) error {
	t.readers.Add(1)
	defer t.readers.Add(-1)
	values := r.URL.Query()
	requests, have := slices.Compact(slices.Sorted(slices.Values(values["get"]))), values["have"]
	delete(values, "get")
	delete(values, "have")
	if len(requests) > api.MaxWatched || len(have) > 4*api.MaxWatched || len(values) > 0 {
		return fmt.Errorf("a watch has only the parameters get, up to %d times, and have: %w", api.MaxWatched, errs.Invalid)
	}
	caller := guard.Caller(r.Context())
	first := t.watches.All() == 0
	done, err := t.watches.Open(guard.Account(r.Context()))
	if err != nil {
		return err
	}
	defer done()
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // the stream outlasts it, and the first update may
	if first {
		select {
		case t.woken <- struct{}{}:
		default:
		}
	}
	if err := t.refresh(r.Context()); err != nil {
		return err
	}
	var followers supervise.Group
	defer followers.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer supervise.AfterDone(t.ctx, cancel)()
	changes := make(chan change)
	for _, text := range requests {
		followers.Go(ctx, func() {
			var panicked error
			defer func() {
				if panicked != nil {
					cancel()
				}
			}()
			defer supervise.Recover(ctx, &panicked, "request", text)
			t.follow(ctx, caller, text, have, changes)
		})
	}
	writeChanges(ctx, w, changes, len(requests))
	return nil
}

// follow sends each new answer to one request, until ctx ends. A slow client gets only the latest.
func (t *term) follow(ctx context.Context, caller access.Caller, text string, have []string, changes chan<- change) {
	r, err := parseRequest(text)
	if err == nil && r.current {
		err = fmt.Errorf("a watch follows all changes, and takes no parameter current: %w", errs.Invalid)
	}
	for sent := ""; ; {
		tick := t.nextTick()
		var a *answer
		if err != nil {
			a = failure(err).tagged(text)
		} else {
			a = t.answer(ctx, caller, r)
		}
		if a.tag != sent && ctx.Err() == nil {
			c := change{request: text, answer: a, first: sent == ""}
			if c.first && slices.Contains(have, a.tag) {
				c.answer = nil
			}
			if t.offer(ctx, c, changes) {
				sent = a.tag
			}
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// offer passes c to the watch's writer. It returns false if ctx ends first, or if the caller's clients have too much to read.
func (t *term) offer(ctx context.Context, c change, changes chan<- change) bool {
	c.release = func() {}
	if c.answer != nil {
		var err error
		if c.release, err = t.hold(ctx, c.answer); err != nil {
			return false
		}
	}
	select {
	case changes <- c:
		return true
	case <-ctx.Done():
		c.release()
		return false
	}
}

// writeChanges writes the lines of a watch that has n requests, until ctx ends or a write fails.
func writeChanges(ctx context.Context, w http.ResponseWriter, changes <-chan change, n int) {
	control := http.NewResponseController(w)
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx holds lines back
	heartbeat := time.NewTimer(api.HeartbeatInterval)
	defer heartbeat.Stop()
	if n == 0 {
		heartbeat.Reset(0)
	}
	for control.Flush() == nil {
		var line net.Buffers
		release := func() {}
		select {
		case <-ctx.Done():
			return
		case <-heartbeat.C:
			line = lineOf(api.Update{Time: time.Now().UTC()}, nil)
			heartbeat.Reset(api.HeartbeatInterval)
		case c := <-changes:
			release = c.release
			if a := c.answer; a != nil && a.status == http.StatusOK {
				line = lineOf(api.Update{Request: c.request, Tag: a.tag, Status: a.status}, a.body)
			} else if a != nil {
				line = lineOf(api.Update{Request: c.request, Tag: a.tag, Status: a.status, Error: string(a.body)}, nil)
			}
			if c.first {
				if n--; n == 0 {
					heartbeat.Reset(0)
				}
			}
		}
		_, err := line.WriteTo(w)
		release()
		if err != nil {
			return
		}
	}
}

// lineOf encodes u with data as its Data. json.Marshal would check and copy data for each watch.
func lineOf(u api.Update, data []byte) net.Buffers {
	head, _ := json.Marshal(u) // it has no value that could fail
	if data == nil {
		return net.Buffers{append(head, '\n')}
	}
	return net.Buffers{append(head[:len(head)-1], `,"data":`...), data, []byte("}\n")}
}

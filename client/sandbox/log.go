// Package sandbox reads the log of a task from its agent: stdout and stderr, in the order of their arrival. A log has a limit,
// so a reader can miss output. The client that submits a task can ask for a Stream instead, which loses nothing.
package sandbox

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

const (
	// FollowInterval is the time between two attempts to follow a log.
	FollowInterval = 200 * time.Millisecond
	// secondTryAfter is how long a request may wait for its answer before it is also sent on a new connection.
	secondTryAfter = 2 * liveness.Suspect
	// maxSilence is how long an agent may take to answer, or to go on with the earlier output.
	maxSilence = 30 * time.Second
	// maxQuiet is how long a live log may lack a heartbeat before Follow asks again, to find out whether the agent is still there.
	maxQuiet = 2 * liveness.Suspect
	// maxEventBytes limits the JSON of one event. An agent sends less than 800 KiB.
	maxEventBytes = 1 << 20
	// joinedBytes is the size from which a write does not wait for more output.
	joinedBytes = 64 << 10
)

// ErrRemoved means that the agent has removed the task's sandbox. Its history may still have the last output.
var ErrRemoved = fmt.Errorf("the agent has removed the files of the task: %w", errs.NotFound)

var errSilent = fmt.Errorf("%w for %v", liveness.ErrSilent, maxSilence)

// Log copies the output of one task. Each call continues where the last one has stopped. It is not safe for concurrent use.
type Log struct {
	HTTP            *http.Client // reaches the agent, with the login
	Agent           string       // "host:port"
	Framework, Task string       // IDs

	Stdout, Stderr io.Writer // get the output, one write at a time; Stderr also gets web.GapNote where output may be missing
	Tail           *int64    // unless nil, only so many lines of the earlier output are copied
	Since          time.Time // earlier lines are left out; may be zero
	// Prefix, unless nil, is called for each line, and returns the text to put before it. It gets the time of arrival, or zero if unknown.
	Prefix func(time.Time) string

	// AfterAttempt, if not nil, gets the result of each attempt of Follow to reach the agent, and liveness.ErrSilent
	// while an answer is late. It may change Agent.
	AfterAttempt func(context.Context, error)
	// Answered, if not nil, is called for each event from the agent.
	Answered func()

	found     bool    // the agent has accepted a request
	hasOutput bool    // the agent has sent output
	missing   string  // see Missing
	lastIsCut [2]bool // for stdout and stderr: see LastOutputIsCut
	caughtUp  bool    // the earlier output is copied
	cursor    string  // of the last event that was copied
	midLine   [2]bool // for stdout and stderr: the output so far does not end with a newline
}

// WriteError means that this process's output can't be written. Retrying does not help.
type WriteError struct{ err error }

func (e *WriteError) Error() string { return "write output: " + e.err.Error() }

func (e *WriteError) Unwrap() error { return e.err }

// Drain copies all output so far. That takes one request, unless the connection breaks.
//
// Errors: errs.Forbidden; errs.NotFound, such as ErrRemoved; *WriteError; others.
func (l *Log) Drain(ctx context.Context) error {
	for {
		before := l.cursor
		err := l.request(ctx, false /* follow */)
		// An agent closes a connection that is not read, for example because the user of a pager takes time.
		if l.cursor == before || !client.IsTransient(err) || isWriteError(err) {
			return err
		}
	}
}

// Follow copies the output until the task has ended and everything is copied. It retries after errors, because
// the agent may be restarting or have a new address, but only a few times after the end. It returns at once if
// the agent refuses the first request for good.
func (l *Log) Follow(ctx context.Context, ended <-chan struct{}) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		select {
		case <-ended:
			stop()
		case <-running.Done():
		}
	}()
	for retries := 3; ; {
		var err error
		var last bool
		select {
		case <-ended: // so this request sees all output
			last, err = true, l.Drain(ctx)
		default:
			err = l.request(running, true /* follow */)
		}
		mayPass := client.IsTransient(err) || client.StatusOf(err) == http.StatusTooManyRequests
		switch {
		case ctx.Err() != nil || isWriteError(err):
			return err
		case !last && running.Err() != nil:
			continue
		case !mayPass && (last || !l.found): // the output is complete, or the agent refuses for good
			return err
		case last && l.found:
			if retries == 0 {
				return err
			}
			retries--
		}
		if l.AfterAttempt != nil {
			l.AfterAttempt(ctx, err)
		}
		wake := ended
		if last {
			wake = nil
		}
		select {
		case <-time.After(FollowInterval):
		case <-wake:
		case <-ctx.Done():
			return cmp.Or(err, context.Cause(ctx))
		}
	}
}

// HasOutput reports whether the agent has sent any output.
func (l *Log) HasOutput() bool { return l.hasOutput }

// Missing returns why the copy may lack some of the requested output, or "" if it lacks nothing.
func (l *Log) Missing() string { return l.missing }

// LastOutputIsCut reports after ErrRemoved whether the agent's history has only a part of stdout, and of stderr.
func (l *Log) LastOutputIsCut() (stdout, stderr bool) { return l.lastIsCut[0], l.lastIsCut[1] }

func isWriteError(err error) bool { return errors.As(err, new(*WriteError)) }

// query returns the parameters of the next request.
func (l *Log) query(follow bool) url.Values {
	q := url.Values{"framework": {l.Framework}, "task": {l.Task}, "tail": {"all"}, "times": {"1"}, "bytes": {"1"}}
	if follow {
		q.Set("follow", "1")
	}
	if l.cursor != "" {
		q.Set("cursor", l.cursor)
	}
	if l.Tail != nil && !l.caughtUp {
		q.Set("lines", strconv.FormatInt(*l.Tail, 10))
	}
	if !l.Since.IsZero() {
		q.Set("since", l.Since.UTC().Format(time.RFC3339Nano))
	}
	return q
}

// request copies the events of one request, up to the last one, or until a live log is quiet.
func (l *Log) request(ctx context.Context, follow bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(maxSilence, func() { cancel(errSilent) })
	defer silence.Stop()
	body, err := l.open(ctx, l.query(follow))
	if err != nil {
		return err
	}
	defer body.Close()
	l.found = true
	if follow && l.AfterAttempt != nil {
		l.AfterAttempt(ctx, nil)
	}
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, maxEventBytes)
	lines.Split(func(b []byte, _ bool) (int, []byte, error) { return bufio.ScanLines(b, false /* atEOF */) }) // half an event is none
	patience := maxSilence
	for silence.Reset(patience); lines.Scan(); silence.Reset(patience) {
		silence.Stop() // the writers may take any time
		if l.Answered != nil {
			l.Answered()
		}
		var e web.LogEvent
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return fmt.Errorf("the agent at %s has sent no log: %w", l.Agent, err)
		}
		if err := l.handle(&e); err != nil {
			return err
		}
		if e.Live {
			patience = maxQuiet
		}
		if e.End {
			silence.Reset(maxQuiet)
			lines.Scan() // the end of the body, so that the connection can be used again
			return nil
		}
	}
	if patience == maxQuiet && errors.Is(context.Cause(ctx), errSilent) {
		return nil
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("the agent at %s has sent an event of more than %d bytes", l.Agent, maxEventBytes)
	}
	return cmp.Or(context.Cause(ctx), fmt.Errorf("the connection to the agent at %s broke: %w", l.Agent, io.ErrUnexpectedEOF))
}

// handle copies the output of an event.
func (l *Log) handle(e *web.LogEvent) error {
	switch {
	case e.Error != "":
		return &client.Error{Status: e.Status, Message: e.Error}
	case e.Removed:
		return ErrRemoved
	case e.Stream != "" && e.Cursor == "": // the last output in the history, which Removed follows
		l.lastIsCut[streamOf(e)] = e.Skipped
		return nil
	case e.Stream != "":
		l.hasOutput = true
	}
	l.cursor = cmp.Or(e.Cursor, l.cursor)
	l.missing = cmp.Or(e.Lost, l.missing)
	l.caughtUp = l.caughtUp || e.Live || e.End
	if e.Gap {
		if err := l.noteGap(); err != nil {
			return err
		}
	}
	return l.write(runsOf(e))
}

// noteGap writes web.GapNote on a line of its own.
func (l *Log) noteGap() error {
	l.missing = "the log has outgrown its limit, so the agent has deleted earlier output"
	note := web.GapNote
	if l.midLine[1] || l.midLine[0] && l.Prefix == nil { // both streams often go to one place
		note = "\n" + note
	}
	return l.write([]run{{stream: 1, data: []byte(note)}})
}

// run is some lines of one stream that have the same time. The first and the last may be parts of lines.
type run struct {
	stream int // 0 for stdout, 1 for stderr
	data   []byte
	at     time.Time // zero if it is unknown
}

// streamOf returns run.stream for an event.
func streamOf(e *web.LogEvent) int {
	if e.Stream == "stderr" {
		return 1
	}
	return 0
}

// runsOf splits the output of an event. Its first line is a run of its own, because it may continue an earlier line.
func runsOf(e *web.LogEvent) (runs []run) {
	next, times := run{stream: streamOf(e)}, e.Times
	for line, rest := 0, e.Data; len(rest) > 0; rest = rest[len(next.data):] {
		for ; len(times) > 0 && times[0].Line <= line; times = times[1:] {
			if next.at = (time.Time{}); times[0].UnixMillis > 0 {
				next.at = time.UnixMilli(times[0].UnixMillis)
			}
		}
		switch next.data = rest; {
		case line == 0:
			next.data, line = rest[:afterLines(rest, 1)], 1
		case len(times) > 0:
			next.data, line = rest[:afterLines(rest, times[0].Line-line)], times[0].Line
		}
		runs = append(runs, next)
	}
	return runs
}

// afterLines returns the length of the first n lines of b.
func afterLines(b []byte, n int) (length int) {
	for ; n > 0; n-- {
		newline := bytes.IndexByte(b[length:], '\n')
		if newline < 0 {
			return len(b)
		}
		length += newline + 1
	}
	return length
}

// write copies runs. It joins those of the same stream, to save writes.
func (l *Log) write(runs []run) error {
	var out []byte
	for i, x := range runs {
		if l.Prefix == nil {
			out = append(out, x.data...)
			l.midLine[x.stream] = !bytes.HasSuffix(x.data, []byte("\n"))
		} else {
			for line := range bytes.Lines(x.data) {
				if !l.midLine[x.stream] {
					out = append(out, l.Prefix(x.at)...)
				}
				out = append(out, line...)
				l.midLine[x.stream] = line[len(line)-1] != '\n'
			}
		}
		if i+1 < len(runs) && runs[i+1].stream == x.stream && len(out) < joinedBytes {
			continue
		}
		if _, err := [2]io.Writer{l.Stdout, l.Stderr}[x.stream].Write(out); err != nil {
			return &WriteError{err}
		}
		out = out[:0]
	}
	return nil
}

// open sends a request for web.LogPath, and returns the body of the answer. The caller must close it, and end ctx.
func (l *Log) open(ctx context.Context, query url.Values) (io.ReadCloser, error) {
	type answer struct {
		*http.Response
		err error
	}
	if l.Agent == "" {
		return nil, errors.New("the master does not know the address of the agent")
	}
	answers, addr := make(chan answer), l.Agent
	waiting, done := context.WithCancel(ctx)
	defer done()
	send := func() {
		ctx, cancel := context.WithCancel(ctx)
		keep := context.AfterFunc(waiting, cancel)
		resp, err := httpcall.Send(ctx, l.HTTP, "http://"+addr, client.Request{Path: web.LogPath, Query: query})
		keep()
		select {
		case answers <- answer{resp, err}:
		case <-waiting.Done():
			if err == nil {
				resp.Body.Close()
			}
		}
	}
	go send()
	// A silent connection may be dead while the agent is not, so try a second one without giving up the first.
	second := time.AfterFunc(secondTryAfter, func() {
		l.HTTP.CloseIdleConnections()
		send()
	})
	defer second.Stop()
	for wait := secondTryAfter + time.Second; l.Agent == addr; wait = time.Second {
		select {
		case a := <-answers:
			if a.err != nil {
				return nil, cmp.Or(context.Cause(ctx), a.err)
			}
			return a.Body, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(wait):
		}
		if l.AfterAttempt != nil {
			l.AfterAttempt(ctx, liveness.ErrSilent)
		}
	}
	done()
	return l.open(ctx, query) // at the agent's new address
}

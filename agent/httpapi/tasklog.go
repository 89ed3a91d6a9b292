package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"mime"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coder/websocket"

	"mezzo/agent/core/task"
	"mezzo/agent/sandbox/tasklog"
	"mezzo/api/errs"
	"mezzo/api/history"
	"mezzo/api/ids"
	"mezzo/api/web"
	"mezzo/containerizer/logger"
	"mezzo/internal/pause"
)

const (
	// defaultTailBytes is how much of each stream's earlier output a log begins with.
	defaultTailBytes = 64 << 10
	// logInterval is the time between two looks for new output.
	logInterval = 200 * time.Millisecond
	// maxCatchUp is how many chunks of each stream a log sends before it counts as live, even if the task writes faster.
	maxCatchUp = 16 << 10
)

// taskLog is a task's output, opened as a request asks for it.
type taskLog struct {
	task    *namedTask
	streams []string          // logger.Stdout, logger.Stderr or both
	readers []*tasklog.Reader // one for each stream; nil if the sandbox was removed
	times   bool              // the request asks for the times of the lines
}

// openLog opens the output of r's task. The caller must close the result.
//
// Errors: errs.Invalid; errs.Forbidden; errs.NotFound.
func (s *Server) openLog(r *http.Request, tailBytes int64) (*taskLog, error) {
	q := r.URL.Query()
	l := &taskLog{streams: []string{logger.Stdout, logger.Stderr}, times: isSet(q, "times")}
	if name := q.Get("stream"); slices.Contains(l.streams, name) {
		l.streams = []string{name}
	} else if name != "" {
		return nil, fmt.Errorf("stream %.20q: want stdout or stderr: %w", name, errs.Invalid)
	}
	positions := strings.Split(q.Get("cursor"), "~")
	if q.Get("cursor") != "" && len(positions) != len(l.streams) {
		return nil, fmt.Errorf("the cursor is not from a log with these streams: %w", errs.Invalid)
	}
	var err error
	if l.task, err = s.findTask(r); err != nil {
		return nil, err
	}
	defer func() { // a log may stay open for long, so it must not keep the state of all tasks in memory
		if l.task != nil {
			l.task.snap = nil
		}
	}()
	top, err := s.placeInTask(r, l.task, "")
	if errors.Is(err, errs.Forbidden) {
		return nil, err
	}
	if _, statErr := os.Stat(top.Root); l.task.container == nil && (err != nil || statErr != nil) {
		return l, s.useRecord(r, l)
	}
	for i, name := range l.streams {
		var reader *tasklog.Reader
		p := top
		p.Rel, p.Virtual = name, name
		switch {
		case err != nil:
		case q.Get("cursor") != "":
			reader, err = tasklog.Resume(p, positions[i])
		default:
			reader, err = tasklog.Tail(p, tailBytes)
		}
		if err != nil {
			l.close()
			return nil, err
		}
		l.readers = append(l.readers, reader)
	}
	return l, nil
}

// useRecord makes l show the last output in the history, because the sandbox was removed.
func (s *Server) useRecord(r *http.Request, l *taskLog) (err error) {
	if l.task.record == nil {
		l.task, err = s.findRecord(r, l.task.snap, r.URL.Query().Get("framework"), r.URL.Query().Get("task"))
	}
	if err == nil && (l.task == nil || l.task.dir == "") {
		err = fmt.Errorf("the sandbox of the task was removed: %w", errs.NotFound)
	}
	return err
}

func (l *taskLog) close() {
	for _, r := range l.readers {
		r.Close()
	}
}

// lastOutput returns what the history has kept of a stream.
func (l *taskLog) lastOutput(stream string) *history.Output {
	if stream == logger.Stderr {
		return l.task.record.GetStderr()
	}
	return l.task.record.GetStdout()
}

func (l *taskLog) cursor() string {
	var positions []string
	for _, r := range l.readers {
		positions = append(positions, r.Position())
	}
	return strings.Join(positions, "~")
}

// drain sends the output that exists now. The streams take turns, so that a busy one does not hold up the other.
func (l *taskLog) drain(ended bool, send func(any) error) error {
	for turn, more := 0, true; more && turn < maxCatchUp; turn++ {
		more = false
		for i, r := range l.readers {
			chunk, skipped, err := r.Next(true /* wholeRunes */)
			if len(chunk) == 0 && err == nil && ended {
				chunk, skipped, err = r.Next(false /* wholeRunes */)
			}
			if len(chunk) > 0 {
				more = true
				event := web.LogEvent{Stream: l.streams[i], Text: string(chunk), Skipped: skipped, Cursor: l.cursor()}
				if l.times {
					event.Times = r.Times(chunk)
				}
				err = send(event)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// sendLog sends the events of l, except for a failure, which it returns.
func (s *Server) sendLog(ctx context.Context, l *taskLog, q url.Values, send func(any) error) error {
	if l.readers == nil {
		for _, stream := range l.streams {
			if last := l.lastOutput(stream); len(last.GetTail()) > 0 && q.Get("cursor") == "" {
				if err := send(web.LogEvent{Stream: stream, Text: string(last.GetTail()), Skipped: last.GetCut()}); err != nil {
					return err
				}
			}
		}
		return send(web.LogEvent{End: true, Removed: true})
	}
	ended := l.task.container == nil
	for turn := 0; ; turn++ {
		if err := l.drain(ended, send); err != nil {
			return err
		}
		if ended || !isSet(q, "follow") {
			return send(web.LogEvent{End: true, Cursor: l.cursor()})
		}
		if turn%int(heartbeatInterval/logInterval) == 0 {
			if err := send(web.LogEvent{Live: turn == 0}); err != nil {
				return err
			}
		}
		err := pause.For(ctx, logInterval)
		if err == nil && turn%5 == 0 { // before the next drain, so that the last one sees all output
			ended, err = s.hasEnded(ctx, ids.ContainerID(l.task.container.GetValue()))
		}
		if err != nil {
			return err
		}
	}
}

// hasEnded reports whether the task or executor in a container has ended.
func (s *Server) hasEnded(ctx context.Context, id ids.ContainerID) (bool, error) {
	view, err := s.ViewOf(ctx, id)
	if err != nil {
		return false, err
	}
	for _, f := range view.Frameworks {
		if len(f.Executors) > 0 || len(f.Tasks) > 0 && f.Tasks[0].State != task.Done {
			return false, nil
		}
	}
	return true, nil
}

func isSet(q url.Values, name string) bool { return q.Get(name) == "1" || q.Get(name) == "true" }

// openTail is like openLog, with the parameter tail.
func (s *Server) openTail(r *http.Request) (*taskLog, error) {
	switch tail := r.URL.Query().Get("tail"); tail {
	case "":
		return s.openLog(r, defaultTailBytes)
	case "all":
		return s.openLog(r, math.MaxInt64)
	default:
		n, err := strconv.ParseInt(tail, 10, 64)
		if err != nil || n < 0 {
			return nil, fmt.Errorf("tail %.20q: want a number of bytes, or all: %w", tail, errs.Invalid)
		}
		return s.openLog(r, n)
	}
}

// taskLog serves web.LogPath.
func (s *Server) taskLog(w http.ResponseWriter, r *http.Request) error {
	done, err := s.accounts.logs.Open(accountIn(r.Context()))
	if err != nil {
		return err
	}
	defer done()
	if r.Header.Get("Upgrade") != "" {
		s.logOnSocket(w, r)
		return nil
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // net/http keeps reading in order to detect a closed connection
	if isSet(r.URL.Query(), "download") {
		return s.downloadLog(w, r)
	}
	l, err := s.openTail(r)
	if err != nil {
		return err
	}
	defer l.close()
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	send := func(event any) error { return errors.Join(json.NewEncoder(w).Encode(event), control.Flush()) }
	if err := s.sendLog(r.Context(), l, r.URL.Query(), send); err != nil && r.Context().Err() == nil {
		_ = send(failureOf(err)) // the client may be gone
	}
	return nil
}

func (s *Server) logOnSocket(w http.ResponseWriter, r *http.Request) {
	client := acceptSocket(w, r, s.accounts.unsent)
	if client == nil {
		return
	}
	defer client.close()
	go client.receive(func(websocket.MessageType, []byte) {})
	l, err := s.openTail(r)
	if err == nil {
		defer l.close()
		err = s.sendLog(client.ctx, l, r.URL.Query(), client.send)
	}
	if err != nil && client.ctx.Err() == nil {
		_ = client.send(failureOf(err)) // the client may be gone
	}
}

// downloadLog sends the bytes of one stream as an attachment.
func (s *Server) downloadLog(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	if q.Get("stream") == "" {
		return fmt.Errorf("a download needs stream=stdout or stream=stderr: %w", errs.Invalid)
	}
	l, err := s.openLog(r, math.MaxInt64)
	if err != nil {
		return err
	}
	defer l.close()
	name := q.Get("task") + "." + q.Get("stream") + ".log"
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	if l.readers == nil {
		_, _ = w.Write(l.lastOutput(l.streams[0]).GetTail()) // fails only if the client is gone
		return nil
	}
	for r.Context().Err() == nil {
		chunk, _, err := l.readers[0].Next(false /* wholeRunes */)
		if err == nil && len(chunk) == 0 {
			return nil
		}
		if _, writeErr := w.Write(chunk); err != nil || writeErr != nil {
			break
		}
	}
	panic(http.ErrAbortHandler) // so that the client does not take the file for complete
}
